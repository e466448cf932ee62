# Finds the running server from its data directory.
. ./account.sh
[ -n "$PGDATA" ] || PGDATA=$(dirname "$(find "$P2P_DATA/" -maxdepth 3 -name postmaster.pid | head -n 1)")
[ -f "$PGDATA/postmaster.pid" ] || { echo 'PostgreSQL is not running' >&2; exit 1; }
PATH=/usr/lib/postgresql/$(cat "$PGDATA/PG_VERSION")/bin:$PATH
PGPORT=$(sed -n 4p "$PGDATA/postmaster.pid") PGHOST=$(sed -n 5p "$PGDATA/postmaster.pid")
[ -S "$PGHOST/.s.PGSQL.$PGPORT" ] || PGHOST=127.0.0.1
# TLS would only cost time on loopback.
export PGSSLMODE="${PGSSLMODE:-allow}"
own_database=${POSTGRES_DB:-$POSTGRES_USER}
sql() { psql -XqAtw -v ON_ERROR_STOP=1 -d postgres "$@"; }

# Runs standard input in each database that meets a condition. An interrupted DROP DATABASE leaves the connection limit at -2.
in_databases() {
  statements=$(cat)
  names=$(sql -c "SELECT datname FROM pg_database WHERE datallowconn AND datconnlimit <> -2 AND $1")
  printf '%s\n' "$names" | while IFS='' read -r name; do
    printf '%s\n' "$statements" | PGDATABASE=$name psql -XqAtw -v ON_ERROR_STOP=1 || exit
  done
}

# The official image creates the database that its variables name.
sign_in() { [ -z "$own_database" ] || PGDATABASE=$own_database psql -Xw -c ''; }
require_database() {
  found=$(sql -c 'SELECT datname FROM pg_database WHERE NOT datistemplate' </dev/null)
  [ -z "$own_database" ] || printf '%s\n' "$found" | grep -qxF -e "$own_database" ||
    fail "the backup has no database $own_database. Set POSTGRES_DB to one of: $(printf %s "$found" | tr '\n' ' ')"
}

# Prints the statements that set the present passwords again.
passwords() { await sql -c ''; sql -c "SELECT format('ALTER ROLE %I PASSWORD %L;', rolname, rolpassword) FROM pg_authid WHERE oid >= 16384"; }
