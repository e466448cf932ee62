import { RpcError } from '../../../../src/base/errors.ts'
import { once } from 'node:events'
import { Readable } from 'node:stream'
import type {
  HostCommand,
  InstanceFacts,
  InstanceState,
  MethodCallers,
  ServiceHost,
  ServiceSpec,
  ServiceState,
} from '../../../../src/runtime/index.ts'
import type { ServiceContract } from '../../../../src/service/index.ts'

/** A stub service runner. Services start immediately unless a test overrides that. */
export class StubHost implements ServiceHost {
  readonly specs = new Map<string, ServiceSpec>()
  /** Recorded calls, in order: `deploy web 1.0.0`, `stop web`. */
  readonly calls: string[] = []
  /** The error with which each service's next starts fail. */
  readonly failures = new Map<string, Error>()
  /** A promise that blocks each service's next deployment. */
  readonly gates = new Map<string, Promise<void>>()
  readonly pauses = new Set<{ name: string }>()
  readonly expected = new Set<string>()
  readonly folders = new Set<string>()
  /** Services that have an old instance with a running task. */
  readonly busy = new Set<string>()
  /** Deployed services that have written data. */
  readonly data = new Set<string>()
  /** A file that each of these services keeps in its home folder. */
  readonly homes = new Map<string, string>()
  /** What each instance of a service uses. */
  readonly memoryMb = new Map<string, number>()
  /** Callers recorded since they were last collected. */
  readonly callers = new Map<string, MethodCallers>()
  /** Stopped services. As on a real node, this survives a restart. */
  readonly #stopped: Set<string>
  readonly #states = new Map<string, { state: InstanceState; isStopped: boolean; reason?: string }>()
  readonly #listeners = new Set<() => void>()

  constructor(stopped = new Set<string>()) {
    this.#stopped = stopped
  }

  sitesChanged(): void {}

  visitPages: ServiceHost['visitPages'] = async () => []

  recheckPages(): number {
    return 0
  }

  async measure(name: string): ReturnType<ServiceHost['measure']> {
    const { instances = [] } = this.states().find((state) => state.name === name) ?? {}
    const memoryBytes = (this.memoryMb.get(name) ?? 0) * 2 ** 20
    return instances.flatMap(({ id, state }) => (state === 'running' ? { id, memoryBytes, cpuPercent: 0 } : []))
  }

  reclaimMemory(id: string): void {
    this.calls.push(`reclaim ${id}`)
    this.memoryMb.delete(id.replace(/#.*/, ''))
  }

  /** Every command prints its own name and succeeds. */
  async runCommand(name: string, { command, takeOutput }: HostCommand): Promise<{ code: number; signal: null }> {
    this.calls.push(`run ${name} ${command}`)
    const output = Readable.from([Buffer.from(command)])
    takeOutput(output, Readable.from([]))
    await once(output, 'end')
    return { code: 0, signal: null }
  }

  async whileStopped(name: string, work: () => Promise<void>): Promise<undefined> {
    this.calls.push(`pause ${name}`)
    await work().finally(() => this.calls.push(`resume ${name}`))
  }

  pause(name: string): () => void {
    const pause = { name }
    this.pauses.add(pause)
    return () => this.pauses.delete(pause)
  }

  async drained(): Promise<void> {}

  setHidden(): void {}

  setRelay(): void {}

  setIdle(): void {}

  isBlocked(): boolean {
    return false
  }

  async reportSilence(): Promise<void> {}

  servedPathsOf(): string[] {
    return []
  }

  openFiles(): never {
    throw new Error('no volume')
  }

  webPortOf(): undefined {
    return undefined
  }

  async openWeb(): Promise<never> {
    throw new RpcError('P2P_RPC_NO_INSTANCE', 'Nobody answers browsers here')
  }

  runBuildProcess(): never {
    throw new Error('a simulated node does not build')
  }

  stateOf(service: string): ServiceState | undefined {
    return this.states().find(({ name }) => name === service)
  }

  states(): ServiceState[] {
    const deployed = [...this.specs].map(([name, spec]): ServiceState => {
      const { state: is, isStopped, reason } = this.#states.get(name) ?? { state: 'running', isStopped: false }
      const instances = Array.from({ length: spec.instances }, (_, i) => instance(spec, i + 1, is, reason))
      const { version, generation, kind } = spec
      const state = { name, version, generation, kind, isStopped, wanted: spec.instances, instances }
      return {
        ...state,
        origin: 'deployed',
        ...(this.busy.has(name) && { finishing: [{ id: `${name}#0`, generation, tasks: 1, calls: 0 }] }),
        ...(this.data.has(name) && { hasData: true }),
        ...(this.homes.has(name) && { homeEntry: this.homes.get(name) }),
      }
    })
    const folders = [...this.folders].map((name): ServiceState => {
      const { isStopped } = this.#states.get(name) ?? { isStopped: false }
      return {
        name,
        version: '1.0.0',
        generation: undefined,
        kind: 'process',
        origin: 'folder',
        isStopped,
        wanted: 1,
        instances: [],
      }
    })
    const system: ServiceState = {
      name: 'system',
      version: '3.0.0',
      generation: undefined,
      kind: 'inline',
      origin: 'builtin',
      isStopped: false,
      wanted: 1,
      instances: [],
    }
    return [...deployed, ...folders, system]
  }

  takeCallers(): ReadonlyMap<string, MethodCallers> {
    const taken = new Map(this.callers)
    this.callers.clear()
    return taken
  }

  async describe(): Promise<ServiceContract> {
    return { methods: [] }
  }

  stopMsMax(): number {
    return 0
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  async deploy(spec: ServiceSpec, options: { signal?: AbortSignal } = {}): Promise<void> {
    this.calls.push(`deploy ${spec.name} ${spec.version}`)
    await this.gates.get(spec.name)
    options.signal?.throwIfAborted()
    const failure = this.failures.get(spec.name)
    if (failure) throw failure
    this.specs.set(spec.name, spec)
    const isStopped = this.#stopped.has(spec.name)
    this.#become(spec.name, isStopped ? 'stopped' : 'running', isStopped)
  }

  expect(name: string): () => void {
    this.expected.add(name)
    return () => this.expected.delete(name)
  }

  async remove(name: string): Promise<void> {
    this.calls.push(`remove ${name}`)
    this.specs.delete(name)
    this.#stopped.delete(name)
    this.#states.delete(name)
    this.notify()
  }

  async retire(name: string): Promise<boolean> {
    if (!this.busy.has(name)) return false

    const spec = this.specs.get(name)
    if (spec) this.specs.set(name, { ...spec, instances: 0 })
    return true
  }

  async stop(name: string): Promise<void> {
    this.#found('stop', name)
    this.#stopped.add(name)
    this.#become(name, 'stopped', true)
  }

  async start(name: string): Promise<void> {
    this.#found('start', name)
    this.#stopped.delete(name)
    this.#become(name, 'running', false)
  }

  async restart(name: string): Promise<void> {
    this.#found('restart', name)
    this.#stopped.delete(name)
    this.#become(name, 'running', false)
  }

  /** Simulates a spontaneous state change in all instances of a service. */
  happens(name: string, state: InstanceState, reason?: string): void {
    this.#states.set(name, { state, isStopped: false, ...(reason !== undefined && { reason }) })
    this.notify()
  }

  #found(what: string, name: string): void {
    if (!this.specs.has(name) && !this.folders.has(name)) {
      throw new RpcError('P2P_SERVICE_NOT_FOUND', `No service ${name}`)
    }
    this.calls.push(`${what} ${name}`)
  }

  #become(name: string, state: InstanceState, isStopped: boolean): void {
    this.#states.set(name, { state, isStopped })
    this.notify()
  }

  notify(): void {
    for (const listener of this.#listeners) listener()
  }
}

function instance(spec: ServiceSpec, number: number, state: InstanceState, reason: string | undefined): InstanceFacts {
  return {
    id: `${spec.name}#${number}`,
    state,
    version: spec.version,
    generation: spec.generation,
    kind: spec.kind,
    pid: undefined,
    restarts: 0,
    health: 'healthy',
    reason,
    startedAtMs: 0,
    memoryBytes: undefined,
    cpuPercent: undefined,
  }
}
