import { didYouMean } from '../../base/text/did-you-mean.ts'
import { USE_NAME } from '../../base/services/uses.ts'
import { databaseUrl, serverOf } from '../../databases/engines/engines.ts'
import { fileDatabase, type FileDatabase } from './database-service.ts'
import type { ProjectFile, ResolvedKeys, ServiceKeys } from './service-keys.ts'

/* Rewrites `{ generate: true }` and `{url:…}` as the secrets, uses and placeholders that they stand for. */

const GENERATED_CHARACTERS = 64
const URL_PLACEHOLDER = /\{url:([\w-]+)(?:\.([\w.-]*))?\}/g

export interface ResolvedService {
  keys: ResolvedKeys
  database: FileDatabase | undefined
  problems: [key: string, text: string][]
}

/** @returns the services by key */
export function resolveServices(services: ProjectFile['services']): Map<string, ResolvedService> {
  const all = Object.entries(services).map(([key, written]) => {
    const keys = withGeneratedSecrets(written)
    const { database } = keys
    return { key, keys, database: database === undefined ? undefined : fileDatabase(key, { ...keys, database }) }
  })
  const databases = new Map(all.map(({ key, database }) => [key, database]))
  return new Map(all.map(({ key, keys, database }) => [key, { database, ...withUrls(keys, databases) }]))
}

/** Whether a name under `secrets` or `uses` of a deployment only exists because of a `{url:…}` in the service's keys. */
export function isImpliedByUrl(name: string, definition: object): boolean {
  const keys = [...JSON.stringify(definition).matchAll(URL_PLACEHOLDER)].map(([, key = '']) => localName(key))
  return keys.some((key) => [key, `url-${key}`, `${key}.user`, `${key}.password`].includes(name))
}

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

/** @param databases has every service of the file */
function withUrls(
  keys: ResolvedKeys,
  databases: ReadonlyMap<string, FileDatabase | undefined>,
): Omit<ResolvedService, 'database'> {
  const problems: ResolvedService['problems'] = []
  const secrets = { ...keys.secrets }
  const uses = { ...keys.uses }
  const known = [...databases].flatMap(([key, database]) => (database ? key : []))
  const partsOf = (key: string, database: FileDatabase): Record<string, () => string> => {
    const local = localName(key)
    const target = `${key}:${database.portName}`
    const use = (suffix: string): string => {
      const name = (keys.uses?.[local] ?? target) === target ? local : `url-${local}`
      uses[name] = target
      return `{uses:${name}${suffix}}`
    }
    const secret = (role: string, name: string, filter: string): string => {
      secrets[`${local}.${role}`] = name
      return `{secret:${local}.${role}${filter}}`
    }
    const user = (): string => serverOf(database.kind).fixedUser ?? secret('user', database.secrets.user ?? '', '')
    const password = (filter = ''): string => secret('password', database.secrets.password, filter)
    const { kind, name } = database
    const url = (): string => databaseUrl(kind, { user: user(), password: password('|url'), address: use(''), name })
    return { '': url, host: () => use('.host'), port: () => use('.port'), user, password, name: () => name }
  }
  const expand = (place: string, text: string, isArgument: boolean): string =>
    text.replace(URL_PLACEHOLDER, (match, key: string, part: string | undefined = '') => {
      const database = databases.get(key)
      const parts = database && partsOf(key, database)
      // A file without databases may use this text for something else.
      if (!parts && known.length === 0 && !databases.has(key)) return match
      const meant = didYouMean(key, known)
      const problem = !parts
        ? `${key} is not a service with "database"${meant ? `; did you mean ${meant}?` : ''}`
        : !Object.hasOwn(parts, part)
          ? `the parts are ${Object.keys(parts).filter(Boolean).join(', ')}`
          : isArgument
            ? 'every user of the machine can read a command. Put it under "env", and use the variable'
            : undefined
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
