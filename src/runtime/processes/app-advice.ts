import { DOCKER_BRIDGES } from '../../base/services/container-ports.ts'
import {
  CONNECTION_REFUSED,
  NO_PASSWORD,
  NO_PASSWORD_ADVICE,
  WORKER_TIMEOUT,
  WORKER_TIMEOUT_ADVICE,
} from '../../base/services/failure-cause.ts'
import type { ServiceSpec } from '../service-spec.ts'

const LOCAL_PORT = /(?:\blocalhost|\b127\.0\.0\.1|(?<![\w:])::1)(?:[\]`]*:`?|\W{1,4}port[ =])(\d{2,5})\b/
const TIMED_OUT = /ETIMEDOUT|timed out|timeout/i
const PRIVATE_PORT = /\b((?:127|172|192|10)(?:\.\d+){3})(?:[\]`]*:`?|\W{1,4}port[ =])(\d{4,5})\b/
const UNTRUSTED = /self.signed certificate(?! in)/
const DATABASE_PORTS: Readonly<Record<string, { example: string; portName: string }>> = {
  5432: { example: 'postgres:17', portName: 'sql' },
  3306: { example: 'mysql:8.4', portName: 'sql' },
  6379: { example: 'redis:8', portName: 'redis' },
}
/** How drivers report a server without TLS, the name of such a server's port, and the end of a URL that turns TLS off. */
const NO_TLS: readonly [RegExp, portName: string, query?: string][] = [
  // node-postgres, libpq and JDBC; lib/pq; pgx
  [
    /server does not support SSL|SSL is not enabled on the server|server refused TLS connection/i,
    'sql',
    'sslmode=disable',
  ],
  // asyncpg, to which SQLAlchemy would pass sslmode as an unknown argument
  [/rejected SSL upgrade/, 'sql'],
  // Each driver for MySQL has its own name for the option.
  [
    /Server does not support secure conn+ection\b|(?:SSL|TLS)(?: is| Connection)? (?:required|requested),? but (?:not (?:supported|provided) by|(?:the )?server does(?: not|n't) support)/,
    'sql',
  ],
  // A failed handshake alone may be with any server.
  [/^(?=.*redis).*(?:wrong.version.number|handshake operation timed out)|tls socket option is set to true/i, 'redis'],
]
const MISSING_SCHEMA =
  /\b(?:relation|table|column) \S+ (?:of relation \S+ )?does(?: not|n't) exist(?!, skipping)|no such (?:table|column)\b|Unknown column '|Migrations are pending/i
/** How each framework rejects a `Host` header, and the setting that allows it. */
const HOST_SETTINGS: readonly [RegExp, setting: string][] = [
  [/Invalid HTTP_HOST header.*ALLOWED_HOSTS/, 'ALLOWED_HOSTS, or to the variable from which the settings read that'],
  [/\bBlocked hosts?: /, 'config.hosts in config/environments/production.rb'],
  [/Blocked request\. This host/, "allowedHosts in Vite's configuration"],
]

type Settings = Pick<ServiceSpec, 'manifest' | 'uses' | 'usedDatabases' | 'env'>

/** If a line that an app has logged proves a mistake in its settings, names the setting. */
export function appAdvice(
  line: string,
  spec: Settings,
  hasVisitors: boolean = Boolean(spec.manifest.web),
): string | undefined {
  const { manifest, uses = {} } = spec
  const isCompose = Boolean(manifest.container?.compose)
  const hasUses = Object.keys(uses).length > 0
  // A database logs the mistakes of its clients.
  if (!hasVisitors && !hasUses) return undefined
  if (WORKER_TIMEOUT.test(line)) return WORKER_TIMEOUT_ADVICE
  const [, setting] = HOST_SETTINGS.find(([pattern]) => pattern.test(line)) ?? []
  if (setting !== undefined) return `The app rejects this host. Add it to ${setting}`
  if (MISSING_SCHEMA.test(line))
    return `The database lacks this table or column. Check that a migration creates it, that no later one has removed it, and that ${isCompose ? 'it runs before the app starts' : '"release: COMMAND" in p2p.yaml runs the migrations'}`
  return connectionAdvice(line, spec)
}

/** The part of {@link appAdvice} about connections to other services, which also suits a release command. */
export function connectionAdvice(line: string, spec: Settings): string | undefined {
  if (NO_PASSWORD.test(line) && Object.keys(spec.uses ?? {}).length > 0) return NO_PASSWORD_ADVICE
  return (
    tlsAdvice(line, spec) ?? certificateAdvice(line, spec) ?? localhostAdvice(line, spec) ?? usualPortAdvice(line, spec)
  )
}

function certificateAdvice(line: string, { uses = {}, usedDatabases = {} }: Settings): string | undefined {
  const key = Object.keys(uses).find((name) => usedDatabases[uses[name] ?? '']?.acceptsTls)
  if (key === undefined || !UNTRUSTED.test(line)) return undefined
  return `If this is the connection to ${key}, the driver does not trust the node's own certificate. Turn off the driver's TLS or its verification, because the nodes encrypt the connection themselves`
}

function usualPortAdvice(line: string, { manifest, uses = {}, usedDatabases = {} }: Settings): string | undefined {
  const [, address, port] = ((CONNECTION_REFUSED.test(line) || TIMED_OUT.test(line)) && PRIVATE_PORT.exec(line)) || []
  const key = Object.keys(uses).find((name) => {
    const database = usedDatabases[uses[name] ?? '']
    return database?.needsUsualPort && String(database.port) === port
  })
  if (key === undefined) return undefined

  const fix = `Make the app read a variable with "{url:${key}.port}"`
  const unoffered = `the node does not offer port ${port}, as its warning in this log explains`
  if (!manifest.container) return `If this is the connection to ${key}, ${unoffered}. ${fix}`

  const rule = `sudo ufw allow in on ${DOCKER_BRIDGES} to ${address} port ${port} proto tcp`
  return `If this is the connection to ${key}, the machine's firewall keeps containers from port ${port}, or ${unoffered}. ${fix}. Without that warning, you can instead run "${rule}" on the app's machine`
}

function tlsAdvice(line: string, spec: Settings): string | undefined {
  const [, portName, query] = NO_TLS.find(([pattern]) => pattern.test(line)) ?? []
  // The connection to a database outside the cluster does need TLS.
  const database = portName === undefined ? undefined : usedDatabase(spec, portName)
  if (!database) return undefined
  const cause = `The app insists on TLS, which ${database.key} does not offer, because the nodes encrypt the connection themselves`
  const inCode = "off the driver's SSL or TLS option in the app's code"
  const [name] = database.variables.find(([, value]) => /^postgres\w*:\/\/[^?]*$/.test(value)) ?? []
  return query === undefined || name === undefined
    ? `${cause}. Turn ${inCode}`
    : `${cause}. In p2p.yaml, set ${name} to "{url:${database.key}}?${query}", or turn ${inCode}`
}

/** Finds a database that a service uses, and the variables that have its port, alone or in an address. */
function usedDatabase(
  { manifest, uses = {}, env }: Settings,
  portName: string,
): { key: string; variables: [name: string, value: string][] } | undefined {
  const key = Object.keys(uses).find((name) => uses[name]?.endsWith(`:${portName}`))
  if (key === undefined) return undefined
  const variables = Object.entries({ ...manifest.exec?.env, ...manifest.container?.env, ...env }).filter(
    ([, value]) => value.includes(`{uses:${key}}`) || value.includes(`{uses:${key}.port}`),
  )
  return { key, variables }
}

function localhostAdvice(line: string, spec: Settings): string | undefined {
  const { manifest, uses = {} } = spec
  const [, port] = (CONNECTION_REFUSED.test(line) && LOCAL_PORT.exec(line)) || []
  if (port === undefined) return undefined
  const refused = `Nothing listens on port ${port} of localhost`
  const database = DATABASE_PORTS[port]
  if (manifest.container?.compose)
    return `${refused}. To reach another service, use its name as the host in "environment"`
  const used = database && usedDatabase(spec, database.portName)
  if (used) {
    const names = used.variables.map(([name]) => name)
    const fact =
      names.length === 0 ? `No variable has the port of ${used.key}` : `This connection ignores ${names.join(', ')}`
    const ofDriver =
      port === '5432' && !names.includes('PGPORT')
        ? '. Without settings, most drivers read PGHOST, PGPORT, PGUSER, PGPASSWORD and PGDATABASE'
        : ''
    const parts = `"{url:${used.key}.host}", .port, .user, .password and .name`
    return `${refused}. ${fact}. ${names.length === 0 ? 'Give' : "Change the app's code, or give"} the variables that it reads ${parts} in p2p.yaml${ofDriver}`
  }
  if (database !== undefined)
    return `${refused}. In p2p.yaml, set the app's variable in "env" to "{url:db}", for a service such as "db: { database: ${database.example} }"`
  // The port may be that of a service that it uses, or its own.
  if (
    Object.keys(uses).length > 0 ||
    Object.values({ ...manifest.ports, ...manifest.container?.ports }).includes(Number(port))
  )
    return undefined
  return `${refused}. To reach another service, add "uses: { NAME: SERVICE:PORT }" to p2p.yaml, and put its address "{uses:NAME}" in "env"`
}
