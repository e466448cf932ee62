/* The scripts for PostgreSQL. See databases.ts for the environment in which they run. */

const CONNECTION = String.raw`
[ -n "$PGDATA" ] || PGDATA=$(dirname "$(find "$P2P_DATA/" -maxdepth 3 -name postmaster.pid | head -n 1)")
[ -f "$PGDATA/postmaster.pid" ] || { echo 'PostgreSQL is not running' >&2; exit 1; }
PATH=/usr/lib/postgresql/$(cat "$PGDATA/PG_VERSION")/bin:$PATH
PGPORT=$(sed -n 4p "$PGDATA/postmaster.pid") PGHOST=$(sed -n 5p "$PGDATA/postmaster.pid")
[ -S "$PGHOST/.s.PGSQL.$PGPORT" ] || PGHOST=127.0.0.1
[ -z "$POSTGRES_USER" ] || PGUSER=$POSTGRES_USER
[ -n "$PGUSER" ] || PGUSER=$(secret "$POSTGRES_USER_FILE")
[ -n "$PGUSER" ] || PGUSER=postgres
[ -z "$POSTGRES_PASSWORD" ] || PGPASSWORD=$POSTGRES_PASSWORD
[ -n "$PGPASSWORD" ] || PGPASSWORD=$(secret "$POSTGRES_PASSWORD_FILE" "$PASSWORD")
export PATH PGHOST PGPORT PGUSER PGPASSWORD
`

/**
 * pg_dumpall omits the server's settings, so they precede its output as comments, with the certificates that they may name. Nothing that a
 * user of the database can write appears before its first line.
 */
export const POSTGRES_DUMP = String.raw`${CONNECTION}
(cd "$PGDATA"; for file in PG_VERSION postgresql.auto.conf pg_hba.conf pg_ident.conf *.crt *.key *.pem; do
  case $file in *[!A-Za-z0-9_.-]*) continue;; esac
  [ ! -f "$file" ] || [ ! -r "$file" ] || { cat "$file"; echo; } | LC_ALL=C sed "s/^/-- p2p-file $file /"
done)
exec pg_dumpall --no-password --clean --if-exists`

/** Removes what init scripts have created, which would prevent the dump from dropping its roles and databases. */
const CLEAR = String.raw`psql -Xqw -v ON_ERROR_STOP=1 -d postgres >/dev/null <<'END'
SELECT format('ALTER DATABASE %I IS_TEMPLATE false', datname), format('DROP DATABASE %I', datname)
  FROM pg_database WHERE datname NOT IN ('postgres', 'template0', 'template1') \gexec
SELECT format('REASSIGN OWNED BY %I TO CURRENT_USER', rolname), format('DROP OWNED BY %I', rolname)
  FROM pg_roles WHERE oid >= 16384 AND rolname <> current_user \gexec
\connect template1
SELECT format('REASSIGN OWNED BY %I TO CURRENT_USER', rolname), format('DROP OWNED BY %I', rolname)
  FROM pg_roles WHERE oid >= 16384 AND rolname <> current_user \gexec
END`

/**
 * The superuser exists already. It keeps its password, because psql signs in again for each database. The dump empties the search path, but
 * a function in an index may need `public`.
 */
const LOAD = String.raw`LC_ALL=C sed -E '1,/^-- PostgreSQL database cluster dump$/{
/^-- p2p-file /w '"$saved"'
}
1,/^\\connect /{
/^(DROP ROLE IF EXISTS|CREATE ROLE) "?'"$PGUSER"'"?;$/d
/^ALTER ROLE "?'"$PGUSER"'"? WITH /d
}
/^COPY .* FROM stdin;$/,/^\\\.$/!s/^(SELECT pg_catalog\.set_config\(.search_path., .)(., false\);)$/\1pg_catalog, public\2/' |
  psql -Xqw -v ON_ERROR_STOP=1 -d postgres >/dev/null`

/** Another service must not get them, because they may name the original's archive. A setting of another major version may be unknown. */
const SETTINGS = String.raw`part() { LC_ALL=C sed -n "s/^-- p2p-file $1 //p" "$saved"; }
[ -n "$P2P_IS_OTHER_SERVICE" ] || for file in $(cut -d ' ' -f 3 "$saved" | uniq); do
  case $file in
    PG_VERSION | *[!A-Za-z0-9_.-]*) continue;;
    postgresql.auto.conf) [ "$(part PG_VERSION)" = "$(cat "$PGDATA/PG_VERSION")" ] || continue;;
  esac
  [ -e "$PGDATA/$file" ] || cp -p "$PGDATA/PG_VERSION" "$PGDATA/$file"
  part "$file" | sed '$ {/^$/d;}' >"$PGDATA/$file"
done
rm "$saved"`

/** Another service keeps the passwords that its own init scripts set, and must find the database that its variables name. */
const OTHER_SERVICE = {
  before: `passwords=$(psql -XAtw -d postgres -c "SELECT format('ALTER ROLE %I PASSWORD %L;', rolname, rolpassword) FROM pg_authid WHERE oid >= 16384")`,
  after: String.raw`if [ -n "$P2P_IS_OTHER_SERVICE" ]; then
  printf '%s\n' "$passwords" | psql -Xqw -v ON_ERROR_STOP=1 -d postgres
  [ -n "$POSTGRES_DB" ] || POSTGRES_DB=$POSTGRES_USER
  found=$(psql -XAtw -d postgres -c 'SELECT datname FROM pg_database WHERE NOT datistemplate')
  [ -z "$POSTGRES_DB" ] || printf '%s\n' "$found" | grep -qxF -e "$POSTGRES_DB" ||
    { echo "ERROR: the backup has no database $POSTGRES_DB. Set POSTGRES_DB to one of:" $found >&2; exit 1; }
fi`,
}

export const POSTGRES_LOAD = `${CONNECTION}await psql -Xw -d postgres -c 'SELECT 1'
saved=$PGDATA/p2p-settings
${OTHER_SERVICE.before}
${CLEAR}
${LOAD}
${OTHER_SERVICE.after}
${SETTINGS}`
