import { posix } from 'node:path'
import { z } from 'zod'
import { ARGUMENTS, INNER_PATH, PATH, TEXT, VARIABLES, WORD } from './manifest-values.ts'

const PATH_INSIDE = PATH.regex(/^\/[^:]+$/, 'must be an absolute path in the container, without ":"')
const NETWORK_NAME = z.string().regex(/^[A-Za-z0-9][\w.-]{0,127}$/, 'must consist of letters, digits, "_", "-" or "."')
const HOSTNAME_LENGTH_MAX = 63
const HOSTNAME = NETWORK_NAME.max(HOSTNAME_LENGTH_MAX)
const PORT_RULE = 'must be a port number, such as 80 or "53/udp"'
const PORT_INSIDE = z.custom<number | string>((port) => {
  const number = typeof port === 'string' ? Number(/^(\d+)\/(?:tcp|udp)$/.exec(port)?.[1]) : port
  return z.int().min(1).max(65_535).safeParse(number).success
}, PORT_RULE)

/** The `container` section of a manifest. `p2p deploy` completes `ports` and `volumes` from the image. */
export const CONTAINER = z.strictObject({
  /** Name of an image in the engine of the user who deploys. */
  image: z
    .string()
    .regex(/^[A-Za-z0-9][\w.:/@-]{0,511}$/, 'must be an image name, such as postgres:17')
    .optional(),
  build: z
    .strictObject({
      /** Relative to the service's folder. */
      context: PATH.optional(),
      /** Relative to the context. */
      dockerfile: PATH.optional(),
      target: z.string().min(1).max(256).optional(),
      args: z.record(z.string(), TEXT).optional(),
    })
    .optional(),
  /** Replaces ENTRYPOINT, and thereby discards CMD. */
  command: PATH.optional(),
  /** Replaces CMD. */
  args: ARGUMENTS.optional(),
  /** Replaces WORKDIR. */
  cwd: PATH.startsWith('/', 'must be an absolute path in the container').optional(),
  env: VARIABLES.optional(),
  /** In-memory files, which appear in /run/secrets/. */
  files: z.record(WORD, TEXT).optional(),
  /** One of `secrets` that holds a JSON object of further variables. */
  envSecret: WORD.optional(),
  /** Ports in the container, by the names in the manifest's `ports`. */
  ports: z.record(WORD, PORT_INSIDE).optional(),
  /** The node's address at which ports are published. Default: 127.0.0.1. */
  publishOn: z.union([z.ipv4(), z.ipv6()], 'must be an IP address, such as 0.0.0.0').optional(),
  /** Whether a container with a web port gets the variables PORT and HOST. Default: true. */
  portVariables: z.boolean().optional(),
  /** Names of folders in the data directory, by their paths in the container. */
  volumes: z.record(PATH_INSIDE, WORD).optional(),
  /** Paths in the service's folder, or absolute paths on the node, by their paths in the container. */
  mounts: z.record(PATH_INSIDE, PATH).optional(),
  /** Containers in the same network on the same node reach each other by their aliases. */
  network: z.strictObject({ name: NETWORK_NAME, aliases: z.array(NETWORK_NAME).max(64).optional() }).optional(),
  /** Default: the service's name. */
  hostname: HOSTNAME.optional(),
  domainname: HOSTNAME.optional(),
  init: z.boolean().optional(),
  shmMb: z.int().min(1).max(1_048_576).optional(),
})

export type ContainerProgram = z.infer<typeof CONTAINER>

/** Returns a container's hostname. It never changes by itself, because programs such as RabbitMQ file their data under it. */
export function hostnameOf(service: string, { hostname }: ContainerProgram, suffix = ''): string {
  const name = (hostname ?? service.toLowerCase().replaceAll('_', '-')).slice(0, HOSTNAME_LENGTH_MAX - suffix.length)
  // A service's name may end in "-" or "_", but a hostname may not (RFC 1123).
  return suffix === '' ? name.replace(/-+$/, '') : name + suffix
}

/** A verified image on this node's disk. */
export interface ContainerImage {
  /** Digest of the bundle that holds the image. */
  bundle: string
  /** `sha256:` followed by the digest of the image's configuration. */
  id: string
  /** For example, `linux/amd64`. */
  platform: string
  /**
   * Streams a tar archive for the engine's `POST /images/load`. Layers that this node has lost are fetched first.
   * @param tag the name that the engine gives the image
   * @throws {DeployError} P2P_ARTIFACT_UNAVAILABLE; P2P_ARTIFACT_DIGEST_MISMATCH for a corrupted layer, which the next call fetches again
   */
  archive(tag: string, signal: AbortSignal): AsyncIterable<Uint8Array>
}

/** The fields of a manifest that must agree with its `container`. */
interface ContainerFields {
  container?: ContainerProgram | undefined
  kind?: string | undefined
  exec?: object | undefined
  ports?: object | undefined
  secrets?: readonly string[] | undefined
  permissions?:
    | { net?: unknown; read?: readonly string[] | undefined; write?: readonly string[] | undefined }
    | undefined
}

/** Reports the fields of a container's manifest that contradict each other. */
export function checkContainer(manifest: ContainerFields, issue: (path: string, message: string) => void): void {
  const { container, kind, exec, ports = {}, secrets = [], permissions } = manifest
  if (!container) {
    if (kind === 'container') issue('container', 'is missing: kind "container" needs { "image": … } or { "build": … }')
    return
  }
  if (exec) issue('container', 'cannot be combined with "exec": use "command" and "args" in "container"')
  else if (kind !== undefined && kind !== 'container') issue('container', `cannot be combined with kind "${kind}"`)
  if (container.image !== undefined && container.build) issue('container.build', 'cannot be combined with "image"')
  if (container.envSecret !== undefined && !secrets.includes(container.envSecret)) {
    issue('container.envSecret', `"${container.envSecret}" must also be listed in "secrets"`)
  }
  if (container.network && !permissions?.net) issue('container.network', 'requires "permissions": { "net": true }')
  for (const name of Object.keys(container.ports ?? {})) {
    if (!Object.hasOwn(ports, name)) issue('container.ports', `"${name}" must also be listed in the manifest's "ports"`)
  }
  const allowed = [...(permissions?.read ?? []), ...(permissions?.write ?? [])]
  for (const [target, source] of Object.entries(container.mounts ?? {})) {
    if (Object.hasOwn(container.volumes ?? {}, target)) issue('container.mounts', `${target} is also in "volumes"`)
    if (!source.startsWith('/')) {
      if (!INNER_PATH.safeParse(source).success) issue('container.mounts', `${source} is outside the service's folder`)
    } else if (!allowed.some((path) => path.startsWith('/') && !/^\.\.(\/|$)/.test(posix.relative(path, source)))) {
      issue('container.mounts', `${source} requires "permissions": { "read": ["${source}"] }, or "write"`)
    }
  }
}
