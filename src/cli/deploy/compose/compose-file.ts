import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { z } from 'zod'
import { CliError } from '../../../base/errors.ts'
import type { CliContext } from '../../context.ts'
import { plain } from '../../output/style.ts'
import { EngineCommand, toolFailed } from '../image/engine-command.ts'

/** Keys of a service that make no difference in a cluster. They are reported, but accepted. */
export const INERT_KEYS = ['labels', 'logging', 'pull_policy', 'tty', 'stdin_open'] as const

const UNIT_MS: Readonly<Record<string, number>> = {
  h: 3_600_000,
  m: 60_000,
  s: 1_000,
  ms: 1,
  µs: 1e-3,
  us: 1e-3,
  ns: 1e-6,
}
/** A duration in Go's notation, such as `1m30s`, converted to milliseconds. */
const DURATION = z
  .string()
  .transform((text) =>
    [...text.matchAll(/([\d.]+)([^\d.]+)/g)].reduce(
      (sum, [, count, unit = '']) => sum + Number(count) * (UNIT_MS[unit] ?? Number.NaN),
      0,
    ),
  )
/** Compose prints some numbers as strings, depending on its version. */
const NUMBER = z.coerce.number()
const WORDS = z.array(z.string()).nullish()
const VALUES = z.record(z.string(), z.string().nullable())
const FILE_USES = z.array(z.strictObject({ source: z.string(), target: z.string().optional() })).default([])
const FILE_SOURCES = z
  .record(
    z.string(),
    z.strictObject({
      name: z.string().optional(),
      file: z.string().optional(),
      environment: z.string().optional(),
      content: z.string().optional(),
    }),
  )
  .default({})

const SERVICE = z.strictObject({
  image: z.string().optional(),
  build: z
    .strictObject({
      context: z.string(),
      dockerfile: z.string().optional(),
      target: z.string().optional(),
      args: VALUES.optional(),
    })
    .optional(),
  platform: z.string().optional(),
  profiles: WORDS,
  command: WORDS,
  entrypoint: WORDS,
  user: z.string().optional(),
  working_dir: z.string().optional(),
  environment: VALUES.default({}),
  secrets: FILE_USES,
  configs: FILE_USES,
  healthcheck: z
    .strictObject({
      test: WORDS,
      interval: DURATION.optional(),
      timeout: DURATION.optional(),
      start_period: DURATION.optional(),
      retries: NUMBER.optional(),
      disable: z.boolean().optional(),
    })
    .optional(),
  restart: z
    .string()
    .regex(/^(no|always|unless-stopped|on-failure(:\d+)?)$/, 'expected no, always, unless-stopped or on-failure')
    .optional(),
  init: z.boolean().optional(),
  stop_signal: z.string().optional(),
  stop_grace_period: DURATION.optional(),
  mem_limit: NUMBER.optional(),
  mem_reservation: NUMBER.optional(),
  cpus: NUMBER.optional(),
  pids_limit: NUMBER.optional(),
  shm_size: NUMBER.optional(),
  deploy: z
    .strictObject({
      mode: z.literal('replicated', 'only "replicated" is supported').optional(),
      replicas: NUMBER.optional(),
      placement: z.strictObject({}).optional(),
      update_config: z.strictObject({ order: z.enum(['start-first', 'stop-first']).optional() }).optional(),
      resources: z
        .strictObject({
          limits: z.strictObject({ cpus: NUMBER, memory: NUMBER, pids: NUMBER }).partial().optional(),
          reservations: z.strictObject({ cpus: NUMBER, memory: NUMBER }).partial().optional(),
        })
        .optional(),
    })
    .optional(),
  ports: z
    .array(
      z.strictObject({
        name: z.string().optional(),
        mode: z.string().optional(),
        host_ip: z.string().optional(),
        target: NUMBER,
        published: z.coerce.string().regex(/^\d*$/, 'a range of ports is not supported; choose one port').optional(),
        protocol: z.enum(['tcp', 'udp'], 'only tcp and udp are supported').default('tcp'),
      }),
    )
    .default([]),
  expose: z
    .array(z.coerce.string().regex(/^\d+(\/(tcp|udp))?$/, 'a range of ports is not supported; list each port'))
    .default([]),
  volumes: z
    .array(
      z.strictObject({
        type: z.enum(['bind', 'volume'], 'only volumes and bind mounts are supported'),
        source: z.string().optional(),
        target: z.string(),
        read_only: z.boolean().optional(),
        consistency: z.string().optional(),
        bind: z.strictObject({ create_host_path: z.boolean().optional(), selinux: z.string().optional() }).optional(),
        volume: z.strictObject({}).optional(),
      }),
    )
    .default([]),
  depends_on: z
    .record(
      z.string(),
      z.strictObject({ condition: z.string(), required: z.boolean().optional(), restart: z.boolean().optional() }),
    )
    .default({}),
  networks: z.record(z.string(), z.strictObject({ aliases: WORDS }).nullable()).default({}),
  container_name: z.string().optional(),
  hostname: z.string().optional(),
  domainname: z.string().optional(),
  links: WORDS,
  ...(Object.fromEntries(INERT_KEYS.map((key) => [key, z.unknown().optional()])) as Record<
    (typeof INERT_KEYS)[number],
    z.ZodOptional<z.ZodUnknown>
  >),
})

/** The supported part of what `docker compose config` prints. Compose has already resolved variables, includes and short forms. */
const PROJECT = z.strictObject({
  name: z.string(),
  services: z.record(z.string(), SERVICE).default({}),
  volumes: z
    .record(
      z.string(),
      z
        .strictObject({
          name: z.string().optional(),
          driver: z.literal('local', 'only "local" is supported').optional(),
        })
        .nullable(),
    )
    .optional(),
  networks: z
    .record(
      z.string(),
      z
        .strictObject({
          name: z.string().optional(),
          driver: z.literal('bridge', 'only "bridge" is supported').optional(),
          ipam: z.strictObject({}).optional(),
        })
        .nullable(),
    )
    .optional(),
  secrets: FILE_SOURCES,
  configs: FILE_SOURCES,
})

export type ComposeProject = z.infer<typeof PROJECT>
export type ComposeService = z.infer<typeof SERVICE>

/** Reads a Compose file with the user's Compose, which needs no engine. @throws {CliError} P2P_CLI_USAGE, P2P_CLI_TOOL_FAILED */
export async function readComposeFile(cli: CliContext, file: string): Promise<ComposeProject> {
  const path = resolve(cli.workingDirectory, file)
  if (!existsSync(path)) throw new CliError('P2P_CLI_USAGE', `Compose file "${file}" not found. Check the path`)
  const engine = await EngineCommand.find(cli, new AbortController().signal)
  if (!(await engine.run(['compose', 'version'])).isOk) {
    throw toolFailed(`"${engine.name} compose" does not work on this machine. Install Docker Compose 2 or later`)
  }
  const { isOk, output, reason, errors } = await engine.run(['compose', '--file', path, 'config', '--format', 'json'])
  if (!isOk) throw toolFailed(`Compose cannot read ${file}: ${reason}. Nothing was changed`)
  // Compose warns here about variables that are not set.
  cli.stderr.write(errors)
  return parseComposeProject(output, file)
}

/** @throws {CliError} P2P_CLI_USAGE naming every key that is not supported */
export function parseComposeProject(json: string, file: string): ComposeProject {
  const { data, error } = PROJECT.safeParse(normalise(JSON.parse(json)))
  if (data) return data
  throw refusal(file, error.issues.flatMap(issueMessages))
}

/** Removes extension keys, which Compose ignores too, and undoes its escaping of `$`. Names that the user chose may start with `x-`. */
function normalise(value: unknown, parent = ''): unknown {
  if (typeof value === 'string') return value.replaceAll('$$', '$')
  if (Array.isArray(value)) return value.map((item) => normalise(item))
  if (typeof value !== 'object' || value === null) return value
  const hasNames = /^(services|environment|args|depends_on|networks|volumes|secrets|configs)$/.test(parent)
  const entries = Object.entries(value).filter(([key]) => hasNames || !key.startsWith('x-'))
  return Object.fromEntries(entries.map(([key, inner]) => [key, normalise(inner, hasNames ? '' : key)]))
}

function issueMessages(issue: z.core.$ZodIssue): string[] {
  if (issue.code !== 'unrecognized_keys') return [`${issue.path.join('.')}: ${issue.message}`]
  return issue.keys.map((key) => `${[...issue.path, key].join('.')}: this key is not supported; remove it`)
}

export function refusal(file: string, problems: readonly string[]): CliError {
  return new CliError('P2P_CLI_USAGE', plain(`Cannot deploy ${file}, so nothing was changed: ${problems.join('. ')}`))
}
