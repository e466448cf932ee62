import { DATABASE_LOGINS } from '../../base/databases.ts'
import { type DatabaseSettings, IMPORT_HEADER, type Recipe, toolsHeader } from './recipe.ts'

/** A new data directory gets its name only when it is complete. The admin has a password before the server accepts a connection. */
const START = String.raw`start() {
  set -e
  data=$P2P_DATABASE_DIRECTORY
  if [ ! -d "$data/mysql" ]; then
    require_new "$data" 'Dump the existing one, and load that into a new service with p2p db import'
    rm -rf "$data.new"
    if [ $kind = mysql ]; then
      mysqld --no-defaults --datadir="$data.new" --initialize-insecure
    else
      mariadb-install-db --no-defaults --basedir="$(dirname "$(dirname "$(command -v mariadbd)")")" --datadir="$data.new" \
        --auth-root-authentication-method=normal --skip-test-db --skip-name-resolve >/dev/null
    fi
    mv -T "$data.new" "$data"
  fi
  [ $kind = mariadb ] || set -- --mysqlx=OFF "$@"
  exec $server --no-defaults --datadir="$data" --bind-address=127.0.0.1 --port="$port" --socket= --pid-file="$data/server.pid" \
    --character-set-server=utf8mb4 --init-file=/dev/stdin "$@" <<END
SET sql_mode = '';
$(for host in localhost 127.0.0.1 ::1; do printf "ALTER USER IF EXISTS root@'%s' IDENTIFIED BY %s;\n" $host "$(text "$(cat "$files/admin")")"; done)
END
}`

/** The login that is not in use is locked instead of dropped, because it is still the definer of its views and triggers. */
const ACCOUNTS = String.raw`text() { printf "'%s'" "$(printf %s "$1" | sed "s/[\\\\']/\\\\&/g")"; }
quoted() { printf '\140%s\140' "$1"; }
statements() {
  account="$(text "$1")@'%'"
  echo "SET sql_mode = '';"
  [ -n "$is_adopted" ] || echo "CREATE DATABASE IF NOT EXISTS $(quoted "$database");"
  printf '%s\n' "CREATE USER IF NOT EXISTS $account ACCOUNT LOCK;" "ALTER USER $account IDENTIFIED BY $(text "$2") ACCOUNT UNLOCK;"
  printf '%s\n' "GRANT ALL ON $(quoted "$(echo "$database" | sed 's/_/\\_/g')").* TO $account;"
}
add() { statements "$P2P_NEW_USER" "$P2P_NEW_PASSWORD" | as_admin sql; }
apply() {
  login=$(cat "$files/user")
  { statements "$login" "$(cat "$files/password")"
    for other in ${DATABASE_LOGINS.join(' ')}; do [ "$login" = $other ] || echo "ALTER USER IF EXISTS $other@'%' ACCOUNT LOCK;"; done
  } | as_admin sql
}
sign_in() { as_app sql --connect-timeout=10 --database="$database" -e 'DO 1'; }
check() {
  said=$(sign_in 2>&1) && return
  case $said in *'ERROR 1040'*) return;; *'ERROR 200'[23]* | *'ERROR 2013'*) not_ready 'The server does not accept connections';; esac
  apply && sign_in || not_ready "Apps cannot sign in to the database $database"
}
facts() { as_admin sql <<END
SELECT concat('version=', substring_index(version(), '-', 1));
SELECT concat('size_bytes=', coalesce(sum(data_length + index_length), 0)) FROM information_schema.tables WHERE table_schema = '$database';
SELECT concat('connections=', count(*) - 1) FROM information_schema.processlist WHERE user NOT IN ('system user', 'event_scheduler');
SELECT concat('connections_max=', @@max_connections);
SELECT concat('is_empty=', if(count(*) = 0, 'true', 'false')) FROM information_schema.tables WHERE table_schema = '$database';
END
}`

/**
 * Removes what ties a dump to its server: the database's name, the definers and the position in the binary log. MariaDB also writes that name
 * before the columns of a view. Strings and the bodies of routines are the user's text: `opener` holds the quote of a string that goes on in the
 * next line, and `is_continued` is set within a statement. mysqldump never breaks a row into lines, so its rows need no scan.
 */
export const MYSQL_REWRITE = String.raw`
function scan(rest) {
  rest = opener rest
  gsub(/\047([^\047\\]|\\.)*\047|"([^"\\]|\\.)*"|\140[^\140]*\140|(--[ \t\r]|--$|#).*|\/\*[^!M]([^*]|\*+[^*\/])*\*+\//, "", rest)
  opener = match(rest, /[\047"\140]|\/\*([^!M]|$)/) ? (RLENGTH > 1 ? "/* " : substr(rest, RSTART, 1)) : ""
  sub(/[ \t\r]+$/, "", rest)
  if (rest != "") is_continued = opener != "" || substr(rest, length(rest) - length(delimiter) + 1) != delimiter
}
function refuse(text) { print "ERROR: " text | "cat >&2"; refused = 1; exit 1 }
NR == 1 { sub(/^\357\273\277/, ""); delimiter = ";" }
opener != "" { scan($0); print; next }
is_dump && delimiter == ";" && /^(INSERT |REPLACE |\()/ { is_continued = $0 !~ /;\r?$/; print; next }
!is_continued && toupper($1) == "DELIMITER" { delimiter = $2; sub(/\r$/, "", delimiter); print; next }
/^-- PostgreSQL database |^PGDMP/ { refuse("the dump is of PostgreSQL, which this server cannot read") }
/^-- (MySQL|MariaDB) dump / { is_dump = 1 }
/^-- Host: .* Database: / { source = $NF; sub(/\r$/, "", source) }
/^-- Dump completed/ { is_complete = 1 }
!is_continued && /^USE / { if (used != "" && used != $0) refuse("the dump holds several databases. Dump one, without --all-databases"); used = $0; next }
!is_continued && /^(CREATE DATABASE|ALTER DATABASE|\/\*!40000 DROP DATABASE|\/\*M?!999999)/ { next }
is_position || /^SET @@GLOBAL.GTID_PURGED/ { is_position = $0 !~ /;\r?$/; next }
/^\/\*!50001 VIEW / {
  rest = $0; $0 = ""; prefix = "\140" source "\140."
  while (at = index(rest, prefix)) {
    after = substr(rest, at + length(prefix))
    $0 = $0 substr(rest, 1, at - 1) (after ~ /^\140[^\140]*\140\./ ? "" : prefix)
    rest = after
  }
  $0 = $0 rest
}
/^[^\047"(]*DEFINER=\140/ { sub(/DEFINER=\140[^\140]*\140@\140[^\140]*\140/, "DEFINER=\140" login "\140@\140%\140") }
{ scan($0); print }
END { if (!refused && is_dump && !is_complete) refuse("the dump is incomplete: it lacks the last line that mysqldump writes. Make or download it again") }`

/** A database cannot be renamed. So the dump is loaded into another one first, and only a complete result is copied. */
const IMPORT = String.raw`${IMPORT_HEADER}
to_sql() { cat; }
run() { as_admin sql -e "$1" </dev/null; }
tables() { run "SELECT count(*) FROM information_schema.tables WHERE table_schema = '$1'"; }
discard() { run "DROP DATABASE IF EXISTS $(quoted "$staged")"; }
load() { run "DROP DATABASE IF EXISTS $(quoted "$1"); CREATE DATABASE IF NOT EXISTS $(quoted "$1")" && as_admin sql --binary-mode --max-allowed-packet=1G --database="$1" >/dev/null; }
[ $kind = mysql ] && dumper='mysqldump' position=--set-gtid-purged=OFF || dumper=mariadb-dump position=
dump() { $dumper $connection --user=root $position --single-transaction --routines --events --hex-blob --max-allowed-packet=1G "$1" </dev/null; }
rewrite() { LC_ALL=C awk -v login="$(cat "$files/user")" '${MYSQL_REWRITE}'; }
copy() { [ -z "$({ stage as_admin dump "$1" | stage rewrite | stage load "$2"; } 3>&1)" ]; }
before=$(tables "$database") || exit
[ "$before" = 0 ] || [ "$1" = replace ] || fail "the database $database has tables. To replace them, use --yes"
[ "$(run "SELECT count(*) FROM information_schema.processlist WHERE db = '$staged'")" = 0 ] || fail 'another import is running. Wait for it to finish'
run 'SET GLOBAL max_allowed_packet = 1073741824' || exit
failed=$({ stage unpack | stage rewrite | stage load "$staged"; } 3>&1)
[ -z "$failed" ] || { discard; fail "the dump was not imported, and $database is unchanged"; }
[ "$(tables "$staged")" != 0 ] || { discard; fail "the dump has no tables, and $database is unchanged"; }
if [ "$before" != 0 ]; then
  copy "$database" "$previous" || { discard; run "DROP DATABASE IF EXISTS $(quoted "$previous")"; fail "the previous data could not be copied, and $database is unchanged"; }
  echo "The previous data is kept. To delete it, run this in p2p db shell --admin: DROP DATABASE $(quoted "$previous");" >&2
fi
if ! copy "$staged" "$database"; then
  discard
  [ "$before" = 0 ] || copy "$previous" "$database" || fail "the dump was not imported, and the previous data is only in $previous"
  fail "the dump was not imported, and $database has its previous data"
fi
discard
echo "Imported $(tables "$database") tables and views into $database" >&2`

function serverOf({ kind }: DatabaseSettings): string {
  return kind === 'mysql' ? 'mysqld' : 'mariadbd'
}

export const MYSQL: Recipe = {
  portName: 'sql',
  stopSignal: 'SIGTERM',
  passwordVariables: ['MARIADB_ROOT_PASSWORD', 'MYSQL_ROOT_PASSWORD'],
  nameVariables: ['MARIADB_DATABASE', 'MYSQL_DATABASE'],
  reserved: /^(port|bind.address|datadir|socket|pid.file|init.file|user|skip.networking|skip.grant.tables)$/,
  variables: ({ kind, form, name }) => ({
    MYSQL_ROOT_PASSWORD_FILE: '{file:admin}',
    MYSQL_DATABASE: name,
    ...(form === 'program'
      ? { P2P_DATABASE_DIRECTORY: '{data}/main' }
      : kind === 'mariadb' && { MARIADB_AUTO_UPGRADE: '1' }),
  }),
  defaults: (memoryMb) => ({
    // Otherwise only the admin could create triggers and functions.
    log_bin_trust_function_creators: true,
    ...(memoryMb > 0 && { innodb_buffer_pool_size: `${Math.ceil(memoryMb / 2)}M` }),
  }),
  arguments: (name, value) => [`--${name}=${typeof value === 'boolean' ? Number(value) : value}`],
  imageCommand: serverOf,
  // In an image, the admin uses the socket. The app's connection then shows that the server is no longer the one that initialises the data.
  tools: (database) => `${toolsHeader(database)}
PATH=$PATH:/usr/sbin server=${serverOf(database)} client=${database.kind === 'mysql' ? 'mysql' : 'mariadb'}
tcp="--no-defaults --host=127.0.0.1 --port=$port"
sql() { $client $connection --user="$user" --default-character-set=utf8mb4 --batch --skip-column-names "$@"; }
as_admin() ( user=root connection=${database.form === 'program' ? '$tcp' : ''}; export MYSQL_PWD="$(cat "$files/admin")"; "$@" )
as_app() ( user=$(cat "$files/user") connection=$tcp; export MYSQL_PWD="$(cat "$files/password")"; "$@" )
${database.form === 'program' ? START : ''}
${ACCOUNTS}
`,
  shell: '$client $connection --user="$user" --default-character-set=utf8mb4 --database="$database" "$@"',
  import: IMPORT,
}
