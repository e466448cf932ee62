import { hash } from 'node:crypto'
import { posix } from 'node:path'
import { DeployError } from '../../base/errors.ts'
import { DAY_MS } from '../../base/time.ts'
import { escapePlaceholders } from '../../runtime/index.ts'
import type { ContainerProgram, Manifest } from '../../service/index.ts'
import type { ImageConfig } from '../../bundles/image/bundle-image.ts'

/** Docker's defaults for a HEALTHCHECK. */
const CHECK_MS_DEFAULT = 30_000
const RETRIES_DEFAULT = 3
/** A database initialises its volume at the first start, and replays its log after a crash. */
const START_WITH_VOLUME_MS = 120_000
/** Current images declare no VOLUME. Docker keeps their files across restarts, but here every start creates a new container. */
const REDIS = { image: /^(?!.*bitnami)(?:.*\/)?(?:redis|valkey)(?:[:@][^/]*)?$/, path: '/data' }

export interface ImageChoices {
  /** The value of `--port`. */
  port?: number | undefined
  /** Whether a manifest without `ports` gets the image's port. */
  wantsPort: boolean
  /** A job would never pass the health check of a server that shares its image. */
  isJob: boolean
  /** Whether the settings come from `p2p.yaml`. */
  isInProject?: boolean
}

type ContainerManifest = Manifest & { container: ContainerProgram }

interface ExposedPorts {
  /** A number for each TCP port, and a string such as `53/udp` for each UDP port. */
  all: (number | string)[]
  tcp: number[]
}

/**
 * Completes a container's manifest with the ports, volumes and health check of its image.
 * @returns the manifest, and a sentence about each guess
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID if the port is ambiguous
 */
export function withImageDefaults(
  written: Manifest,
  image: ImageConfig,
  choice: ImageChoices,
): { manifest: Manifest; notes: string[] } {
  // Each step changes this clone, and returns its notes.
  const manifest: ContainerManifest = { ...written, container: { ...written.container } }
  const { container } = manifest
  const exposed = exposedPortsOf(image)
  const notes: string[] = []

  notes.push(...addDefaultPort(manifest, exposed, choice))
  notes.push(...mapPorts(manifest, exposed, choice))
  notes.push(...addDeclaredVolumes(container, image))
  if (!choice.isJob) {
    notes.push(...addRedisVolume(container))
    notes.push(...addHealthCheck(manifest, image))
  }

  const hasVolumes = Object.keys(container.volumes ?? {}).length > 0
  if (hasVolumes && written.startTimeoutMs === undefined)
    manifest.startTimeoutMs = Math.max(manifest.startTimeoutMs ?? 0, START_WITH_VOLUME_MS)

  // The default check of a single port connects over TCP.
  if (hasSingleUdpPort(manifest)) manifest.health ??= { kind: 'none' }

  return { manifest, notes }
}

function exposedPortsOf(image: ImageConfig): ExposedPorts {
  const all = Object.keys(image.ExposedPorts ?? {}).map((port) =>
    port.endsWith('/udp') ? port : Number.parseInt(port),
  )
  return { all, tcp: all.filter((port) => typeof port === 'number') }
}

/** Gives a manifest without `ports` an HTTP port, if the user has chosen one or wants the image's. */
function addDefaultPort(manifest: Manifest, exposed: ExposedPorts, choice: ImageChoices): string[] {
  if (manifest.ports) return []

  if (choice.port === undefined) {
    if (!choice.wantsPort) return []
    if (exposed.tcp.length === 0) {
      const { option } = portWording(choice)
      return [`The image exposes no TCP port, so none is published. If the program listens on a port, use ${option}`]
    }
  }

  manifest.ports = { http: 0 }
  manifest.web = { port: 'http', ...manifest.web }
  manifest.permissions ??= { net: true } as NonNullable<Manifest['permissions']>
  return []
}

/**
 * Maps each of the manifest's ports to a port in the container. The first of these applies: the user's choice for the
 * main port, `container.ports`, the number of a fixed port, and the image's only TCP port.
 */
function mapPorts(manifest: ContainerManifest, exposed: ExposedPorts, choice: ImageChoices): string[] {
  const { container } = manifest
  const ports = Object.entries(manifest.ports ?? {})
  const mainName = mainPortName(manifest)
  const { option, example, file } = portWording(choice)
  if (choice.port !== undefined && mainName === undefined) {
    throw invalid(
      `${option} is ambiguous, because ${file} has ${ports.length} ports. Set "ports" in "container" instead`,
    )
  }

  const notes: string[] = []
  for (const [name, nodePort] of ports) {
    const chosenPort = name === mainName ? choice.port : undefined
    const fixedPort = nodePort || undefined
    let innerPort = chosenPort ?? container.ports?.[name] ?? fixedPort
    if (innerPort === undefined) {
      const fix = name === mainName ? example : `"ports": { "${name}": N } in "container" in ${file}`
      innerPort = requireSingleTcpPort(exposed, fix)
      notes.push(`Port ${name} is ${innerPort} in the container, because the image exposes it`)
    }

    container.ports = { ...container.ports, [name]: innerPort }
  }
  return notes
}

function requireSingleTcpPort({ all, tcp }: ExposedPorts, fix: string): number {
  const [port] = tcp
  if (port !== undefined && tcp.length === 1) return port

  const found = all.length === 0 ? 'no port' : all.join(', ')
  throw invalid(`Cannot tell which port the program listens on: the image exposes ${found}. Specify it with ${fix}`)
}

/** The main port is the one that receives HTTP requests, or else the only one. */
function mainPortName({ ports, web }: Manifest): string | undefined {
  const names = Object.keys(ports ?? {})
  const onlyName = names.length === 1 ? names[0] : undefined
  return web?.port ?? onlyName
}

function hasSingleUdpPort(manifest: ContainerManifest): boolean {
  if (Object.keys(manifest.ports ?? {}).length !== 1) return false

  const innerPort = manifest.container.ports?.[mainPortName(manifest) ?? '']
  return String(innerPort).endsWith('/udp')
}

/** Returns how messages refer to the place where this user sets the port. */
function portWording({ isInProject }: ImageChoices): { option: string; example: string; file: string } {
  if (isInProject) return { option: '"port"', example: '"port: N"', file: 'p2p.yaml' }
  return { option: '--port', example: '--port N', file: 'manifest.json' }
}

/** Adds each VOLUME of the image at which nothing is mounted yet. */
function addDeclaredVolumes(container: ContainerProgram, image: ImageConfig): string[] {
  const mounted = mountedPaths(container)
  const declared = new Set(Object.keys(image.Volumes ?? {}).map((path) => posix.resolve('/', path)))
  const missing = [...declared].filter((path) => !mounted.includes(path))

  for (const path of missing) addVolume(container, path)
  return missing.map(
    (path) => `${path} is kept in the service's data directory, because the image declares it as a VOLUME`,
  )
}

function addRedisVolume(container: ContainerProgram): string[] {
  if (!REDIS.image.test(container.image ?? '')) return []

  const taken = [...mountedPaths(container), ...Object.keys(container.tmpfs ?? {})]
  if (taken.includes(REDIS.path)) return []

  addVolume(container, REDIS.path)
  return [`${REDIS.path} is kept in the service's data directory, because Redis and Valkey store their data there`]
}

function mountedPaths({ volumes, mounts }: ContainerProgram): string[] {
  return Object.keys({ ...volumes, ...mounts }).map((path) => posix.resolve('/', path))
}

function addVolume(container: ContainerProgram, path: string): void {
  const name = volumeName(path, Object.values(container.volumes ?? {}))
  container.volumes = { ...container.volumes, [path]: name }
}

/** Uses the image's HEALTHCHECK if the manifest has no check. A start timeout that the manifest sets is retained. */
function addHealthCheck(manifest: ContainerManifest, image: ImageConfig): string[] {
  if (manifest.health || !image.Healthcheck) return []

  const { healthTiming, compose } = manifest.container
  const { health, startTimeoutMs } = healthFields({ ...image.Healthcheck, ...healthTiming }, compose)
  if (!health) return []

  manifest.health = health
  manifest.startTimeoutMs ||= startTimeoutMs
  return ['Using the HEALTHCHECK of the image']
}

/** Derives the name of a volume's folder from a path: `/var/lib/mysql` becomes `var-lib-mysql`. */
export function volumeName(path: string, taken: readonly string[] = []): string {
  const name = path
    .replace(/^\//, '')
    .replaceAll(/[^\w.-]/g, '-')
    .replace(/^(?![A-Za-z_])/, '_')
  return name.length <= 63 && !taken.includes(name) ? name : `${name.slice(0, 54)}-${hash('sha256', path).slice(0, 8)}`
}

/** Converts a HEALTHCHECK into manifest fields. The program may take as long to start as Docker would wait before it calls it unhealthy. */
export function healthFields(
  check: NonNullable<ImageConfig['Healthcheck']>,
  isCompose = false,
): Pick<Manifest, 'health' | 'startTimeoutMs'> {
  const [form, ...words] = check.Test ?? []
  const [command, ...args] = (form === 'CMD-SHELL' ? ['/bin/sh', '-c', words.join(' ')] : words).map(escapePlaceholders)
  if (command === undefined || form === 'NONE') return {}
  const ms = (nanoseconds: number | undefined): number =>
    nanoseconds ? Math.min(DAY_MS, Math.ceil(nanoseconds / 1e6)) : CHECK_MS_DEFAULT
  const failures = Math.min(1_000, check.Retries || RETRIES_DEFAULT)
  const intervalMs = ms(check.Interval)
  return {
    // Compose never restarts an unhealthy container.
    health: {
      kind: 'script',
      command,
      args,
      intervalMs,
      timeoutMs: ms(check.Timeout),
      failures,
      successes: 1,
      ...(isCompose && { restartAfter: 0 }),
    },
    startTimeoutMs: Math.min(DAY_MS, ms(check.StartPeriod) + failures * intervalMs),
  }
}

function invalid(message: string): DeployError {
  return new DeployError('P2P_BUNDLE_FOLDER_INVALID', message, { reason: 'container-port' })
}
