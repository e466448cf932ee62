import { posix } from 'node:path'
import { type ImageProgram, type Manifest, programOf, type ServiceSpec } from '../../service/index.ts'
import type { Database } from '../contract/service-backups.ts'
import { POSTGRES_DUMP, POSTGRES_FACTS, POSTGRES_LOAD, POSTGRES_LOGIN } from './postgres-tools.ts'
import { COMMON } from './service-script.ts'

/*
 * The scripts run in the service's environment, and take passwords from its variables so that none appears in an argument. $P2P_DATA is set
 * outside containers, and $P2P_PORT is the service's first port, if it has one. A load runs in a temporary copy of the service, and must not use
 * a socket outside that copy's data directory, which could be the real service's.
 */

interface DatabaseTools {
  title: string
  /** Matches the last part of an image's name. */
  image: RegExp
  command: RegExp
  /** Matches a variable that the official image sets, and that images built from it inherit. */
  variable: RegExp
  /** Where the server keeps its data by default. */
  dataPath: string
  /** Where the official image keeps its files. */
  paths: RegExp
  /** Fails if the dump could not sign in. Prints NAME=VALUE lines, with the number of `tables` if the database has any. */
  facts: string
  dump: string
  load: string
  /** Fails if the account or the database that the service's variables name for its clients cannot be used. */
  login?: string
  /** Set if `load` replaces the files that the server has created, so the server must stop first. */
  loadsOffline?: true
  /** What the dump lacks, apart from other files. */
  omits?: string
  /** What another service does not get from the backup. */
  keeps?: string
  /** The accounts that keep their current password when a service gets its own backup. */
  current?: string
}

const SYSTEM_SCHEMAS = "'mysql', 'sys', 'performance_schema', 'information_schema'"

/** A machine may have the clients of both servers, and MariaDB's cannot dump MySQL. Only MySQL has mysql.ibd. */
const MYSQL = String.raw`${COMMON}
[ -z "$MYSQL_ROOT_PASSWORD" ] || MYSQL_PWD=$MYSQL_ROOT_PASSWORD
[ -z "$MARIADB_ROOT_PASSWORD" ] || MYSQL_PWD=$MARIADB_ROOT_PASSWORD
[ -n "$MYSQL_PWD" ] || MYSQL_PWD=$(secret "$MARIADB_ROOT_PASSWORD_FILE" "$MYSQL_ROOT_PASSWORD_FILE" "$PASSWORD")
export MYSQL_PWD
set -- --user=root
client=$(command -v mariadb || echo mysql) dumper=$(command -v mariadb-dump || echo mysqldump)
if [ -n "$P2P_DATA" ]; then
  if [ -n "$(find "$P2P_DATA/" -maxdepth 3 -name mysql.ibd)" ] && command -v mysqldump >/dev/null; then client=mysql dumper=mysqldump; fi
  socket=$(find "$P2P_DATA/" -maxdepth 3 -type s ! -name 'mysqlx*' | head -n 1)
  if [ -n "$socket" ]; then set -- "$@" --socket="$socket"; else set -- "$@" --host=127.0.0.1 --port="$P2P_PORT"; fi
fi
`

/** Reads the variables of either image. */
const MYSQL_ACCOUNT = String.raw`${MYSQL}
first() { if [ -n "$1" ]; then printf %s "$1"; elif [ -n "$2" ]; then printf %s "$2"; else secret "$3" "$4"; fi; }
own() { eval "first \"\$MARIADB_$1\" \"\$MYSQL_$1\" \"\$MARIADB_$1_FILE\" \"\$MYSQL_$1_FILE\""; }
database=$(own DATABASE) user=$(own USER) password=$(own PASSWORD)
`

const MYSQL_LOGIN = `${MYSQL_ACCOUNT}[ -z "$database" ] || set -- "$@" --database="$database"
[ -z "$user" ] || [ -z "$password" ] || { set -- "$@" --user="$user"; MYSQL_PWD=$password; }
"$client" "$@" -e 'SELECT 1'`

/**
 * The databases of init scripts are dropped first, and the dump replaces all users. The accounts in the service's variables then get their
 * current passwords, which MySQL's password history must not refuse. So does the account that MariaDB's image creates for its health check.
 * Another service must also find the database that its variables name. The original may have relaxed the checks that the settings turn off.
 */
const MYSQL_LOAD = String.raw`${MYSQL_ACCOUNT}await "$client" "$@" -e 'SET GLOBAL max_allowed_packet = 1073741824'
"$client" "$@" -e 'SET GLOBAL log_bin_trust_function_creators = 1' </dev/null
check=$(sed -n 's/^password=//p' /var/lib/mysql/.my-healthcheck.cnf 2>/dev/null || true)
text() { printf "'%s'" "$(printf %s "$1" | sed "s/[\\\\']/\\\\&/g")"; }
tick=$(printf '\140')
name=$tick$(printf %s "$database" | sed "s/$tick/&&/g")$tick
drops=$("$client" "$@" --default-character-set=utf8mb4 -Nr -e "SELECT concat('DROP DATABASE $tick', replace(schema_name, '$tick', '$tick$tick'), '$tick;')
  FROM information_schema.schemata WHERE schema_name NOT IN (${SYSTEM_SCHEMAS}) AND schema_name NOT LIKE '#mysql50#%'" </dev/null)
{
  printf '%s\n' 'SET NAMES utf8mb4; SET foreign_key_checks = 0, innodb_strict_mode = 0 /*!80013 , sql_require_primary_key = 0 */;' "$drops"
  cat
  echo "FLUSH PRIVILEGES; SET sql_mode = '';"
  [ -z "$check" ] || for host in localhost 127.0.0.1 ::1; do
    printf "ALTER USER IF EXISTS healthcheck@'%s' IDENTIFIED BY '%s';\n" "$host" "$check"
  done
  printf "/*!80003 DELETE FROM mysql.password_history WHERE user IN ('root', '%s') */;\n" "$(printf %s "$user" | tr -cd 'A-Za-z0-9_.-')"
  [ -z "$MYSQL_PWD" ] || for host in localhost 127.0.0.1 % "$(own ROOT_HOST)"; do
    [ -z "$host" ] || printf 'ALTER USER IF EXISTS root@%s IDENTIFIED BY %s;\n' "$(text "$host")" "$(text "$MYSQL_PWD")"
  done
  if [ -n "$user" ] && [ -n "$P2P_IS_OTHER_SERVICE" ]; then
    printf 'CREATE USER IF NOT EXISTS %s;\n' "$(text "$user")"
    [ -z "$database" ] || printf 'GRANT ALL ON %s.* TO %s;\n' "$name" "$(text "$user")"
  fi
  [ -z "$user" ] || [ -z "$password$P2P_IS_OTHER_SERVICE" ] || printf 'ALTER USER IF EXISTS %s IDENTIFIED BY %s;\n' "$(text "$user")" "$(text "$password")"
} | "$client" "$@" --binary-mode --max-allowed-packet=1G
[ -z "$P2P_IS_OTHER_SERVICE" ] || [ -z "$database" ] || "$client" "$@" --database="$database" -e 'SELECT 1' >/dev/null ||
  { echo "ERROR: the backup has no database $database. Give both services the same MYSQL_DATABASE or MARIADB_DATABASE" >&2; exit 1; }`

const MONGODB = String.raw`${COMMON}
user=$MONGO_INITDB_ROOT_USERNAME password=$MONGO_INITDB_ROOT_PASSWORD
[ -n "$user" ] || user=$(secret "$MONGO_INITDB_ROOT_USERNAME_FILE")
[ -n "$password" ] || password=$(secret "$MONGO_INITDB_ROOT_PASSWORD_FILE")
set -- --host=127.0.0.1 --archive
[ -z "$P2P_PORT" ] || set -- "$@" --port="$P2P_PORT"
[ -z "$user" ] || set -- "$@" --username="$user" --authenticationDatabase=admin --config=/dev/fd/3
run() { "$@" 3<<END
password: |2-
  $password
END
}
`

/**
 * --drop replaces what init scripts have inserted, but would also replace the user who is signed in. A second process therefore adds the
 * users, unless they are for another service.
 */
const MONGODB_LOAD = `${MONGODB}load() { run mongorestore "$@" --stopOnError; }
if [ -n "$P2P_IS_OTHER_SERVICE" ]; then load "$@" --drop '--nsExclude=admin.*'; exit; fi
if [ -z "$user" ]; then load "$@" --drop; exit; fi
failed=$({ { tee /dev/fd/4 | load "$@" --drop '--nsExclude=admin.*' >&2 || echo data >&5; } 4>&1 | load "$@" '--nsInclude=admin.*' >&2; } 5>&1)
[ -z "$failed" ]`

const REDIS = String.raw`${COMMON}
directory=$P2P_DATA
[ -n "$directory" ] || directory=/data
`

/** Images that ignore REDIS_PASSWORD are often given it nevertheless. */
const REDIS_CLIENT = String.raw`${REDIS}set -- "$(command -v redis-cli || echo valkey-cli)"
[ -z "$P2P_PORT" ] || set -- "$@" -p "$P2P_PORT"
[ -n "$REDIS_PASSWORD" ] || REDIS_PASSWORD=$(secret "$REDIS_PASSWORD_FILE")
[ -z "$REDIS_PASSWORD" ] || [ "$("$@" ping 2>&1)" = PONG ] || export REDISCLI_AUTH="$REDIS_PASSWORD"
found=$("$@" config get dir | tail -n 1)/$("$@" config get dbfilename | tail -n 1)
[ "$found" = "$(cd "$directory" && pwd -P)/dump.rdb" ] ||
  { echo "Redis did not name $directory/dump.rdb as its file: $("$@" ping 2>&1 | head -n 1), $found" >&2; exit 1; }
`

const TOOLS: Readonly<Record<Database, DatabaseTools>> = {
  postgres: {
    title: 'PostgreSQL (pg_dumpall)',
    image: /^(?:postgres|postgis|pgvector|timescaledb)$/,
    command: /^(?:postgres|postmaster)$/,
    variable: /^(?:PG_MAJOR|PGDATA)$/,
    dataPath: '/var/lib/postgresql/data',
    paths: /^\/var\/lib\/postgresql(?:\/|$)/,
    facts: COMMON + POSTGRES_FACTS,
    dump: COMMON + POSTGRES_DUMP,
    load: COMMON + POSTGRES_LOAD,
    login: COMMON + POSTGRES_LOGIN,
    omits: 'changes to postgresql.conf',
    keeps: 'its own settings and passwords',
    current: 'its superuser',
  },
  mysql: {
    title: 'MariaDB or MySQL (mariadb-dump or mysqldump)',
    image: /^(?:mariadb|mysql)$/,
    command: /^(?:mariadbd|mysqld)(?:[-_]safe)?$/,
    variable: /^(?:MARIADB|MYSQL)_(?:MAJOR|VERSION)$/,
    dataPath: '/var/lib/mysql',
    paths: /^\/var\/lib\/mysql$/,
    facts: `${MYSQL}"$dumper" --version >/dev/null
"$client" "$@" -N -e "SELECT concat('tables=', count(*)) FROM information_schema.tables
  WHERE table_type = 'BASE TABLE' AND table_schema NOT IN (${SYSTEM_SCHEMAS})"`,
    dump: `${MYSQL}"$dumper" --version | grep -qi mariadb || set -- "$@" --set-gtid-purged=OFF
exec "$dumper" "$@" --all-databases --single-transaction --routines --events --hex-blob --max-allowed-packet=1G`,
    load: MYSQL_LOAD,
    login: MYSQL_LOGIN,
    omits: "MySQL's SET PERSIST settings, the history of MariaDB's system-versioned tables",
    keeps: 'the passwords in its variables',
    current: 'the accounts in its variables',
  },
  mongodb: {
    title: 'MongoDB (mongodump)',
    image: /^mongo$/,
    command: /^mongod$/,
    variable: /^MONGO_(?:MAJOR|VERSION)$/,
    dataPath: '/data/db',
    paths: /^\/data(?:\/(?:db|configdb))?$/,
    facts: `${MONGODB}run mongodump "$@" --db=admin --collection=system.version >/dev/null`,
    dump: `${MONGODB}run mongodump "$@"`,
    load: MONGODB_LOAD,
    keeps: 'its own users',
    current: 'the root user in its variables',
  },
  redis: {
    title: 'Redis (redis-cli --rdb)',
    image: /^(?:redis|valkey)$/,
    command: /^(?:redis|valkey)-server$/,
    variable: /^(?:REDIS|VALKEY)_VERSION$/,
    dataPath: '/data',
    paths: /^\/data$/,
    facts: REDIS_CLIENT,
    // Before version 7, redis-cli can write only to a file.
    dump: String.raw`${REDIS_CLIENT}file=$(mktemp)
exec 3<"$file"
trap 'rm -f "$file"' EXIT
"$@" --rdb "$file" >&2
rm "$file"
cat <&3`,
    // With appendonly, Redis ignores dump.rdb, but accepts the same content as its append-only file, whose name is a setting.
    load: `${REDIS}cd "$directory"; cat >dump.rdb
for file in *.aof */*.base.rdb */*.base.aof; do [ ! -f "$file" ] || cat dump.rdb >"$file"; done`,
    loadsOffline: true,
  },
}

export function toolsOf(database: Database): DatabaseTools {
  return TOOLS[database]
}

/** A service's manifest and image, as a bundle's facts and a service's spec both have them. */
export interface PackedService {
  manifest: Manifest
  image?: { program?: ImageProgram | undefined } | undefined
}

const KINDS = Object.keys(TOOLS) as Database[]

/** Recognises a database server by its image or its command, or PostgreSQL behind a start script by PGDATA. */
export function databaseOf(service: PackedService): Database | undefined {
  const { manifest } = service
  const { kind } = manifest.managedDatabase ?? {}
  if (kind !== undefined) return kind === 'mariadb' ? 'mysql' : kind === 'valkey' ? 'redis' : kind
  const { command, args = [] } = programOf(manifest) ?? {}
  // Bitnami's images have their own paths and variables, and a new member of a replica set accepts no writes.
  if (manifest.container?.image?.includes('bitnami') || args.some((arg) => arg.includes('--replSet'))) return undefined
  const program = posix.basename(command ?? args[0] ?? '')
  const found =
    serverIn(service) ??
    KINDS.find((name) => TOOLS[name].image.test(imageNameOf(manifest)) || TOOLS[name].command.test(program))
  if (found) return found
  const env = { ...manifest.exec?.env, ...manifest.env }
  if (env['PGDATA']?.startsWith('{data}')) return 'postgres'
  return env['MYSQL_UNIX_PORT']?.startsWith('{data}') ? 'mysql' : undefined
}

/** Tools such as those for backups are built from a database's image too, so the container must also run the server. */
function serverIn({ manifest, image }: PackedService): Database | undefined {
  const { command, args = [] } = manifest.container ?? {}
  const { env = {}, command: usual = '' } = image?.program ?? {}
  // The official entrypoints pass options on to the server.
  const isUsual = command === undefined && (args[0]?.startsWith('-') ?? true)
  // A shell's line may end in the server.
  const programs = isUsual
    ? [usual]
    : [command ?? '', args[0] ?? '', /\bexec (?:\S*entrypoint\S* )?(\S+)/.exec(args.join(' '))?.[1] ?? '']
  return KINDS.find(
    (name) =>
      Object.keys(env).some((key) => TOOLS[name].variable.test(key)) &&
      programs.some((program) => TOOLS[name].command.test(posix.basename(program))),
  )
}

function imageNameOf({ container }: Manifest): string {
  return posix.basename((container?.image ?? '').replace(/@.*/, '')).replace(/:.*/, '')
}

function variablesOf({ manifest, image }: PackedService): Partial<Record<string, string>> {
  return { ...image?.program?.env, ...manifest.container?.env, ...manifest.env }
}

/** Returns the major version of PostgreSQL. For an image, that is as far as its variables or its tag tell. pgautoupgrade reads older versions too. */
export function postgresMajorOf(service: PackedService): number | undefined {
  const { container, managedDatabase } = service.manifest
  if (!container && managedDatabase?.kind === 'postgres') return Number.parseInt(managedDatabase.version, 10)
  const env = variablesOf(service)
  if (!container || databaseOf(service) !== 'postgres' || env['PGTARGET'] !== undefined) return undefined
  const [, inPath] = /\/postgresql\/(\d+)\/bin/.exec(env['PATH'] ?? '') ?? []
  const [, inTag] = /:(?:.*pg)?(\d\d)(?:[-.@]|$)/.exec(container.image ?? '') ?? []
  const major = Number.parseInt(env['PG_MAJOR'] ?? inPath ?? inTag ?? '', 10)
  return Number.isNaN(major) ? undefined : major
}

/** Whether a database's container keeps its files at a path inside it. */
export function isDatabasePath(service: PackedService, written: string): boolean {
  const database = databaseOf(service)
  const { PGDATA: chosen } = variablesOf(service)
  if (database === undefined) return false
  return TOOLS[database].paths.test(posix.resolve('/', written)) || (chosen !== undefined && contains(written, chosen))
}

/**
 * Returns where a database's container would keep its data although nothing is mounted there.
 * @param env the deployment's variables
 */
export function unmountedDataPath(service: PackedService, env: ServiceSpec['env']): string | undefined {
  const database = serverIn(service)
  const { args = [], volumes, mounts, tmpfs } = service.manifest.container ?? {}
  if (database === undefined) return undefined
  const [, inArguments] =
    /(?:^| )(?:-D ?|--(?:datadir|dbpath|dir)[= ]|data_directory=)(\/\S+)/.exec(args.join(' ')) ?? []
  const inVariables = database === 'postgres' ? (env?.['PGDATA'] ?? variablesOf(service)['PGDATA']) : undefined
  const paths = [inArguments, inVariables ?? TOOLS[database].dataPath].filter((path) => path !== undefined)
  const mounted = Object.keys({ ...volumes, ...mounts, ...tmpfs })
  // PostgreSQL's -D may name only the directory of its settings.
  const candidates = database === 'postgres' ? paths : paths.slice(0, 1)
  return candidates.some((path) => mounted.some((each) => contains(each, path))) ? undefined : paths[0]
}

function contains(directory: string, path: string): boolean {
  return `${posix.resolve('/', path)}/`.startsWith(`${posix.resolve('/', directory)}/`)
}

/** Returns the volumes of a database's container that its dump does not cover. There are none if the database's own volume is unknown. */
export function volumesBesideDatabase(service: PackedService): Record<string, string> {
  const all = Object.entries(service.manifest.container?.volumes ?? {})
  const others = all.filter(([path]) => !isDatabasePath(service, path))
  return others.length < all.length ? Object.fromEntries(others) : {}
}

/** Whether a database keeps its files in this one of its service's data directories. Any of a container's may hold an unknown path. */
export function holdsDatabase(
  directory: string,
  service: PackedService,
  { name, volumes = {}, env }: Pick<ServiceSpec, 'name' | 'volumes' | 'env'>,
): boolean {
  const { manifest } = service
  const holds = (volume = ''): boolean => (volumes[volume]?.directory ?? name) === directory
  if (manifest.container) {
    const own = Object.entries(manifest.container.volumes ?? {}).filter(([path]) => isDatabasePath(service, path))
    return own.length === 0 || own.some(([, volume]) => holds(volume))
  }
  const settings = JSON.stringify([env, manifest.env, manifest.exec])
  return holds(/(?:PGDATA|-D|--datadir|--dbpath|--dir)\W{0,3}\{volume:([\w.-]+)\}/.exec(settings)?.[1])
}

/** Returns the variables that the scripts need in addition to the service's own. */
export function toolVariables(manifest: Manifest, ports: Readonly<Record<string, number>>): Record<string, string> {
  const [port] = Object.values(manifest.container ? (manifest.container.ports ?? {}) : ports)
  const { args = [] } = programOf(manifest) ?? {}
  const password = args.includes('--requirepass') ? args[args.indexOf('--requirepass') + 1] : undefined
  return {
    P2P_PORT: port === undefined ? '' : String(Number.parseInt(String(port), 10)),
    ...(password !== undefined && { REDISCLI_AUTH: password }),
  }
}
