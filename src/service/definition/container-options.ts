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
const ULIMITS = z.record(
  WORD,
  z.strictObject({
    /** The soft limit, or -1 for none. */
    soft: z.int().min(-1),
    /** The hard limit, or -1 for none. */
    hard: z.int().min(-1),
  }),
)
const TMPFS_OPTION = /^(r[ow]|(no)?(exec|suid|dev|atime)|relatime|(size|mode|uid|gid|nr_inodes)=\d+[a-z%]{0,2})$/i

/** The capabilities that both Docker and Podman give to every container. Adding one back after dropping all needs no grant. */
const DEFAULT_CAPABILITIES =
  'CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT'.split(' ')

/** How the image is built. It is not stored in the bundle. */
export const BUILD = z.strictObject({
  /** The build context: a path relative to the service's folder, or a URL. */
  context: PATH.optional(),
  /** Path of the Dockerfile, relative to `context`. */
  dockerfile: PATH.optional(),
  /** The text of the Dockerfile. */
  inline: TEXT.optional(),
  /** The stage to build. */
  target: SHORT_TEXT.optional(),
  /** Values for the Dockerfile's ARG instructions. */
  args: z.record(z.string(), TEXT).optional(),
  /** Build secrets by ID, each with `file` or `value`. */
  secrets: z
    .record(
      z.string().regex(/^[\w.-]+$/),
      z.union([
        z.strictObject({
          /** The file that holds the secret. */
          file: PATH,
        }),
        z.strictObject({
          /** The secret itself. */
          value: TEXT,
        }),
      ]),
    )
    .optional(),
  /** SSH agent sockets or keys, as for `docker build --ssh`. */
  ssh: SHORT_TEXTS.optional(),
  /** Additional build contexts, by name. */
  contexts: z.record(SHORT_TEXT, PATH).optional(),
  /** External caches to read. */
  cacheFrom: z.array(PATH).optional(),
  /** External caches to write. */
  cacheTo: z.array(PATH).optional(),
  /** Builds without the cache. */
  noCache: z.boolean().optional(),
  /** Pulls the base images again. */
  pull: z.boolean().optional(),
  /** Labels of the image. */
  labels: z.record(SHORT_TEXT, TEXT).optional(),
  /** Further names for the image in the user's engine. */
  tags: SHORT_TEXTS.optional(),
  /** Network mode of RUN instructions. */
  network: SHORT_TEXT.optional(),
  /** Additional entries for `/etc/hosts` during the build. */
  extraHosts: SHORT_TEXTS.optional(),
  /** Size of `/dev/shm` during the build. */
  shmMb: z.int().min(1).optional(),
  /** Resource limits during the build, by name. */
  ulimits: ULIMITS.optional(),
})

const SEGMENT = z.strictObject({
  /** Those of the container's aliases that apply here. Default: all. */
  aliases: ALIASES.optional(),
  /** Gives no access to other machines, and publishes no ports. */
  internal: z.boolean().optional(),
  /** An existing network of the engine, which the node does not manage. */
  external: NETWORK_NAME.optional(),
  /** The segment's IPv4 subnet, such as `172.30.0.0/24`. */
  subnet: z.cidrv4('must be an IPv4 subnet, such as 172.30.0.0/24').optional(),
  /** The container's IPv4 address in the segment. */
  address: z.ipv4('must be an IPv4 address').optional(),
})

/** Containers in the same network on the same node reach each other by their aliases. */
export const NETWORK = z.strictObject({
  /** Name of the network. Required. */
  name: NETWORK_NAME,
  /** Names by which containers in the same network on the same node reach this one. */
  aliases: ALIASES.optional(),
  /** Divides the network. The container joins only the segments that it lists: `{ "back": { "internal": true } }`. */
  segments: z.record(z.string().regex(/^[\w-]{1,63}$/, 'must be letters, digits, "_" or "-"'), SEGMENT).optional(),
  /** A service of the same network, whose interfaces and loopback address this container uses. */
  sharedWith: WORD.optional(),
})

/** The settings of a container that go to the engine almost unchanged. */
export const CONTAINER_OPTIONS = z.strictObject({
  /**
   * Behaves [as under Compose](docs/reference/compose.md#differences-from-compose). Otherwise setuid programs have no effect, and a container
   * has no swap and at most 512 threads.
   */
  compose: z.boolean().optional(),
  /** How often a new instance may crash and be restarted before its deploy fails. Default: 0. */
  startRetries: z.int().min(0).max(100).optional(),
  /** Replaces `Interval`, `Timeout`, `StartPeriod` (in nanoseconds) or `Retries` of the image's HEALTHCHECK. `p2p deploy` turns it into `health`. */
  healthTiming: z
    .partialRecord(z.enum(['Interval', 'Timeout', 'StartPeriod', 'Retries']), z.number().positive())
    .optional(),
  /** Replaces `publishOn` for single ports: `{ "smtp": ["192.0.2.1", "::1"] }`. */
  portAddresses: z.record(WORD, z.array(IP_ADDRESS).min(1).max(16)).optional(),
  /** Also mounts some of `files` at other paths: `{ "/etc/ssl/key.pem": "key" }`. Not with `"reload": "signal"`. */
  fileMounts: z.record(PATH_INSIDE, WORD).optional(),
  /** Makes the root file system read-only. */
  readOnly: z.boolean().optional(),
  /** In-memory file systems with their mount options: `{ "/tmp": "size=64m" }`. */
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
  /** Resource limits by name. In Docker, `nofile` defaults to 65,536 (hard: 524,288), or the node's own hard limit if that is lower. */
  ulimits: ULIMITS.optional(),
  /** Kernel parameters, as for `docker run --sysctl`. */
  sysctls: z.record(SHORT_TEXT, TEXT).optional(),
  /** Linux capabilities to add, such as `NET_ADMIN`. Each one that containers lack by default needs the privilege `cap=NAME`. */
  capAdd: CAPABILITIES.optional(),
  /** Linux capabilities to drop. */
  capDrop: CAPABILITIES.optional(),
  /** As for `docker run --security-opt`. All except `no-new-privileges` need the privilege `unconfined`. */
  securityOptions: SHORT_TEXTS.optional(),
  /** Additional groups of the container's user. */
  groups: SHORT_TEXTS.optional(),
  /** Additional entries for `/etc/hosts`, as `NAME:ADDRESS` or `NAME:host-gateway`. */
  extraHosts: z
    .array(z.string().regex(/^[\w.-]+:([\da-f.:]+|host-gateway)$/i, 'must be NAME:ADDRESS or NAME:host-gateway'))
    .max(256)
    .optional(),
  /** Addresses of DNS servers. */
  dns: z.array(IP_ADDRESS).max(16).optional(),
  /** DNS search domains. */
  dnsSearch: SHORT_TEXTS.optional(),
  /** Options for the DNS resolver. */
  dnsOptions: SHORT_TEXTS.optional(),
  /** Labels of the container. Names that start with `p2p.` are reserved. */
  labels: z.record(SHORT_TEXT.regex(/^(?!p2p\.)/, 'must not start with "p2p.", which is reserved'), TEXT).optional(),
  /** Allocates a terminal. */
  tty: z.boolean().optional(),
  /** Keeps standard input open. */
  openStdin: z.boolean().optional(),
  /** CPU weight, relative to other containers. */
  cpuShares: z.int().min(2).max(262_144).optional(),
  /** The CPUs that the container may use, such as `0-3`. */
  cpuset: SHORT_TEXT.optional(),
  /** Memory and swap together; -1 for unlimited swap. */
  memorySwapMb: z.int().min(-1).optional(),
  /** The memory that the container keeps when the node runs short. */
  memoryReservationMb: z.int().min(6).optional(),
  /** As for `docker run --privileged`. Needs the privilege `privileged`. */
  privileged: z.boolean().optional(),
  /** Devices of the node to pass through. Each needs the privilege `device=PATH`. */
  devices: z
    .array(
      z.strictObject({
        /** The device's path in `/dev` on the node. */
        source: z.string().regex(/^\/dev(\/(?!\.\.?(\/|$))[^\s,/]+)+$/, 'must be a path in /dev'),
        /** The device's path in the container. */
        target: PATH.optional(),
        /** Any of `r` (read), `w` (write) and `m` (mknod). */
        permissions: z
          .string()
          .regex(/^[rwm]{1,3}$/, 'must consist of r, w and m')
          .optional(),
      }),
    )
    .max(64)
    .optional(),
  /** As for `docker run --device-cgroup-rule`. Needs the privilege `privileged`. */
  deviceRules: SHORT_TEXTS.optional(),
  /** GPUs to pass through. Needs the privilege `gpu`. */
  gpus: z
    .array(
      z.strictObject({
        /** The device driver, such as `nvidia`. */
        driver: SHORT_TEXT.optional(),
        /** Number of GPUs. Default: all, unless `ids` is set. */
        count: z.int().min(-1).optional(),
        /** The IDs of specific GPUs. */
        ids: SHORT_TEXTS.optional(),
        /** The driver's capabilities to request, such as `compute`. */
        capabilities: SHORT_TEXTS.optional(),
      }),
    )
    .max(16)
    .optional(),
  /** The OCI runtime. Needs the privilege `runtime=NAME`. */
  runtime: NETWORK_NAME.optional(),
  /**
   * The namespaces that the container shares with the node: `network`, `pid`, `ipc`, `uts`, `cgroup` or `users`. Each needs a privilege, such
   * as `hostNetwork`.
   */
  hostNamespaces: z.array(z.enum(['network', 'pid', 'ipc', 'uts', 'cgroup', 'users'])).optional(),
  /** Paths in the container at which the socket of the node's engine is mounted. Needs the privilege `engineSocket`. */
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
