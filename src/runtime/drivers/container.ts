import { chmod, mkdir } from 'node:fs/promises'
import type { Socket } from 'node:net'
import { networkInterfaces } from 'node:os'
import { isDeepStrictEqual } from 'node:util'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { Settings } from '../../service/child/child-message.ts'
import { type ContainerEngine, NAME_LABEL } from '../containers/container-engine.ts'
import { STOP_LABEL, WATCHED_LABEL } from '../containers/container-guard.ts'
import { type MountNeeds, mountBinds, volumeFolders } from '../containers/container-mounts.ts'
import { EngineError, ignoreStatuses } from '../containers/engine-client.ts'
import type { EngineNetwork } from '../containers/engine-networks.ts'
import { hostConfigOf, requirePrivileges } from '../containers/host-config.ts'
import { type ContainerImage, type ContainerProgram, hostnameOf } from '../../service/definition/container.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { ExecFiles } from '../processes/exec-files.ts'
import { controlGroupsOf } from '../processes/linux-processes.ts'
import type { ContainerRecord, KeptRun, RunRecord } from '../shim/run-record.ts'
import { expandPlaceholders, expandUses, expandVolumes, type Placeholders, portOf } from './placeholders.ts'
import type { RunSpec } from './instance-run.ts'
import { serviceVariables } from './service-variables.ts'
import { TRUST_VARIABLE, writeTrustedCertificates } from './trusted-certificates.ts'
import type { UseAddresses } from './use-addresses.ts'
import { createKeptVolumes, linkContainerFiles } from '../writes/kept-files.ts'

const LOOPBACK = '127.0.0.1'
const FILES_DIRECTORY = '/run/secrets'
const CERTIFICATES_FILE = '/run/p2p-databases.pem'
/** The first minor version of the Engine API with subpaths. An older engine would mount the whole volume. */
const SUBPATH_API_MINOR = 45

/** The part of the engine's description of a container that the driver uses. */
export interface ContainerFacts {
  Id: string
  State: { Pid: number; Status: string; Running: boolean; ExitCode: number; OOMKilled: boolean }
  Config: { StopSignal?: string }
  NetworkSettings: { Networks?: Record<string, { IPAddress: string }> | null }
}

/** Returns the container's first process, unless the engine's process IDs are not this machine's, as in a virtual machine. */
export function localPidOf({ Id, State }: ContainerFacts): number | undefined {
  return State.Pid > 0 && controlGroupsOf(State.Pid).includes(Id) ? State.Pid : undefined
}

/** A command that runs instead of the service's program, without its published ports and network aliases. */
export interface OneOff {
  command: string
  args: readonly string[]
  isRelease: boolean
  env: Readonly<Record<string, string>>
  hasInput: boolean
  isTerminal: boolean
}

interface Networking {
  /** The engine's `NetworkMode`. */
  mode: string
  /** The address at which the container reaches the node. */
  nodeAddress?: string | undefined
  /** The networks in which the container has its own address. */
  networks: readonly EngineNetwork[]
}

export interface InnerPort {
  number: number
  protocol: 'tcp' | 'udp'
}

/** Returns the ports in the container, by name. */
export function innerPorts({ manifest }: ServiceSpec): Record<string, InnerPort> {
  const entries = Object.entries(manifest.container?.ports ?? {}).map(([name, port]): [string, InnerPort] => {
    const [number, protocol] = String(port).split('/')
    return [name, { number: Number(number), protocol: protocol === 'udp' ? 'udp' : 'tcp' }]
  })
  return Object.fromEntries(entries)
}

/** @throws {RpcError} P2P_SERVICE_LOAD_FAILED */
export function imageOf({ name, image }: ServiceSpec): ContainerImage {
  if (!image) throw new RpcError('P2P_SERVICE_LOAD_FAILED', `The bundle of ${name} has no image. Deploy it again`)
  return image
}

/** One container of a service, with its in-memory files and volumes. Call {@link remove} even if {@link create} fails. */
export class Container {
  readonly name: string
  /** Whether its files are set aside before it is removed. Set it before {@link create}. */
  isWatched = false
  readonly #needs: MountNeeds
  readonly #engine: ContainerEngine
  readonly #runSpec: RunSpec
  readonly #program: ContainerProgram
  /** The container's IP addresses, which are known only after it has started. */
  readonly #addresses = Promise.withResolvers<string[]>()
  readonly #volumes: string[] = []
  readonly #subpaths: object[] = []
  #mounts: string[] = []
  #files: ExecFiles | undefined
  #values: Placeholders
  #usesAt: ContainerRecord['usesAt']
  /** The node's file that is mounted at {@link CERTIFICATES_FILE}. */
  #certificates: string | undefined

  constructor(needs: MountNeeds, runSpec: RunSpec, name: string) {
    const { spec, id } = runSpec
    this.#needs = needs
    this.#engine = needs.engine
    this.#runSpec = runSpec
    this.#program = spec.manifest.container ?? {}
    this.name = name
    this.#values = {
      ports: Object.fromEntries(Object.entries(innerPorts(spec)).map(([port, { number }]) => [port, number])),
      instance: id.slice(id.indexOf('#') + 1),
      config: spec.config,
      secrets: spec.secrets,
      files: Object.fromEntries(
        Object.keys(this.#program.files ?? {}).map((file) => [file, `${FILES_DIRECTORY}/${file}`]),
      ),
      uses: {},
      volumes: Object.fromEntries(Object.entries(this.#program.volumes ?? {}).map(([path, volume]) => [volume, path])),
    }
  }

  /**
   * Creates the container in the engine, with its networks, files and volumes, but does not start it.
   * @param ports the node's ports to publish, by name
   * @param owner the container whose network this one shares
   * @throws {RpcError} P2P_SERVICE_LOAD_FAILED; {EngineError}
   */
  async create(
    ports: Readonly<Record<string, number>>,
    signal: AbortSignal,
    oneOff?: OneOff,
    owner?: string,
  ): Promise<void> {
    const { spec, stopTimeoutMs } = this.#runSpec
    requirePrivileges(spec)
    const image = await this.#engine.images.ensure(imageOf(spec), signal)
    const { isPodman } = await this.#engine.client.version()

    const { mode, nodeAddress, networks } = await this.#joinNetworks(oneOff, owner)
    this.#usesAt = usesPlaceOf(nodeAddress, isPodman)
    await this.#openUses(this.#usesAt)
    await this.#trustDatabases(signal)

    const environment = this.#environment(oneOff)
    const bindings = this.#usesHostNetwork ? {} : this.#bindings(ports)
    const stopSeconds = Math.ceil(stopTimeoutMs / 1_000)
    const mounts = await this.#prepareMounts()

    const body: Record<string, unknown> = {
      Image: image,
      Hostname: this.#requestedHostname(oneOff, owner, isPodman),
      Domainname: this.#program.domainname,
      ...this.#command(oneOff),
      Env: environment,
      User: spec.manifest.user,
      WorkingDir: this.#program.cwd,
      StopSignal: spec.manifest.stopSignal,
      StopTimeout: stopSeconds,
      Healthcheck: { Test: ['NONE'] },
      ExposedPorts: Object.fromEntries(Object.keys(bindings).map((key) => [key, {}])),
      Labels: this.#labels(oneOff, stopSeconds),
    }

    const hostConfig = hostConfigOf(spec.manifest, isPodman, nodeAddress)
    await createKeptVolumes(this.#engine.stateDirectory, spec)
    const storage = await this.#createStorage(mounts)
    body['HostConfig'] = { ...hostConfig, ...storage, NetworkMode: mode, PortBindings: bindings }

    // Before version 25, Docker creates a container in only one network, so the others are connected afterwards.
    const [firstNetwork, ...otherNetworks] = networks
    if (firstNetwork) body['NetworkingConfig'] = { EndpointsConfig: { [firstNetwork.name]: firstNetwork.endpoint } }

    signal.throwIfAborted()
    await this.#engine.images.use(imageOf(spec), signal, () =>
      this.#engine.client.call('POST', '/containers/create', { query: { name: this.name }, body }),
    )

    for (const network of otherNetworks) await this.#connectTo(network)
    for (const volume of this.#volumes) await this.#verifyVolume(volume)
    await linkContainerFiles(this.#engine, spec, this.name, signal)
  }

  /** Returns what the next node process needs for {@link adopt}. */
  record(owner: string | undefined): Pick<RunRecord, 'container' | 'files'> {
    const { name } = this
    const networks = this.#engine.networks.placesOf(name)
    return {
      container: { name, owner, networks, volumes: this.#volumes, usesAt: this.#usesAt },
      files: this.#files?.directory,
    }
  }

  /** Replaces {@link create} for a container that an earlier node process has created. It does not need the engine. */
  async adopt({ container, files, exit }: RunRecord): Promise<void> {
    this.#volumes.push(...(container?.volumes ?? []))
    if (files !== undefined) this.#files = new ExecFiles(files, undefined)
    if (this.#usesHostNetwork) this.#addresses.resolve([LOOPBACK])
    if (container?.usesAt && !exit) await this.#openUses(container.usesAt)
  }

  /** Makes the shim read the container's output. @throws {EngineError} */
  async attachShim(kept: KeptRun): Promise<void> {
    const { client } = this.#engine
    const { prefix } = await client.version()
    const path = `${prefix}/containers/${this.name}/attach?stream=true&stdout=true&stderr=true`
    const target = { socketPath: client.socketPath, path, isTerminal: this.#program.tty === true }
    await kept.attach(target).catch((error: unknown) => {
      throw new EngineError(`Cannot read the container's output from ${client.socketPath}: ${messageOf(error)}`)
    })
  }

  attach(hasInput = false): Promise<Socket> {
    return this.#engine.client.attach(`/containers/${this.name}/attach`, {
      query: { stream: true, stdin: hasInput, stdout: true, stderr: true },
    })
  }

  /** @throws {RpcError} P2P_SERVICE_LOAD_FAILED; {EngineError} */
  async start(): Promise<ContainerFacts> {
    // The engine mounts only now, and follows any link that has replaced a path since the container was created.
    if (!isDeepStrictEqual(await mountBinds(this.#needs, this.#runSpec.spec), this.#mounts))
      throw new EngineError('container.mounts: a path was replaced while the container was being created')
    await this.#engine.client.call('POST', `/containers/${this.name}/start`)
    return this.inspectStarted()
  }

  /** Inspects a container that has been started, and lets it connect to its `uses`. */
  async inspectStarted(): Promise<ContainerFacts> {
    const facts = await this.inspect()
    this.#addresses.resolve(Object.values(facts.NetworkSettings.Networks ?? {}).map(({ IPAddress }) => IPAddress))
    return facts
  }

  inspect(): Promise<ContainerFacts> {
    return this.#engine.client.call('GET', `/containers/${this.name}/json`)
  }

  /** Waits for the container to exit. @throws {EngineError} also if the engine stops waiting first */
  async wait(signal?: AbortSignal): Promise<ContainerFacts['State']> {
    const { client } = this.#engine
    await client.read(await client.open('POST', `/containers/${this.name}/wait`, { signal }))
    const { State } = await this.inspect()
    if (State.Running) throw new EngineError('The container engine stopped reporting on the container')
    return State
  }

  /** Signals the container's first process, unless it has exited. */
  async signal(signal: string): Promise<void> {
    await this.#engine.client
      .call('POST', `/containers/${this.name}/kill`, { query: { signal } })
      .catch(ignoreStatuses(404, 409))
  }

  /** Rewrites `container.files`. */
  async update(settings: Settings): Promise<void> {
    const values = { ...this.#values, ...settings }
    await this.#writeFiles(values)
    this.#values = values
  }

  /** Expands the placeholders in arguments. Secrets are excluded, because every user of the machine can read arguments. */
  expand(args: readonly string[], where: string): string[] {
    return args.map((arg, i) => expandPlaceholders(arg, { ...this.#values, secrets: {} }, `${where}.${i}`))
  }

  /** Like {@link remove}, but leaves the stopped container and its files in the engine. @throws {EngineError} */
  async retire(): Promise<void> {
    this.#addresses.resolve([])

    const facts = await this.inspect().catch(ignoreStatuses(404))
    if (facts?.State.Running) {
      await this.signal('SIGKILL')
      await this.wait().catch(ignoreStatuses(404))
    }
    this.#engine.release(this.name)
  }

  /** Kills the container if it is running. Idempotent. @throws {EngineError} */
  async remove(): Promise<void> {
    this.#addresses.resolve([])
    await this.#files?.remove().catch(() => {})
    await this.#engine.remove(this.name)
    await Promise.allSettled(this.#volumes.map((volume) => this.#engine.client.call('DELETE', `/volumes/${volume}`)))
  }

  /** Chooses the container's networks: the node's, those of `owner`, its own, or none without the `net` permission. */
  async #joinNetworks(oneOff: OneOff | undefined, owner: string | undefined): Promise<Networking> {
    const { spec, slot = 0 } = this.#runSpec
    if (this.#usesHostNetwork) {
      this.#addresses.resolve([LOOPBACK])
      return { mode: 'host', nodeAddress: LOOPBACK, networks: [] }
    }
    if (owner) return { mode: `container:${owner}`, networks: [] }
    if (!spec.permissions.net) return { mode: 'none', networks: [] }

    const networks = await this.#engine.networks.join(this.name, spec, oneOff ? undefined : slot)
    const [first] = networks
    return { mode: first?.name ?? 'none', nodeAddress: first?.nodeAddress, networks }
  }

  get #usesHostNetwork(): boolean {
    return this.#program.hostNamespaces?.includes('network') ?? false
  }

  async #connectTo({ name, endpoint }: EngineNetwork): Promise<void> {
    const connection = { Container: this.name, EndpointConfig: endpoint }
    const { client } = this.#engine
    // Podman's response is not JSON.
    await client.read(await client.open('POST', `/networks/${name}/connect`, { body: connection }))
  }

  /** If a volume was pruned a moment ago, the engine has replaced it with one that stores the data elsewhere. */
  async #verifyVolume(volume: string): Promise<void> {
    const { Options } = await this.#engine.client.call<{ Options?: { device?: string } | null }>(
      'GET',
      `/volumes/${volume}`,
    )
    if (!Options?.device) throw new EngineError(`Volume ${volume} was removed while the container was being created`)
  }

  /** Returns the variables as `NAME=value`. They may contain the addresses of `uses`, so open those first. */
  #environment(oneOff: OneOff | undefined): string[] {
    const { spec } = this.#runSpec
    const { web } = spec.manifest
    const { portVariables = true } = this.#program
    const port = portVariables && web && portOf(this.#values.ports, web.port)
    const defaults = port ? { PORT: port, HOST: '0.0.0.0' } : {}
    const trust = this.#certificates === undefined ? {} : { [TRUST_VARIABLE]: CERTIFICATES_FILE }

    const variables = { ...defaults, ...trust, ...serviceVariables(spec, this.#values), ...oneOff?.env }
    return Object.entries(variables).map(([name, value]) => `${name}=${value}`)
  }

  /** Returns the binds for `container.mounts`, and remembers their sources so that {@link start} can verify them. */
  async #prepareMounts(): Promise<string[]> {
    const { spec } = this.#runSpec
    this.#mounts = await mountBinds(this.#needs, spec)
    return this.#engine.writableMounts.create(this.name, this.#mounts, {
      writable: this.#program.writableMounts,
      user: spec.manifest.user,
    })
  }

  /** Creates the in-memory files and the volumes. Returns the part of `HostConfig` that mounts them and `mounts`. */
  async #createStorage(mounts: readonly string[]): Promise<{ Binds: string[]; Mounts?: object[] }> {
    const { engineSocket = [] } = this.#program
    const sockets = engineSocket.map((target) => `${this.#engine.client.socketPath}:${target}`)
    const files = await this.#fileBinds()
    const volumes = await this.#volumeBinds()
    const certificates = this.#certificates === undefined ? [] : [`${this.#certificates}:${CERTIFICATES_FILE}:ro,z`]

    const binds = [...sockets, ...mounts, ...files, ...certificates, ...volumes]
    if (this.#subpaths.length === 0) return { Binds: binds }
    return { Binds: binds, Mounts: this.#subpaths }
  }

  #labels(oneOff: OneOff | undefined, stopSeconds: number): Record<string, string> {
    // A proxy that reads labels must not send requests to a command.
    const customLabels = oneOff ? {} : this.#program.labels
    // Another node may take over a singleton soon after this node has died.
    const stopsImmediately = Boolean(this.#runSpec.spec.lease || oneOff)

    return {
      ...customLabels,
      ...this.#engine.labelsOf(this.name),
      [NAME_LABEL]: this.name,
      ...(this.isWatched && { [WATCHED_LABEL]: 'true' }),
      [STOP_LABEL]: String(stopsImmediately ? 0 : stopSeconds),
    }
  }

  /** Returns the hostname to request from the engine, or undefined if the container inherits one. */
  #requestedHostname(oneOff: OneOff | undefined, owner: string | undefined, isPodman: boolean): string | undefined {
    const { hostname, domainname, hostNamespaces = [] } = this.#program
    // As in Docker, a container in another network namespace takes its name from there.
    if (owner || hostNamespaces.includes('uts')) return undefined
    if (this.#usesHostNetwork && hostname === undefined) return undefined

    // Podman ignores a separate domain name.
    if (isPodman && domainname) return `${this.#hostname(oneOff)}.${domainname}`
    return this.#hostname(oneOff)
  }

  #hostname(oneOff: OneOff | undefined): string {
    const { spec, slot = 0 } = this.#runSpec
    // A container resolves its own name to itself, so a release command would not reach the instance that has this name as an alias.
    if (oneOff?.isRelease && this.#program.network) return hostnameOf(spec.name, this.#program, '-release')
    return hostnameOf(spec.name, this.#program, slot === 0 || this.#program.hostname ? '' : `-${slot + 1}`)
  }

  #command(oneOff: OneOff | undefined): object {
    const { command, args, tty, openStdin } = this.#program
    if (!oneOff)
      return {
        Entrypoint: command && [command],
        Cmd: args && this.expand(args, 'container.args'),
        Tty: tty,
        OpenStdin: openStdin,
      }
    const { isRelease, hasInput, isTerminal } = oneOff
    const words = oneOff.args.map((arg) =>
      isRelease ? expandUses(expandVolumes(arg, this.#values), this.#values.uses, 'release') : arg,
    )
    return {
      Entrypoint: [oneOff.command],
      Cmd: words,
      AttachStdin: hasInput,
      OpenStdin: hasInput,
      StdinOnce: hasInput,
      Tty: isTerminal,
    }
  }

  /** Gateways and health checks connect to loopback, so it is always among the addresses. */
  #bindings(ports: Readonly<Record<string, number>>): Record<string, { HostIp: string; HostPort: string }[]> {
    const { publishOn = LOOPBACK, portAddresses } = this.#program
    const bindings: Record<string, { HostIp: string; HostPort: string }[]> = {}
    for (const [name, { number, protocol }] of Object.entries(innerPorts(this.#runSpec.spec))) {
      if (ports[name] === undefined) continue
      const listed = portAddresses?.[name] ?? [publishOn]
      const hasLoopback = listed.some((address) => [LOOPBACK, '0.0.0.0', '::1', '::'].includes(address))
      const addresses = hasLoopback ? listed : [...listed, LOOPBACK]
      ;(bindings[`${number}/${protocol}`] ??= []).push(
        ...addresses.map((HostIp) => ({ HostIp, HostPort: String(ports[name]) })),
      )
    }
    return bindings
  }

  /** Opens the listeners of `uses` at the address where the container reaches the node. They accept only this container. */
  async #openUses({ host, gateway }: UsesPlace): Promise<void> {
    const { spec, uses } = this.#runSpec
    const accepts = async (from: string): Promise<boolean> => (await this.#addresses.promise).includes(from)
    const opened = Object.entries((await uses?.open({ host, reachedAt: gateway, accepts })) ?? {})
    if (gateway === undefined && opened.length > 0 && !spec.isIsolated)
      throw new EngineError("uses: the container's network has no IPv4 gateway. Enable IPv4 in the engine's networks")
    const reached = opened.map(([name, at]) => [name, at.host === '0.0.0.0' ? { ...at, host: gateway } : at])
    this.#values = { ...this.#values, uses: Object.fromEntries(reached) as UseAddresses }
  }

  /** Prepares the certificates of the container's databases, unless its image names a file of its own. */
  async #trustDatabases(signal: AbortSignal): Promise<void> {
    const path = await writeTrustedCertificates(this.#engine.stateDirectory, this.#values.uses)
    if (path === undefined) return

    const { Config } = await this.#engine.images.use(imageOf(this.#runSpec.spec), signal, (image) =>
      this.#engine.client.call<{ Config?: { Env?: string[] | null } }>('GET', `/images/${image}/json`),
    )
    if (!Config?.Env?.some((each) => each.startsWith(`${TRUST_VARIABLE}=`))) this.#certificates = path
  }

  /** The files are readable by any user in the container. Their parent directory hides them from the machine's other users. */
  async #fileBinds(): Promise<string[]> {
    if (Object.keys(this.#values.files).length === 0) return []
    this.#files = await this.#engine.createFiles()
    const directory = this.#files.pathOf('files')
    await mkdir(directory)
    await chmod(directory, 0o755)
    await this.#writeFiles(this.#values, await this.#runSpec.uses?.serverFiles())
    const mounts = Object.entries(this.#program.fileMounts ?? {})
    return [
      `${directory}:${FILES_DIRECTORY}:ro,z`,
      ...mounts.map(([target, name]) => `${directory}/${name}:${target}:ro,z`),
    ]
  }

  async #writeFiles(values: Placeholders, more: Record<string, string> = {}): Promise<void> {
    if (!this.#files) return
    const texts = Object.entries(this.#program.files ?? {}).map(
      ([name, text]) => [name, expandPlaceholders(text, values, `container.files.${name}`)] as const,
    )
    await new ExecFiles(this.#files.pathOf('files'), undefined).write({ ...more, ...Object.fromEntries(texts) }, 0o644)
  }

  /** Only a named volume receives the image's files and owner, so a new directory is mounted through one. Removing it deletes nothing. */
  async #volumeBinds(): Promise<string[]> {
    const binds: string[] = []
    const folders = await volumeFolders(this.#engine.stateDirectory, this.#runSpec.spec)
    for (const [index, { path, target, isNew, readOnly, subpath }] of folders.entries()) {
      const volume = `${this.name}-${index}`
      if (subpath === undefined) binds.push(`${isNew ? volume : path}:${target}:${readOnly ? 'ro,z' : 'z'}`)
      else {
        // Only the engine can resolve a subpath safely, because another container may replace it with a link at any time.
        const { name, prefix, isPodman } = await this.#engine.client.version()
        if (isPodman || Number(prefix.split('.')[1]) < SUBPATH_API_MINOR) {
          const message = `${target}: ${name} cannot mount a subpath of a volume. Use Docker 26 or later, or mount the whole volume`
          throw new RpcError('P2P_SERVICE_LOAD_FAILED', message)
        }
        const VolumeOptions = { Subpath: subpath, NoCopy: true }
        this.#subpaths.push({ Type: 'volume', Source: volume, Target: target, ReadOnly: readOnly, VolumeOptions })
      }
      if (!isNew && subpath === undefined) continue
      this.#volumes.push(volume)
      const body = {
        Name: volume,
        Driver: 'local',
        DriverOpts: { type: 'none', o: 'bind', device: path },
        Labels: this.#engine.labelsOf(this.name),
      }
      await this.#engine.client.call('POST', '/volumes/create', { body })
    }
    return binds
  }
}

type UsesPlace = NonNullable<ContainerRecord['usesAt']>

function usesPlaceOf(gateway: string | undefined, isPodman: boolean): UsesPlace {
  const isUp = Object.values(networkInterfaces()).some((all) => all?.some(({ address }) => address === gateway))
  // Podman creates a network's interface only when its first container starts.
  return { host: gateway !== undefined && (isUp || !isPodman) ? gateway : '0.0.0.0', gateway }
}
