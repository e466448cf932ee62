import { type Access, client, type Database, ENTRYPOINT, type Image, migrate, statements } from './database.ts'

const START = `${ENTRYPOINT}
case $1 in -*) set -- postgres "$@";; postgres) ;; *) exec "$@";; esac
if [ "$(id -u)" = 0 ]; then
  own "$PGDATA" /var/run/postgresql $POSTGRES_INITDB_WALDIR; chmod 700 "$PGDATA"
  exec $as_owner "$0" "$@"
fi
from_files POSTGRES_PASSWORD APP_PASSWORD
export POSTGRES_USER="\${POSTGRES_USER:-postgres}"
export POSTGRES_DB="\${POSTGRES_DB:-$POSTGRES_USER}"
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  sockets=\${SOCKETS:-/var/run/postgresql}
  [ -z "$PASSWORD" ] || POSTGRES_PASSWORD=$(cat "$PASSWORD")
  secret=$(mktemp); printf '%s\\n' "$POSTGRES_PASSWORD" >"$secret"
  initdb --no-sync --locale=C -E UTF8 --username="$POSTGRES_USER" --pwfile="$secret" $POSTGRES_INITDB_ARGS \\
    \${POSTGRES_INITDB_WALDIR:+--waldir=$POSTGRES_INITDB_WALDIR}
  rm "$secret"
  printf '%s\\n' "listen_addresses = '*'" "unix_socket_directories = '$sockets'" 'jit = off' >>"$PGDATA/postgresql.conf"
  echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
  pg_ctl start -o "-F -h ''"
  sql() { PGPASSWORD=$POSTGRES_PASSWORD psql -Xq -v ON_ERROR_STOP=1 -h "$sockets" -U "$POSTGRES_USER" "$@"; }
  [ "$POSTGRES_DB" = postgres ] || echo 'CREATE DATABASE :"name"' | sql -d postgres -v name="$POSTGRES_DB"
  init_scripts sql -d "$POSTGRES_DB"
  pg_ctl stop -m fast
fi
exec "$@"`

/** @param bin the directory of its programs */
export function postgresImage(major: 15 | 18, bin: string): Image {
  const dataPath = major < 18 ? '/var/lib/postgresql/data' : '/var/lib/postgresql'
  return {
    name: `postgres:${major}`,
    folders: {},
    env: { PATH: bin, PG_MAJOR: String(major), PGDATA: major < 18 ? dataPath : `${dataPath}/${major}/docker` },
    port: 5432,
    volumes: [dataPath],
    dataPath,
    entrypoint: START,
    command: ['postgres'],
    stopSignal: 'SIGINT',
  }
}

const INIT = {
  '1-user.sh': `sql -d "$POSTGRES_DB" -v password="$APP_PASSWORD" -v name="$POSTGRES_DB" <<'END'
CREATE USER app PASSWORD :'password';
GRANT ALL ON DATABASE :"name" TO app;
GRANT ALL ON SCHEMA public TO app;
ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO app;
END`,
  '2-tables.sql': 'CREATE TABLE seeds AS SELECT random(); CREATE TABLE obsolete ();',
}

/** From version 17, an index is built with an empty search path. */
const schemaOf = (major: number): string => String.raw`
DROP TABLE obsolete;
CREATE TABLE list_a (n int PRIMARY KEY);
CREATE TABLE list_b (n int REFERENCES list_a);
CREATE EXTENSION unaccent; CREATE EXTENSION pg_trgm; CREATE EXTENSION hstore;
CREATE FUNCTION plain(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT ${major < 17 ? '' : 'public.'}unaccent($1)';
CREATE TABLE features AS SELECT *, hstore(feature_id, 'é') tags FROM information_schema.sql_features;
CREATE INDEX ON features USING gin (plain(feature_name) gin_trgm_ops);
CREATE MATERIALIZED VIEW names AS SELECT plain(feature_name) FROM features;
ALTER TABLE features ENABLE ROW LEVEL SECURITY;
CREATE ROLE "Read only"; GRANT "Read only" TO app;
CREATE POLICY supported ON features TO "Read only" USING (is_supported = 'YES');
CREATE TABLE notes AS VALUES (E'\\.\n\\connect other'), ('-- p2p-file pg_hba.conf x'), (NULL);
SELECT lo_from_bytea(0, '\x00ff');
ALTER ROLE app SET statement_timeout = '1h';
ALTER ROLE CURRENT_USER SET lock_timeout = '1h';
ALTER SYSTEM SET work_mem = 7000;
COPY (VALUES ('host all nobody all reject')) TO PROGRAM 'cat >>pg_hba.conf';
COPY (VALUES ('maintenance_work_mem = 7000')) TO PROGRAM 'cat >>postgresql.conf';
SELECT pg_reload_conf();
CREATE DATABASE "other = db's" OWNER app ENCODING LATIN1 TEMPLATE template0;
\connect postgres
CREATE TABLE maintenance AS SELECT 1;`

const EXTENSIONS = `
CREATE EXTENSION postgis; CREATE EXTENSION vector;
INSERT INTO spatial_ref_sys SELECT 990000, 'own', 1, srtext, proj4text FROM spatial_ref_sys WHERE srid = 4326;
CREATE TABLE places AS SELECT ST_Point(n, n / 2.0, 4326)::geography place, ARRAY[n, 1, 2]::vector(3) embedding FROM generate_series(1, 80) n;
CREATE INDEX ON places USING gist (place);
CREATE INDEX ON places USING hnsw (embedding vector_l2_ops);`

const SERVER = `
SELECT concat_ws(' ', CASE WHEN sourcefile LIKE '%/postgresql.conf' THEN 'postgresql.conf' ELSE 'setting' END, name, setting)
  FROM pg_settings WHERE source = 'configuration file' AND name <> 'unix_socket_directories';
SELECT concat_ws(' ', 'setting', type, database, user_name, address, auth_method) FROM pg_hba_file_rules;
SELECT concat_ws(' ', 'role', rolname, rolsuper, rolcanlogin, rolconfig) FROM pg_roles;
SELECT concat_ws(' ', 'member', roleid::regrole, member::regrole) FROM pg_auth_members;`

const ROWS = String.raw`
SELECT format($$SELECT concat_ws(' ', 'table', current_database(), %L, count(*), md5(string_agg(t::text, '' ORDER BY t::text))) FROM %s t$$, oid::regclass, oid::regclass)
  FROM pg_class WHERE relkind IN ('r', 'm') AND oid >= 16384 AND relname NOT LIKE 'list\__' \gexec
SELECT concat_ws(' ', 'sequence', sequencename, last_value IS NULL) FROM pg_sequences;
SELECT concat_ws(' ', 'object', oid, lo_get(oid)) FROM pg_largeobject_metadata;`

export function postgres(major: 15 | 18): Database {
  const bin = `/usr/lib/postgresql/${major}/bin`
  const image = postgresImage(major, bin)
  return {
    image,
    forms: ['program', 'container'],
    vary(form, pick) {
      const isLogical = pick(false, true)
      const user = pick('postgres', 'shop', 'Shop.Admin')
      const name = pick(user, 'store', 'my-store')
      const place =
        form === 'program'
          ? pick({ PGDATA: '{data}/main' }, { PGDATA: '{data}/pg/data' })
          : pick<object>(
              {},
              { PGDATA: `${image.dataPath}/pgdata` },
              { POSTGRES_INITDB_WALDIR: `${image.dataPath}/wal`, PGDATA: `${image.dataPath}/pgdata` },
            )
      // Without this, the server trusts its socket and its loopback interface.
      const auth = form === 'program' ? '--auth=scram-sha-256' : pick('', '--auth=scram-sha-256')
      const scale = pick([], ['--partitions=3'], ['--foreign-keys'])
      const tool = (command: string[], { port, passwords }: Access, input = '', env = {}) => {
        const own = { PGHOST: '127.0.0.1', PGPORT: String(port), PGUSER: user, PGPASSWORD: passwords.root }
        return client(command.with(0, `${bin}/${command[0]}`), { ...own, PGDATABASE: name, ...env }, input)
      }
      const sql = (access: Access, text: string, env = {}) =>
        tool(['psql', '-XqAtw', '-vON_ERROR_STOP=1'], access, text, env)
      const asApp = (access: Access, text: string) =>
        sql(access, text, { PGUSER: 'app', PGPASSWORD: access.passwords.app })
      return {
        flags: isLogical ? ['--logical'] : ['--no-continuous'],
        method: isLogical ? /pg_dumpall/ : /pg_basebackup/,
        hasPassword: true,
        isTransactional: true,
        setup: ({ passwords }) => ({
          env: {
            ...place,
            ...(form === 'program' && { PGPORT: '{port}', SOCKETS: '/tmp' }),
            ...(user !== 'postgres' && { POSTGRES_USER: user }),
            ...(name !== user && { POSTGRES_DB: name }),
            POSTGRES_INITDB_ARGS: `--wal-segsize=1 ${auth}`,
          },
          secrets: { POSTGRES_PASSWORD: passwords.root, APP_PASSWORD: passwords.app },
          files: INIT,
        }),
        ping: (access) => asApp(access, ''),
        async fill(access) {
          await sql(access, (major === 18 ? EXTENSIONS : '') + schemaOf(major))
          await migrate('postgresql', name, access)
          await tool(['pgbench', '-iq', ...scale], access)
          await tool(['pgbench', '-t', '20'], access)
        },
        write: (access) =>
          asApp(
            access,
            'WITH a AS (INSERT INTO list_a SELECT count(*) + 1 FROM list_a RETURNING n) INSERT INTO list_b TABLE a',
          ),
        lists: (access) => asApp(access, 'SELECT count(*), max(n) FROM list_a; SELECT count(*), max(n) FROM list_b'),
        async describe(access) {
          const lines = (await sql(access, SERVER)).split('\n')
          for (const PGDATABASE of (await sql(access, 'SELECT datname FROM pg_database WHERE datallowconn')).split(
            '\n',
          )) {
            lines.push(...(await sql(access, ROWS, { PGDATABASE })).split('\n'))
            const schema = await tool(['pg_dump', '--schema-only', '--create'], access, '', { PGDATABASE })
            lines.push(...statements(`schema of ${PGDATABASE}`, schema))
          }
          return lines
        },
      }
    },
  }
}
