/* Reads a template's Compose file, and makes it independent of the variables and files of the computer that deploys it. */
import { parse } from 'yaml'
import { z } from 'zod'
import { mapStrings } from '../../base/json/nested-strings.ts'
import { interpolate, type Variables } from './interpolate.ts'
import { parseFile } from './template-settings.ts'

const SCALAR = z.union([z.string(), z.number(), z.bigint(), z.boolean()]).transform(String)
const PAIRS = z.union([z.array(z.string()), z.record(z.string(), SCALAR.nullable())]).nullish()
const ENV_FILE = z.union([z.string(), z.object({ path: z.string() }).transform(({ path }) => path)])
const OUTSIDE = z.never('a template may not read other files').optional()
const CONTEXT = z.string().regex(/^(https:\/\/.*|\.)$/, 'a template may build only from an HTTPS URL or its own folder')
const BUILD = z.strictObject({
  context: CONTEXT.optional(),
  dockerfile: z
    .string()
    .regex(/^(?!.*\.\.)[\w.][\w./-]*$/, 'it must be in the context')
    .optional(),
  dockerfile_inline: z.string().optional(),
  target: z.string().optional(),
  args: PAIRS,
})
const SERVICE = z.looseObject({
  image: z.string().optional(),
  build: z.preprocess((value) => (typeof value === 'string' ? { context: value } : value), BUILD).optional(),
  ports: z.array(z.unknown()).optional(),
  expose: z.array(SCALAR).optional(),
  environment: PAIRS,
  env_file: z.preprocess((value) => [value].flat(), z.array(ENV_FILE.pipe(z.enum(['.env', './.env'])))).optional(),
  volumes: z
    .array(z.union([z.string(), z.looseObject({ source: z.string().optional(), target: z.string() })]))
    .optional(),
  secrets: z.array(z.unknown()).optional(),
  networks: z
    .union([
      z.array(z.string()).transform((names) => Object.fromEntries(names.map((name) => [name, null]))),
      z.record(z.string(), z.unknown()),
    ])
    .optional(),
  extends: OUTSIDE,
  label_file: OUTSIDE,
})
const SOURCES = z.record(z.string(), z.looseObject({ file: z.string().optional(), environment: z.string().optional() }))
const COMPOSE = z.object({
  services: z.record(z.string(), SERVICE),
  volumes: z.unknown().optional(),
  networks: z.record(z.string(), z.looseObject({}).nullable()).nullish(),
  configs: SOURCES.optional(),
  secrets: SOURCES.optional(),
  include: OUTSIDE,
})

export type TemplateService = z.infer<typeof SERVICE> & { environment?: Record<string, string> }
export type TemplateCompose = Omit<z.infer<typeof COMPOSE>, 'services'> & { services: Record<string, TemplateService> }

/** @param env the template's `.env` @returns the file with literal strings */
export function readCompose(yaml: string, env: ReadonlyMap<string, string>, variables: Variables): TemplateCompose {
  const compose = parseFile('docker-compose.yml', COMPOSE, () => {
    const written: unknown = parse(yaml, { merge: true, intAsBigInt: true, maxAliasCount: 10_000, logLevel: 'error' })
    return mapStrings(written, (text) => interpolate(text, variables))
  })
  const resolved = (pairs: z.infer<typeof PAIRS>): Record<string, string> => {
    const entries = Array.isArray(pairs) ? pairs.map((pair) => pair.split(/=(.*)/s)) : Object.entries(pairs ?? {})
    return Object.fromEntries(
      entries.flatMap(([name = '', written]) => {
        const value = written ?? variables.get(name)
        return value === undefined ? [] : [[name, value]]
      }),
    )
  }
  for (const service of Object.values(compose.services)) {
    const environment = { ...(service.env_file?.length && Object.fromEntries(env)), ...resolved(service.environment) }
    service.environment = Object.keys(environment).length > 0 ? environment : undefined
    delete service.env_file
    if (service.build?.args) service.build.args = resolved(service.build.args)
    // Hosts and backups are the user's choice.
    for (const key of Object.keys(service)) if (key.startsWith('x-')) delete service[key]
  }
  // That network leads to Dokploy's proxy. Gateways need none, so it becomes the project's own.
  if (compose.networks?.['dokploy-network']) compose.networks['dokploy-network'] = {}
  return compose as TemplateCompose
}
