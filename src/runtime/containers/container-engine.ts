import { existsSync, realpathSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { toHex } from '../../base/binary/bytes.ts'
import type { Component } from '../../base/component.ts'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { ExecFiles } from '../processes/exec-files.ts'
import { isStillRunning, type ProcessStat, statOf } from '../processes/linux-processes.ts'
import { filesOf, survivorsOf } from '../shim/run-record.ts'
import type { ShimClient } from '../shim/shim-client.ts'
import { AddressFile } from './address-file.ts'
import { type GuardedContainer, guardContainers, STOP_LABEL, stopScript } from './container-guard.ts'
import { EngineClient, ignoreStatuses } from './engine-client.ts'
import { EngineFirewall } from './engine-firewall.ts'
import { EngineHealth } from './engine-health.ts'
import { EngineImages } from './engine-images.ts'
import { EngineNetworks, INSTALLATION_LABEL } from './engine-networks.ts'
import { WritableMounts } from './writable-mounts.ts'
import { watchedRunFileOf } from '../processes/service-directories.ts'

const PROCESS_LABEL = 'p2p.process'
/** Label with the container's name, because engines match names only by regular expression. */
export const NAME_LABEL = 'p2p.container'
const RETRY_MS = 5_000

export interface ContainerEngineNeeds {
  clock: Clock
  random: Random
  log: Logger
  shim?: ShimClient | undefined
}

export interface ContainerEngineOptions {
  socketPath: string
  stateDirectory: string
  /** Marks this node's containers, volumes, networks and images. Nothing else in the engine is touched. */
  installation: string
  /** Where to keep a script that stops the containers, for a service manager that kills the guard together with the node. */
  stopFile?: string | undefined
}

/** This node's share of a Docker or Podman engine. Start it only while the node holds its state directory's lock. */
export class ContainerEngine implements Component {
  readonly name = 'containers'
  readonly client: EngineClient
  readonly health: EngineHealth
  readonly images: EngineImages
  readonly writableMounts: WritableMounts
  readonly networks: EngineNetworks
  readonly firewall: EngineFirewall
  readonly installation: string
  readonly stateDirectory: string
  /** Labels for everything that this process creates. */
  readonly labels: Readonly<Record<string, string>>
  readonly #needs: ContainerEngineNeeds
  readonly #stopFile: string | undefined
  /** Names of the containers that may exist, and that must stop with this process. */
  readonly #containers = new Set<string>()
  /** The same for the containers that the shim guards. */
  readonly #kept = new Set<string>()
  /** The first process of each container that has started, if this node can see it. */
  readonly #processes = new Map<string, { pid: number; stat: ProcessStat }>()
  #swept: Promise<void> | undefined
  #isSwept = false
  #retry: Timer | undefined
  #removeGuard: (() => void) | undefined
  #isClosing = false

  constructor(
    needs: ContainerEngineNeeds,
    { socketPath, stateDirectory, installation, stopFile }: ContainerEngineOptions,
  ) {
    this.#needs = { ...needs, log: needs.log.child('Containers') }
    this.installation = installation
    this.#stopFile = stopFile
    this.stateDirectory = realpathSync(stateDirectory)
    this.client = new EngineClient(needs.clock, socketPath)
    this.health = new EngineHealth({
      ...this.#needs,
      ping: () => this.client.ping(),
      haveContainersExited: () => this.#haveAllExited(),
    })
    this.images = new EngineImages(needs.clock, this.client, installation)
    const addresses = new AddressFile(this.#needs.log, join(stateDirectory, 'container-addresses.json'))
    this.networks = new EngineNetworks(this.client, installation, addresses)
    this.writableMounts = new WritableMounts(stateDirectory)
    this.firewall = new EngineFirewall(needs.clock, this)
    this.labels = { [INSTALLATION_LABEL]: installation, [PROCESS_LABEL]: toHex(needs.random.bytes(8)) }
    for (const { record } of survivorsOf(needs.shim)) {
      if (!record.container) continue
      this.#kept.add(record.container.name)
      this.networks.adopt(record.container.name, record.spec.name, record.slot, record.container.networks)
    }
  }

  /** Whether the node is stopping, so that nothing should wait for an unreachable engine. */
  get isClosing(): boolean {
    return this.#isClosing
  }

  /** Removes leftover containers in the background, as soon as the engine is reachable. */
  async start(): Promise<void> {
    await this.networks.storeAddresses()
    const retry = (): void => {
      if (!this.#isClosing) this.#retry = this.#needs.clock.after(RETRY_MS, () => void this.ready().catch(retry))
    }
    this.ready().catch((error: unknown) => {
      this.#needs.log.warning('Failed to check for containers of an earlier run', { reason: messageOf(error) })
      retry()
    })
  }

  beginClosing(): void {
    this.#isClosing = true
    this.#retry?.cancel()
  }

  /** If a container may be left, the guard stays and removes it after the node has exited. */
  async stop(): Promise<void> {
    this.beginClosing()
    await this.firewall.stop()
    await this.#swept?.catch(() => {})
    if (this.#containers.size > 0) return
    this.#removeGuard?.()
    if (this.#stopFile !== undefined && this.#kept.size === 0) await rm(this.#stopFile, { force: true })
  }

  /** Resolves once no container of an earlier process runs, except those that the shim holds. @throws {EngineError} */
  ready(): Promise<void> {
    this.#swept ??= this.#sweep().catch((error: unknown) => {
      this.#swept = undefined
      throw error
    })
    return this.#swept
  }

  /** Returns why the engine does not respond, with the fix, or undefined if it does. */
  problem(): Promise<string | undefined> {
    return this.health.check()
  }

  /** Notes a container's first process, so that its exit can be seen without the engine. */
  async noteProcess(container: string, pid: number): Promise<void> {
    const stat = await statOf(pid)
    if (stat) this.#processes.set(container, { pid, stat })
  }

  /** Whether a container is known to have exited. It cannot run again, because it has no restart policy. */
  async hasExited(container: string): Promise<boolean> {
    const known = this.#processes.get(container)
    return known !== undefined && !(await isStillRunning(known.pid, known.stat))
  }

  /** Reserves a unique container name, and guards the container until {@link remove}. @throws {EngineError} */
  async reserve(purpose: string): Promise<string> {
    await this.ready()
    const guarded = await this.guarded(PROCESS_LABEL, this.labels[PROCESS_LABEL] as string)
    const guard = (): void => {
      this.#removeGuard = guardContainers(guarded, () => {
        this.#removeGuard = () => again.cancel()
        const again = this.#needs.clock.after(RETRY_MS, guard)
      })
    }
    if (!this.#removeGuard) guard()
    const name = this.#nameFor(purpose)
    this.#containers.add(name)
    return name
  }

  /** Like {@link reserve}, for a container that outlives the node process. */
  async reserveKept(purpose: string, shim: ShimClient): Promise<string> {
    await this.ready()
    await shim.request('guard', await this.guarded(PROCESS_LABEL, shim.label))
    const name = this.#nameFor(purpose)
    this.#kept.add(name)
    return name
  }

  /** Returns the labels of a container or its volume. They name the process whose guard removes the container. */
  labelsOf(container: string): Readonly<Record<string, string>> {
    const { shim } = this.#needs
    return shim && this.#kept.has(container) ? { ...this.labels, [PROCESS_LABEL]: shim.label } : this.labels
  }

  async guarded(label: string, value: string): Promise<GuardedContainer> {
    const { prefix } = await this.client.version()
    return { socketPath: this.client.socketPath, prefix, label: `${label}=${value}` }
  }

  /** Kills and removes a container, if it exists. @throws {EngineError} */
  async remove(container: string): Promise<void> {
    await this.client
      .call('DELETE', `/containers/${container}`, { query: { force: true, v: true } })
      .catch(ignoreStatuses(404))
    this.release(container)
    await this.writableMounts.remove(container)
  }

  /** Frees the addresses of a container that has exited. */
  release(container: string): void {
    this.#containers.delete(container)
    this.#kept.delete(container)
    this.#processes.delete(container)
    this.networks.leave(container)
  }

  /** Removes this node's unused networks, and its images except those of the wanted bundles. @throws {EngineError} */
  async keepOnly(required: () => ReadonlySet<string>): Promise<void> {
    await this.ready()
    // An engine is slow to list its images, and starts wait behind that.
    if (this.images.mayHaveOthers(required())) await this.images.keepOnly(required)
    await this.networks.removeUnused()
  }

  /** Creates an in-memory directory for `container.files`. */
  createFiles(): Promise<ExecFiles> {
    return ExecFiles.create(this.#filesKey)
  }

  /** Differs from the key of programs, whose leftover files are removed at another time. */
  get #filesKey(): string {
    return `${this.stateDirectory}\0containers`
  }

  async #haveAllExited(): Promise<boolean> {
    const exited = await Promise.all([...this.#containers, ...this.#kept].map((name) => this.hasExited(name)))
    return this.#isSwept && exited.every(Boolean)
  }

  #nameFor(purpose: string): string {
    return `p2p-${purpose.replace(/[^\w.-]/g, '-')}-${toHex(this.#needs.random.bytes(4))}`
  }

  #list<T>(path: string): Promise<T> {
    return this.client.call('GET', path, {
      query: { all: true, filters: { label: [`${INSTALLATION_LABEL}=${this.installation}`] } },
    })
  }

  async #sweep(): Promise<void> {
    const survivors = survivorsOf(this.#needs.shim)
    const kept = new Set(survivors.map(({ record }) => record.container?.name).filter((name) => name !== undefined))
    const list = async () =>
      (await this.#list<{ Id: string; State: string; Labels: Record<string, string> }[]>('/containers/json')).filter(
        ({ Labels }) => !kept.has(Labels[NAME_LABEL] ?? ''),
      )
    const found = await list()
    if (found.length > 0)
      this.#needs.log.warning('Removing containers left by an earlier run', { containers: found.length })
    // The earlier process's guard may be removing the same containers, so only the second listing counts.
    const results = await Promise.allSettled(
      found.map(async ({ Id, Labels }) => {
        await this.client.read(
          await this.client.open('POST', `/containers/${Id}/stop`, { query: { t: Labels[STOP_LABEL] ?? '0' } }),
        )
        // The write watch removes such a container once it has set its files aside.
        const isWatched = existsSync(watchedRunFileOf(this.stateDirectory, Labels[NAME_LABEL] ?? Id))
        if (!isWatched) await this.remove(Id)
      }),
    )
    const failure = results.find((result) => result.status === 'rejected')
    if (failure && (await list()).some(({ State }) => /running|paused|stopping/.test(State))) {
      throw new RpcError(
        'P2P_SERVICE_START_FAILED',
        `Cannot stop a container left by an earlier run. ${messageOf(failure.reason)}`,
      )
    }
    this.#isSwept = true
    const { Volumes } = await this.#list<{ Volumes: { Name: string }[] | null }>('/volumes')
    // The engine refuses to delete the volumes of the containers that are kept.
    await Promise.allSettled((Volumes ?? []).map(({ Name }) => this.client.call('DELETE', `/volumes/${Name}`)))
    await ExecFiles.sweep(this.#filesKey, filesOf(survivors))
    await this.writableMounts.sweep((name) => kept.has(name) || existsSync(watchedRunFileOf(this.stateDirectory, name)))
    if (this.#stopFile === undefined) return
    await writeFile(this.#stopFile, stopScript(await this.guarded(INSTALLATION_LABEL, this.installation)), {
      mode: 0o600,
    })
  }
}
