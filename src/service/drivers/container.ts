import { chmod, mkdir } from 'node:fs/promises'
import type { Socket } from 'node:net'
import { networkInterfaces } from 'node:os'
import { isDeepStrictEqual } from 'node:util'
import { RpcError } from '../../base/errors.ts'
import type { Settings } from '../child/child-message.ts'
import type { ContainerEngine } from '../containers/container-engine.ts'
import { STOP_LABEL } from '../containers/container-guard.ts'
import { type MountNeeds, mountBinds, volumeFolders } from '../containers/container-mounts.ts'
import { EngineError, ignoreStatuses } from '../containers/engine-client.ts'
import { type ContainerImage, type ContainerProgram, hostnameOf } from '../definition/container.ts'
import { PROCESSES_MAX } from '../definition/manifest.ts'
import type { ServiceSpec } from '../definition/service-spec.ts'
import { ExecFiles } from '../processes/exec-files.ts'
import { expandPlaceholders, expandUses, type Placeholders, portOf } from './placeholders.ts'
import type { RunSpec } from './instance-run.ts'
import { serviceVariables } from './service-variables.ts'
import type { UseAddresses } from './use-addresses.ts'

const FILES_DIRECTORY = '/run/secrets'
const MIB = 1024 * 1024
const CPU_PERIOD_US = 100_000
/** Label with the container's name, because engines match names only by regular expression. */
export const NAME_LABEL = 'p2p.container'

/** The part of the engine's description of a container that the driver uses. */
export interface ContainerFacts {
  State: { Pid: number; Running: boolean; ExitCode: number; OOMKilled: boolean }
  Config: { StopSignal?: string }
  NetworkSettings: { Networks?: Record<string, { IPAddress: string }> | null }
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
  readonly #needs: MountNeeds
  readonly #engine: ContainerEngine
  readonly #runSpec: RunSpec
  readonly #program: ContainerProgram
  /** The container's IP addresses, which are known only after it has started. */
  readonly #addresses = Promise.withResolvers<string[]>()
  readonly #volumes: string[] = []
  #mounts: string[] = []
  #files: ExecFiles | undefined
  #values: Placeholders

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
    }
  }

  /**
   * @param ports the node's ports to publish, by name
   * @throws {RpcError} P2P_SERVICE_LOAD_FAILED; {EngineError}
   */
  async create(ports: Readonly<Record<string, number>>, signal: AbortSignal, oneOff?: OneOff): Promise<void> {
    const { spec, stopTimeoutMs } = this.#runSpec
    const { user, stopSignal, limits = {}, web } = spec.manifest
    const { cwd, init = false, portVariables = true, shmMb, domainname, network: desired } = this.#program
    const image = await this.#engine.images.ensure(imageOf(spec), signal)
    const { isPodman } = await this.#engine.client.version()
    const network = spec.permissions.net ? await this.#engine.networks.join(this.name, spec) : undefined
    this.#values = { ...this.#values, uses: await this.#openUses(network?.nodeAddress, isPodman) }
    const port = portVariables && web && portOf(this.#values.ports, web.port)
    const variables = {
      ...(port && { PORT: port, HOST: '0.0.0.0' }),
      ...serviceVariables(spec, this.#values),
      ...oneOff?.env,
    }
    const bindings = this.#bindings(ports)
    const stopSeconds = Math.ceil(stopTimeoutMs / 1_000)
    const memory = limits.memoryMb && limits.memoryMb * MIB
    this.#mounts = await mountBinds(this.#needs, spec)
    const body = {
      Image: image,
      // Podman ignores a separate domain name.
      Hostname: this.#hostname(oneOff) + (isPodman && domainname ? `.${domainname}` : ''),
      Domainname: domainname,
      ...this.#command(oneOff),
      Env: Object.entries(variables).map(([name, value]) => `${name}=${value}`),
      User: user,
      WorkingDir: cwd,
      StopSignal: stopSignal,
      StopTimeout: stopSeconds,
      Healthcheck: { Test: ['NONE'] },
      ExposedPorts: Object.fromEntries(Object.keys(bindings).map((key) => [key, {}])),
      Labels: {
        ...this.#engine.labels,
        [NAME_LABEL]: this.name,
        // Another node may take over a singleton soon after this node has died.
        [STOP_LABEL]: String(spec.lease || oneOff ? 0 : stopSeconds),
      },
      HostConfig: {
        Binds: [...this.#mounts, ...(await this.#fileBinds()), ...(await this.#volumeBinds())],
        NetworkMode: network?.name ?? 'none',
        PortBindings: bindings,
        RestartPolicy: { Name: 'no' },
        LogConfig: { Type: 'none' },
        SecurityOpt: ['no-new-privileges'],
        Init: init,
        ShmSize: shmMb && shmMb * MIB,
        PidsLimit: limits.processes ?? PROCESSES_MAX,
        Memory: memory,
        MemorySwap: memory,
        ...(limits.cpus && { CpuPeriod: CPU_PERIOD_US, CpuQuota: Math.round(limits.cpus * CPU_PERIOD_US) }),
      },
      ...(network &&
        desired &&
        !oneOff && { NetworkingConfig: { EndpointsConfig: { [network.name]: { Aliases: desired.aliases } } } }),
    }
    signal.throwIfAborted()
    await this.#engine.client.call('POST', '/containers/create', { query: { name: this.name }, body })
    for (const volume of this.#volumes) {
      // If the volume was pruned a moment ago, the engine has replaced it with one that stores the data elsewhere.
      const { Options } = await this.#engine.client.call<{ Options?: { device?: string } | null }>(
        'GET',
        `/volumes/${volume}`,
      )
      if (!Options?.device) throw new EngineError(`Volume ${volume} was removed while the container was being created`)
    }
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

  /** Kills the container if it is running. Idempotent. @throws {EngineError} */
  async remove(): Promise<void> {
    this.#addresses.resolve([])
    await this.#files?.remove().catch(() => {})
    await this.#engine.remove(this.name)
    await Promise.allSettled(this.#volumes.map((volume) => this.#engine.client.call('DELETE', `/volumes/${volume}`)))
  }

  #hostname(oneOff: OneOff | undefined): string {
    const { spec, slot = 0 } = this.#runSpec
    // A container resolves its own name to itself, so a release command would not reach the instance that has this name as an alias.
    if (oneOff?.isRelease && this.#program.network) return hostnameOf(spec.name, this.#program, '-release')
    return hostnameOf(spec.name, this.#program, slot === 0 || this.#program.hostname ? '' : `-${slot + 1}`)
  }

  #command(oneOff: OneOff | undefined): object {
    const { command, args } = this.#program
    if (!oneOff) return { Entrypoint: command && [command], Cmd: args && this.expand(args, 'container.args') }
    const { isRelease, hasInput, isTerminal } = oneOff
    const words = oneOff.args.map((arg) => (isRelease ? expandUses(arg, this.#values.uses, 'release') : arg))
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
    const { publishOn = '127.0.0.1' } = this.#program
    const addresses = ['127.0.0.1', '0.0.0.0', '::1', '::'].includes(publishOn) ? [publishOn] : [publishOn, '127.0.0.1']
    const bindings: Record<string, { HostIp: string; HostPort: string }[]> = {}
    for (const [name, { number, protocol }] of Object.entries(innerPorts(this.#runSpec.spec))) {
      if (ports[name] === undefined) continue
      ;(bindings[`${number}/${protocol}`] ??= []).push(
        ...addresses.map((HostIp) => ({ HostIp, HostPort: String(ports[name]) })),
      )
    }
    return bindings
  }

  /** Opens the listeners of `uses` at the address where the container reaches the node. They accept only this container. */
  async #openUses(gateway: string | undefined, isPodman: boolean): Promise<UseAddresses> {
    const isUp = Object.values(networkInterfaces()).some((all) => all?.some(({ address }) => address === gateway))
    // Podman creates a network's interface only when its first container starts.
    const host = gateway !== undefined && (isUp || !isPodman) ? gateway : '0.0.0.0'
    const accepts = async (from: string): Promise<boolean> => (await this.#addresses.promise).includes(from)
    const opened = Object.entries((await this.#runSpec.uses?.open({ host, accepts })) ?? {})
    if (gateway !== undefined)
      return Object.fromEntries(opened.map(([name, { port }]) => [name, { host: gateway, port }]))
    if (opened.length === 0) return {}
    throw new EngineError("uses: the container's network has no IPv4 gateway. Enable IPv4 in the engine's networks")
  }

  /** The files are readable by any user in the container. Their parent directory hides them from the machine's other users. */
  async #fileBinds(): Promise<string[]> {
    if (Object.keys(this.#values.files).length === 0) return []
    this.#files = await this.#engine.createFiles()
    const directory = this.#files.pathOf('files')
    await mkdir(directory)
    await chmod(directory, 0o755)
    await this.#writeFiles(this.#values)
    return [`${directory}:${FILES_DIRECTORY}:ro,z`]
  }

  async #writeFiles(values: Placeholders): Promise<void> {
    if (!this.#files) return
    const texts = Object.entries(this.#program.files ?? {}).map(
      ([name, text]) => [name, expandPlaceholders(text, values, `container.files.${name}`)] as const,
    )
    await new ExecFiles(this.#files.pathOf('files'), undefined).write(Object.fromEntries(texts), 0o644)
  }

  /** Only a named volume receives the image's files and owner, so a new directory is mounted through one. Removing it deletes nothing. */
  async #volumeBinds(): Promise<string[]> {
    const binds: string[] = []
    for (const { path, target, isNew } of await volumeFolders(this.#engine.stateDirectory, this.#runSpec.spec)) {
      const volume = `${this.name}-${binds.length}`
      binds.push(`${isNew ? volume : path}:${target}:z`)
      if (!isNew) continue
      this.#volumes.push(volume)
      const body = {
        Name: volume,
        Driver: 'local',
        DriverOpts: { type: 'none', o: 'bind', device: path },
        Labels: this.#engine.labels,
      }
      await this.#engine.client.call('POST', '/volumes/create', { body })
    }
    return binds
  }
}
