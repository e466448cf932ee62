import { MARIADB, MYSQL } from '../../../../scripts/parts.ts'
import { type Access, client, type Database, ENTRYPOINT, migrate, SERVERS, statements } from './database.ts'

/** MariaDB's image also reads the variables of MySQL's, and creates an account for its health check. */
const START = String.raw`${ENTRYPOINT}
case $1 in -*) set -- "$SERVER" "$@";; esac
[ -n "$DATADIR" ] || DATADIR=/var/lib/mysql
if [ "$(id -u)" = 0 ]; then own "$DATADIR" /run/mysqld; exec $as_owner "$0" "$@"; fi
for key in ROOT_PASSWORD RANDOM_ROOT_PASSWORD ROOT_HOST DATABASE USER PASSWORD; do
  from_files MYSQL_$key MARIADB_$key
  eval "value=\$MARIADB_$key; [ -n \"\$value\" ] || value=\$MYSQL_$key; own_$key=\$value"
done
shift
set -- --no-defaults --basedir="$BASEDIR" --datadir="$DATADIR" --socket="$MYSQL_UNIX_PORT" --tmpdir="$(mktemp -d)" --innodb-buffer-pool-size=32M \
  --loose-innodb-log-file-size=4M --loose-innodb-redo-log-capacity=8M --loose-mysqlx=off --performance-schema=off --skip-name-resolve "$@"
if [ ! -d "$DATADIR/mysql" ]; then
  if [ "$SERVER" = mysqld ]; then mysqld "$@" --initialize-insecure
  else PATH=$PATH:/usr/bin mariadb-install-db "$@" --skip-test-db --auth-root-authentication-method=normal >/dev/null; fi
  "$SERVER" "$@" --skip-networking &
  sql() { "$CLIENT" --no-defaults -uroot --default-character-set=utf8mb4 "$@"; }
  until sql -e '' 2>/dev/null; do kill -0 $!; sleep 0.2; done
  text() { printf "'%s'" "$(printf %s "$1" | sed "s/[\\\\']/\\\\&/g")"; }
  tick=$(printf '\140')
  [ -z "$own_RANDOM_ROOT_PASSWORD" ] || own_ROOT_PASSWORD=$(cat /proc/sys/kernel/random/uuid)
  [ -n "$own_ROOT_HOST" ] || own_ROOT_HOST=%
  {
    echo "SET sql_mode = ''; DROP USER IF EXISTS root@'127.0.0.1', root@'::1', root@'$(hostname)';"
    printf '%s\n' "ALTER USER root@localhost IDENTIFIED BY $(text "$own_ROOT_PASSWORD");" \
      "CREATE USER root@'$own_ROOT_HOST' IDENTIFIED BY $(text "$own_ROOT_PASSWORD");" \
      "GRANT ALL ON *.* TO root@'$own_ROOT_HOST' WITH GRANT OPTION;" "CREATE DATABASE $tick$own_DATABASE$tick;"
    [ -z "$own_USER" ] || printf '%s\n' "CREATE USER $own_USER IDENTIFIED BY $(text "$own_PASSWORD");" "GRANT ALL ON $tick$own_DATABASE$tick.* TO $own_USER;"
    if [ "$SERVER" = mariadbd ] && [ "$DATADIR" = /var/lib/mysql ]; then
      check=$(cat /proc/sys/kernel/random/uuid)
      printf '[mariadb-client]\nuser=healthcheck\npassword=%s\n' "$check" >"$DATADIR/.my-healthcheck.cnf"
      for host in localhost 127.0.0.1 ::1; do echo "CREATE USER healthcheck@'$host' IDENTIFIED BY '$check';"; done
    fi
  } | sql
  (export MYSQL_PWD="$own_ROOT_PASSWORD"; init_scripts sql --database="$own_DATABASE")
  kill $!; wait $!
fi
exec "$SERVER" "$@"`

const INIT = {
  'tables.sql': 'CREATE TABLE seeds AS SELECT rand() n; CREATE TABLE obsolete (n int); CREATE DATABASE scratch;',
}

const SCHEMA = String.raw`
DROP TABLE obsolete;
CREATE TABLE list_a (n int PRIMARY KEY);
CREATE TABLE list_b (n int);
CREATE TABLE collations (name text, id int) AS SELECT collation_name name, id FROM information_schema.collations;
CREATE TABLE kinds (id serial, doc json, place point, bits bit(3), raw blob, at timestamp(6) NULL, real_number double,
  name varchar(20) CHARACTER SET latin1, emoji text CHARACTER SET utf8mb4, twice int AS (bits * 2), FULLTEXT (emoji));
INSERT INTO kinds (doc, place, bits, raw, at, real_number, name, emoji)
  VALUES ('{"a": "😀"}', point(1, 2), 5, 0x00ff0d0a1a, now(6), pi(), 'é', '😀\r\n\\.');
CREATE TABLE old (n int) ENGINE MyISAM;
CREATE VIEW names AS SELECT name FROM kinds;
CREATE PROCEDURE tidy() DELETE FROM old;
CREATE EVENT tidy ON SCHEDULE EVERY 1 YEAR STARTS '2037-01-01' DO CALL tidy();`

const AS_ROOT = `
DROP DATABASE scratch;
CREATE TRIGGER counted AFTER INSERT ON kinds FOR EACH ROW INSERT INTO old VALUES (1);
CREATE DATABASE \`other db\`; CREATE TABLE \`other db\`.t AS SELECT 1;
CREATE ROLE reader; GRANT SELECT ON \`other db\`.* TO reader;
CREATE USER report@'10.%' IDENTIFIED BY 'report'; GRANT reader TO report@'10.%';
/*M! CREATE TABLE prices (n int) WITH SYSTEM VERSIONING */; /*M! INSERT INTO prices VALUES (1) */; /*M! UPDATE prices SET n = 2 */;`

const OWN = "NOT IN ('mysql', 'sys', 'performance_schema', 'information_schema')"

export function mysql(kind: 'mariadb' | 'mysql'): Database {
  const isMariadb = kind === 'mariadb'
  const base = isMariadb ? `${SERVERS}/mariadb/usr` : `${SERVERS}/mysql`
  const libraries = isMariadb ? { LD_LIBRARY_PATH: `${base}/lib/x86_64-linux-gnu` } : undefined
  const SERVER = isMariadb ? 'mariadbd' : 'mysqld'
  const env = { PATH: `${base}/bin:${base}/sbin`, BASEDIR: base, SERVER, CLIENT: kind, ...libraries }
  return {
    image: {
      name: `${kind}:latest`,
      folders: { mariadb: MARIADB, ...(!isMariadb && { mysql: MYSQL }) },
      env: { ...env, MYSQL_UNIX_PORT: '/run/mysqld/mysqld.sock' },
      ...(!isMariadb && { rivals: `${SERVERS}/mariadb/usr/bin` }),
      port: 3306,
      volumes: ['/var/lib/mysql'],
      dataPath: '/var/lib/mysql',
      entrypoint: START,
      command: [SERVER],
    },
    forms: isMariadb ? ['program', 'container', 'fallback'] : ['program', 'container'],
    vary(form, pick) {
      const prefix = isMariadb ? pick('MARIADB', 'MYSQL') : 'MYSQL'
      const name = pick('shop', 'my-shop', 'shop_1')
      const rootHost = pick('%', form === 'program' ? '127.%' : '%.%.%.%')
      const options = pick(
        [],
        ['--character-set-server=latin1'],
        ['--sql-mode=ANSI_QUOTES,NO_BACKSLASH_ESCAPES'],
        ['--log-bin=changes', '--server-id=7'],
      )
      const hasRoot = form !== 'fallback'
      const hasHistory = isMariadb && hasRoot
      const tool = (program: string, { port, passwords }: Access, isRoot: boolean, args: string[], input = '') =>
        client(
          [
            `${base}/bin/${program}`,
            '--no-defaults',
            '-h127.0.0.1',
            `-P${port}`,
            isRoot ? '-uroot' : '-uapp',
            '--default-character-set=utf8mb4',
            ...args,
          ],
          { ...libraries, MYSQL_PWD: isRoot ? passwords.root : passwords.app },
          input,
        )
      const sql = (access: Access, text: string, isRoot = false) =>
        tool(kind, access, isRoot, ['-N', name], `SET sql_mode = ''; ${text}`)
      return {
        flags: [],
        method: hasRoot
          ? /as a dump of MariaDB or MySQL/
          : /as files.*could not be dumped.*Access denied|could not be dumped.*Access denied.*as files/s,
        refusal: hasRoot ? undefined : /has other values for/,
        hasPassword: true,
        isTransactional: true,
        setup: ({ passwords }) => ({
          env: {
            ...(form === 'program' && { DATADIR: '{data}/main', MYSQL_UNIX_PORT: '{data}/mysql.sock' }),
            ...(!hasRoot && { [`${prefix}_RANDOM_ROOT_PASSWORD`]: 'yes' }),
            [`${prefix}_ROOT_HOST`]: rootHost,
            [`${prefix}_DATABASE`]: name,
            [`${prefix}_USER`]: 'app',
          },
          secrets: {
            ...(hasRoot && { [`${prefix}_ROOT_PASSWORD`]: passwords.root }),
            [`${prefix}_PASSWORD`]: passwords.app,
          },
          files: INIT,
          command: [SERVER, ...options, ...(form === 'program' ? ['--port={port}'] : [])],
        }),
        ping: (access) => sql(access, ''),
        async fill(access) {
          await sql(access, SCHEMA)
          if (hasRoot)
            await sql(
              access,
              isMariadb ? AS_ROOT : `${AS_ROOT.replace(/\/\*M!.*/, '')} SET PERSIST max_connections = 77`,
              true,
            )
          await migrate('mysql', name, access)
        },
        write: (access) =>
          sql(
            access,
            'BEGIN; SELECT count(*) + 1 INTO @n FROM list_a; INSERT INTO list_a VALUES (@n); INSERT INTO list_b VALUES (@n); COMMIT',
          ),
        lists: (access) => sql(access, 'SELECT count(*), max(n) FROM list_a; SELECT count(*), max(n) FROM list_b'),
        async describe(access) {
          const lines = async (text: string) => (await sql(access, text, hasRoot)).split('\n')
          const databases = await lines(`SELECT schema_name FROM information_schema.schemata WHERE schema_name ${OWN}`)
          const checksums =
            await lines(`SELECT concat('CHECKSUM TABLE \`', table_schema, '\`.', table_name, ';') FROM information_schema.tables
            WHERE table_schema ${OWN} AND table_type <> 'VIEW' AND table_name NOT IN ('list_a', 'list_b', 'kinds', 'prices')`)
          const flags = [
            '--no-data',
            '--routines',
            '--events',
            '--no-tablespaces',
            '--skip-lock-tables',
            '--skip-comments',
          ]
          if (!isMariadb) flags.push('--set-gtid-purged=OFF')
          const accounts = `SELECT 'grant', p.* FROM information_schema.user_privileges p; SELECT 'grant', p.* FROM information_schema.schema_privileges p;
            SELECT 'grant', r.* FROM mysql.${isMariadb ? 'roles_mapping' : 'role_edges'} r;`
          const schema = await tool(isMariadb ? 'mariadb-dump' : 'mysqldump', access, hasRoot, [
            ...flags,
            '--databases',
            ...databases,
          ])
          return [
            ...(
              await lines(
                `${checksums.join('')} SELECT id, doc, hex(place), hex(bits), hex(raw), at, real_number, name, emoji, twice FROM kinds`,
              )
            ).map((line) => `table ${line}`),
            ...(await lines(`${hasRoot ? accounts : ''} SELECT 'persisted', @@max_connections`)),
            ...(hasHistory
              ? await lines("SELECT 'table', n FROM prices; SELECT 'history', n FROM prices FOR SYSTEM_TIME ALL")
              : []),
            // MySQL names a column's character set once it has been loaded from a dump.
            ...statements('schema', schema.replaceAll(/CHARACTER SET \w+ (?=COLLATE)/g, '')),
          ]
        },
      }
    },
  }
}
