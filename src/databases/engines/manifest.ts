import {
  type DATABASE_COPIES,
  DATABASE_SECRETS,
  type DatabaseForm,
  type DatabaseVersion,
} from '../../base/services/databases.ts'
import { MINUTE_MS } from '../../base/time.ts'
import { escapePlaceholders } from '../../runtime/index.ts'
import { type Manifest, programOf } from '../../service/index.ts'
import type { SettingValue } from './engine.ts'
import { serverOf } from './engines.ts'
import { calling, libraryOf, TOOLS_VARIABLE } from './library.ts'

/** A server may first have to create its files, or to replay its log. */
export const DATABASE_START_MS = 5 * MINUTE_MS
/** Restarting would not help a server that is busy or refuses a password. */
const HEALTH = { intervalMs: 10_000, timeoutMs: 30_000, failures: 3, successes: 1, restartAfter: 0 }

interface DatabaseOptions extends DatabaseVersion {
  form: DatabaseForm
  name: string
  portName: string
  isAdopted: boolean
  hasOwnImage: boolean
  memoryMb: number
  copies?: typeof DATABASE_COPIES | undefined
  settings: readonly { name: string; value: SettingValue }[]
}

/**
 * Expands the key `database`. Any change of the result restarts every database at its next deploy.
 * @param deployed the service's present manifest
 */
export function databaseManifest(options: DatabaseOptions, deployed?: Manifest): Manifest {
  const { kind, version, form, name, portName, memoryMb, copies } = options
  const server = serverOf(kind)
  const { port } = server.url
  const chosen = Object.fromEntries(options.settings.map((each) => [each.name, each.value]))
  // MySQL accepts both spellings, and the later argument wins.
  const settings = Object.entries({ ...server.defaults(memoryMb, chosen), ...chosen })
  const args = settings.flatMap(([key, value]) => server.arguments(key, value)).map(escapePlaceholders)
  const start = [...calling('start "$@"'), ...args]
  const env = {
    ...server.variables(form, name),
    [TOOLS_VARIABLE]: '{file:tools}',
    P2P_DATABASE_PORT: form === 'container' ? String(port) : '{port}',
  }
  const common: Manifest = {
    managedDatabase: { kind, version, name, port: portName, ...(copies && { copies }) },
    health: { kind: 'script', command: 'sh', args: calling('check'), ...HEALTH },
    reload: 'signal',
    update: { order: 'stop-first' },
    stopSignal: server.stopSignal,
    startTimeoutMs: DATABASE_START_MS,
    stopTimeoutMs: MINUTE_MS,
  }
  const secrets = Object.entries(DATABASE_SECRETS).filter(([file]) => file !== 'user' || !server.fixedUser)
  const files = {
    tools: toolsOf(options, { ...common, ...(form === 'container' && { container: {} }) }, deployed),
    ...Object.fromEntries(secrets.map(([file, secret]) => [file, `{secret:${secret}}`])),
  }
  if (form === 'program')
    return { ...common, user: 'nobody', ports: { [portName]: 0 }, exec: { command: 'sh', args: start, env, files } }
  const container = {
    image: `${server.image.name}:${version}`,
    args: server.usesEntryPoint ? [server.program.command, ...args] : ['sh', ...start],
    env,
    files,
    ports: { [portName]: port },
    // As process 1, PostgreSQL would take any killed command for a crashed backend, and restart.
    init: true,
    ...server.container?.(memoryMb),
  }
  return { ...common, ports: { [portName]: 0 }, container }
}

/** A deployed library stays for as long as its variables do, because a new bundle would restart the server. */
function toolsOf(options: DatabaseOptions, next: Manifest, deployed: Manifest = {}): string {
  const { kind, version, name, isAdopted, hasOwnImage } = options
  const { extensions } = serverOf(kind)
  const variables = [
    `kind=${kind} major=${Number.parseInt(version, 10)} database=${name} is_adopted=${isAdopted ? 1 : ''}\n`,
    extensions ? `extensions='{${hasOwnImage && !isAdopted ? extensions.join() : ''}}' ` : '',
  ]
  const tools = programOf(deployed)?.files?.['tools'] ?? ''
  const isSame = libraryOf(deployed) === libraryOf(next) && variables.every((text) => tools.includes(text))
  return isSame ? tools : escapePlaceholders(variables.join('') + libraryOf(next))
}
