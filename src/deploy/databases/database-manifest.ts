import { DATABASE_SECRETS, type DatabaseKind, DATABASES, isRedis } from '../../base/databases.ts'
import { MINUTE_MS } from '../../base/time.ts'
import { escapePlaceholders, type Manifest } from '../../service/index.ts'
import { MYSQL } from './mysql.ts'
import { POSTGRES } from './postgres.ts'
import { type DatabaseSettings, type Recipe, type SettingValue, TOOLS_VARIABLE, withTools } from './recipe.ts'
import { REDIS } from './redis.ts'

export const RECIPES: Readonly<Record<DatabaseKind, Recipe>> = {
  postgres: POSTGRES,
  mysql: MYSQL,
  mariadb: MYSQL,
  redis: REDIS,
  valkey: REDIS,
}

/** A server may first have to create its files, or to replay its log. */
export const DATABASE_START_MS = 5 * MINUTE_MS
/** PostgreSQL's parallel queries need more shared memory than a container gets by default. */
const SHARED_MEMORY_MB_MIN = 256

export interface DatabaseOptions extends DatabaseSettings {
  portName: string
  memoryMb: number
  settings: Readonly<Record<string, SettingValue>>
}

/** Returns the keys of the manifest that runs a database. A container also needs its image. */
export function databaseManifest(options: DatabaseOptions): Manifest {
  const { kind, version, form, name, portName, memoryMb } = options
  const recipe = RECIPES[kind]
  const { port } = DATABASES[kind]
  // MySQL accepts both spellings, and the later argument wins.
  const settings = Object.entries({ ...recipe.defaults(memoryMb), ...options.settings })
  const args = settings.flatMap(([key, value]) => recipe.arguments(key, value)).map(escapePlaceholders)
  const imageCommand = form === 'container' ? recipe.imageCommand?.(options) : undefined
  const [command, ...rest] = imageCommand === undefined ? withTools('start "$@"', args) : [imageCommand, ...args]
  const env = {
    ...recipe.variables(options),
    [TOOLS_VARIABLE]: '{file:tools}',
    P2P_DATABASE_PORT: form === 'container' ? String(port) : '{port}',
  }
  const secrets = Object.entries(DATABASE_SECRETS).filter(([file]) => file !== 'user' || !isRedis(kind))
  const files = {
    tools: escapePlaceholders(recipe.tools(options)),
    ...Object.fromEntries(secrets.map(([file, secret]) => [file, `{secret:${secret}}`])),
  }
  const [shell, ...check] = withTools('check')
  const common: Manifest = {
    managedDatabase: { kind, version, name, port: portName },
    // Restarting would not help a server that is busy or refuses a password.
    health: { kind: 'script', command: shell, args: check, ...HEALTH },
    reload: 'signal',
    update: { order: 'stop-first' },
    stopSignal: recipe.stopSignal,
    startTimeoutMs: DATABASE_START_MS,
    stopTimeoutMs: MINUTE_MS,
  }
  if (form === 'program')
    return { ...common, user: 'nobody', ports: { [portName]: 0 }, exec: { command, args: rest, env, files } }
  const container = {
    args: [command, ...rest],
    env,
    files,
    ports: { [portName]: port },
    // As process 1, PostgreSQL would take any killed command for a crashed backend, and restart.
    init: true,
    ...(kind === 'postgres' && { shmMb: Math.max(SHARED_MEMORY_MB_MIN, Math.ceil(memoryMb / 4)) }),
  }
  return { ...common, ports: { [portName]: 0 }, container }
}

const HEALTH = { intervalMs: 10_000, timeoutMs: 30_000, failures: 3, successes: 1, restartAfter: 0 }
