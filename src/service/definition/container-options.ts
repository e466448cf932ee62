import { z } from 'zod'
import { PATH, TEXT, WORD } from './manifest-values.ts'

export const PATH_INSIDE = PATH.regex(/^\/[^:]+$/, 'must be an absolute path in the container, without ":"')
export const NETWORK_NAME = z
  .string()
  .regex(/^[A-Za-z0-9][\w.-]{0,127}$/, 'must consist of letters, digits, "_", "-" or "."')
export const IP_ADDRESS = z.union([z.ipv4(), z.ipv6()], 'must be an IP address, such as 0.0.0.0')
const SHORT_TEXT = z.string().min(1).max(256)
const SHORT_TEXTS = z.array(SHORT_TEXT).max(64)
const ALIASES = z.array(NETWORK_NAME).max(64)
const CAPABILITIES = z.array(z.string().regex(/^(?!CAP_)[A-Z_]{1,32}$/, 'must be a name such as NET_ADMIN')).max(64)
const ULIMITS = z.record(WORD, z.strictObject({ soft: z.int().min(-1), hard: z.int().min(-1) }))
const TMPFS_OPTION = /^(r[ow]|(no)?(exec|suid|dev|atime)|relatime|(size|mode|uid|gid|nr_inodes)=\d+[a-z%]{0,2})$/i

/** The capabilities that both Docker and Podman give to every container. Adding one back after dropping all needs no grant. */
const DEFAULT_CAPABILITIES =
  'CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT'.split(' ')

/** How the image is built. It is not stored in the bundle. */
export const BUILD = z.strictObject({
  /** Relative to the service's folder, or a URL. */
  context: PATH.optional(),
  /** Relative to the context. */
  dockerfile: PATH.optional(),
  /** The text of the Dockerfile. */
  inline: TEXT.optional(),
  target: SHORT_TEXT.optional(),
  args: z.record(z.string(), TEXT).optional(),
  secrets: z
    .record(z.string().regex(/^[\w.-]+$/), z.union([z.strictObject({ file: PATH }), z.strictObject({ value: TEXT })]))
    .optional(),
  ssh: SHORT_TEXTS.optional(),
  contexts: z.record(SHORT_TEXT, PATH).optional(),
  cacheFrom: z.array(PATH).optional(),
  cacheTo: z.array(PATH).optional(),
  noCache: z.boolean().optional(),
  pull: z.boolean().optional(),
  labels: z.record(SHORT_TEXT, TEXT).optional(),
  /** Further names for the image in the user's engine. */
  tags: SHORT_TEXTS.optional(),
  network: SHORT_TEXT.optional(),
  extraHosts: SHORT_TEXTS.optional(),
  shmMb: z.int().min(1).optional(),
  ulimits: ULIMITS.optional(),
})

const SEGMENT = z.strictObject({
  /** Those of the container's aliases that apply here. Default: all. */
  aliases: ALIASES.optional(),
  /** Gives no access to other machines, and publishes no ports. */
  internal: z.boolean().optional(),
  /** An existing network of the engine, which the node does not manage. */
  external: NETWORK_NAME.optional(),
  subnet: z.cidrv4('must be an IPv4 subnet, such as 172.30.0.0/24').optional(),
  address: z.ipv4('must be an IPv4 address').optional(),
})

/** Containers in the same network on the same node reach each other by their aliases. */
export const NETWORK = z.strictObject({
  name: NETWORK_NAME,
  aliases: ALIASES.optional(),
  /** Divides the network. The container joins only these parts of it. */
  segments: z.record(z.string().regex(/^[\w-]{1,63}$/, 'must be letters, digits, "_" or "-"'), SEGMENT).optional(),
  /** A service of the same network, whose interfaces and loopback address this container uses. */
  sharedWith: WORD.optional(),
})

/** The settings of a container that go to the engine almost unchanged. */
export const CONTAINER_OPTIONS = z.strictObject({
  /** Behave as under Docker Compose wherever that differs from other services. */
  compose: z.boolean().optional(),
  /** How often a new instance may crash and be restarted before its deploy fails. */
  startRetries: z.int().min(0).max(100).optional(),
  /** Changes the timing of the image's HEALTHCHECK, in nanoseconds as there. `p2p deploy` turns it into `health`. */
  healthTiming: z
    .partialRecord(z.enum(['Interval', 'Timeout', 'StartPeriod', 'Retries']), z.number().positive())
    .optional(),
  /** Replaces `publishOn` for single ports, by name. */
  portAddresses: z.record(WORD, z.array(IP_ADDRESS).min(1).max(16)).optional(),
  /** Additional mount points for entries of `files`: maps a path in the container to the entry's name. */
  fileMounts: z.record(PATH_INSIDE, WORD).optional(),
  readOnly: z.boolean().optional(),
  /** Mount options, by path. */
  tmpfs: z
    .record(
      PATH_INSIDE,
      z
        .string()
        .refine(
          (options) => options === '' || options.split(',').every((option) => TMPFS_OPTION.test(option)),
          'must be mount options such as size=64m,mode=1777,exec',
        ),
    )
    .optional(),
  ulimits: ULIMITS.optional(),
  sysctls: z.record(SHORT_TEXT, TEXT).optional(),
  capAdd: CAPABILITIES.optional(),
  capDrop: CAPABILITIES.optional(),
  securityOptions: SHORT_TEXTS.optional(),
  groups: SHORT_TEXTS.optional(),
  extraHosts: z
    .array(z.string().regex(/^[\w.-]+:([\da-f.:]+|host-gateway)$/i, 'must be NAME:ADDRESS or NAME:host-gateway'))
    .max(256)
    .optional(),
  dns: z.array(IP_ADDRESS).max(16).optional(),
  dnsSearch: SHORT_TEXTS.optional(),
  dnsOptions: SHORT_TEXTS.optional(),
  labels: z.record(SHORT_TEXT.regex(/^(?!p2p\.)/, 'must not start with "p2p.", which is reserved'), TEXT).optional(),
  tty: z.boolean().optional(),
  openStdin: z.boolean().optional(),
  cpuShares: z.int().min(2).max(262_144).optional(),
  cpuset: SHORT_TEXT.optional(),
  /** Memory and swap together; -1 for unlimited swap. */
  memorySwapMb: z.int().min(-1).optional(),
  /** The memory that the container keeps when the node runs short. */
  memoryReservationMb: z.int().min(6).optional(),
  privileged: z.boolean().optional(),
  devices: z
    .array(
      z.strictObject({
        source: z.string().regex(/^\/dev(\/(?!\.\.?(\/|$))[^\s,/]+)+$/, 'must be a path in /dev'),
        target: PATH.optional(),
        permissions: z
          .string()
          .regex(/^[rwm]{1,3}$/, 'must consist of r, w and m')
          .optional(),
      }),
    )
    .max(64)
    .optional(),
  deviceRules: SHORT_TEXTS.optional(),
  gpus: z
    .array(
      z.strictObject({
        driver: SHORT_TEXT.optional(),
        /** Default: all, unless `ids` is set. */
        count: z.int().min(-1).optional(),
        ids: SHORT_TEXTS.optional(),
        capabilities: SHORT_TEXTS.optional(),
      }),
    )
    .max(16)
    .optional(),
  runtime: NETWORK_NAME.optional(),
  /** The namespaces that the container shares with the node. */
  hostNamespaces: z.array(z.enum(['network', 'pid', 'ipc', 'uts', 'cgroup', 'users'])).optional(),
  /** Paths in the container at which the socket of the node's engine is mounted. */
  engineSocket: z.array(PATH_INSIDE).max(4).optional(),
})

export type NetworkSegment = z.infer<typeof SEGMENT>
type EngineOptions = z.infer<typeof CONTAINER_OPTIONS> & { network?: z.infer<typeof NETWORK> | undefined }

/** Lists the privileges that a container's settings need, in the format of `p2p deploy --grant`. */
export function privilegesOf(options: EngineOptions): string[] {
  const { capAdd = [], devices = [], hostNamespaces = [], securityOptions = [], runtime, network } = options
  const isUnconfined = securityOptions.some((option) => !/^no-new-privileges([:=]true)?$/.test(option))
  const needed = [
    // A device rule can open any disk of the node.
    (options.privileged || options.deviceRules?.length) && 'privileged',
    isUnconfined && 'unconfined',
    options.engineSocket?.length && 'engineSocket',
    options.gpus?.length && 'gpu',
    runtime !== undefined && `runtime=${runtime}`,
    ...hostNamespaces.map((name) => `host${name.replace(/^./, (letter) => letter.toUpperCase())}`),
    ...capAdd.map((name) => !DEFAULT_CAPABILITIES.includes(name) && `cap=${name}`),
    ...devices.map(({ source }) => `device=${source}`),
    // A subnet adds a route to the node, which could divert the node's own traffic.
    ...Object.values(network?.segments ?? {}).map(({ external, subnet }) =>
      external === undefined ? subnet !== undefined && `subnet=${subnet}` : `network=${external}`,
    ),
  ]
  return [...new Set(needed.filter((name) => typeof name === 'string'))]
}
