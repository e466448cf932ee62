/* Reads a template.toml: its variables with their helpers, and the settings that use them. */
import { createHmac, randomBytes, randomInt, randomUUID } from 'node:crypto'
import { z } from 'zod'
import { messageOf } from '../../base/errors.ts'
import type { TemplateHosts } from '../template-hosts.ts'
import { parseLenientToml } from './lenient-toml.ts'
import type { TemplateSecrets } from './template-secrets.ts'

const LENGTH_MAX = 4_096
const TEXT_LENGTH_MAX = 1_000_000
const TOKEN_LIFETIME_S = 10 * 365 * 86_400

const TABLE = z.record(z.string(), z.unknown())
const DOMAIN = z.object({
  serviceName: z.string(),
  port: z.coerce.number().int().min(1).max(65_535),
  host: z.string().optional(),
  path: z.string().optional(),
  stripPath: z.boolean().optional(),
})
const FILE = z.object({
  variables: TABLE.default({}),
  config: z
    .object({
      env: z.union([TABLE, z.array(z.union([z.string(), TABLE]))]).default([]),
      domains: z.array(DOMAIN).max(32).default([]),
      mounts: z.array(z.object({ filePath: z.string().optional(), content: z.string().default('') })).default([]),
    })
    .prefault({}),
})

export interface TomlSettings {
  /** The text of the `.env` that the template expects. */
  env: string
  domains: (z.infer<typeof DOMAIN> & { host: string })[]
  /** Their paths are relative to `../files`. */
  files: { path: string; text: string }[]
}

/** Parses a file of a template. @throws {Error} with the file's name, and the first line of the cause */
export function parseFile<Value>(name: string, schema: z.ZodType<Value>, read: () => unknown): Value {
  try {
    return schema.parse(read())
  } catch (error) {
    const [issue] = error instanceof z.ZodError ? error.issues : []
    const { line } = error as { line?: number }
    const cause = issue ? `${issue.path.join('.')}: ${issue.message}` : messageOf(error).replace(/:?\n.*/s, '')
    throw new Error(`${name}${line === undefined ? '' : `:${line}`}: ${cause}`, { cause: error })
  }
}

export function readSettings(toml: string, hosts: TemplateHosts, secrets: TemplateSecrets): TomlSettings {
  const { variables, config } = parseFile('template.toml', FILE, () => parseLenientToml(toml))
  const values = new Expander(new Map(scalarsOf(variables)), hosts, secrets)
  // The first host that is asked for is the project's own.
  values.variable('main_domain')
  const domains = config.domains.map((domain) => {
    const host = values.expand(domain.host ?? '', domain.serviceName)
    return { ...domain, host: values.isOwnHost(host) ? host : values.newHost(domain.serviceName) }
  })
  const lines = [config.env]
    .flat()
    .flatMap((entry) => (typeof entry === 'string' ? entry : scalarsOf(entry).map((pair) => pair.join('='))))
  return {
    domains,
    env: lines.map((line) => values.expand(line, line.replace(/=.*/s, ''))).join('\n'),
    // Entries without a path describe volumes, which the Compose file has too.
    files: config.mounts.flatMap(({ filePath: path, content }) =>
      path ? { path: values.expand(path, 'path'), text: values.expand(content, 'value') } : [],
    ),
  }
}

function scalarsOf(table: Record<string, unknown>): [string, string][] {
  return Object.entries(table).flatMap(([name, value]) =>
    typeof value === 'object' ? [] : [[name, typeof value === 'string' ? value : JSON.stringify(value)]],
  )
}

class Expander {
  readonly #written: ReadonlyMap<string, string>
  readonly #hosts: TemplateHosts
  readonly #secrets: TemplateSecrets
  readonly #values = new Map<string, string | undefined>()
  readonly #issued: string[] = []

  constructor(written: ReadonlyMap<string, string>, hosts: TemplateHosts, secrets: TemplateSecrets) {
    this.#written = written
    this.#hosts = hosts
    this.#secrets = secrets
  }

  /** An unknown name is left for Compose or a shell. @param hint names what the text's helpers create */
  expand(text: string, hint: string): string {
    const expanded = text.replace(
      /\$\{([^${}]+)\}/g,
      (all, name: string) => this.variable(name) ?? this.#helper(name, hint) ?? all,
    )
    if (expanded.length > TEXT_LENGTH_MAX) throw new Error(`template.toml: ${hint} expands to more than 1 MB`)
    return expanded
  }

  /** A variable is undefined within its own value, so `password = "${password}"` uses the helper. */
  variable(name: string): string | undefined {
    const written = this.#written.get(name)
    if (written !== undefined && !this.#values.has(name)) {
      this.#values.set(name, undefined)
      this.#values.set(name, this.expand(written, name))
    }
    return this.#values.get(name)
  }

  newHost(hint: string): string {
    const name = hint.replace(/[_-]?(domain|host|url)$/i, '') || 'app'
    const candidates = [this.#hosts.main, this.#hosts.other(name)]
    const host =
      candidates.find((each) => !this.#issued.includes(each)) ?? this.#hosts.other(`${name}-${this.#issued.length}`)
    this.#issued.push(host)
    return host
  }

  /** A template may derive a name from the project's hosts, but may not choose one. */
  isOwnHost(host: string): boolean {
    return (
      /^[a-z\d.-]+$/.test(host) &&
      this.#issued.some((own) => `.${host}`.endsWith(`.${own}`) || host.endsWith(`-${own}`))
    )
  }

  #helper(call: string, hint: string): string | undefined {
    const [, helper = '', argument = ''] = /^(\w+)(?::(?![-+?])(.*))?$/.exec(call) ?? []
    const length = (usual: number): number => Math.min(Number.parseInt(argument) || usual, LENGTH_MAX)
    const secret = (value: string): string => this.#secrets.add(hint, value)
    const timeMs = argument === '' ? Date.now() : Date.parse(argument)
    switch (helper) {
      case 'domain':
        return this.newHost(hint)
      case 'password':
        return secret(newPassword(length(16)))
      case 'base64':
        return secret(randomBytes(length(32)).toString('base64'))
      case 'hash':
        return secret(randomBytes(length(8)).toString('hex').slice(length(8)))
      case 'uuid':
        return secret(randomUUID())
      case 'jwt':
        return secret(/^\d*$/.test(argument) ? randomBytes(length(32)).toString('hex') : this.#token(argument))
      case 'username':
        return 'owner'
      case 'email':
        return `owner@${this.#hosts.main}`
      case 'randomPort':
        return String(randomInt(10_000, 20_000))
      case 'timestamp':
      case 'timestampms':
        return String(timeMs)
      case 'timestamps':
        return String(Math.round(timeMs / 1_000))
      default:
        return undefined
    }
  }

  /** @param argument `KEY_VARIABLE` or `KEY_VARIABLE:CLAIMS_VARIABLE` */
  #token(argument: string): string {
    const [key = '', claims = '{}'] = argument
      .split(':')
      .map((name) => this.#secrets.withValues(this.variable(name) ?? name))
    const iat = Math.floor(Date.now() / 1_000)
    const payload = {
      iat,
      exp: iat + TOKEN_LIFETIME_S,
      ...parseFile(`jwt:${argument}`, TABLE, () => JSON.parse(claims)),
    }
    const signed = [{ alg: 'HS256', typ: 'JWT' }, payload]
      .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
      .join('.')
    return `${signed}.${createHmac('sha256', key).update(signed).digest('base64url')}`
  }
}

/** Lower-case letters and digits, which need no escaping. It starts with a letter, so that no file reads it as a number. */
export function newPassword(length: number): string {
  return Array.from({ length }, (_, index) => randomInt(index === 0 ? 10 : 0, 36).toString(36)).join('')
}
