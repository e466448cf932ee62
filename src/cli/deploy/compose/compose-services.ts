import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import type { DeployRequest } from '../../../api/types.ts'
import { messageOf } from '../../../base/errors.ts'
import { UNVERSIONED } from '../../../deploy/contract/deployment.ts'
import { healthFields } from '../../../deploy/index.ts'
import { escapePlaceholders, type Manifest, parseManifest } from '../../../service/index.ts'
import { type ComposeProject, type ComposeService, INERT_KEYS, refusal } from './compose-file.ts'
import { ComposeStorage, type ProjectContext } from './compose-storage.ts'

const MIB = 1_024 * 1_024
const SECRET_BYTES_MAX = 64 * 1_024

/** One service of a Compose file, as an ordinary service. */
export interface ProjectService {
  /** Its name in the file. */
  key: string
  /** Its name in the cluster. */
  name: string
  manifest: Manifest
  request: Required<Pick<DeployRequest, 'count' | 'job' | 'reserve' | 'depends_on'>>
  platform: string | undefined
  /** Secret values by their names in the manifest. */
  secrets: Record<string, string>
  /** Mounted files that are not on disk. */
  texts: Record<string, string>
}

/**
 * Translates a Compose project. Services come after those that they depend on.
 * @returns the services, and a sentence about each difference from Compose
 * @throws {CliError} P2P_CLI_USAGE naming everything that is not supported
 */
export function projectServices(
  file: string,
  source: Pick<ProjectContext, 'project' | 'folder' | 'environment'>,
): { services: ProjectService[]; notes: string[] } {
  const problems: string[] = []
  const refuse: ProjectContext['refuse'] = (place, problem) => void problems.push(`${place}: ${problem}`)
  const notes: string[] = []
  const context = {
    ...source,
    refuse,
    note: (sentence: string) => void notes.push(sentence),
    owners: new Map<string, string>(),
  }
  const all = Object.entries(source.project.services)
  const networks = new Set(all.flatMap(([, service]) => Object.keys(service.networks)))
  if (all.length === 0) refuse('services', 'there are none; check the active profiles')
  if (networks.size > 1) refuse('networks', `several networks (${[...networks].join(', ')}) are not supported; use one`)
  const services = inOrder(source.project).map(([key, service]) => translate(context, key, service))
  if (problems.length > 0) throw refusal(file, problems)
  const inert = all.flatMap(([key, service]) => [
    ...INERT_KEYS.filter((name) => service[name] !== undefined).map((name) => `${key}.${name}`),
    // Compose sets `restart` itself for each link.
    ...Object.entries(service.depends_on).flatMap(([other, { restart }]) =>
      restart && !service.links ? `${key}.depends_on.${other}.restart` : [],
    ),
  ])
  if (inert.length > 0) notes.push(`These keys have no effect: ${inert.join(', ')}`)
  return { services, notes }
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

function translate(context: ProjectContext, key: string, service: ComposeService): ProjectService {
  const { project, refuse } = context
  const nameOf = (other: string): string => `${project.name}-${other.replaceAll('.', '-')}`
  const name = nameOf(key)
  const others = Object.values(project.services)
  const isJob = others.some(({ depends_on }) => depends_on[key]?.condition === 'service_completed_successfully')
  const { volumes, mounts, files, secrets, texts, read, write } = new ComposeStorage(context, key, service)
  const variables = withoutNulls(service.environment)
  if (Object.keys(variables).length > 0) secrets['env'] = JSON.stringify(variables)
  for (const [secret, value] of Object.entries(secrets)) {
    if (Buffer.byteLength(value) > SECRET_BYTES_MAX)
      refuse(`services.${key}`, `the secret ${secret} is larger than 64 KiB; mount a file instead`)
  }
  const { outer, inner, publishOn } = portsOf(context, key, service)
  const web = Object.keys(outer).find((port) => port.startsWith('tcp'))
  const { limits, reservations } = service.deploy?.resources ?? {}
  const linked = others.flatMap(({ links }) => links ?? []).map((link) => link.split(':'))
  const aliases = [
    key,
    service.container_name,
    service.hostname,
    ...Object.values(service.networks).flatMap((network) => network?.aliases ?? []),
    ...linked.filter(([target]) => target === key).map(([, alias]) => alias),
  ]
  const [policy, attempts] = service.restart?.split(':') ?? []
  const pids = service.pids_limit ?? limits?.pids ?? 0
  const manifest = withoutEmpty({
    name,
    version: UNVERSIONED,
    kind: 'container',
    container: withoutEmpty({
      ...imageOf(context, key, service),
      ...commandOf(context, key, service),
      cwd: service.working_dir,
      envSecret: 'env' in secrets ? 'env' : undefined,
      files,
      ports: inner,
      publishOn,
      portVariables: web === undefined ? undefined : false,
      volumes,
      mounts,
      network: { name: project.name, aliases: [...new Set(aliases.filter((alias) => alias !== undefined))] },
      hostname: service.hostname || undefined,
      domainname: service.domainname || undefined,
      init: service.init,
      shmMb: megabytes(service.shm_size),
    }),
    permissions: { net: true, read, write },
    secrets: Object.keys(secrets),
    ports: outer,
    web: web && { port: web },
    ...(isJob ? { health: { kind: 'none' } } : healthOf(context, key, service)),
    restart:
      policy === 'no'
        ? { policy: 'never' }
        : policy === 'on-failure'
          ? withoutEmpty({ policy, attempts: Number(attempts) || undefined })
          : undefined,
    update: service.deploy?.update_config,
    limits: withoutEmpty({
      memoryMb: megabytes(service.mem_limit ?? limits?.memory),
      cpus: (service.cpus ?? limits?.cpus) || undefined,
      processes: pids < 0 ? 65_536 : pids || undefined,
    }),
    user: service.user || undefined,
    stopSignal: service.stop_signal?.replace(/^(SIG)?/, 'SIG'),
    stopTimeoutMs:
      service.stop_grace_period === undefined ? undefined : Math.max(1, Math.ceil(service.stop_grace_period)),
  }) as Manifest
  try {
    parseManifest(manifest, `as the service ${name}`)
  } catch (error) {
    refuse(`services.${key}`, messageOf(error))
  }
  const count = service.deploy?.replicas ?? 1
  if (count > 1 && Object.values(outer).some((port) => port !== 0)) {
    refuse(
      `services.${key}.deploy.replicas`,
      'replicas cannot share a published port; list only the port in the container',
    )
  }
  const request = {
    count,
    job: isJob ? { kind: 'once' as const, retries: 0 } : null,
    reserve: {
      memory_mb: megabytes(service.mem_reservation ?? reservations?.memory) ?? 0,
      cpus: reservations?.cpus ?? 0,
    },
    depends_on: Object.entries(service.depends_on)
      .filter(([other]) => other in project.services)
      .map(([other, { condition }]) => ({ service: nameOf(other), healthy: condition === 'service_healthy' })),
  }
  return { key, name, manifest, request, platform: service.platform, secrets, texts }
}

function imageOf({ refuse }: ProjectContext, key: string, { image, build }: ComposeService): object {
  if (!build) return { image }
  if (!existsSync(build.context))
    refuse(`services.${key}.build`, `${build.context} is not a directory on this machine; clone or create it`)
  // Compose fills in "Dockerfile" even if the context has only a Containerfile.
  const isDefault = build.dockerfile === 'Dockerfile' && !existsSync(resolve(build.context, 'Dockerfile'))
  return {
    build: withoutEmpty({
      ...build,
      dockerfile: isDefault ? undefined : build.dockerfile,
      args: withoutNulls(build.args ?? {}),
    }),
  }
}

function commandOf({ refuse }: ProjectContext, key: string, { entrypoint, command }: ComposeService): object {
  if (!entrypoint) return { args: command?.map(escapePlaceholders) }
  const [program, ...args] = [...entrypoint, ...(command ?? [])]
    .filter((word, index) => index > 0 || word !== '')
    .map(escapePlaceholders)
  if (program === undefined) refuse(`services.${key}.entrypoint`, 'an empty entrypoint needs a command; add one')
  return { command: program, args }
}

function healthOf({ refuse }: ProjectContext, key: string, { healthcheck }: ComposeService): object {
  if (!healthcheck) return {}
  const { test, interval = 0, timeout = 0, start_period: start = 0, retries = 0, disable } = healthcheck
  if (disable || test?.[0] === 'NONE') return { health: { kind: 'none' } }
  if (!test?.length) refuse(`services.${key}.healthcheck`, 'a health check without "test" is not supported; add it')
  return healthFields({
    Test: test,
    Interval: interval * 1e6,
    Timeout: timeout * 1e6,
    StartPeriod: start * 1e6,
    Retries: retries,
  })
}

/** Names each port after its protocol and its number in the container, such as `tcp80`. */
function portsOf({ refuse, owners }: ProjectContext, key: string, { ports, expose }: ComposeService) {
  const outer: Record<string, number> = {}
  const inner: Record<string, string> = {}
  const add = (protocol: string, target: number, published: number): void => {
    const isKnown = `${protocol}${target}` in outer
    if (isKnown && published === 0) return
    const name = `${protocol}${target}${isKnown ? `-${published}` : ''}`
    outer[name] = published
    inner[name] = `${target}/${protocol}`
  }
  for (const { protocol, target, published } of ports) {
    const port = Number(published ?? 0)
    const owner = owners.get(`port ${port}`) ?? key
    if (port !== 0) owners.set(`port ${port}`, owner)
    if (owner !== key)
      refuse(`services.${key}.ports`, `port ${port} is also published by ${owner}; choose another port`)
    add(protocol, target, port)
  }
  const addresses = [...new Set(ports.map(({ host_ip: address }) => address ?? '127.0.0.1'))]
  const isPublic = addresses.some((address) => address !== '127.0.0.1')
  if (addresses.length > 1)
    refuse(
      `services.${key}.ports`,
      `several addresses (${addresses.join(', ')}) are not supported; use one for all ports`,
    )
  // Other containers reach every port anyway, and a port that is only exposed must not become public.
  for (const port of isPublic ? [] : expose) add(port.endsWith('/udp') ? 'udp' : 'tcp', Number.parseInt(port), 0)
  return { outer, inner, publishOn: isPublic ? addresses[0] : undefined }
}

function megabytes(bytes: number | undefined): number | undefined {
  return bytes ? Math.ceil(bytes / MIB) : undefined
}

/** Compose prints null for a variable that has no value in the user's environment. */
function withoutNulls(values: Readonly<Record<string, string | null>>): Record<string, string> {
  return Object.fromEntries(Object.entries(values).filter((entry): entry is [string, string] => entry[1] !== null))
}

/** Omits the fields that are undefined or empty objects. */
function withoutEmpty(fields: Readonly<Record<string, unknown>>): Record<string, unknown> {
  return Object.fromEntries(
    Object.entries(fields).filter(([, value]) => value !== undefined && JSON.stringify(value) !== '{}'),
  )
}
