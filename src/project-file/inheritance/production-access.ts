/* Recognises the values with which a variant of a project could act as production: credentials, addresses of outside databases, and production's URLs. */
import {
  credentialsIn,
  isCredential,
  NO_CREDENTIAL,
  REFERENCE,
  variableOf,
  withReferences,
} from '../../base/secrets/find-credentials.ts'
import { redactCommand } from '../../base/secrets/redact-command.ts'
import { REDACTED } from '../../base/secrets/redact-secrets.ts'

/** A credential, a database's address or one of production's URLs within a value. Never print `text` or `part`. */
export interface ProductionAccess {
  kind: 'credential' | 'database' | 'site'
  /** The whole URL, connection string or value. */
  text: string
  /** The password or the host within `text`. */
  part: string
}

export interface KnownHosts {
  /** Whether a database's host belongs to the project. The host is empty for a local socket. */
  isOwn(host: string): boolean
  /** The hosts that route to production, as the file has them. They may have a wildcard or a path. */
  ofProduction: readonly string[]
}

/** Caches and queues count as databases, because a variant would read and change production's entries there too. */
const SERVER_SCHEME =
  /sql|postg|maria|mongo|cockroach|redshift|timescale|oracle|odbc|^(jdbc|r2dbc):|redis|valkey|memcache|pylibmc|amqp|mqtt|stomp|pulsar|nats|kafka|clickhouse|couch|cassandra|neo4j|^bolt|elasticsearch|opensearch|snowflake|db2|firebird|prisma|^(pg|ecto|trilogy)$/i
const FILE_SCHEME = /sqlite|spatialite|duckdb|^file$|:(file|mem|memory)$/i
const URL_PARTS = /([a-z][\w+.:-]{0,40}):\/\/([^\s"'<>]*)/gi
/** The first group of each pattern is a database's address: in Go's MySQL driver, in Oracle's JDBC driver, and in the options of a client. */
const ADDRESSES = [
  /\S{0,512}@tcp\(([^)]+)\)\S*/g,
  /\bjdbc:oracle:\w+:[^\s@]*@(?:\/\/|\(.*?HOST ?= ?)?([^\s/)]+)\S*/gi,
  /\b(?:psql|pg_\w+|(?:create|drop)db|mysql\w*|mariadb[\w-]*|mongo\w*|(?:redis|valkey)-cli)(?= )[^;|&\n]{0,512}? (?:-h ?|--host[ =])["']?([^\s"']+)[^;|&\n]*/g,
]
/** Connection strings of libpq, PDO, ODBC and ADO.NET name a host beside a database or a user. */
const HOST_SETTING = /(?<![\w-])(?:host|hostaddr|server|data source) ?= ?['"]?(?:tcp:)?([^\s;&'"]+)/gi
const DATABASE_SETTING = /(?<![\w-])(?:dbname|database|initial catalog|user id|uid|user(?:name)?) ?=/i
const STORE_WORD =
  '(DB|DATABASES?|DATASOURCE|SQL|POSTGRES(QL)?|POSTGIS|PG|MYSQL|MSSQL|MARIADB|ORACLE|MONGO(DB)?|SUPABASE|TURSO|REDIS|VALKEY|MEMCACHED?|RABBITMQ|AMQP|KAFKA|NATS|BROKER|CLICKHOUSE|COUCHDB|CASSANDRA|NEO4J|INFLUX(DB)?|ELASTIC(SEARCH)?|OPENSEARCH|MEILI(SEARCH)?|TYPESENSE|QDRANT|WEAVIATE|SQS|QUEUE|MQTT|TEMPORAL)'
const ADDRESS_WORD =
  '(HOSTS?|HOSTNAME|HOSTADDR|SERVERS?|ADDR|ADDRESS|URLS?|URI|DSN|ENDPOINT|BROKERS|SOCKET|CONNECTION_STRING)'
const ADDRESS_NAME = new RegExp(
  `(^|_)${STORE_WORD}(_[A-Z\\d]+){0,2}_?${ADDRESS_WORD}(_(READ|WRITE|REPLICA|UNPOOLED))?$|_DB_(POSTGRES|MYSQL)$`,
)
/** A server's own settings say where it listens, and who may connect. */
const LISTENING_NAME = /(^|_)(LISTEN|BIND|ADVERTISED?|ALLOWED|ROOT)_/
const DATABASE_FILE = /^(\.|:memory:|file:|data source ?=)|sqlite|\.db(\?|$)|^jdbc:(h2|hsqldb|derby):/i
const LOOPBACK = /^(|localhost|127\.[\d.]+|\[?::1\]?)$/

const WEB_URL = /\b(?:http|ws)s?:\/\/(?:[^\s/@,]*@)?([\p{L}\d._\uFFFC-]+)[^\s"'<>,]*/giu
/** These settings list who may call the app, as `CORS_ORIGINS` does. The app calls none of those URLs. */
const CALLERS_NAME = /(^|_)(CORS|CSRF|ALLOW|ALLOWED|TRUSTED|ORIGINS)(_|$)/

const SHELL_REFERENCE = /\$(?:[A-Za-z_]\w*|\([^()]*\))/g
const ASSIGNMENT = /(?<![^\s;&|("'])(?:-{0,2}([\w.-]+)=|--([\w.-]+) +(?!-))["']?([^\s;&|"']+)/g

export function isLoopback(host: string): boolean {
  return LOOPBACK.test(host)
}

export function hasPlaceholder(text: string): boolean {
  return withReferences(text) !== text
}

/** @param name a variable, or the path of a setting such as `database.host`. It may be empty */
export function accessInValue(name: string, value: string, hosts: KnownHosts): ProductionAccess[] {
  const text = withReferences(value).trim()
  const variable = variableOf(name)
  const credentials = credentialsIn(variable, text).map(credentialAccess)
  return [...databasesIn(variable, text, hosts), ...credentials, ...sitesIn(variable, text, hosts)]
}

/** @param host as a file has it. It may have a wildcard or a path */
export function isRoutedBy(host: string, hostname: string): boolean {
  const [wanted, routed] = [hostname, host].map((each) => URL.parse(`https://${each}`)?.hostname.replace(/\.$/, ''))
  if (wanted === undefined || isLoopback(wanted)) return false

  return routed === wanted || routed === wanted.replace(/^[^.]+/, '*')
}

export function accessInCommand(command: string, hosts: KnownHosts): ProductionAccess[] {
  const line = withReferences(command).replace(SHELL_REFERENCE, REFERENCE)
  const assigned = [...line.matchAll(ASSIGNMENT)].flatMap(([, variable, option, value = '']) =>
    accessInValue(variable ?? option ?? '', value, hosts),
  )

  // The audit log knows the options with which common programs take a password.
  const visible = redactCommand([line]).split(REDACTED)
  const [, ...hidden] =
    new RegExp(`^${visible.map((each) => RegExp.escape(each)).join('(.+?)')}$`, 's').exec(line) ?? []
  const passwords = hidden.map((part) => part.replaceAll(/^["']|["']$/g, '')).filter(isCredential)

  const credentials = passwords.map(credentialAccess)
  const unassigned = sitesIn('', line.replace(ASSIGNMENT, ''), hosts)
  return [...accessInValue('', line, { ...hosts, ofProduction: [] }), ...unassigned, ...assigned, ...credentials]
}

/** Searches a map of settings, such as a service's `config`. @returns the access for each text in it, with the path of that text */
export function accessInSettings(
  value: unknown,
  hosts: KnownHosts,
  path: readonly string[] = [],
): { path: readonly string[]; found: ProductionAccess[] }[] {
  if (typeof value !== 'object' || value === null)
    return [{ path, found: accessInValue(path.join('.'), String(value), hosts) }]

  if (!Array.isArray(value))
    return Object.entries(value).flatMap(([key, inner]) => accessInSettings(inner, hosts, [...path, key]))

  const found = value.flatMap((item) => accessInSettings(item, hosts, path)).flatMap((each) => each.found)
  return [{ path, found }]
}

function credentialAccess(part: string): ProductionAccess {
  return { kind: 'credential', text: part, part }
}

function sitesIn(variable: string, text: string, { ofProduction }: KnownHosts): ProductionAccess[] {
  if (CALLERS_NAME.test(variable)) return []

  return [...text.matchAll(WEB_URL)]
    .filter(([, hostname = '']) => ofProduction.some((host) => isRoutedBy(host, hostname)))
    .map(([url, part = '']) => ({ kind: 'site', text: url, part }))
}

function databasesIn(variable: string, text: string, hosts: KnownHosts): ProductionAccess[] {
  const isAddressName = ADDRESS_NAME.test(variable) && !LISTENING_NAME.test(variable)
  const urls = [...text.matchAll(URL_PARTS)]
  const ofUrls = urls
    .filter(([, scheme = '']) => (isAddressName || SERVER_SCHEME.test(scheme)) && !FILE_SCHEME.test(scheme))
    .map(([url, , rest = '']) => ({ text: url, address: addressOfUrl(rest) }))

  const patterns = urls.length === 0 && DATABASE_SETTING.test(text) ? [...ADDRESSES, HOST_SETTING] : ADDRESSES
  const others = patterns.flatMap((pattern) =>
    [...text.matchAll(pattern)].map(([whole, address = '']) => ({
      text: pattern === HOST_SETTING ? text : whole,
      address,
    })),
  )

  const isBare = isAddressName && urls.length + others.length === 0 && isBareAddress(variable, text)
  return [...ofUrls, ...others, ...(isBare ? [{ text, address: text }] : [])].flatMap(({ text: whole, address }) => {
    const named = address
      .split(/,(?!\d+$)/)
      .map((each) => (each.startsWith('/') ? '' : each.replace(/[:,][^\]]*$/, '')))
    // A program reaches the project's own ports on loopback, and takes their numbers from placeholders.
    const hasOwnPort = (host: string): boolean => isLoopback(host) && hasReferencedPort(whole, address)
    const outside = named.filter((host) => !host.includes(REFERENCE) && !hasOwnPort(host) && !hosts.isOwn(host))
    return outside.map((part): ProductionAccess => ({ kind: 'database', text: whole, part }))
  })
}

/** @param rest what follows `://`. A URL without a host may name one in its query, and otherwise means a local socket */
function addressOfUrl(rest: string): string {
  const [address = ''] = rest.replace(/^[^/?]*@/, '').split(/[/?;]/)
  return address || (/[?&;](?:host|unix_socket|socket|serverName)=([^&;]*)/.exec(rest)?.[1] ?? '')
}

function hasReferencedPort(text: string, address: string): boolean {
  return address.includes(REFERENCE) || new RegExp(`(port|-p)[ =]?["']?${REFERENCE}`, 'i').test(text)
}

/** Whether the value of a variable such as `DB_HOST` is a server's address, and not a switch or a database file. */
function isBareAddress(variable: string, text: string): boolean {
  if (NO_CREDENTIAL.test(text) || DATABASE_FILE.test(text) || /^(0\.0\.0\.0|[%*]$)/.test(text)) return false
  return !text.startsWith('/') || /(HOST|SOCKET)$/.test(variable)
}
