import { DATABASE_LOGINS } from '../../base/databases.ts'
import { IMPORT_HEADER, type Recipe, toolsHeader } from './recipe.ts'

const TICK = '`'

/** A physical copy must recover before anything else opens it. The checksum saves later starts the work. */
const START = String.raw`start() {
  set -e
  statements= sum=$(cksum <"$files/admin")
  if [ ! -s "$PGDATA/PG_VERSION" ]; then
    require_new "$PGDATA" 'Set PGDATA to the folder of the existing one'
    initdb --username="$admin" --pwfile="$files/admin" --auth=scram-sha-256 --encoding=UTF8 --locale=C.UTF-8 >/dev/null
    [ "$database" = postgres ] || statements="CREATE DATABASE \"$database\""
  fi
  if [ "$sum" != "$(cat "$PGDATA/p2p-password" 2>/dev/null)" ] && ! ls "$PGDATA" | grep -qx -e backup_label -e '.*\.signal'; then
    printf "%s\nALTER ROLE \"%s\" PASSWORD '%s'\n" "$statements" "$admin" "$(sed "s/'/''/g" "$files/admin")" |
      postgres --single "$@" -c exit_on_error=on -c log_statement=none -c log_min_duration_statement=-1 -c log_min_error_statement=panic postgres >/dev/null
    echo "$sum" >"$PGDATA/p2p-password"
  fi
  exec postgres -h 127.0.0.1 -p "$port" -k '' "$@"
}`

/**
 * A login acts as the database's owner, so its tables belong to both logins. The images trust connections from their own loopback address, so
 * signing in proves nothing there: the login's comment records which secrets it was given.
 */
const ACCOUNTS = String.raw`mark() { cat "$files/admin" "$files/user" "$files/password" | sha256sum | cut -c 1-8; }
change() {
  { cat <<'END'
SET log_statement = none; SET log_min_duration_statement = -1; SET log_min_error_statement = panic;
SET default_transaction_read_only = off; SET client_min_messages = error;
SELECT pg_advisory_lock(hashtext('p2p-accounts'));
\if :is_own
  SELECT 'CREATE ROLE app CREATEDB' WHERE to_regrole('app') IS NULL \gexec
  SELECT format('CREATE DATABASE %I', :'database') WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = :'database') \gexec
  ALTER DATABASE :"database" OWNER TO app;
\endif
SELECT coalesce(max(pg_get_userbyid(datdba)), '') AS owner, count(*) = 0 AS is_missing FROM pg_database WHERE datname = :'database' \gset
\if :is_missing
  \connect :database
\endif
\set password ${TICK}printf %s "$P2P_NEW_PASSWORD"${TICK}
SELECT format('CREATE ROLE %I', :'user') WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = :'user') \gexec
ALTER ROLE :"user" LOGIN PASSWORD :'password';
GRANT :"owner" TO :"user";
ALTER ROLE :"user" SET role = :'owner';
END
    cat
  } | as_admin sql -d postgres -v database="$database" -v user="$P2P_NEW_USER" -v mark="$(mark)" -v files="$files" \
    -v is_own="$([ -n "$is_adopted" ] && echo off || echo on)" -v extensions="$extensions" >/dev/null
}
add() { change </dev/null; }
apply() (
  export P2P_NEW_USER="$(cat "$files/user")" P2P_NEW_PASSWORD="$(cat "$files/password")"
  change <<'END'
\set admin ${TICK}printf %s "$PGPASSWORD"${TICK}
ALTER ROLE CURRENT_USER PASSWORD :'admin';
SELECT format('ALTER ROLE %I NOLOGIN PASSWORD NULL', rolname) FROM pg_roles WHERE rolname IN ('${DATABASE_LOGINS.join("', '")}') AND rolname <> :'user' \gexec
\connect :database
SELECT pg_advisory_lock(hashtext('p2p-accounts'));
SELECT format('REASSIGN OWNED BY %I TO %I', rolname, :'owner') FROM pg_roles WHERE rolname IN ('${DATABASE_LOGINS.join("', '")}') \gexec
SELECT format('CREATE EXTENSION %I', name) FROM pg_available_extensions WHERE name = ANY (:'extensions') AND installed_version IS NULL \gexec
COMMENT ON ROLE :"user" IS :'mark';
END
)
sign_in() { as_app sql -c "SELECT shobj_description(oid, 'pg_authid') FROM pg_roles WHERE rolname = session_user"; }
check() {
  pg_isready -q -U "$admin" -d postgres || not_ready 'The server does not accept connections'
  case $(sign_in 2>&1) in "$(mark)" | *'too many clients'* | *'slots are reserved'*) return;; esac
  apply && sign_in >/dev/null || not_ready "Apps cannot sign in to the database $database"
}`

/** Counts the tables of the current database, except for those of extensions. */
const TABLES = `SELECT count(*) FROM pg_class c WHERE relkind IN ('r', 'p', 'v', 'm', 'S') AND oid >= 16384
  AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')`

const FACTS = `facts() { as_admin sql -d "$database" <<'END'
SELECT 'version=' || split_part(current_setting('server_version'), ' ', 1);
SELECT 'size_bytes=' || pg_database_size(current_database());
SELECT 'connections=' || count(*) - 1 FROM pg_stat_activity WHERE backend_type = 'client backend';
SELECT 'connections_max=' || current_setting('max_connections');
SELECT 'is_empty=' || ((${TABLES}) = 0);
END
}`

/**
 * Rewrites the output of pg_dump so that everything belongs to one owner. pg_dump heads each object with a comment that names its type.
 * Extensions, and the rows of their tables, need the superuser. Heroku adds a schema and event triggers of its own.
 * A line that begins inside a string, a function's body or a comment is the user's text: `closer` holds what will end that text.
 */
export const POSTGRES_REWRITE = String.raw`
function scan(rest,  at) {
  while (1) {
    if (closer == "E") { if (!match(rest, /^([^\047\\]|\\.|\047\047)*\047/)) return; rest = substr(rest, RLENGTH + 1) }
    else if (closer != "") { if (!(at = index(rest, closer))) return; rest = substr(rest, at + length(closer)) }
    closer = ""
    if (!match(rest, /[\047"]|--|\/\*|\$([A-Za-z_][A-Za-z0-9_]*)?\$/)) return
    opener = substr(rest, RSTART, RLENGTH); before = " " substr(rest, 1, RSTART - 1); rest = substr(rest, RSTART + RLENGTH)
    if (opener == "--") return
    if (opener == "\047" && before ~ /[^A-Za-z0-9_][Ee]$/) closer = "E"
    else if (opener !~ /^\$/ || before !~ /[A-Za-z0-9_]$/) closer = opener == "/*" ? "*/" : opener
  }
}
function refuse(text) { print "ERROR: " text | "cat >&2"; refused = 1; exit 1 }
NR == 1 { sub(/^\357\273\277/, ""); print "SET ROLE :\"owner\";" }
{ line = $0; sub(/\r$/, "", line) }
is_copying { print; is_copying = line != "\\."; next }
closer != "" { scan(line); if (!is_skipped) print; next }
line !~ /^\\/ { scan(line) }
closer != "" { if (!is_skipped) print; next }
line == "-- PostgreSQL database cluster dump" { refuse("the dump holds a whole server. Dump one database, with pg_dump") }
line ~ /^-- (MySQL|MariaDB) dump / { refuse("the dump is of MySQL or MariaDB, which PostgreSQL cannot read") }
line == "-- PostgreSQL database dump" { is_dump = 1; is_preamble = 1 }
line == "-- PostgreSQL database dump complete" { is_complete = 1 }
line ~ /^-- (Data for )?Name: .*; Type: / {
  is_preamble = 0
  is_skipped = line ~ /; Type: (ACL|DEFAULT ACL|DATABASE|DATABASE PROPERTIES);| (Name|Schema): (SCHEMA )?_heroku;|Name: (EXTENSION|DATABASE) .*; Type: COMMENT;/
  if (line ~ /; Type: (EVENT TRIGGER|PUBLICATION[A-Z ]*|SUBSCRIPTION);/) { is_skipped = 1; split(line, part, /(: |; )/); print "Left out the " tolower(part[4]) " " part[2] ", because it needs the superuser" | "cat >&2" }
  print (line ~ /; Type: (EXTENSION|TABLE DATA);/ ? "RESET ROLE;" : "SET ROLE :\"owner\";")
}
is_skipped || is_preamble && line ~ /^(DROP|ALTER) / { next }
line ~ /^(\\(connect|restrict|unrestrict) |SET (SESSION AUTHORIZATION|transaction_timeout|default_tablespace|default_with_oids) |ALTER [A-Z]+ .* OWNER TO [^;]+;$)/ { next }
line ~ /^ALTER .* ALTER COLUMN .* SET \(pg_attver=[^,]*\);$/ || line == "CREATE SCHEMA public;" { next }
line ~ /^COPY .* FROM stdin;$/ { is_copying = 1 }
{ print }
END { if (!refused && is_dump && !is_complete) refuse("the dump is incomplete: it lacks the last line that pg_dump writes. Make or download it again") }`

/** Loads the dump into a new database, and then renames both in one transaction. A renamed database accepts no connections until the commit. */
const IMPORT = String.raw`${IMPORT_HEADER}
to_sql() { case $magic in '\120\107\104\115\120' | '\164\157\143\056\144') pg_restore --no-owner --no-acl --file=-;; *) cat;; esac; }
run() { as_admin sql -v owner="$owner" -v database="$database" -v staged="$staged" -v previous="$previous" "$@"; }
tables() { run -d "$1" -c "${TABLES}" </dev/null; }
discard() { echo 'SET client_min_messages = error; DROP DATABASE IF EXISTS :"staged"' | run -d template1; }
before=$(tables "$database") || exit
[ "$before" = 0 ] || [ "$1" = replace ] || fail "the database $database has tables. To replace them, use --yes"
owner=$(echo "SELECT pg_get_userbyid(datdba) FROM pg_database WHERE datname = :'database'" | run -d template1) || exit
discard || fail 'another import is running. Wait for it to finish'
printf '%s\n' 'CREATE DATABASE :"staged" OWNER :"owner" TEMPLATE template0;' '\connect :staged' 'ALTER SCHEMA public OWNER TO :"owner";' | run -d template1 || exit
failed=$({ stage unpack | stage env LC_ALL=C awk '${POSTGRES_REWRITE}' | stage run -d "$staged" >/dev/null; } 3>&1)
[ -z "$failed" ] || { discard; fail "the dump was not imported, and $database is unchanged"; }
[ "$(tables "$staged")" != 0 ] || { discard; fail "the dump has no tables, and $database is unchanged"; }
run -d "$staged" >/dev/null <<'END' || exit
SELECT format('ALTER DATABASE %I SET search_path = "$user", public, heroku_ext', :'staged') FROM pg_namespace WHERE nspname = 'heroku_ext' \gexec
ANALYZE;
END
tries=0
until run -d template1 >/dev/null <<'END'
BEGIN;
SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname IN (:'database', :'staged') \; ALTER DATABASE :"database" RENAME TO :"previous";
ALTER DATABASE :"staged" RENAME TO :"database";
COMMIT;
END
do
  tries=$((tries + 1))
  [ $tries -lt 10 ] || { discard; fail "clients keep $database open, so it is unchanged. Stop them, and import again"; }
done
echo "Imported $(tables "$database") tables, views and sequences into $database" >&2
[ "$before" = 0 ] || echo "The previous data is kept. To delete it, run this in p2p db shell: DROP DATABASE \"$previous\";" >&2
[ "$before" != 0 ] || echo 'DROP DATABASE :"previous"' | run -d template1`

export const POSTGRES: Recipe = {
  portName: 'sql',
  stopSignal: 'SIGINT',
  passwordVariables: ['POSTGRES_PASSWORD'],
  nameVariables: ['POSTGRES_DB', 'POSTGRES_USER'],
  reserved: /^(port|listen_addresses|data_directory|config_file|hba_file|unix_socket_directories)$/,
  variables: ({ form, name }) => ({
    POSTGRES_PASSWORD_FILE: '{file:admin}',
    POSTGRES_DB: name,
    ...(form === 'program' && { PGDATA: '{data}/main' }),
  }),
  defaults: (memoryMb): Record<string, string> =>
    memoryMb === 0
      ? {}
      : {
          shared_buffers: `${Math.ceil(memoryMb / 4)}MB`,
          effective_cache_size: `${Math.ceil((memoryMb * 3) / 4)}MB`,
          maintenance_work_mem: `${Math.min(1_024, Math.ceil(memoryMb / 16))}MB`,
          work_mem: `${Math.max(4, Math.floor(memoryMb / 400))}MB`,
        },
  arguments: (name, value) => ['-c', `${name}=${value}`],
  imageCommand: () => 'postgres',
  tools: (database) => `${toolsHeader(database)}
extensions='{${database.hasOwnImage && !database.isAdopted ? 'postgis,vector' : ''}}' admin=\${POSTGRES_USER:-postgres}
export PATH="/usr/lib/postgresql/$major/bin:$PATH" PGHOST=127.0.0.1 PGPORT="$port" PGCONNECT_TIMEOUT=10
sql() { psql -XqAtw -v ON_ERROR_STOP=1 "$@"; }
as_admin() ( export PGUSER="$admin" PGPASSWORD="$(cat "$files/admin")" PGDATABASE="$database"; "$@" )
as_app() ( export PGUSER="$(cat "$files/user")" PGPASSWORD="$(cat "$files/password")" PGDATABASE="$database"; "$@" )
${database.form === 'program' ? START : ''}
${ACCOUNTS}
${FACTS}
`,
  shell: 'psql "$@"',
  import: IMPORT,
}
