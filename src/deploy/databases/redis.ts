import { REDIS_USER } from '../../base/databases.ts'
import { type Recipe, toolsHeader } from './recipe.ts'

const ADMIN = 'p2p'

/**
 * The settings go through standard input, because every user of the machine can read arguments. With an append-only file, the server ignores
 * dump.rdb, but it accepts the same content as that file. One that is no longer written is set aside, or it would later replace newer data.
 * An image's entry point changes to the server's user.
 */
const START = String.raw`start() {
  set -e
  cd "$P2P_DATABASE_DIRECTORY"
  case " $* " in
    *' appendonly no '*) for log in appendonly.aof appendonlydir; do [ ! -e $log ] || { rm -rf $log.unused; mv $log $log.unused; }; done;;
    *) [ ! -f dump.rdb ] || [ -f appendonly.aof ] || [ -f appendonlydir/appendonly.aof.manifest ] || cp dump.rdb appendonly.aof;;
  esac
  exec $entry $kind-server - <<END
$bind
port $port
user ${REDIS_USER} on $(rule <"$files/password") allkeys allchannels allcommands
user ${ADMIN} on $(rule <"$files/admin") allcommands
$(printf '%s\n' "$@")
END
}`

const ACCOUNTS = String.raw`rule() { echo "#$(sha256sum | cut -c 1-64)"; }
change() { said=$(echo "ACL SETUSER ${REDIS_USER} $*" | as_admin cli 2>&1); [ "$said" = OK ] || { echo "$said" >&2; false; }; }
add() { change "$(printf %s "$P2P_NEW_PASSWORD" | rule)"; }
apply() { change on resetpass "$(rule <"$files/password")"; }
check() {
  said=$(as_app cli ping 2>&1)
  case $said in PONG | *BUSY* | *MISCONF* | *'max number of clients'*) return;; *WRONGPASS* | *NOAUTH*) apply && return;; esac
  not_ready "$said"
}
facts() {
  as_admin cli info | tr -d '\r' | awk -F : -v kind=$kind '
    $1 == kind "_version" { print "version=" $2 }
    $1 == "used_memory" { print "size_bytes=" $2 }
    $1 == "connected_clients" { print "connections=" $2 - 1 }
    $1 == "maxclients" { print "connections_max=" $2 }
    /^db[0-9]+:/ { has_keys = 1 }
    END { print "is_empty=" (has_keys ? "false" : "true") }'
}`

export const REDIS: Recipe = {
  portName: 'redis',
  stopSignal: 'SIGTERM',
  passwordVariables: ['REDIS_PASSWORD'],
  nameVariables: [],
  reserved: /^(port|bind|dir|dbfilename|daemonize|requirepass|user|aclfile|include|appendfilename|appenddirname)$/,
  variables: ({ form }) => ({
    REDIS_PASSWORD_FILE: '{file:password}',
    P2P_DATABASE_DIRECTORY: form === 'program' ? '{data}' : '/data',
  }),
  // The rest is for the copy that the server makes while it saves. At the limit, writes fail; nothing is evicted unless a setting says so.
  defaults: (memoryMb) => ({ appendonly: true, ...(memoryMb > 0 && { maxmemory: `${Math.ceil(memoryMb * 0.6)}mb` }) }),
  arguments: (name, value) => [
    `${name} ${typeof value === 'boolean' ? (value ? 'yes' : 'no') : value === '' ? '""' : value}`,
  ],
  tools: (database) => `${toolsHeader(database)}
${database.form === 'program' ? "bind='bind 127.0.0.1' entry=" : 'bind= entry=$(command -v docker-entrypoint.sh)'}
cli() { $kind-cli -h 127.0.0.1 -p "$port" --user "$user" "$@"; }
as_admin() ( user=${ADMIN}; export REDISCLI_AUTH="$(cat "$files/admin")"; "$@" )
as_app() ( user=${REDIS_USER}; export REDISCLI_AUTH="$(cat "$files/password")"; "$@" )
${START}
${ACCOUNTS}
`,
  shell: 'cli "$@"',
}
