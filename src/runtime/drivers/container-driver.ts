import { firewallBlockText } from '../../base/services/container-ports.ts'
import { messageOf, RpcError } from '../../base/errors.ts'
import { delay } from '../../base/time.ts'
import type { Settings } from '../../service/child/child-message.ts'
import { type AttachedStreams, attachedStreams } from '../containers/attached-streams.ts'
import { NAME_LABEL } from '../containers/container-engine.ts'
import { guardContainers } from '../containers/container-guard.ts'
import type { MountNeeds } from '../containers/container-mounts.ts'
import { EngineError, ignoreStatuses } from '../containers/engine-client.ts'
import { type EngineProbe, usesThroughBridge } from '../containers/engine-firewall.ts'
import { restrictsUserNamespaces } from '../processes/apparmor.ts'
import { finishFirstStart, prepareFirstStart } from '../containers/first-start.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { appAdvice } from '../processes/app-advice.ts'
import { causeOf, programExitText, isOutOfMemory, type ProcessExit, withSignal } from '../processes/exit-text.ts'
import { familyOf, memoryOf, statOf } from '../processes/linux-processes.ts'
import { listenersInside } from '../processes/listening-ports.ts'
import { readLines } from '../processes/output/output-lines.ts'
import type { ServiceLog } from '../processes/output/service-log.ts'
import type { RunUsage } from '../processes/spawn-process.ts'
import type { KeptRun } from '../shim/run-record.ts'
import { Container, type ContainerFacts, innerPorts, localPidOf } from './container.ts'
import { runInContainer, signalCommand } from './container-command.ts'
import { type DriverNeeds, serviceLogOf } from './driver-needs.ts'
import { chosenPorts } from './chosen-ports.ts'
import {
  type ExecResult,
  type ExecRequest,
  type Driver,
  exitOf,
  type InstanceRun,
  type RunContainer,
  type RunEvents,
  type RunSpec,
} from './instance-run.ts'
import type { RunExit } from '../supervision/run-exit.ts'
import { isWatched, type RunWatch } from '../writes/write-watch.ts'

const RETRY_MS = 1_000
/** Time limit for the remaining output after a container has exited. */
const OUTPUT_WAIT_MS_MAX = 2_000
const SIGKILL_CODE = 137
const NO_HANDLER = 'Container ignored its stop signal and was killed. Handle the signal in the program'
const REMOVED: RunExit = { cause: 'killed', reason: 'the container was removed from the engine' }
const POLL_MS = 100
/** How long a Compose service without a health check may take to open a port before it counts as started anyway. */
const PORT_WAIT_MS = 15_000

type ContainerNeeds = DriverNeeds & MountNeeds

/** Runs an image in the node's container engine. Only the node supervises it, and each run is a new container. */
export function containerDriver(needs: ContainerNeeds): Driver {
  const running = new Set<ContainerRun>()
  return { start: (runSpec, events) => new ContainerRun(needs, runSpec, events, running) }
}

class ContainerRun implements InstanceRun, RunContainer {
  readonly #needs: ContainerNeeds
  readonly #runSpec: RunSpec
  readonly #events: RunEvents
  readonly log: ServiceLog
  /** Aborted when the run is asked to stop. */
  readonly #stopping = new AbortController()
  /** This node's containers that have started and not exited. */
  readonly #running: Set<ContainerRun>
  /** The containers that share this one's network. */
  readonly #guests = new Set<ContainerRun>()
  readonly #finished: Promise<void>
  /** Resolves if the run must end without the engine. */
  readonly #abandoned = Promise.withResolvers<RunExit>()
  #isAbandoned = false
  /** The container whose network this one shares. */
  #owner: ContainerRun | undefined
  #hasLostNetwork = false
  #container: Container | undefined
  #writes: RunWatch | undefined
  /** Set once the container has started. */
  #facts: ContainerFacts | undefined
  #output: AttachedStreams | undefined
  #request: 'end' | 'kill' | undefined
  #isSignalled = false
  #isOver = false
  #removeGuard: (() => void) | undefined
  #explainExit: ((exit: ProcessExit) => ProcessExit) | undefined

  readonly callsInFlight = 0
  readonly isComputing = false
  readonly container: RunContainer = this
  ports: Readonly<Record<string, number>> = {}

  constructor(needs: ContainerNeeds, runSpec: RunSpec, events: RunEvents, running: Set<ContainerRun>) {
    const { name } = runSpec.spec
    this.#needs = needs
    this.#runSpec = runSpec
    this.#events = events
    this.log = serviceLogOf(needs, name)
    this.log.adviseWith((line) => appAdvice(line, runSpec.spec))
    this.#running = running
    this.#finished = this.#run()
  }

  get pid(): number | undefined {
    return this.#facts?.State.Pid || undefined
  }

  forward(method: string): never {
    throw new RpcError('P2P_RPC_METHOD_NOT_FOUND', `${this.#runSpec.id} is a container and has no methods`, { method })
  }

  openWeb(): never {
    throw new RpcError('P2P_RPC_NO_INSTANCE', `${this.#runSpec.id} is a container: connect to its port instead`)
  }

  async idle(): Promise<void> {
    await this.#needs.visitors?.idle(this.#runSpec.id)
  }

  async ping(): Promise<void> {}

  async reconfigure(settings: Settings): Promise<void> {
    await this.#container?.update(settings)
    await this.#container?.signal('SIGHUP')
  }

  metrics(): undefined {}

  async usage(): Promise<RunUsage | undefined> {
    const family = this.pid === undefined ? [] : await familyOf(this.pid)
    const stats = (await Promise.all(family.map(statOf))).filter((stat) => stat !== undefined)
    if (stats.length === 0) return undefined
    return {
      memoryBytes: await memoryOf(family),
      isMemoryLimited: true,
      cpuMs: stats.reduce((sum, { cpuMs }) => sum + cpuMs, 0),
    }
  }

  end(): void {
    if (this.#request === undefined) this.#stop('end')
  }

  kill(): void {
    const fix = this.#isCompose
      ? 'set "init: true", or raise stop_grace_period'
      : 'set "init": true in "container", or raise stopTimeoutMs'
    if (this.#request === 'end' && this.#isSignalled && !this.#isOver) this.log.note(`${NO_HANDLER}, ${fix}`)
    if (this.#request !== 'kill') this.#stop('kill')
  }

  run(request: ExecRequest): Promise<ExecResult> {
    const { kept } = this.#runSpec
    let own: string | undefined
    return runInContainer(this.#needs, (this.#container as Container).name, request, (path) => {
      own = path
      kept?.note({ commands: [...(kept.record.commands ?? []), path] })
    }).finally(() => kept?.note({ commands: (kept.record.commands ?? []).filter((path) => path !== own) }))
  }

  async runCheck(check: ExecRequest): Promise<ExecResult> {
    const { web } = this.#runSpec.spec.manifest
    // A script reaches a program on the container's loopback, but a gateway does not.
    if (web && !this.#isCompose) await this.requireListening(web.port, true)
    const container = this.#container as Container
    const args = container.expand(check.args, 'health.args')
    const result = await runInContainer(this.#needs, container.name, { ...check, args })
    if (result.exit.code === 0) await finishFirstStart(this.#needs.engine.stateDirectory, this.#runSpec.spec)
    return result
  }

  async requireListening(portName: string | undefined, mayBeClosed = false): Promise<void> {
    const ports = innerPorts(this.#runSpec.spec)
    const port = portName === undefined ? Object.values(ports)[0] : ports[portName]
    const listeners = port && this.pid !== undefined && (await listenersInside(this.pid, port.protocol))
    if (!listeners || listeners.reachable.includes(port.number)) return
    if (listeners.loopback.includes(port.number)) {
      throw new Error(
        `the program listens on port ${port.number} only at the container's loopback address. Make it listen on 0.0.0.0`,
      )
    }
    if (mayBeClosed) return
    const others = listeners.reachable.join(', ')
    const local = listeners.loopback.join(', ')
    const fix = 'set that with --port, or in "port" or "container.ports"'
    const localHint =
      local && ` (the program listens on port ${local} of the loopback address; make it listen on 0.0.0.0, and ${fix})`
    const hint = others ? ` (the program listens on port ${others}; ${fix})` : localHint
    throw new Error(`nothing listens on port ${port.number} in the container${hint}`)
  }

  get #isCompose(): boolean {
    return this.#runSpec.spec.manifest.container?.compose === true
  }

  async #isListening(): Promise<boolean> {
    const listeners = this.pid === undefined ? undefined : await listenersInside(this.pid, 'tcp')
    return Object.values(innerPorts(this.#runSpec.spec)).some(({ number }) => listeners?.reachable.includes(number))
  }

  /**
   * Waits until the program listens on any of its ports. Compose does not require that, so the wait is limited, unless this container is about
   * to replace one that does listen.
   */
  async #portOpened(): Promise<void> {
    const { clock } = this.#needs
    const { name } = this.#runSpec.spec
    const others = [...this.#running].filter((run) => run !== this && run.#runSpec.spec.name === name)
    const isRequired = (await Promise.all(others.map((run) => run.#isListening()))).includes(true)
    const untilMs = isRequired ? Number.POSITIVE_INFINITY : clock.nowMs() + PORT_WAIT_MS
    while (!this.#isOver && !(await this.#isListening())) {
      if (clock.nowMs() >= untilMs) return this.log.note('Container listens on none of its ports')
      await delay(clock, POLL_MS)
    }
  }

  /** Waits for the container whose network this one shares, if any. @returns its name */
  async #joinOwner(signal: AbortSignal): Promise<string | undefined> {
    const { manifest, permissions } = this.#runSpec.spec
    const { name, sharedWith } = manifest.container?.network ?? {}
    if (sharedWith === undefined) return undefined
    const isOwner = ({ name: service, manifest: { container } }: ServiceSpec): boolean =>
      service === sharedWith && container?.network?.name === name
    for (;;) {
      this.#owner = [...this.#running].findLast((run) => !run.#request && isOwner(run.#runSpec.spec))
      if (this.#owner) break
      await delay(this.#needs.clock, POLL_MS, signal)
    }
    const external = this.#owner.#runSpec.spec.permissions.privileges?.find(
      (privilege) => privilege.startsWith('network=') && !permissions.privileges?.includes(privilege),
    )
    if (external)
      throw new RpcError('P2P_SERVICE_LOAD_FAILED', `Sharing the network of ${sharedWith} needs --grant ${external}`)
    this.#owner.#guests.add(this)
    return this.#owner.#container?.name
  }

  /** Stops a container whose shared network has gone, so that it restarts in the next one. */
  async #evict(): Promise<void> {
    this.#hasLostNetwork = true
    this.end()
    const limit = this.#needs.clock.after(this.#runSpec.stopTimeoutMs, () => this.kill())
    await this.#finished
    limit.cancel()
  }

  #stop(request: 'end' | 'kill'): void {
    this.#request = request
    this.#stopping.abort(new Error('stopped before it started'))
    if (this.#facts) void this.#signal(request)
  }

  /** Sends the signal for a stop request, until the engine accepts it. Never rejects. */
  async #signal(request: 'end' | 'kill'): Promise<void> {
    const signal = request === 'kill' ? 'SIGKILL' : this.#facts?.Config.StopSignal || 'SIGTERM'
    while (!this.#isOver && this.#request === request) {
      try {
        await this.#container?.signal(signal)
        this.#isSignalled = true
        return
      } catch {
        await delay(this.#needs.clock, RETRY_MS)
      }
    }
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    const end = await Promise.race([this.#runUntilExit(), this.#abandoned.promise]).catch((error: unknown): RunExit => {
      return error === this.#stopping.signal.reason ? { cause: 'killed', reason: messageOf(error) } : exitOf(error)
    })
    this.#isOver = true
    this.#running.delete(this)
    this.#explainExit?.({ code: null, signal: null })
    this.#output?.close()
    // The exit code is lost with the container.
    this.#runSpec.kept?.note({ exit: end })
    // Podman does not remove a container while others use its network.
    await Promise.all([...this.#guests].map((guest) => guest.#evict()))
    const container = this.#container
    // No replacement may start until the engine confirms that this container is gone. If the node stops first, its guard takes over.
    const removed = container && this.#persist(() => this.#retire(container)).then(this.#removeGuard, () => {})
    await Promise.race([removed, this.#abandoned.promise])
    if (this.#owner) this.#owner.#guests.delete(this)
    await this.#needs.portGuard?.release(this.#runSpec.id)
    await this.#runSpec.kept?.finishOutput()
    this.#events.ended(
      this.#hasLostNetwork ? { cause: 'killed', reason: 'the container whose network it shares has stopped' } : end,
    )
  }

  /** Creates and starts the container. */
  async #start(): Promise<Container> {
    const { engine, shim } = this.#needs
    const { spec, id, kept } = this.#runSpec
    const { signal } = this.#stopping
    await this.#needs.writes?.requireSpace(spec, 'start')
    this.ports = await chosenPorts(spec.manifest.ports)
    await this.#needs.portGuard?.hold(id, spec, this.ports)
    // Fails without a reserved name if the engine is down, so that the run does not wait to remove a container that never existed.
    await engine.client.call('HEAD', '/_ping', { signal })
    const owner = await this.#joinOwner(signal)
    const name = await (kept && shim ? engine.reserveKept(id, shim) : engine.reserve(id))
    const container = new Container(this.#needs, this.#runSpec, name)
    this.#container = container
    await this.#watchWrites(container)
    const aside = await prepareFirstStart(engine.stateDirectory, spec)
    if (aside !== undefined)
      this.log.write(
        'WARNING',
        `Creating the database again, because a reboot interrupted that. The unfinished files are in ${aside}`,
        {},
      )
    await container.create(this.ports, signal, undefined, owner)
    kept?.note({ ports: this.ports, ...container.record(owner) })
    await this.#attach(container)
    if (spec.lease) {
      this.#removeGuard = guardContainers(
        await engine.guarded(NAME_LABEL, container.name),
        () => this.#stop('kill'),
        spec.lease,
      )
      if (!spec.lease.isHeld()) throw new Error('this node does not hold the singleton lease')
    }
    signal.throwIfAborted()
    this.#facts = await container.start()
    // Ubuntu may deny signals in any container. A failed deploy shows this log.
    if (usesThroughBridge(spec) || restrictsUserNamespaces())
      void engine.firewall.checkIfDue().then((probe) => probe && this.#logProbe(probe, spec))
    return container
  }

  #logProbe({ block, signals }: EngineProbe, spec: ServiceSpec): void {
    if (block && usesThroughBridge(spec)) this.log.write('ERROR', `On this node, ${firewallBlockText(block)}`, {})
    if (signals.state === 'denied')
      this.log.write('ERROR', `On this node, ${signals.reason}. To fix that, ${signals.remedy}`, {})
  }

  /** Takes over a container from an earlier node process. @returns how the run has ended, if it has */
  async #adopt(kept: KeptRun): Promise<Container | RunExit> {
    const { record } = kept
    const { name = '', owner } = record.container ?? {}
    const container = new Container(this.#needs, this.#runSpec, name)
    this.#container = container
    this.ports = record.ports
    void this.#needs.portGuard?.hold(this.#runSpec.id, this.#runSpec.spec, this.ports)
    // All adopted runs are created in one turn, so each finds its owner afterwards.
    if (!record.exit) this.#running.add(this)
    await container.adopt(record)
    await this.#watchWrites(container)
    if (record.exit) return record.exit
    this.#owner = [...this.#running].find((run) => owner !== undefined && run.#container?.name === owner)
    if (this.#owner) this.#owner.#guests.add(this)
    else if (owner !== undefined) void this.#evict()
    const facts = await this.#persist(() => container.inspectStarted().catch(ignoreStatuses(404)))
    if (!facts) return REMOVED
    // Starting it now could run it a second time, if the earlier request is still on its way.
    if (/^(created|configured|initialized)$/.test(facts.State.Status))
      return { cause: 'killed', reason: 'the node restarted while the container was starting' }
    // Nobody receives the output or the result of these commands any more.
    await Promise.allSettled((record.commands ?? []).map((path) => signalCommand(this.#needs, name, path, 'SIGKILL')))
    kept.note({ commands: [] })
    this.#facts = facts
    this.#events.health('healthy', undefined)
    return container
  }

  async #runUntilExit(): Promise<RunExit> {
    const { clock } = this.#needs
    const { spec, kept, mask } = this.#runSpec
    kept?.logTo(this.log, mask)
    this.#events.loaded(spec.name)
    const container = await (kept?.isAdopted ? this.#adopt(kept) : this.#start())
    if (!(container instanceof Container)) return container
    const pid = this.#facts && localPidOf(this.#facts)
    const isLimited = spec.manifest.limits?.memoryMb !== undefined
    if (pid !== undefined) {
      this.#explainExit = this.#needs.memory.add({ instance: this.#runSpec.id, pid, isLimited })
      void this.#needs.engine.noteProcess(container.name, pid)
      void this.#writes?.started(pid)
    }
    if (this.#request) void this.#signal(this.#request)
    this.#running.add(this)
    const ready = (): void => {
      if (!this.#isOver)
        this.#events.ready({ version: spec.version, description: spec.manifest.description ?? '', methods: [] })
    }
    if (this.#isCompose && spec.manifest.web && !spec.manifest.health && !kept?.record.wasReady)
      void this.#portOpened().then(ready, ready)
    else ready()
    const state = await this.#persist(async (isRetry) => {
      // The engine may also have restarted while there was no node.
      if (
        (isRetry || (kept?.isAdopted && kept.isDrained)) &&
        (await container.inspect().catch(ignoreStatuses(404)))?.State.Running
      ) {
        await this.#attach(container)
        this.#events.health('healthy', undefined)
      }
      return container.wait().catch(ignoreStatuses(404))
    })
    this.#isOver = true
    await kept?.finishOutput()
    const waited = new AbortController()
    await Promise.race([this.#output?.ended, delay(clock, OUTPUT_WAIT_MS_MAX, waited.signal)]).finally(() =>
      waited.abort(),
    )
    return state ? this.#exitOf(state) : REMOVED
  }

  async #watchWrites(container: Container): Promise<void> {
    if (!isWatched(this.#runSpec.spec)) return
    this.#writes = await this.#needs.writes?.watch(this.#runSpec, { container: container.name }, this.log)
    container.isWatched = this.#writes !== undefined
  }

  /** The replacement does not wait while the files are set aside. */
  async #retire(container: Container): Promise<void> {
    if (!this.#writes) return this.#remove(container)

    await container.retire()
    await this.#writes.ended(() => container.remove())
    // The owner of its network is removed next.
    if (this.#hasLostNetwork) await this.#needs.writes?.settle(this.#runSpec.spec.name)
  }

  /** A container that has exited is harmless, so it does not hold up the instance if the engine cannot remove it. */
  async #remove(container: Container): Promise<void> {
    try {
      await container.remove()
    } catch (error) {
      if ((await container.inspect().catch(ignoreStatuses(404)))?.State.Running) throw error
      this.#needs.log.warning('Failed to remove a stopped container', {
        container: container.name,
        reason: messageOf(error),
      })
    }
  }

  async #attach(container: Container): Promise<void> {
    const { clock } = this.#needs
    if (this.#runSpec.kept) return container.attachShim(this.#runSpec.kept)
    this.#output?.close()
    this.#output = attachedStreams(await container.attach(), this.#runSpec.spec.manifest.container?.tty)
    const onLine: Parameters<typeof readLines>[1]['onLine'] = ({ level, message, fields }) =>
      this.log.write(level, message, { ...fields })
    readLines(this.#output.stdout, { clock, level: 'INFO', onLine, mask: this.#runSpec.mask })
    readLines(this.#output.stderr, { clock, level: 'WARNING', onLine, mask: this.#runSpec.mask })
  }

  /** Repeats a request until it succeeds or the node stops. Meanwhile the container's state is unknown, so the instance counts as failing. */
  async #persist<T>(request: (isRetry: boolean) => Promise<T>): Promise<T> {
    for (let isRetry = false; ; isRetry = true) {
      try {
        return await request(isRetry)
      } catch (error) {
        if (!(error instanceof EngineError) || this.#needs.engine.isClosing) throw error
        if (!isRetry) void this.#needs.engine.health.check()
        if (!this.#isAbandoned) this.#events.health('failing', error.message)
        await this.#releaseSingleton()
        await delay(this.#needs.clock, RETRY_MS)
      }
    }
  }

  /** A singleton that is to stop ends once its process has exited, because no other node can take it over until then. */
  async #releaseSingleton(): Promise<void> {
    if (!this.#runSpec.spec.lease || !this.#events.isStoppingForGood?.() || !this.#container) return
    if (!(await this.#needs.engine.hasExited(this.#container.name))) return
    this.#isAbandoned = true
    this.#abandoned.resolve({ cause: 'killed', reason: 'the container exited while its engine was down' })
  }

  #exitOf({ ExitCode: code, OOMKilled }: ContainerFacts['State']): RunExit {
    const { memoryMb } = this.#runSpec.spec.manifest.limits ?? {}
    const reported = withSignal({ code, signal: null, ranOutOfMemory: OOMKilled }, true)
    const exit = this.#explainExit?.(reported) ?? reported
    const { tail } = this.log
    // Podman 4 does not report a kill for memory.
    const mayLackMemory = code === SIGKILL_CODE && !OOMKilled && memoryMb !== undefined && this.#request === undefined
    const limitName = this.#runSpec.spec.memoryLimitName ?? (this.#isCompose ? 'mem_limit in MiB' : 'limits.memoryMb')
    const hint = mayLackMemory ? `, probably for exceeding ${limitName} (${memoryMb})` : ''
    const reason = programExitText(exit, tail, memoryMb, limitName) + hint
    const advice = appAdvice(reason, this.#runSpec.spec)
    return {
      cause: causeOf(exit),
      reason: advice ? `${reason} (${advice})` : reason,
      isOutOfMemory: isOutOfMemory(exit, tail),
      ...(exit.code !== null && { exitCode: exit.code }),
    }
  }
}
