import { didYouMean } from '../../base/text/did-you-mean.ts'
import { METHODS_PORT, USE_NAME } from '../../base/services/uses.ts'
import { databaseUrl, serverOf } from '../../databases/engines/engines.ts'
import { fileDatabase, type FileDatabase } from './database-service.ts'
import type { ProjectFile, ResolvedKeys, ServiceKeys } from './service-keys.ts'
import { BUCKET_NAME, BUCKET_PORT, BUCKET_REGION } from '../../base/services/buckets.ts'
import { bucketPassword, originPlaceholder } from './bucket-service.ts'
import { hostnamesOf } from './host-placeholder.ts'
import { bucketOfS3Key, s3Variables } from './s3-variables.ts'

/* Rewrites `{ generate: true }`, `s3` and `{url:…}` as the secrets, uses and placeholders that they stand for. */

const GENERATED_CHARACTERS = 64
const URL_PLACEHOLDER = /\{url:([\w-]+)(?:\.([\w.-]*))?\}/g

export interface ResolvedService {
  keys: ResolvedKeys
  database: FileDatabase | undefined
  problems: [key: string, text: string][]
}

/** Each function returns a placeholder, and gives the service the use or the secret that it needs. */
interface Connection {
  use: (port: string, suffix?: string) => string
  secret: (role: string, name: string, filter?: string) => string
}

/** Returns the parts of `{url:KEY.PART}` that a service has. The whole URL has an empty name. */
type UrlParts = (connection: Connection) => Record<string, () => string>

/** @param unrouted the keys of the services whose hosts are left out, as in a preview. @returns the services by key */
export function resolveServices(
  services: ProjectFile['services'],
  unrouted: readonly string[] = [],
): Map<string, ResolvedService> {
  const all = Object.entries(services).map(([key, written]) => {
    const keys = withGeneratedSecrets(written)
    const { database } = keys
    return { key, keys, database: database === undefined ? undefined : fileDatabase(key, { ...keys, database }) }
  })

  const hostnames = hostnamesOf(services, unrouted)
  const servers = new Map<string, UrlParts | undefined>()
  for (const { key, keys, database } of all) {
    if (keys.bucket) servers.set(key, bucketParts(key, hostnames.get(key)))
    else if (database) servers.set(key, databaseParts(database))
    else servers.set(key, mayHaveMethods(keys) ? methodsParts : undefined)
  }

  const resolved = new Map<string, ResolvedService>()
  for (const { key, keys, database } of all) {
    const problem = s3Problem(keys, services)
    const env = keys.s3 && !problem ? { ...s3Variables(keys), ...keys.env } : undefined
    const expanded = withUrls(key, env ? { ...keys, env } : keys, servers)
    if (problem) expanded.problems.push(['s3', problem])
    resolved.set(key, { database, ...expanded })
  }
  return resolved
}

/** Whether a name under `secrets` or `uses` of a deployment only exists because of `s3` or a `{url:…}` in the service's keys. */
export function isImpliedByUrl(name: string, definition: object): boolean {
  const text = JSON.stringify([definition, s3Variables(definition)])
  const keys = [...text.matchAll(URL_PLACEHOLDER)].map(([, key = '']) => localName(key))
  return keys.some((key) => [key, `url-${key}`, `${key}.user`, `${key}.password`].includes(name))
}

function s3Problem({ s3 }: ResolvedKeys, services: ProjectFile['services']): string | undefined {
  if (s3 === undefined) return undefined

  const key = bucketOfS3Key(s3)
  const buckets = Object.keys(services).filter((each) => services[each]?.bucket)
  if (buckets.includes(key)) return undefined

  const fix = buckets.length > 0 ? `use ${buckets.join(' or ')}` : 'add one, such as "files: { bucket: private }"'
  return `${key} is not a service with "bucket"; ${fix}`
}

function databaseParts({ kind, name, portName, secrets }: FileDatabase): UrlParts {
  return ({ use, secret }) => {
    const user = (): string => serverOf(kind).fixedUser ?? secret('user', secrets.user ?? '')
    const password = (filter = ''): string => secret('password', secrets.password, filter)
    return {
      '': () => databaseUrl(kind, { user: user(), password: password('|url'), address: use(portName), name }),
      host: () => use(portName, '.host'),
      port: () => use(portName, '.port'),
      user,
      password,
      name: () => name,
    }
  }
}

function bucketParts(key: string, hostname: string | undefined): UrlParts {
  return ({ use, secret }) => {
    const local = (): string => `http://${use(BUCKET_PORT)}`
    const credential = (filter?: string): string => {
      // Whichever endpoint the app takes, it starts after its bucket and may use the network.
      use(BUCKET_PORT)
      return secret('password', bucketPassword(key), filter)
    }
    return {
      '': () => (hostname === undefined ? local() : originPlaceholder(key)),
      local,
      host: () => use(BUCKET_PORT, '.host'),
      port: () => use(BUCKET_PORT, '.port'),
      user: () => credential('|key-id'),
      password: credential,
      name: () => BUCKET_NAME,
      region: () => BUCKET_REGION,
    }
  }
}

/** Only the coordinator knows what a folder has turned out to be. */
function mayHaveMethods({ path, command, exec, container }: ResolvedKeys): boolean {
  return path !== undefined && (command ?? exec ?? container) === undefined
}

const methodsParts: UrlParts = ({ use }) => ({ '': () => `http://${use(METHODS_PORT)}` })

function withGeneratedSecrets(written: ServiceKeys): ResolvedKeys {
  const entries = Object.entries(written.secrets ?? {})
  const generated = entries.flatMap(([name, value]) =>
    typeof value === 'string' ? [] : { name, length: value.length ?? GENERATED_CHARACTERS },
  )
  const secrets = entries.map(([variable, value]) => [variable, typeof value === 'string' ? value : variable])
  return { ...written, secrets: written.secrets && Object.fromEntries(secrets), generated, written }
}

/** A service's key may begin with a digit, and the name of a use or a secret may not. */
function localName(key: string): string {
  return USE_NAME.test(key) ? key : `db${key}`
}

function keyProblem(key: string, isService: boolean, meant: string | undefined): string {
  const cause = `${key} is not a database, a bucket or another service with methods`
  if (isService) return `${cause}. For its site, use "https://{host:${key}}", and for one of its ports, "uses"`
  return meant === undefined ? cause : `${cause}; did you mean ${meant}?`
}

function partProblem(parts: ReturnType<UrlParts>, part: string, isArgument: boolean): string | undefined {
  if (!Object.hasOwn(parts, part)) {
    const names = Object.keys(parts).filter(Boolean)
    return names.length > 0 ? `the parts are ${names.join(', ')}` : 'this URL has no parts'
  }
  return isArgument
    ? 'every user of the machine can read a command. Put it under "env", and use the variable'
    : undefined
}

/** @param servers has every service of the file */
function withUrls(
  ownKey: string,
  keys: ResolvedKeys,
  servers: ReadonlyMap<string, UrlParts | undefined>,
): Omit<ResolvedService, 'database'> {
  const problems: ResolvedService['problems'] = []
  const secrets = { ...keys.secrets }
  const uses = { ...keys.uses }
  const known = [...servers].flatMap(([key, parts]) => (parts ? key : []))
  const hasServers = known.some((key) => servers.get(key) !== methodsParts)
  const connectionTo = (key: string): Connection => {
    const local = localName(key)
    return {
      use(port, suffix = '') {
        const target = `${key}:${port}`
        const name = (keys.uses?.[local] ?? target) === target ? local : `url-${local}`
        uses[name] = target
        return `{uses:${name}${suffix}}`
      },
      secret(role, name, filter = '') {
        secrets[`${local}.${role}`] = name
        return `{secret:${local}.${role}${filter}}`
      },
    }
  }
  const expand = (place: string, text: string, isArgument: boolean): string =>
    text.replace(URL_PLACEHOLDER, (match, key: string, part: string | undefined = '') => {
      const isOwn = key === ownKey && servers.get(key) === methodsParts
      const parts = isOwn ? undefined : servers.get(key)?.(connectionTo(key))
      const meant = didYouMean(key, known)
      // A file without databases or buckets may use this text for something else.
      if (!servers.has(key) && !hasServers && meant === undefined) return match

      const problem = parts ? partProblem(parts, part, isArgument) : keyProblem(key, servers.has(key), meant)
      if (problem === undefined) return parts?.[part]?.() ?? match
      problems.push([place, `${match} cannot be expanded: ${problem}`])
      return match
    })
  const walk = (place: string, value: unknown, isArgument: boolean): unknown => {
    if (typeof value === 'string') return expand(place, value, isArgument)
    if (typeof value !== 'object' || value === null) return value
    if (Array.isArray(value)) return value.map((each) => walk(place, each, isArgument))
    const inner = Object.entries(value).map(([name, each]) => {
      const isText = place !== 'env' && (name === 'env' || name === 'files')
      return [name, walk(place, each, isArgument && !isText)]
    })
    return Object.fromEntries(inner)
  }
  const places = (['env', 'exec', 'container', 'command', 'release'] as const).filter((place) => place in keys)
  const expanded = Object.fromEntries(places.map((place) => [place, walk(place, keys[place], place !== 'env')]))
  const unlessEmpty = (map: Record<string, string>) => (Object.keys(map).length > 0 ? map : undefined)
  return { keys: { ...keys, ...expanded, secrets: unlessEmpty(secrets), uses: unlessEmpty(uses) }, problems }
}
