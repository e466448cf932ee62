/* The scripts that dump PostgreSQL and load the dump. See databases.ts for the environment in which they run. */

export const ACCOUNT = `
[ -z "$POSTGRES_USER" ] || PGUSER=$POSTGRES_USER
[ -n "$PGUSER" ] || PGUSER=$(secret "$POSTGRES_USER_FILE")
[ -n "$PGUSER" ] || PGUSER=postgres
[ -z "$POSTGRES_PASSWORD" ] || PGPASSWORD=$POSTGRES_PASSWORD
[ -n "$PGPASSWORD" ] || PGPASSWORD=$(secret "$POSTGRES_PASSWORD_FILE" "$PASSWORD")
export PATH PGHOST PGPORT PGUSER PGPASSWORD
`

export const CONNECTION = String.raw`
[ -n "$PGDATA" ] || PGDATA=$(dirname "$(find "$P2P_DATA/" -maxdepth 3 -name postmaster.pid | head -n 1)")
[ -f "$PGDATA/postmaster.pid" ] || { echo 'PostgreSQL is not running' >&2; exit 1; }
PATH=/usr/lib/postgresql/$(cat "$PGDATA/PG_VERSION")/bin:$PATH
PGPORT=$(sed -n 4p "$PGDATA/postmaster.pid") PGHOST=$(sed -n 5p "$PGDATA/postmaster.pid")
[ -S "$PGHOST/.s.PGSQL.$PGPORT" ] || PGHOST=127.0.0.1${ACCOUNT}`

/** DROP DATABASE first marks a database as invalid, and it stays so if that is interrupted. */
const INVALID = 'datconnlimit = -2'

/** Prints the names of the databases that can be opened, with or without the templates. */
export function databaseNames(withTemplates = false): string {
  const condition = `datallowconn AND NOT ${INVALID}${withTemplates ? '' : ' AND NOT datistemplate'}`
  return `psql -XAtw -d postgres -c 'SELECT datname FROM pg_database WHERE ${condition}'`
}

/** A physical copy fits only the platform that it was made on. */
export const PLATFORM = `platform=$(uname -m)-$(if ls /lib/ld-musl-* >/dev/null 2>&1; then echo musl; else echo gnu; fi)`

/**
 * Opens every database. Prints the number of tables, the `invalid` databases, the fields of a `CopiedServer`, and as `no_copy` why the server
 * cannot be copied physically.
 */
export const POSTGRES_FACTS = String.raw`${CONNECTION}${PLATFORM}
names=$(${databaseNames()})
command -v pg_dumpall >/dev/null || { echo 'pg_dumpall: not found' >&2; exit 1; }
printf '%s\n' "$names" | {
  sum=0 unlogged=
  while IFS='' read -r name; do
    found=$(PGDATABASE=$name psql -XAtw -F '' -c "SELECT count(*) FILTER (WHERE relpersistence = 'p'), ',',
      left(string_agg(format(' %I.%s,', current_database(), oid::regclass), '' ORDER BY relname) FILTER (WHERE relpersistence = 'u'), 1000)
      FROM pg_class WHERE relkind = 'r' AND oid >= 16384" </dev/null)
    sum=$((sum + ${'$'}{found%%,*})) unlogged=$unlogged${'$'}{found#*,}
  done
  echo "tables=$sum"
  [ -z "$unlogged" ] || { printf %s "$unlogged" | tr '\n' ' ' | sed 's/^ /unlogged=/; s/,$//'; echo; }
}
psql -XAtw -d postgres -c "SELECT 'invalid=' || string_agg(datname, ', ') FROM pg_database WHERE ${INVALID}"
refuse() { echo "no_copy=$*"; exit 0; }
for tool in pg_basebackup tar; do command -v $tool >/dev/null || refuse "the service has no $tool"; done
[ "$(cat "$PGDATA/PG_VERSION")" -ge 13 ] 2>/dev/null || refuse 'the server is older than version 13'
echo "platform=$platform"
echo "pgdata=$PGDATA"
echo "data=$P2P_DATA"
psql -XAtw -v ON_ERROR_STOP=1 -d postgres <<'END'
SELECT 'no_copy=' || CASE
  WHEN pg_is_in_recovery() THEN 'the server is a standby'
  WHEN current_setting('wal_level') = 'minimal' THEN 'wal_level is minimal instead of replica'
  WHEN current_setting('max_replication_slots')::int - (SELECT count(*) FROM pg_replication_slots) < 1 THEN 'the server has no free replication slot'
  WHEN (SELECT count(*) FROM pg_tablespace) > 2 THEN 'the server has extra tablespaces' END;
SELECT 'major_version=' || current_setting('server_version_num')::int / 10000;
SELECT 'superuser=' || current_user;
SELECT 'system_id=' || system_identifier FROM pg_control_system();
END
said=$(psql -XAtw -d 'replication=true' -c IDENTIFY_SYSTEM 2>&1) || refuse "the server refuses replication connections:" $said`

/**
 * pg_dumpall omits the server's settings, so they precede its output as comments, with the certificates that they may name. Nothing that a
 * user of the database can write appears before its first line.
 */
export const SETTINGS_FILES = String.raw`${CONNECTION}
(cd "$PGDATA"; for file in PG_VERSION postgresql.auto.conf pg_hba.conf pg_ident.conf *.crt *.key *.pem; do
  case $file in *[!A-Za-z0-9_.-]*) continue;; esac
  [ ! -f "$file" ] || [ ! -r "$file" ] || { cat "$file"; echo; } | LC_ALL=C sed "s/^/-- p2p-file $file /"
done)`

export const DUMP_ALL = 'exec pg_dumpall --no-password --clean --if-exists'
export const POSTGRES_DUMP = `${SETTINGS_FILES}\n${DUMP_ALL}`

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
 * a function in an index may need `public`. TimescaleDB must be told before its catalog is loaded, and again afterwards. Recent minor
 * releases give each column the option pg_attver. A pg_dump that was built before them prints it, and its own server refuses it.
 */
const LOAD = String.raw`LC_ALL=C sed -E '1,/^-- PostgreSQL database cluster dump$/{
/^-- p2p-file /w '"$saved"'
}
1,/^\\connect /{
/^(DROP ROLE IF EXISTS|CREATE ROLE) "?'"$PGUSER"'"?;$/d
/^ALTER ROLE "?'"$PGUSER"'"? WITH /d
}
/^COPY .* FROM stdin;$/,/^\\\.$/!{
s/^(SELECT pg_catalog\.set_config\(.search_path., .)(., false\);)$/\1pg_catalog, public\2/
s/^CREATE EXTENSION IF NOT EXISTS timescaledb WITH SCHEMA (.*);$/& SELECT \1.timescaledb_pre_restore();/
/^ALTER .* ALTER COLUMN .* SET \(pg_attver=[^,]*\);$/d
/^ALTER .* ALTER COLUMN .* SET \(/s/pg_attver=[^,)]*, |, pg_attver=[^,)]*//
}' | psql -Xqw -v ON_ERROR_STOP=1 -d postgres >/dev/null
names=$(${databaseNames(true)})
printf '%s\n' "$names" | while IFS= read -r name; do PGDATABASE=$name psql -Xqw -v ON_ERROR_STOP=1 >/dev/null <<'END' || exit
SELECT format('SELECT %s.timescaledb_post_restore()', extnamespace::regnamespace) FROM pg_extension
  WHERE extname = 'timescaledb' AND current_setting('timescaledb.restoring', true) = 'on' \gexec
END
done`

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

/** Another service keeps the passwords that its own init scripts have set. This prints the statements that set them again. */
export const PASSWORDS = `psql -XAtw -d postgres -c "SELECT format('ALTER ROLE %I PASSWORD %L;', rolname, rolpassword) FROM pg_authid WHERE oid >= 16384"`

/** Another service must find the database that its variables name. */
export const REQUIRE_DATABASE = String.raw`[ -n "$POSTGRES_DB" ] || POSTGRES_DB=$POSTGRES_USER
found=$(psql -XAtw -d postgres -c 'SELECT datname FROM pg_database WHERE NOT datistemplate')
[ -z "$POSTGRES_DB" ] || printf '%s\n' "$found" | grep -qxF -e "$POSTGRES_DB" ||
  { echo "ERROR: the backup has no database $POSTGRES_DB. Set POSTGRES_DB to one of:" $found >&2; exit 1; }`

/** The official image creates the database that its variables name. */
export const POSTGRES_LOGIN = `${CONNECTION}[ -n "$POSTGRES_DB" ] || POSTGRES_DB=$POSTGRES_USER
[ -z "$POSTGRES_DB" ] || PGDATABASE=$POSTGRES_DB psql -Xw -c ''`

export const POSTGRES_LOAD = `${CONNECTION}await psql -Xw -d postgres -c 'SELECT 1'
saved=$PGDATA/p2p-settings
passwords=$(${PASSWORDS})
${CLEAR}
${LOAD}
if [ -n "$P2P_IS_OTHER_SERVICE" ]; then
  printf '%s\\n' "$passwords" | psql -Xqw -v ON_ERROR_STOP=1 -d postgres
  ${REQUIRE_DATABASE}
fi
${SETTINGS}`
