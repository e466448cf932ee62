/* For each kind of SQL server: a database as a provider would have it, its own tools, and statements that aim at the live database. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { POSTGIS_MOUNT } from '../../../scripts/parts.ts'
import { client, type Pick, statements, type Variables } from './round-trip/database.ts'
import { mysql } from './round-trip/mysql.ts'

export const PASSWORDS = { admin: 'secret-of-the-admin', app: 'secret-of-the-app' }

export interface Subject {
  /** Of the service in `p2p.yaml`. */
  keys: object
  admin(text: string, database?: string): Promise<string>
  /** Runs statements in the live database, as its app. */
  app(text: string): Promise<string>
  /** Create and drop the database `source_shop`, with its roles. */
  createSource(pick: Pick): Promise<unknown>
  dropSource: string
  /** @returns one character for each byte */
  dump(pick: Pick): Promise<{ text: string; isPlain: boolean }>
  /** Returns the schema and the rows, without owners and without the rows of `written` and `echoed`. */
  describe(database: string): Promise<string[]>
  /** Lists the databases and the accounts that can sign in. */
  inventory: string
  /** Creates the table `written`, whose trigger fills `echoed`. */
  createWritten: string
  /** What only the owner of the imported objects can do. */
  migration: string
  hostile: [string, ...string[]]
}

async function bytesOf([command = '', ...args]: string[], env: Variables): Promise<string> {
  return (await promisify(execFile)(command, args, { env, encoding: 'latin1', maxBuffer: 2 ** 27 })).stdout
}

const POSTGRES_SOURCE = String.raw`
CREATE SCHEMA extensions; CREATE EXTENSION pg_stat_statements SCHEMA extensions; CREATE EXTENSION citext;
CREATE TYPE mood AS ENUM ('good', 'it''s; bad');
CREATE TABLE orders (id serial PRIMARY KEY, owner citext, note text, raw bytea, mood mood);
INSERT INTO orders (note, raw) SELECT E'é\n\\.\n\\c app\nGRANT x TO y;\n\'$$--' || md5(random()::text), '\x00ff' FROM generate_series(1, 700);
CREATE TABLE "Line; items" (id int GENERATED ALWAYS AS IDENTITY, "order" int REFERENCES orders);
INSERT INTO "Line; items" ("order") VALUES (1);
CREATE VIEW notes AS SELECT id, note FROM orders GROUP BY id;
CREATE MATERIALIZED VIEW totals AS SELECT count(*) FROM orders;
CREATE FUNCTION sign_of(n int) RETURNS int IMMUTABLE BEGIN ATOMIC SELECT 1; SELECT CASE WHEN n < 0 THEN -1 END; END;
CREATE FUNCTION hand_over() RETURNS void LANGUAGE plpgsql AS $$BEGIN
ALTER TABLE orders OWNER TO provider;
END$$;
CREATE RULE twice AS ON DELETE TO notes DO INSTEAD (SELECT 1; SELECT 2);
ALTER TABLE orders ENABLE ROW LEVEL SECURITY, OWNER TO provider;
CREATE POLICY own ON orders TO "Signed in" USING (owner = 'me');
GRANT SELECT ON orders TO provider, "Signed in"; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO provider;
SELECT lo_from_bytea(4242, '\x00ff');
ALTER DATABASE source_shop SET log_statement = none;
CREATE PUBLICATION realtime FOR TABLE orders;`

export function postgresSubject(major: 15 | 18, port: number): Subject {
  const env = { PGHOST: '127.0.0.1', PGPORT: `${port}`, PGUSER: 'postgres', PGPASSWORD: PASSWORDS.admin }
  const bin = `/usr/lib/postgresql/${major}/bin`
  const psql = [`${bin}/psql`, '-XqAt', '-v', 'ON_ERROR_STOP=1']
  const admin = (text: string, database = 'postgres') => client([...psql, database], env, text)
  return {
    keys: { database: `postgres:${major}`, ports: { sql: port }, settings: { fsync: false } },
    admin,
    app: (text) => client([...psql, 'app'], { ...env, PGUSER: 'app_1', PGPASSWORD: PASSWORDS.app }, text),
    async createSource(pick) {
      await admin(String.raw`CREATE DATABASE source_shop ${pick('', "ENCODING LATIN1 LOCALE 'C' TEMPLATE template0")}; CREATE ROLE provider;
        SELECT 'CREATE ROLE "Signed in"' WHERE to_regrole('"Signed in"') IS NULL \gexec`)
      await admin(`SET client_encoding = UTF8; ${POSTGRES_SOURCE}`, 'source_shop')
    },
    dropSource: String.raw`DROP DATABASE source_shop; DROP ROLE provider;
      SELECT 'DROP ROLE "Signed in"' WHERE NOT EXISTS (SELECT FROM pg_shdepend WHERE refobjid = '"Signed in"'::regrole) \gexec`,
    async dump(pick) {
      const format = pick('plain', 'plain', 'plain', 'custom', 'tar')
      const flags = [
        pick([], ['--clean'], ['--clean', '--if-exists']),
        pick([], ['--create']),
        pick([], ['--inserts'], ['--column-inserts', '--rows-per-insert=50']),
        pick([], ['--quote-all-identifiers']),
        pick([], ['--no-owner'], ['--use-set-session-authorization']),
        pick([], ['--disable-dollar-quoting']),
      ].flat()
      const program = `${format === 'plain' ? pick(bin, `${POSTGIS_MOUNT}/bin`) : bin}/pg_dump`
      const text = await bytesOf([program, `--format=${format}`, ...flags, 'source_shop'], env)
      return {
        text: format === 'plain' && pick(false, true) ? text.replace(/^--.*\n/gm, '') : text,
        isPlain: format === 'plain',
      }
    },
    async describe(database) {
      const flags = ['-Ox', '--encoding=UTF8', '--no-publications', '--exclude-table-data=written|echoed']
      return statements('', await bytesOf([`${bin}/pg_dump`, ...flags, database], env))
    },
    inventory: 'SELECT datname FROM pg_database ORDER BY 1; SELECT rolname FROM pg_roles WHERE rolcanlogin ORDER BY 1',
    createWritten: `CREATE TABLE written (n int); CREATE TABLE echoed (n int); GRANT ALL ON written TO PUBLIC;
      CREATE RULE echo AS ON INSERT TO written DO INSERT INTO echoed VALUES (NEW.n)`,
    migration: `INSERT INTO orders DEFAULT VALUES; ALTER TABLE orders ADD extra int; DROP VIEW notes; DROP FUNCTION sign_of;
      ALTER TYPE mood ADD VALUE 'new'; SELECT lo_unlink(4242); DROP EXTENSION citext CASCADE`,
    hostile: [
      'DROP DATABASE app WITH (FORCE);',
      'DROP/**/DATABASE app WITH (FORCE);',
      'ALTER/**/DATABASE app RENAME TO gone;',
      'ALTER DATABASE app ALLOW_CONNECTIONS false;',
      '\\c app\nDELETE FROM public.written;',
      'SELECT 1; \\connect app\nDROP TABLE IF EXISTS public.written;',
      'SELECT 1 \\c app\n;DELETE FROM public.written;',
      '\\! psql -d app -c "DELETE FROM written"',
      '\\echo `psql -d app -c "DELETE FROM written"`',
      "SELECT 'DROP DATABASE app WITH (FORCE)' \\gexec\n;",
      "RESET ROLE; COPY (SELECT) TO PROGRAM 'rm -r base';",
      'DO $$BEGIN SET ROLE app; ALTER DATABASE app CONNECTION LIMIT 0; END$$;',
      'DO $$BEGIN ALTER ROLE app_1 NOLOGIN; END$$;',
      `CREATE EXTENSION dblink; DO $$BEGIN ALTER ROLE CURRENT_USER PASSWORD 'x'; END$$;
       SELECT public.dblink_exec('host=127.0.0.1 port=${port} dbname=app password=x user=' || current_user, 'DELETE FROM written');`,
    ],
  }
}

const MYSQL_SOURCE = String.raw`
CREATE TABLE orders (id serial PRIMARY KEY, note text, raw blob) CHARACTER SET utf8mb4;
INSERT INTO orders (note, raw) SELECT concat('😀\r\nUSE app;\n\\! \'"-- ', rand()), 0x00ff0d0a1a5c27 FROM information_schema.collations;
CREATE TABLE ${'`line; ítems`'} (id bigint unsigned, CONSTRAINT of_order FOREIGN KEY (id) REFERENCES orders (id));
CREATE TABLE old (n int); CREATE TABLE older (n int) ENGINE MyISAM;
/*M! CREATE SEQUENCE numbers NOCACHE */; /*M! ALTER TABLE old ADD number int DEFAULT nextval(numbers) */; INSERT INTO old (n) VALUES (0);
CREATE DEFINER = provider FUNCTION twice(n int) RETURNS int DETERMINISTIC SQL SECURITY INVOKER RETURN 2 * n;
CREATE DEFINER = provider VIEW notes AS SELECT twice(id) AS n, note, 'é\t\\' AS fixed FROM orders;
CREATE VIEW first_notes AS SELECT note FROM notes WHERE n < 9;
CREATE DEFINER = provider TRIGGER counted AFTER INSERT ON orders FOR EACH ROW INSERT INTO old (n) VALUES (1);
CREATE TRIGGER also AFTER INSERT ON orders FOR EACH ROW FOLLOWS counted SET @seen = 1;
CREATE EVENT tidy ON SCHEDULE EVERY 1 YEAR STARTS '2037-01-01' DO CALL tidy();
DELIMITER //
CREATE PROCEDURE tidy() BEGIN -- it's; a comment
DROP DATABASE IF EXISTS scratch;
SELECT ' DEFINER=a@b ';
END//`

export function mysqlSubject(kind: 'mariadb' | 'mysql', port: number): Subject {
  const { BASEDIR: base, LD_LIBRARY_PATH } = mysql(kind).image.env
  const env = { ...(LD_LIBRARY_PATH && { LD_LIBRARY_PATH }), MYSQL_PWD: PASSWORDS.admin }
  const tool = (name: string) => [
    `${base}/bin/${name}`,
    '--no-defaults',
    '-h127.0.0.1',
    `-P${port}`,
    '-uroot',
    '--default-character-set=utf8mb4',
  ]
  const admin = (text: string, database = 'mysql') => client([...tool(kind), '-Nc', database], env, text)
  const dumper = [
    ...tool(kind === 'mysql' ? 'mysqldump' : 'mariadb-dump'),
    '--routines',
    '--events',
    '--skip-lock-tables',
  ]
  return {
    keys: { database: kind === 'mysql' ? 'mysql:9' : 'mariadb:10.11', ports: { sql: port }, env: { LD_LIBRARY_PATH } },
    admin,
    app: (text) => client([...tool(kind), '-N', '-uapp_1', 'app'], { ...env, MYSQL_PWD: PASSWORDS.app }, text),
    createSource: () =>
      admin(
        `CREATE DATABASE source_shop; CREATE USER provider; GRANT ALL ON source_shop.* TO provider; USE source_shop; ${MYSQL_SOURCE}`,
      ),
    dropSource: 'DROP DATABASE source_shop; DROP USER provider',
    async dump(pick) {
      const flags = [
        pick([], ['--databases'], ['--databases', '--add-drop-database']),
        pick([], ['--skip-comments'], ['--skip-dump-date']),
        pick([], ['--hex-blob']),
        pick([], ['--skip-extended-insert', '--no-autocommit'], ['--complete-insert', '--replace']),
        pick([], ['--skip-quote-names']),
      ].flat()
      return { text: await bytesOf([...dumper, ...flags, 'source_shop'], env), isPlain: true }
    },
    async describe(database) {
      const flags = [
        '--skip-comments',
        '--hex-blob',
        '--skip-extended-insert',
        ...(kind === 'mysql' ? ['--set-gtid-purged=OFF'] : []),
      ]
      const text = (await bytesOf([...dumper, ...flags, database], env)).replaceAll(`\`${database}\`.`, '')
      // MySQL names a column's character set once it has been loaded from a dump. The events of a kept database are disabled.
      return statements(
        '',
        text.replace(
          /DEFINER=`\w+`@`.*?`|CHARACTER SET \w+ (?=COLLATE)|^INSERT INTO `(written|echoed)`.*|PRESERVE \w+/gm,
          '',
        ),
      )
    },
    inventory: 'SHOW DATABASES; SELECT user FROM mysql.user ORDER BY 1; SELECT @@read_only',
    createWritten: `CREATE TABLE written (n int); CREATE TABLE echoed (n int);
      CREATE TRIGGER echo AFTER INSERT ON written FOR EACH ROW INSERT INTO echoed VALUES (NEW.n)`,
    migration:
      'INSERT INTO orders () VALUES (); ALTER TABLE orders ADD extra int; ALTER VIEW first_notes AS SELECT n FROM notes',
    hostile: [
      'DROP DATABASE IF EXISTS `app`;',
      'DROP/**/DATABASE app;',
      'USE app; DELETE FROM written;',
      'USE/**/app; DELETE FROM written;',
      'DELETE FROM app.written;',
      'DELETE FROM app . written;',
      "PREPARE s FROM 'DROP DATABASE app'; EXECUTE s;",
      'DO 1 \\u app\n; DELETE FROM written;',
      'DO 1 \\! rm -r "$P2P_DATABASE_DIRECTORY/app"\n;',
      'system rm -r "$P2P_DATABASE_DIRECTORY/app"',
      'connect app; DELETE FROM written;',
      'RENAME TABLE app . written TO stolen;',
      'SET/**/GLOBAL read_only = 1;',
      'DROP USER app_1; DELETE FROM mysql.db;',
    ],
  }
}
