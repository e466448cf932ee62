. ../../scripts/library.sh
directory=$P2P_DATABASE_DIRECTORY
. ./dump.sh
. ./replica.sh
cli() { "$kind-cli" -h 127.0.0.1 -p "$port" --user "$user" "$@"; }
as_user() ( user=$1; export REDISCLI_AUTH="$2"; shift 2; "$@" )
as_admin() { as_user p2p "$(cat "$files/admin")" "$@"; }
as_app() { as_user default "$(cat "$files/password")" "$@"; }
shell() { cli "$@"; }
field() { echo "$info" | tr -d '\r' | sed -n "s/^$1://p"; }
facts() {
  info=$(as_admin cli info) || return
  printf '%s\n' "version=$(field "${kind}_version")" "size_bytes=$(field used_memory)" "connections=$(($(field connected_clients) - 1))"
  field maxclients | sed 's/^/connections_max=/'
  if [ -n "$(field 'db[0-9]*')" ]; then echo is_empty=false; else echo is_empty=true; fi
}
verify() {
  info=$(as_admin cli info server) || return
  found=$(field server_name)
  require_server "${found:=redis}" "$(field "${found}_version")"
}
await_data() { until [ "$(as_admin cli ping 2>&1)" = PONG ]; do as_admin cli info server >/dev/null || return; sleep 0.2; done; }

# The server keeps its users in memory. During a rotation, each line of this file has the hashes of the present password and of a new one.
rotation=$P2P_DATABASE_DIRECTORY/p2p-rotation
rule() { echo "#$(sha256sum | cut -c 1-64)"; }
rules() { rule <"$files/password"; grep -s "^$(rule <"$files/password") #.\{64\}$" "$rotation"; }
change() { said=$(echo "ACL SETUSER default $*" | as_admin cli 2>&1); [ "$said" = OK ] || { echo "$said" >&2; false; }; }
apply() { rules >/dev/null || rm -f "$rotation"; change on resetpass "$(rules | tr '\n' ' ')"; }
add() { echo "$(rule <"$files/password") $(printf %s "$P2P_NEW_PASSWORD" | rule)" >>"$rotation" && sync "$rotation" "${rotation%/*}" && apply; }
check() {
  said=$(as_app cli ping 2>&1)
  case $said in PONG | *BUSY* | *MISCONF* | *'max number of clients'*) return 0 ;; *WRONGPASS* | *NOAUTH*) apply && return ;; esac
  not_ready "$said"
}

start() {
  set -e
  found=$("$kind-server" --version | sed 's/ sha=.*//')
  case $found in Redis*) require_server redis "${found#*v=}" ;; *) require_server valkey "${found#*v=}" ;; esac
  cd "$P2P_DATABASE_DIRECTORY"
  # With an append-only file, the server ignores dump.rdb, but it accepts the same content as that file. One that is no longer written is set
  # aside, or it would later replace newer data.
  case " $* " in
    *' appendonly no '*) for log in appendonly.aof appendonlydir; do [ ! -e $log ] || { rm -rf $log.unused; mv $log $log.unused; }; done ;;
    *) [ ! -f dump.rdb ] || [ -f appendonly.aof ] || [ -f appendonlydir/appendonly.aof.manifest ] || { cp dump.rdb p2p.new; mv p2p.new appendonly.aof; } ;;
  esac
  bind='bind 127.0.0.1' entry='' replica=''
  [ -z "$P2P_PRIMARY_PORT" ] || replica=$(replica_settings)
  [ "$form" = program ] || bind='' entry=$(command -v docker-entrypoint.sh || true)
  # An image's entry point changes to the server's user. That of Redis 8 corrects no owners if it finds a file that it does not know.
  if [ -n "$entry" ] && [ "$(id -u)" = 0 ] && id "$kind" >/dev/null 2>&1; then chown -Rh "$kind" . || true; fi
  # The settings go through standard input, because every user of the machine can read arguments.
  exec ${entry:+"$entry"} "$kind-server" - <<END
$bind
$replica
port $port
user default on $(rules | tr '\n' ' ') allkeys allchannels allcommands
user p2p on $(rule <"$files/admin") allcommands
$(printf '%s\n' "$@")
END
}
