import { z } from 'zod'
import { BUILD, CONTAINER_OPTIONS, IP_ADDRESS, NETWORK, NETWORK_NAME, PATH_INSIDE } from './container-options.ts'
import { ARGUMENTS, INNER_PATH, PATH, TEXT, VARIABLES, WORD } from './manifest-values.ts'

const HOSTNAME_LENGTH_MAX = 63
const HOSTNAME = NETWORK_NAME.max(HOSTNAME_LENGTH_MAX)
const PORT_RULE = 'must be a port number, such as 80 or "53/udp"'
const PORT_INSIDE = z.custom<number | string>((port) => {
  const number = typeof port === 'string' ? Number(/^(\d+)\/(?:tcp|udp)$/.exec(port)?.[1]) : port
  return z.int().min(1).max(65_535).safeParse(number).success
}, PORT_RULE)

/** The `container` section of a manifest. `p2p deploy` completes `ports` and `volumes` from the image. */
export const CONTAINER = z.strictObject({
  /** Name of an image in a [registry](docs/reference/containers.md#registries), or in the engine of the user who deploys. */
  image: z
    .string()
    .regex(/^[A-Za-z0-9][\w.:/@-]{0,511}$/, 'must be an image name, such as postgres:17')
    .optional(),
  /** [How to build the image](docs/reference/manifest.md#image-builds), instead of `image`. Default: from the folder's Dockerfile. */
  build: BUILD.optional(),
  /** Replaces the image's ENTRYPOINT, and discards its CMD. */
  command: PATH.optional(),
  /** Replaces the image's CMD. */
  args: ARGUMENTS.optional(),
  /** Replaces the image's WORKDIR. */
  cwd: PATH.startsWith('/', 'must be an absolute path in the container').optional(),
  /** Environment variables. `{port}` is the port in the container. */
  env: VARIABLES.optional(),
  /** Small files to generate, as in `exec.files`. They appear in `/run/secrets/`. */
  files: z.record(WORD, TEXT).optional(),
  /** An entry of `secrets` whose value is a JSON object of additional variables. `env` overrides them. */
  envSecret: WORD.optional(),
  /**
   * Maps each name in the top-level `ports` to a port in the container: `{ "http": 80, "dns": "53/udp" }`. Default: the same number for a fixed
   * port, and otherwise the image's only exposed port.
   */
  ports: z.record(WORD, PORT_INSIDE).optional(),
  /** The node's IP address at which ports are published. Default: `127.0.0.1`. */
  publishOn: IP_ADDRESS.optional(),
  /** Whether a container with a `web` port gets the variables `PORT` and `HOST`. Default: `true`. */
  portVariables: z.boolean().optional(),
  /**
   * Maps paths in the container to the deployment's [volumes](docs/guides/volumes.md), or else to folders in the data directory:
   * `{ "/srv/uploads": "uploads" }`. Default: every VOLUME of the image, named after its path.
   */
  volumes: z.record(PATH_INSIDE, WORD).optional(),
  /** How each of `volumes` is mounted, by the same paths. */
  volumeOptions: z
    .record(
      PATH_INSIDE,
      z.strictObject({
        /** Mounts the volume read-only. */
        readOnly: z.boolean().optional(),
        /** A directory in the volume, which is mounted instead of the whole volume. */
        subpath: INNER_PATH.optional(),
        /** A directory in the service's folder, whose files are copied into the volume when it is created. */
        seed: INNER_PATH.optional(),
        /** Whether an empty volume stays empty instead of receiving the image's files. */
        noCopy: z.boolean().optional(),
      }),
    )
    .optional(),
  /**
   * Maps paths in the container to files or folders in the service's folder, which are mounted read-only:
   * `{ "/etc/nginx/nginx.conf": "nginx.conf" }`. An absolute source is a path on the node, and needs `permissions.read` or `write`.
   */
  mounts: z.record(PATH_INSIDE, PATH).optional(),
  /** Paths of `mounts` at which each container gets its own writable copy of a file from the service's folder. A restart resets the file, and sets a changed copy aside. */
  writableMounts: z.array(PATH_INSIDE).optional(),
  /** The container's [network](docs/reference/manifest.md#container-networks). Default: a network for this service alone, or none without `net`. */
  network: NETWORK.optional(),
  /** The container's [hostname](docs/reference/containers.md#hostnames). Default: the service's name. */
  hostname: HOSTNAME.optional(),
  /** The container's domain name. */
  domainname: HOSTNAME.optional(),
  /** Runs an init process, as `docker run --init` does. Use it if the program ignores its stop signal. */
  init: z.boolean().optional(),
  /** Size of `/dev/shm`. Default: 64. */
  shmMb: z.int().min(1).max(1_048_576).optional(),
  ...CONTAINER_OPTIONS.shape,
})

export type ContainerProgram = z.infer<typeof CONTAINER>

/** Returns a container's hostname. It never changes by itself, because programs such as RabbitMQ file their data under it. */
export function hostnameOf(service: string, { hostname }: ContainerProgram, suffix = ''): string {
  const name = (hostname ?? service.toLowerCase().replaceAll('_', '-')).slice(0, HOSTNAME_LENGTH_MAX - suffix.length)
  // A service's name may end in "-" or "_", but a hostname may not (RFC 1123).
  return suffix === '' ? name.replace(/-+$/, '') : name + suffix
}

/** What an image says about the program in it. */
export interface ImageProgram {
  /** The variables that name its version or its paths. */
  env: Readonly<Record<string, string>>
  /** The first word of CMD, or else of ENTRYPOINT. */
  command: string
  /** Set if ENTRYPOINT is the script of Docker's official images, which runs any other command unchanged. */
  hasOfficialEntryPoint?: true
}

/** A verified image on this node's disk. */
export interface ContainerImage {
  /** Digest of the bundle that holds the image. */
  bundle: string
  /** `sha256:` followed by the digest of the image's configuration. */
  id: string
  /** For example, `linux/amd64`. */
  platform: string
  program?: ImageProgram
  /**
   * Streams a tar archive for the engine's `POST /images/load`. Layers that this node has lost are fetched first.
   * @param tag the name that the engine gives the image
   * @throws {DeployError} P2P_ARTIFACT_UNAVAILABLE; P2P_ARTIFACT_DIGEST_MISMATCH for a corrupted layer, which the next call fetches again
   */
  archive(tag: string, signal: AbortSignal): AsyncIterable<Uint8Array>
}
