import { ownValue } from '../../../base/json/own-value.ts'
import type { ArtifactFacts } from '../../../bundles/index.ts'
import type { Deployment } from '../../contract/deployment.ts'

/* Reads what a service's variables say about where it stores data. */

/** Returns one version of a secret's value. */
export type SecretReader = (name: string, version: number) => string | undefined

export interface ServiceValue {
  /** Undefined for a secret whose value is no longer stored. */
  value: string | undefined
  isSecret: boolean
}

const DATABASE_SCHEME = /sql|postgres|maria|mongo|^file$/i
const OTHER_STORE_SCHEME = /^(redis|valkey|amqp|nats|s3|gs|clickhouse|couchdb|neo4j)/i
const STORE_WORD =
  /(^|_)(DB|DATABASE|DATASOURCE|POSTGRES(QL)?|PG|MYSQL|MARIADB|MONGO(DB)?|SQLITE|SUPABASE|REDIS|VALKEY|S3|STORAGE)_/i
const PLACE_WORD = /_(HOST(NAME)?|SERVER|PORT|NAME|DB|DATABASE|SCHEMA|URL|URI|DSN|PATH|FILE|DIR|ENDPOINT|CONNECTION)$/i
const PLACE_NAME =
  /^PG(HOST|HOSTADDR|PORT|DATABASE)$|(^|_)(DB|DATABASE|BUCKET|BUCKET_NAME|DATA_DIR|CONNECTION_?STRING)$/i
const DATABASE_HOST =
  /^PGHOST$|(^|_)(DB|DATABASE|POSTGRES(QL)?|PG|MYSQL|MARIADB|MONGO(DB)?|SUPABASE)_(HOST(NAME)?|URL|DSN)$/i
/** Other parameters of a URL only tune its connections. */
const PLACE_PARAMETER = /[?&;](host|port|dbname|database(Name)?|schema|currentSchema|search_path)=[^&;]*/gi

/** Returns the variables and secrets that a service gets, by the names under which it gets them. */
export function valuesOf(
  { env, secrets, inherited, secretVersions = {} }: Deployment,
  { env: packed, exec, container }: ArtifactFacts['manifest'],
  read: SecretReader,
): Map<string, ServiceValue> {
  const values = new Map<string, ServiceValue>()
  for (const [name, value] of Object.entries({ ...exec?.env, ...inherited?.env, ...container?.env, ...packed, ...env }))
    values.set(name, { value, isSecret: false })

  for (const [name, secret] of Object.entries({ ...inherited?.secrets, ...secrets })) {
    const value = read(secret, ownValue(secretVersions, secret) ?? 0)
    const composed = name === container?.envSecret ? composeValues(value) : undefined
    if (!composed) values.set(name, { value, isSecret: true })
    for (const [each, text] of composed ?? []) values.set(each, { value: String(text), isSecret: false })
  }
  return values
}

/** One secret holds all of a Compose service's `environment`. */
function composeValues(json = ''): [string, unknown][] | undefined {
  try {
    return Object.entries(JSON.parse(json) as object)
  } catch {
    return undefined
  }
}

/** Returns the database, queue or bucket that a variable names, without the login, or undefined if it names none. */
export function storeNamedBy(name: string, value = ''): string | undefined {
  const url = parseUrl(value)
  const isPlace = PLACE_NAME.test(name) || (STORE_WORD.test(name) && PLACE_WORD.test(name))
  if (!url) return isPlace && value !== '' ? value : undefined
  return isPlace || DATABASE_SCHEME.test(url.scheme) || OTHER_STORE_SCHEME.test(url.scheme) ? url.place : undefined
}

/** Returns the place of the database with a schema that a URL names. */
export function databaseNamedBy(value = ''): string | undefined {
  const url = parseUrl(value)
  return url && DATABASE_SCHEME.test(url.scheme) ? url.place : undefined
}

/**
 * Whether a variable names a database with a schema by an address of its own, and not through one of the service's uses.
 * It finds what a migration can change. So unlike the rule for what a preview may inherit, it counts SQLite files, and not caches or queues.
 */
export function isExternalDatabase(name: string, value = ''): boolean {
  const place = databaseNamedBy(value) ?? (DATABASE_HOST.test(name) ? value : '')
  return place !== '' && !place.includes('{uses:')
}

/** `URL` would reject placeholders and lists of hosts. */
function parseUrl(value: string): { scheme: string; place: string } | undefined {
  const [, scheme, rest = ''] = /^(?:jdbc:)?([a-z][\w+.-]*):(?=\/|(?<=^(?:file|sqlite3?):))(.*)$/is.exec(value) ?? []
  if (scheme === undefined) return undefined

  const [address = ''] = rest.replace(/^\/\/[^/?]*@/, '//').split(/[?;]/)
  return { scheme, place: [address, ...(rest.match(PLACE_PARAMETER) ?? [])].join('') }
}
