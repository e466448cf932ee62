import { hash } from 'node:crypto'
import type { ApiDeployRequest } from '../../api/types.ts'
import { UNVERSIONED } from '../../bundles/contract/artifact.ts'
import { healthFields } from '../../builds/packing/image-defaults.ts'
import { escapePlaceholders } from '../../runtime/index.ts'
import { type ContainerProgram, type Manifest, manifestProblems, privilegesOf } from '../../service/index.ts'
import { imageOf, withoutNulls } from './compose-build.ts'
import { type ComposeProject, type ComposeService, refusal } from './compose-file.ts'
import { type NetworkAttachment, connectionOf, portsOf, possibleProxies } from './compose-networks.ts'
import { engineOptionsOf, megabytes, sourceKeyOf, splitMounts } from './compose-options.ts'
import { ComposeStorage, type ProjectContext } from './compose-storage.ts'

const NAME_LENGTH_MAX = 63
/** Docker's defaults. */
const STOP_MS_DEFAULT = 10_000
const CPU_PERIOD_US = 100_000
const START_WITH_FILES_MS = 600_000
/** With the growing delay between restarts, an app has about 20 s to find its database. */
const START_RETRIES = 8
const SECRET_BYTES_MAX = 64 * 1_024

/** One service of a Compose file, as an ordinary service. */
export interface ProjectService {
  /** Its name in the file. */
  key: string
  /** Its name in the cluster. */
  name: string
  manifest: Manifest
  request: Required<Pick<ApiDeployRequest, 'count' | 'job' | 'reserve' | 'depends_on' | 'volumes'>>
  platform: string | undefined
  /** Secret values by their names in the manifest. */
  secrets: Record<string, string>
  /** Mounted files that are not on disk. */
  texts: Record<string, string>
}

/** A Compose service with its storage and networking resolved against the rest of the project. */
interface ResolvedService extends Pick<ProjectService, 'key' | 'name' | 'secrets'> {
  service: ComposeService
  /** Whether another service waits for this one to complete. */
  isJob: boolean
  storage: ComposeStorage
  connection: NetworkAttachment
  ports: ReturnType<typeof portsOf>
  engineOptions: ContainerProgram
}

interface Health {
  health?: object | undefined
  startTimeoutMs?: number | undefined
  /** Overrides the timing of the image's HEALTHCHECK, if the file has no test of its own. */
  timing?: object
}

/**
 * Translates a Compose project. Services come after those that they depend on.
 * @returns the services, and a sentence about each difference from Compose
 * @throws {CliError} P2P_CLI_USAGE naming everything that is not supported
 */
export function projectServices(
  file: string,
  source: Pick<ProjectContext, 'project' | 'folder' | 'environment' | 'oldKeys'>,
): { services: ProjectService[]; notes: string[] } {
  const problems = [...source.project.problems]
  const refuse: ProjectContext['refuse'] = (place, problem) => void problems.push(`${place}: ${problem}`)
  const notes: string[] = []
  const context = {
    ...source,
    refuse,
    note: (sentence: string) => void notes.push(sentence),
    owners: new Map<string, string>(),
  }
  const all = Object.entries(source.project.services)
  if (all.length === 0) refuse('services', 'there are none; check the active profiles')
  const services = inOrder(source.project).map(([key, service]) => translate(context, key, service))
  const local = all.flatMap(([key, { ports }]) => (ports.some(({ host_ip: address }) => !address) ? key : []))
  if (local.length > 0)
    notes.push(
      `Ports without an address are published on 127.0.0.1 only (${local.join(', ')}). To open one, use --host, or write 0.0.0.0:PORT:PORT`,
    )
  if (problems.length > 0) throw refusal(file, problems)
  for (const [advice, places] of source.project.ignored) notes.push(`No effect: ${places.join(', ')}. ${advice}`)
  return { services, notes: [...new Set(notes)] }
}

/** Compose has already rejected cycles. */
function inOrder({ services }: ComposeProject): [string, ComposeService][] {
  const ordered = new Map<string, ComposeService>()
  const visit = (key: string): void => {
    const service = services[key]
    if (!service || ordered.has(key)) return
    for (const other of Object.keys(service.depends_on)) visit(other)
    ordered.set(key, service)
  }
  for (const key of Object.keys(services)) visit(key)
  return [...ordered]
}

/** Translates one service. It reports unsupported settings to `context.refuse` and continues, to find them all. */
function translate(context: ProjectContext, key: string, service: ComposeService): ProjectService {
  const resolved = resolveService(context, key, service)
  const { name, secrets, storage } = resolved

  const manifest = manifestOf(context, resolved)
  checkManifest(context, resolved, manifest)

  const request = requestOf(context, resolved)
  const hasPublishedPort = Object.values(resolved.ports.outer).some((port) => port !== 0)
  if (request.count > 1 && hasPublishedPort) {
    context.refuse(
      `services.${key}.deploy.replicas`,
      'replicas cannot share a published port; list only the port in the container',
    )
  }

  return { key, name, manifest, request, platform: service.platform || undefined, secrets, texts: storage.texts }
}

function resolveService(context: ProjectContext, key: string, service: ComposeService): ResolvedService {
  const { project } = context
  const name = nameInCluster(context, key)
  const isJob = Object.values(project.services).some(
    ({ depends_on }) => depends_on[key]?.condition === 'service_completed_successfully',
  )

  const storage = new ComposeStorage(context, key, service)
  const secrets = secretsOf(context, key, service, storage)
  const connection = connectionOf(context, key, (other) => nameInCluster(context, other))
  const ports = portsOf(context, key, service, connection)

  const engineOptions: ContainerProgram = {
    ...engineOptionsOf(service, connection.mode === 'host'),
    tmpfs: storage.tmpfs,
    engineSocket: splitMounts(project, service).engineSocket,
  }
  if ('network' in connection) engineOptions.network = connection.network

  return { key, name, service, isJob, storage, secrets, connection, ports, engineOptions }
}

/** Returns the service's secret files, and all of its variables as one more secret, `env`. */
function secretsOf(
  { refuse }: ProjectContext,
  key: string,
  service: ComposeService,
  storage: ComposeStorage,
): Record<string, string> {
  const secrets = { ...storage.secrets }
  const variables = withoutNulls(service.environment)
  if (Object.keys(variables).length > 0) secrets['env'] = JSON.stringify(variables)

  for (const [secret, value] of Object.entries(secrets)) {
    if (Buffer.byteLength(value) > SECRET_BYTES_MAX)
      refuse(`services.${key}`, `the secret ${secret} is larger than 64 KiB; mount a file instead`)
  }
  return secrets
}

function manifestOf(context: ProjectContext, resolved: ResolvedService): Manifest {
  const { key, name, service, isJob, storage, secrets, connection, ports, engineOptions } = resolved
  const { health, startTimeoutMs, timing }: Health = isJob ? { health: { kind: 'none' } } : healthOf(service)

  const restart = restartOf(service, ports.web !== undefined)
  const asksForRestarts = Boolean(service.restart || service.deploy?.restart_policy) && restart?.['policy'] !== 'never'
  const startRetries = asksForRestarts && !isJob ? START_RETRIES : undefined

  return withoutEmpty({
    name,
    version: UNVERSIONED,
    kind: 'container',
    container: containerOf(context, resolved, { startRetries, healthTiming: timing }),
    permissions: {
      net: connection.mode !== 'none',
      read: storage.read,
      write: storage.write,
      ...withoutEmpty({ privileges: privilegesOf(engineOptions) }),
    },
    secrets: Object.keys(secrets),
    ports: ports.outer,
    web: ports.web && { port: ports.web },
    health,
    startTimeoutMs: extendStartTimeout(startTimeoutMs, storage),
    restart,
    update: isJob ? undefined : updateOf(context, key, service),
    limits: limitsOf(service),
    user: service.user || undefined,
    stopSignal: service.stop_signal?.toUpperCase().replace(/^(SIG)?/, 'SIG'),
    stopTimeoutMs: Math.max(1, Math.ceil(service.stop_grace_period ?? STOP_MS_DEFAULT)),
  }) as Manifest
}

/** Returns the manifest's `container` section. */
function containerOf(
  context: ProjectContext,
  { key, service, storage, secrets, ports, engineOptions }: ResolvedService,
  supervision: { startRetries: number | undefined; healthTiming: object | undefined },
): Record<string, unknown> {
  return withoutEmpty({
    ...imageOf(context, key, service),
    ...commandOf(context, key, service),
    ...engineOptions,
    compose: true,
    ...supervision,
    envSecret: 'env' in secrets ? 'env' : undefined,
    files: storage.files,
    fileMounts: storage.fileMounts,
    ports: ports.inner,
    portAddresses: ports.portAddresses,
    portVariables: ports.web === undefined ? undefined : false,
    volumes: storage.volumes,
    volumeOptions: storage.volumeOptions,
    mounts: storage.mounts,
    writableMounts: storage.writableMounts,
  })
}

/** A database may import a dump at its first start, and would not resume an import that was interrupted. */
function extendStartTimeout(timeoutMs: number | undefined, { volumes, mounts }: ComposeStorage): number | undefined {
  const hasFiles = Object.keys({ ...volumes, ...mounts }).length > 0
  if (!hasFiles) return timeoutMs
  return Math.max(timeoutMs ?? 0, START_WITH_FILES_MS)
}

/** Keys such as `mem_limit` override `deploy.resources.limits`. A value of 0 sets no limit. */
function limitsOf(service: ComposeService): Record<string, unknown> {
  const limits = service.deploy?.resources?.limits ?? {}
  const cpusFromQuota = Math.max(0, service.cpu_quota ?? 0) / (service.cpu_period || CPU_PERIOD_US)
  const cpus = service.cpus ?? limits.cpus ?? cpusFromQuota
  const pids = service.pids_limit ?? limits.pids ?? 0

  return withoutEmpty({
    memoryMb: megabytes(service.mem_limit ?? limits.memory),
    cpus: cpus || undefined,
    processes: pids > 0 ? Math.min(pids, 65_536) : undefined,
  })
}

/** Reports each invalid field of the manifest under the Compose key that it came from. */
function checkManifest({ refuse }: ProjectContext, { key, name }: ResolvedService, manifest: Manifest): void {
  for (const { path, problem } of manifestProblems(manifest)) {
    if (path[0] === 'name') {
      refuse('name', `${name} is not a valid service name, which ${problem}; choose a project name with --name`)
      continue
    }

    // Mounts and volumes are keyed by their path in the container.
    const target = path.find((part) => part.startsWith('/'))
    refuse(`services.${key}.${sourceKeyOf(path)}`, target === undefined ? problem : `${target} ${problem}`)
  }
}

/** Returns the settings that belong to the deployment rather than to its bundle. */
function requestOf(
  context: ProjectContext,
  { service, isJob, storage, engineOptions }: ResolvedService,
): ProjectService['request'] & { count: number } {
  const dependencies = Object.entries(service.depends_on).filter(([other]) => other in context.project.services)

  return {
    volumes: storage.projectVolumes,
    count: service.deploy?.replicas ?? service.scale ?? 1,
    job: isJob ? { kind: 'once', retries: 0 } : null,
    reserve: {
      memory_mb: engineOptions.memoryReservationMb ?? 0,
      cpus: service.deploy?.resources?.reservations?.cpus ?? 0,
    },
    depends_on: dependencies.map(([other, { condition }]) => ({
      service: nameInCluster(context, other),
      healthy: condition === 'service_healthy',
    })),
  }
}

/** A service that was renamed in the file keeps the name that its old key gave it. */
function nameInCluster({ project, oldKeys }: ProjectContext, key: string): string {
  return serviceNameOf(project.name, oldKeys?.get(key) ?? key)
}

/** Shortens a name that is too long, and keeps it unique. */
function serviceNameOf(project: string, key: string): string {
  const name = `${project}-${key.replaceAll('.', '-')}`
  return name.length <= NAME_LENGTH_MAX
    ? name
    : `${name.slice(0, NAME_LENGTH_MAX - 9)}-${hash('sha256', name).slice(0, 8)}`
}

/** Unlike Compose, a cluster restarts a service by default. Only one without ports may finish with code 0. */
function restartOf({ restart, deploy }: ComposeService, hasPort: boolean): Record<string, unknown> | undefined {
  const [written, count] = restart?.split(':') ?? []
  const { condition = written ?? (hasPort ? 'always' : 'on-failure'), max_attempts: retries = Number(count) } =
    deploy?.restart_policy ?? {}
  if (condition === 'no' || condition === 'none') return { policy: 'never' }
  // `attempts` includes the first start.
  return condition === 'on-failure'
    ? withoutEmpty({ policy: condition, attempts: retries ? Math.min(retries + 1, 100) : undefined })
    : undefined
}

/** Two containers cannot have the same address, port or device. */
function updateOf({ project, note }: ProjectContext, key: string, service: ComposeService): object | undefined {
  const { order } = service.deploy?.update_config ?? {}
  const proxies = possibleProxies(project, key)
  if (order === 'start-first' && proxies.length > 0)
    note(
      `${key} is updated start-first, so its address changes. Check that ${proxies.join(', ')} will resolve its name again`,
    )
  if (order) return { order }
  const isExclusive =
    /^(host$|service:|container:)/.test(service.network_mode ?? '') ||
    service.devices.length > 0 ||
    Object.values(service.networks).some((network) => network?.ipv4_address)
  return isExclusive || proxies.length > 0 ? { order: 'stop-first' } : undefined
}

function commandOf({ refuse }: ProjectContext, key: string, { entrypoint, command }: ComposeService): object {
  if (!entrypoint) return { args: command?.map(escapePlaceholders) }
  const [program, ...args] = [...entrypoint, ...(command ?? [])]
    .filter((word, index) => index > 0 || word !== '')
    .map(escapePlaceholders)
  if (program === undefined) refuse(`services.${key}.entrypoint`, 'an empty entrypoint needs a command; add one')
  return { command: program, args }
}

function healthOf({ healthcheck }: ComposeService): Health {
  const { test, interval = 0, timeout = 0, start_period: start = 0, retries = 0, disable } = healthcheck ?? {}
  if (disable || test?.[0] === 'NONE') return { health: { kind: 'none' } }
  const timing = { Interval: interval * 1e6, Timeout: timeout * 1e6, StartPeriod: start * 1e6, Retries: retries }
  if (test?.length) return healthFields({ Test: test, ...timing }, true)
  return { timing: Object.fromEntries(Object.entries(timing).filter(([, value]) => value > 0)) }
}

/** Omits the fields that are undefined or empty. */
function withoutEmpty(fields: Readonly<Record<string, unknown>>): Record<string, unknown> {
  return Object.fromEntries(
    Object.entries(fields).filter(([, value]) => value !== undefined && !['{}', '[]'].includes(JSON.stringify(value))),
  )
}
