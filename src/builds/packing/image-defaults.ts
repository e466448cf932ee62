import { hash } from 'node:crypto'
import { posix } from 'node:path'
import { DeployError } from '../../base/errors.ts'
import { DAY_MS } from '../../base/time.ts'
import { escapePlaceholders } from '../../runtime/index.ts'
import type { Manifest } from '../../service/index.ts'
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
  const notes: string[] = []
  const manifest = { ...written, container: { ...written.container } }
  const { container } = manifest
  const [portName, file] = choice.isInProject ? ['"port"', 'p2p.yaml'] : ['--port', 'manifest.json']
  const exposed = Object.keys(image.ExposedPorts ?? {}).map((port) =>
    port.endsWith('/udp') ? port : Number.parseInt(port),
  )
  const tcp = exposed.filter((port) => typeof port === 'number')
  if (!manifest.ports && (choice.port !== undefined || (choice.wantsPort && tcp.length > 0))) {
    Object.assign(manifest, { ports: { http: 0 }, web: { port: 'http', ...manifest.web } })
    manifest.permissions ??= { net: true } as NonNullable<Manifest['permissions']>
  } else if (!manifest.ports && choice.wantsPort) {
    notes.push(`The image exposes no TCP port, so none is published. If the program listens on a port, use ${portName}`)
  }
  const names = Object.keys(manifest.ports ?? {})
  const main = manifest.web?.port ?? (names.length === 1 ? names[0] : undefined)
  if (choice.port !== undefined && main === undefined) {
    throw invalid(
      `${portName} is ambiguous, because ${file} has ${names.length} ports. Set "ports" in "container" instead`,
    )
  }
  for (const [name, outer] of Object.entries(manifest.ports ?? {})) {
    const provided = (name === main ? choice.port : undefined) ?? container.ports?.[name] ?? (outer || undefined)
    const inner = provided ?? (tcp.length === 1 ? tcp[0] : undefined)
    if (inner === undefined) {
      const fix =
        name !== main
          ? `"ports": { "${name}": N } in "container" in ${file}`
          : choice.isInProject
            ? '"port: N"'
            : '--port N'
      const found = exposed.length === 0 ? 'no port' : exposed.join(', ')
      throw invalid(`Cannot tell which port the program listens on: the image exposes ${found}. Specify it with ${fix}`)
    }
    if (provided === undefined) notes.push(`Port ${name} is ${inner} in the container, because the image exposes it`)
    container.ports = { ...container.ports, [name]: inner }
  }
  const taken = Object.keys({ ...container.volumes, ...container.mounts }).map((path) => posix.resolve('/', path))
  for (const path of new Set(Object.keys(image.Volumes ?? {}).map((each) => posix.resolve('/', each)))) {
    if (taken.includes(path)) continue
    container.volumes = { ...container.volumes, [path]: volumeName(path, Object.values(container.volumes ?? {})) }
    notes.push(`${path} is kept in the service's data directory, because the image declares it as a VOLUME`)
  }
  const isKept = [...taken, ...Object.keys({ ...container.volumes, ...container.tmpfs })].includes(REDIS.path)
  if (REDIS.image.test(container.image ?? '') && !isKept && !choice.isJob) {
    container.volumes = {
      ...container.volumes,
      [REDIS.path]: volumeName(REDIS.path, Object.values(container.volumes ?? {})),
    }
    notes.push(`${REDIS.path} is kept in the service's data directory, because Redis and Valkey store their data there`)
  }
  if (!manifest.health && !choice.isJob && image.Healthcheck) {
    const check = healthFields({ ...image.Healthcheck, ...container.healthTiming }, container.compose)
    if (check.health) notes.push('Using the HEALTHCHECK of the image')
    Object.assign(manifest, check, written.startTimeoutMs && { startTimeoutMs: written.startTimeoutMs })
  }
  if (Object.keys(container.volumes ?? {}).length > 0 && written.startTimeoutMs === undefined)
    manifest.startTimeoutMs = Math.max(manifest.startTimeoutMs ?? 0, START_WITH_VOLUME_MS)
  // The default check of a single port connects over TCP.
  if (names.length === 1 && String(container.ports?.[main ?? '']).endsWith('/udp')) manifest.health ??= { kind: 'none' }
  return { manifest, notes }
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
