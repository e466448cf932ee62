import { z } from 'zod'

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
  .optional()
/** Compose prints some numbers as strings, depending on its version. */
const NUMBER = z.coerce.number().optional()
const TEXT = z.string().optional()
const FLAG = z.boolean().optional()
const WORDS = z.array(z.string()).nullish()
const VALUES = z.record(z.string(), z.string().nullable())
const TEXTS = z.record(z.string(), z.coerce.string()).optional()
const FILE_USES = z.array(z.object({ source: z.string(), target: TEXT })).default([])
const FILE_SOURCES = z
  .record(z.string(), z.object({ name: TEXT, file: TEXT, environment: TEXT, content: TEXT }))
  .default({})
/** Earlier versions of Compose print a map, or separate with a colon. The result is `NAME:ADDRESS`. */
const HOSTS = z
  .union([
    z.array(z.string()),
    z.record(z.string(), z.string()).transform((map) => Object.entries(map).map((pair) => pair.join(':'))),
  ])
  .transform((entries) => entries.map((entry) => entry.replace('=', ':').replaceAll(/[[\]]/g, '')))
  .optional()
const ULIMITS = z
  .record(
    z.string(),
    z.union([
      z.number().transform((both) => ({ soft: both, hard: both })),
      // Compose omits a limit of zero.
      z.object({ soft: z.number().default(0), hard: z.number().default(0) }),
    ]),
  )
  .optional()
const GPUS = z.array(z.object({ driver: TEXT, count: NUMBER, device_ids: WORDS, capabilities: WORDS })).optional()
const namespace = (...own: string[]) =>
  z
    .enum(['host', '', ...own], 'only "host" can be shared; run programs that need one namespace in one container')
    .optional()

const BUILD = z.object({
  context: z.string(),
  dockerfile: TEXT,
  dockerfile_inline: TEXT,
  target: TEXT,
  args: VALUES.optional(),
  secrets: FILE_USES,
  ssh: z.array(z.union([z.string(), z.object({ id: z.string(), path: TEXT })])).optional(),
  additional_contexts: z
    .record(
      z.string(),
      z.string().regex(/^(?!service:)/, 'give that service an "image", and use docker-image://IMAGE and "depends_on"'),
    )
    .optional(),
  cache_from: WORDS,
  cache_to: WORDS,
  no_cache: FLAG,
  pull: FLAG,
  labels: TEXTS,
  tags: WORDS,
  network: TEXT,
  extra_hosts: HOSTS,
  shm_size: NUMBER,
  ulimits: ULIMITS,
})

const SERVICE = z.object({
  image: TEXT,
  build: BUILD.optional(),
  platform: TEXT,
  profiles: WORDS,
  command: WORDS,
  entrypoint: WORDS,
  user: TEXT,
  group_add: z.array(z.coerce.string()).optional(),
  working_dir: TEXT,
  environment: VALUES.default({}),
  labels: TEXTS,
  secrets: FILE_USES,
  configs: FILE_USES,
  healthcheck: z
    .object({
      test: WORDS,
      interval: DURATION,
      timeout: DURATION,
      start_period: DURATION,
      retries: NUMBER,
      disable: FLAG,
    })
    .optional(),
  restart: z
    .string()
    .regex(/^(no|always|unless-stopped|on-failure(:\d+)?)$/, 'expected no, always, unless-stopped or on-failure')
    .optional(),
  init: FLAG,
  tty: FLAG,
  stdin_open: FLAG,
  stop_signal: TEXT,
  stop_grace_period: DURATION,
  mem_limit: NUMBER,
  mem_reservation: NUMBER,
  memswap_limit: NUMBER,
  cpus: NUMBER,
  cpu_quota: NUMBER,
  cpu_period: NUMBER,
  cpu_shares: NUMBER,
  cpuset: TEXT,
  pids_limit: NUMBER,
  shm_size: NUMBER,
  ulimits: ULIMITS,
  sysctls: TEXTS,
  scale: NUMBER,
  deploy: z
    .object({
      mode: z.enum(['replicated', 'global'], 'for a job, use "restart: no" instead').optional(),
      replicas: NUMBER,
      update_config: z.object({ order: z.enum(['start-first', 'stop-first']).optional() }).optional(),
      restart_policy: z
        .object({
          condition: z.enum(['none', 'no', 'on-failure', 'any', 'always', 'unless-stopped']).default('any'),
          max_attempts: NUMBER,
        })
        .optional(),
      resources: z
        .object({
          limits: z.object({ cpus: NUMBER, memory: NUMBER, pids: NUMBER }).optional(),
          reservations: z.object({ cpus: NUMBER, memory: NUMBER, devices: GPUS }).optional(),
        })
        .optional(),
    })
    .optional(),
  ports: z
    .array(
      z.object({
        host_ip: TEXT,
        target: z.coerce.number(),
        published: z.coerce.string().optional(),
        protocol: z.enum(['tcp', 'udp'], 'use tcp or udp, or "network_mode: host"').default('tcp'),
      }),
    )
    .default([]),
  expose: z.array(z.coerce.string()).default([]),
  volumes: z
    .array(
      z.object({
        type: z.enum(['bind', 'volume', 'tmpfs'], 'use a volume, a bind mount or tmpfs'),
        source: TEXT,
        target: z.string(),
        read_only: FLAG,
        bind: z.object({ create_host_path: FLAG }).optional(),
        volume: z.object({ nocopy: FLAG, subpath: TEXT }).optional(),
        tmpfs: z.object({ size: NUMBER, mode: NUMBER }).optional(),
      }),
    )
    .default([]),
  volumes_from: WORDS,
  tmpfs: WORDS,
  read_only: FLAG,
  depends_on: z.record(z.string(), z.object({ condition: z.string(), required: FLAG })).default({}),
  networks: z.record(z.string(), z.object({ aliases: WORDS, ipv4_address: TEXT }).nullable()).default({}),
  network_mode: TEXT,
  container_name: TEXT,
  hostname: TEXT,
  domainname: TEXT,
  links: WORDS,
  extra_hosts: HOSTS,
  dns: WORDS,
  dns_search: WORDS,
  dns_opt: WORDS,
  cap_add: WORDS,
  cap_drop: WORDS,
  security_opt: z
    .array(
      z
        .string()
        .regex(
          /^(?!seccomp[:=](?!unconfined$))/,
          "make this profile the default of the node's engine, or use seccomp=unconfined",
        ),
    )
    .optional(),
  privileged: FLAG,
  devices: z
    .array(
      z.union([
        z.object({ source: z.string(), target: TEXT, permissions: TEXT }),
        z.string().transform((text) => {
          const [source = '', target, permissions] = text.split(':')
          return { source, target, permissions }
        }),
      ]),
    )
    .default([]),
  device_cgroup_rules: WORDS,
  gpus: GPUS,
  runtime: TEXT,
  pid: namespace(),
  ipc: namespace('private', 'shareable'),
  uts: namespace(),
  cgroup: namespace('private'),
  userns_mode: z.enum(['host', ''], 'only "host" is supported; set "user" instead').optional(),
})

/** The part of `docker compose config` that is used. Compose has already resolved variables, includes and short forms. */
export const PROJECT = z.object({
  name: z.string(),
  services: z.record(z.string(), SERVICE).default({}),
  volumes: z
    .record(
      z.string(),
      z
        .object({
          name: TEXT,
          external: FLAG,
          driver: z.literal('local', 'mount the storage on the node, and bind-mount that path').optional(),
          driver_opts: z
            .object({ type: TEXT, o: TEXT, device: TEXT })
            .refine(
              ({ type, o = '', device }) => type === 'tmpfs' || (/\br?bind\b/.test(o) && device?.startsWith('/')),
              'mount the storage on the node, and bind-mount that path',
            )
            .optional(),
        })
        .nullable(),
    )
    .optional(),
  networks: z
    .record(
      z.string(),
      z
        .object({
          name: TEXT,
          // A project runs on one node, where an overlay is a bridge.
          driver: z.enum(['bridge', 'overlay'], 'create the network on the node, and mark it "external"').optional(),
          internal: FLAG,
          external: FLAG,
          ipam: z.object({ config: z.array(z.object({ subnet: TEXT })).optional() }).optional(),
        })
        .nullable(),
    )
    .optional(),
  secrets: FILE_SOURCES,
  configs: FILE_SOURCES,
})

export type ComposeService = z.infer<typeof SERVICE>
