import { RpcError } from '../../base/errors.ts'
import { ownValue } from '../../base/json/own-value.ts'
import type { UseAddresses } from './use-addresses.ts'
import { accessKeyIdOf } from '../../base/secrets/access-key-id.ts'

/** Values for the placeholders in a program's arguments, environment and files. */
export interface Placeholders {
  /** `{port:name}`, or `{port}` if there is only one port. */
  ports: Readonly<Record<string, number>>
  /** `{folder}`: the service's own directory. A container has neither this nor `{data}`. */
  folder?: string
  /** `{data}`: the writable data directory. */
  data?: string
  /** `{volume:name}`: the path of one of the project's volumes. */
  volumes?: Readonly<Record<string, string>>
  /** `{instance}`: the instance number. */
  instance: string
  /** `{config:name}` */
  config: Readonly<Record<string, unknown>>
  /** `{secret:name}`, `{secret:name|url}` to percent-encode it, or `{secret:name|key-id}` for a bucket's access key ID */
  secrets: Readonly<Record<string, string>>
  /** `{file:name}`: the path of a file from `exec.files`. */
  files: Readonly<Record<string, string>>
  /** `{uses:name}`, `{uses:name.host}` and `{uses:name.port}` */
  uses: UseAddresses
}

/** Other text in braces is left as it is. `{brace}` expands to `{`. */
const PLACEHOLDER =
  /\{(port|folder|data|instance|config|secret|file|brace)(?::([\w.-]+))?((?<=\{secret:[\w.-]+)\|(?:url|key-id))?\}/g
const USE_PLACEHOLDER = /\{uses:([\w.-]+)\}/g

/**
 * Expands the placeholders in a string. `{uses:…}` is also expanded inside secrets and configuration values, so that a secret can hold a whole
 * database URL.
 * @param where manifest path for error messages, such as `exec.args.0`
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if a placeholder has no value
 */
export function expandPlaceholders(text: string, values: Placeholders, where: string): string {
  const expanded = text.replace(
    PLACEHOLDER,
    (match, kind: string, name: string | undefined, filter: string | undefined) => {
      const value = valueOf(kind, name, values) ?? noValue(match, where)
      if (filter === '|key-id') return accessKeyIdOf(value)
      return filter ? encodeURIComponent(value.toWellFormed()) : value
    },
  )
  return expandUses(expandVolumes(expanded, values), values.uses, where)
}

/** Expands only `{volume:…}`, and only for the service's volumes, because a service without any may use that text for something else. */
export function expandVolumes(text: string, { volumes = {} }: Pick<Placeholders, 'volumes'>): string {
  return text.replace(/\{volume:([\w.-]+)\}/g, (match, name: string) => ownValue(volumes, name) ?? match)
}

/** Protects text that was not written for P2P Core, such as `${file}` in a shell command, from {@link expandPlaceholders}. */
export function escapePlaceholders(text: string): string {
  return text.replace(PLACEHOLDER, (match) => `{brace}${match.slice(1)}`)
}

/** Expands only `{uses:…}`. @throws the same errors as {@link expandPlaceholders} */
export function expandUses(text: string, uses: UseAddresses, where: string): string {
  return text.replace(USE_PLACEHOLDER, (match, written: string) => {
    const name = written.replace(/\.(host|port)$/, '')
    const { host, port, secret } = ownValue(uses, name) ?? noValue(match, where)
    if (written !== name) return written.endsWith('.host') ? host : String(port)

    const address = `${host.includes(':') ? `[${host}]` : host}:${port}`
    return secret === undefined ? address : `${address}/${secret}`
  })
}

function noValue(placeholder: string, where: string): never {
  throw new RpcError('P2P_SERVICE_LOAD_FAILED', `${where}: placeholder ${placeholder} has no value`)
}

function valueOf(kind: string, name: string | undefined, values: Placeholders): string | undefined {
  switch (kind) {
    case 'port':
      return portOf(values.ports, name)
    case 'config': {
      const value = name === undefined ? undefined : ownValue(values.config, name)
      return typeof value === 'string' || value === undefined ? value : JSON.stringify(value)
    }
    case 'secret':
      return name === undefined ? undefined : ownValue(values.secrets, name)
    case 'file':
      return name === undefined ? undefined : ownValue(values.files, name)
    case 'brace':
      return '{'
    case 'folder':
      return values.folder
    case 'data':
      return values.data
    default:
      return values.instance
  }
}

/** @returns the named port, or the only port if `name` is undefined */
export function portOf(ports: Readonly<Record<string, number>>, name: string | undefined): string | undefined {
  const all = Object.values(ports)
  const port = name === undefined ? (all.length === 1 ? all[0] : undefined) : ownValue(ports, name)
  return port === undefined ? undefined : String(port)
}
