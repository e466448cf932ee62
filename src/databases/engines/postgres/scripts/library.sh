. ../../scripts/library.sh
admin=${POSTGRES_USER:-postgres} installed=/usr/lib/postgresql/$major
export PATH="$installed/bin:$PATH" PGHOST=127.0.0.1 PGPORT="$port" PGCONNECT_TIMEOUT=10
sql() { psql -XqAtw -v ON_ERROR_STOP=1 -v database="$database" -v extensions="${extensions:?}" "$@"; }
as_user() ( export PGUSER="$1" PGPASSWORD="$2" PGDATABASE="$database" PGSSLMODE=allow; shift 2; "$@" )
as_admin() { as_user "$admin" "$(cat "$files/admin")" "$@"; }
as_app() { as_user "$(cat "$files/user")" "$(cat "$files/password")" "$@"; }
is_full() { case $1 in *'too many clients'* | *'slots are reserved'*) ;; *) return 1 ;; esac; }
# Whoever may open the apps' shell may also open the admin's.
shell() {
  if ! is_full "$(sql -c '' 2>&1 </dev/null)"; then psql "$@"; return; fi
  echo "The apps use all their connections, so this shell takes one of the admin's, and acts as the database's owner." >&2
  owner=$(as_admin sql -c 'SELECT pg_get_userbyid(datdba) FROM pg_database WHERE datname = current_database()' </dev/null) &&
    as_admin env PGOPTIONS="-c role=$(printf %s "$owner" | sed 's/[ \\]/\\&/g')" psql "$@"
}
# pg_dump has a database's settings only with --create, which would tie the dump to its name.
dump() {
  PGDATABASE=$1
  pg_dump --no-password --no-owner --no-acl && created=$(pg_dump --no-password --create --schema-only --no-comments --exclude-schema='*') || return
  printf '%s\n' "$created" | sed -n '/^ALTER DATABASE [^ ]* SET /,/^$/{s/^ALTER DATABASE [^ ]*/ALTER DATABASE :"DBNAME"/;p;}'
}
# The list of sessions, which is often read at the same moment, omits this name.
facts() ( export PGAPPNAME=p2p-activity; as_admin sql "$@" <./facts.sql )
verify() { found=$(as_admin sql -d postgres -c 'SHOW server_version') && require_server postgres "${found%% *}"; }

. ./replica.sh
. ./defaults.sh

# Prints the path of the certificate and key with which the server accepts the TLS of redirected apps. Takes the server's arguments.
# It prints nothing if the user has configured TLS, or if the server could not start with it. Apps then use the relay. See ADR 125.
tls_file() (
  case " $*" in *' ssl'* | *' --ssl'*) exit 0 ;; esac
  [ -f "$files/tls" ] && ! grep -qsi '^[[:space:]]*ssl' "$PGDATA/postgresql.conf" "$PGDATA/postgresql.auto.conf" || exit 0
  grep -qs SSL_CTX_new "$(command -v postgres)" || exit 0

  # The server insists on a key that only its own user can read.
  file=$files/tls
  if [ "$form" = container ]; then
    file=/dev/shm/p2p-tls
    umask 077 && rm -f "$file" && cat "$files/tls" >"$file" && { [ "$(id -u)" != 0 ] || chown postgres "$file"; } || exit 0
  fi
  echo "$file"
)

# run_server PROGRAM ARGUMENTS
run_server() {
  program=$1; shift
  libraries=$(preloaded_libraries "$@")
  [ -z "$libraries" ] || set -- "$@" -c "shared_preload_libraries=$libraries"
  identity=$(tls_file "$@")
  [ -z "$identity" ] || set -- "$@" -c ssl=on -c "ssl_cert_file=$identity" -c "ssl_key_file=$identity"
  unset PGHOST
  [ -z "$P2P_PRIMARY_PORT" ] || start_copy "$program" "$@"
  # shellcheck disable=SC2086 # an entry point and its command
  exec $program "$@"
}

start() {
  set -e
  [ "$form" = program ] || run_server "$(command -v docker-entrypoint.sh || true) postgres" "$@"
  [ ! -L "$installed" ] || [ -x "$installed/bin/postgres" ] ||
    hidden="$installed is a link to $(readlink "$installed"), which the service cannot read. Install that version below /usr"
  require_server postgres "$(postgres --version 2>/dev/null | cut -d ' ' -f 3)" "$hidden"
  statements='' data=$PGDATA sum=$(cksum <"$files/admin")
  if [ ! -s "$PGDATA/PG_VERSION" ]; then
    require_new "$PGDATA" 'Set PGDATA to the folder of the existing one'
    # A new data directory gets its name only when it is complete.
    [ -e "$data" ] || { PGDATA=${data%/}.new && rm -rf "$PGDATA"; }
    initdb --username="$admin" --pwfile="$files/admin" --auth=scram-sha-256 --encoding=UTF8 --locale=C.UTF-8 >/dev/null
    [ "$database" = postgres ] || statements="CREATE DATABASE \"$database\""
  fi
  # A physical backup must recover before anything else opens it. The checksum saves later starts the work.
  recovery=$(find "$PGDATA/" -maxdepth 1 -name backup_label -o -name '*.signal')
  if [ "$sum" != "$(cat "$PGDATA/p2p-password" 2>/dev/null)" ] && [ -z "$recovery" ]; then
    printf "%s\nALTER ROLE \"%s\" PASSWORD '%s'\n" "$statements" "$admin" "$(sed "s/'/''/g" "$files/admin")" |
      postgres --single "$@" -c exit_on_error=on -c log_statement=none -c log_min_duration_statement=-1 -c log_min_error_statement=panic postgres >/dev/null
    echo "$sum" >"$PGDATA/p2p-password"
  fi
  [ "$PGDATA" = "$data" ] || { mv "$PGDATA" "$data" && sync "$(dirname "$data")" && PGDATA=$data; } || exit
  run_server postgres -h 127.0.0.1 -p "$port" -k '' "$@"
}

# The images trust connections from their own loopback address, so signing in proves nothing there. A login's comment records its secrets.
mark() { cat "$files/admin" "$files/user" "$files/password" | sha256sum | cut -c 1-8; }
change() { as_admin sql -d postgres -v user="$P2P_NEW_USER" -v mark="$(mark)" -v is_adopted="${is_adopted:-0}" -v is_only="$1" >/dev/null <./accounts.sql; }
add() { change off; }
apply() (
  P2P_NEW_USER=$(cat "$files/user") P2P_NEW_PASSWORD=$(cat "$files/password")
  export P2P_NEW_PASSWORD
  change on
)
sign_in() { as_app sql -F ' ' -c "SELECT shobj_description(oid, 'pg_authid'), current_setting('server_version') FROM pg_roles WHERE rolname = session_user"; }
# Only a server that started in the last two minutes is asked, which saves every later check a connection.
lacks_login() {
  [ -n "$(find "$PGDATA/postmaster.opts" -mmin -2 2>/dev/null)" ] &&
    [ "$(echo "SELECT count(*) FROM pg_roles WHERE rolname = :'user'" | as_admin sql -d postgres -v user="$(cat "$files/user")" 2>/dev/null)" = 0 ]
}
check() {
  PGSSLMODE=allow pg_isready -q -U "$admin" -d postgres || not_ready 'The server does not accept connections'
  if [ -z "$P2P_PRIMARY_PORT" ]; then end_replication; else
    ! is_standby || return 0
    # No standby can connect before this check has passed, and it repeats whatever a failover loses.
    export PGOPTIONS='-c synchronous_commit=local'
    admit_standbys || not_ready 'The login of the standbys was not created'
  fi
  # A new server has no login for the apps yet, and would log the attempt as a wrong password.
  said='' mark=$(mark)
  # Warnings, such as one about a collation's version, come before the result.
  lacks_login || said=$(sign_in 2>&1)
  ! is_full "$said" || return 0
  case $said in
    *"$mark "*) require_server postgres "${said##*"$mark "}" ;;
    *) { verify && apply && sign_in >/dev/null; } || not_ready "Apps cannot sign in to the database $database" ;;
  esac
  # The server logs a failure, which is no reason to take the database away from its apps.
  set_defaults || true
  [ "$extensions" = '{}' ] || as_admin sql <./extensions.sql || true
}
