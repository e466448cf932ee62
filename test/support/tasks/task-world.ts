/* Three nodes with the real queues, runners and task hosts, in simulated time. Their network, processes and database fail on request. */
import type { NodeId, NodeIdentity } from '../../../src/base/cluster/identity.ts'
import type { Member, MemberEvent } from '../../../src/base/cluster/member.ts'
import { StorageError, TransportError } from '../../../src/base/errors.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import type { TaskPlan } from '../../../src/base/services/scope.ts'
import { type Clock, delay } from '../../../src/base/time.ts'
import { MethodDispatcher } from '../../../src/service/calls/dispatch/method-dispatcher.ts'
import { sourceOfDefinition } from '../../../src/service/definition/loaded-service.ts'
import { type Caller, defineService, ServiceScopes } from '../../../src/service/index.ts'
import type { AnyMethodDefinition } from '../../../src/service/sdk/method.ts'
import { ServiceLifecycle } from '../../../src/service/service-lifecycle.ts'
import { InstanceTasks } from '../../../src/service/tasks/instance-tasks.ts'
import { NodeTasks, taskMethods } from '../../../src/tasks/index.ts'
import type { TaskStore } from '../../../src/tasks/store/task-store.ts'
import { memoryTaskDisk } from '../../../src/testing/memory-task-disk.ts'
import { SimulatedClock } from '../../../src/testing/simulated-clock.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { MemoryOutbox } from './memory-outbox.ts'

export const NODES = ['a', 'b', 'c']
export const SERVICE = 'shop-jobs'
export const DATABASE = 'shop-db'
/** The app's own database, which is not the one with the queue. */
const APP_DATABASE = 'shop-app'
/** How long gossip takes to find that a node is dead. */
const DETECTION_MS = 4_000

/** One process of the service. Its clock stops when it exits, so its handlers never go on. */
export interface WorldInstance {
  nodeId: NodeId
  clock: Clock
  isAlive: boolean
  crash(): void
}

export interface WorldOptions {
  seed: number
  methods(instance: WorldInstance): Record<string, AnyMethodDefinition>
  /** Opens the project's database. By default, SQLite in memory stands for it. */
  open?: () => Promise<TaskStore>
  /** The nodes that run the service. */
  workers?: readonly NodeId[]
}

export interface TaskOptions {
  id?: string
  key?: string
  tenant?: string
  delayMs?: number
  /** Queues it in a transaction that ends like this. */
  transaction?: 'commit' | 'rollback'
}

interface Instance extends WorldInstance {
  tasks: InstanceTasks
}

interface WorldNode {
  identity: NodeIdentity
  isAlive: boolean
  clock: Clock
  scopes: ServiceScopes
  dispatch: MethodDispatcher
  tasks: NodeTasks
  methods: Record<string, AnyMethodDefinition>
  instances: Set<Instance>
  listeners: Set<() => void>
}

export class TaskWorld {
  readonly clock = new SimulatedClock(() => this.#settled())
  readonly random: SimulatedRandom
  /** The share of messages and of writes that fail, before or after they have had their effect. */
  lossRate = 0
  /** The number of commits in the database. */
  commits = 0
  plan: TaskPlan = { taskDatabases: [{ service: DATABASE, nodeId: 'a' }] }
  readonly outbox = new MemoryOutbox()
  /** The node with the primary of the app's database. Its outbox is polled, so there is none unless a test asks for it. */
  #outboxNode: NodeId | undefined
  readonly #options: WorldOptions
  readonly #open: () => Promise<TaskStore>
  readonly #nodes = new Map<NodeId, WorldNode>()
  readonly #disks = new Map(NODES.map((nodeId) => [nodeId, memoryTaskDisk(nodeId)]))
  readonly #dead = new Set<NodeId>()
  readonly #memberListeners = new Set<(event: MemberEvent) => void>()
  /** Real work, which the simulated time waits for. */
  readonly #inFlight = new Set<Promise<unknown>>()
  #closeStore: ((reason: string) => void) | undefined

  constructor(options: WorldOptions) {
    const inMemory = memoryTaskDisk(DATABASE)
    this.#options = options
    this.#open = options.open ?? (() => inMemory.open())
    this.random = new SimulatedRandom(options.seed)
  }

  async start(): Promise<void> {
    for (const nodeId of NODES) await this.boot(nodeId)
    await this.clock.run(100)
  }

  async stop(): Promise<void> {
    await this.until(
      Promise.all([...this.#nodes.values()].filter(({ isAlive }) => isAlive).map(({ tasks }) => tasks.close())),
    )
    this.#closeStore?.('the test has ended')
  }

  get primary(): NodeId {
    return this.plan.taskDatabases?.[0]?.nodeId as NodeId
  }

  get alive(): NodeId[] {
    return NODES.filter((nodeId) => this.#nodes.get(nodeId)?.isAlive)
  }

  tasksOn(nodeId: NodeId): NodeTasks {
    return this.#node(nodeId).tasks
  }

  /** Advances the time until a promise has settled. */
  async until<Value>(promise: Promise<Value>, withinMs = 3_600_000): Promise<Value> {
    let isSettled = false
    const settled = (): void => void (isSettled = true)
    promise.then(settled, settled)
    if (!(await this.clock.runUntil(() => isSettled, withinMs))) throw new Error(`not settled within ${withinMs} ms`)
    return promise
  }

  /** Rejects if the node loses power before the task is confirmed. */
  queue(nodeId: NodeId, name: string, params: object, options: TaskOptions = {}): Promise<string> {
    const { id, key, tenant, delayMs = 0, transaction } = options
    const subject = tenant === undefined ? undefined : { tenant }
    const request = { method: `${SERVICE}/${name}`, service: SERVICE, name: id, key, subject, traceId: 'a'.repeat(32) }
    const text = JSON.stringify(params)
    if (!transaction) return this.#whileAlive(nodeId, (tasks) => tasks.queue(request, text, delayMs))

    const connection = { transaction: '1', database: this.outbox.identity }
    return this.#whileAlive(nodeId, ({ transactions }) =>
      transactions.joinTask(connection, request, text, delayMs),
    ).then(({ values, task }) => {
      if (transaction === 'commit') this.outbox.commit(values)
      return task as string
    })
  }

  /** Moves the primary of the app's database. */
  moveOutbox(nodeId: NodeId | undefined): void {
    this.#outboxNode = nodeId
    this.setPlan(this.plan)
  }

  /** Returns `service.tasks` of the service on a node. */
  client(nodeId: NodeId) {
    const asker = { service: SERVICE, subject: undefined, signal: () => new AbortController().signal }
    return {
      get: (task: string) => this.#whileAlive(nodeId, ({ finder }) => finder.get(asker, task)),
      cancel: (task: string) => this.#whileAlive(nodeId, ({ finder }) => finder.cancel(asker, task)),
      signal: (task: string, name: string, data: unknown) =>
        this.#whileAlive(nodeId, ({ finder }) => finder.signal(asker, task, name, data)),
    }
  }

  /** Starts a new instance. The old ones finish what they have. */
  async deploy(nodeId: NodeId): Promise<void> {
    const node = this.#node(nodeId)
    const old = [...node.instances]
    await this.#startInstance(node)
    for (const instance of old) void instance.tasks.finish().then(() => this.#exit(node, instance, false))
    this.#changed(node)
  }

  crash(nodeId: NodeId): void {
    for (const instance of this.#node(nodeId).instances) instance.crash()
  }

  switchOver(nodeId: NodeId): void {
    this.#closeStore?.('the server was shut down')
    this.setPlan({ taskDatabases: [{ service: DATABASE, nodeId }] })
  }

  /** Each node gets it a little later. */
  setPlan(plan: TaskPlan): void {
    this.plan = plan
    for (const node of this.#nodes.values()) node.clock.after(50 * this.random.float(), () => this.#applyPlan(node))
  }

  /** Gossip finds it dead, and the database fails over, unless it boots before that. */
  cutPower(nodeId: NodeId): void {
    const node = this.#node(nodeId)
    node.isAlive = false
    for (const instance of node.instances) instance.isAlive = false
    if (this.primary === nodeId) this.#closeStore?.('the machine has lost power')

    this.clock.after(DETECTION_MS, () => {
      if (this.#nodes.get(nodeId) !== node) return
      this.#dead.add(nodeId)
      this.#gossip()
      if (this.primary === nodeId) this.switchOver(this.alive[0] as NodeId)
      if (this.#outboxNode === nodeId) this.moveOutbox(this.alive.at(-1))
    })
  }

  async boot(nodeId: NodeId): Promise<void> {
    const identity: NodeIdentity = { cluster: 'test', nodeId, role: 'worker' }
    const node = {
      identity,
      isAlive: true,
      scopes: new ServiceScopes(),
      instances: new Set(),
      listeners: new Set(),
    } as WorldNode
    const clock = this.#clockOf(node)
    const needs = { clock, random: this.random, log: silentLogger, scopes: node.scopes }
    const disk = this.#disks.get(nodeId) as ReturnType<typeof memoryTaskDisk>
    node.clock = clock
    node.dispatch = new MethodDispatcher(needs, nodeId)

    node.tasks = new NodeTasks(
      {
        ...needs,
        membership: {
          self: () => this.#member(nodeId),
          members: () => NODES.map((each) => this.#member(each)),
          get: (each) => this.#member(each),
          onChange: (listener) => subscribe(this.#memberListeners, (event) => node.isAlive && listener(event)),
        },
        calls: { call: (...call) => this.#call(node, ...call) },
        targets: {
          find: (method) => node.dispatch.find(method),
          startAttempt: (...attempt) => node.dispatch.startAttempt(...attempt),
          instancesOf: (service) =>
            service === SERVICE ? [...node.instances].flatMap(({ tasks }) => (tasks.isOpen ? tasks : [])) : [],
          isPublic: () => false,
          has: (service) => service === SERVICE,
          onChange: (listener) => subscribe(node.listeners, listener),
        },
        disk: { exists: () => disk.exists(), open: async () => this.#unreliable(node, await disk.open()).store },
        openDatabase: () => this.#openDatabase(node),
        outboxes: {
          open: async () =>
            this.outbox.connect(() =>
              delay(clock, this.random.float()).then(() => this.#outboxNode === nodeId && !this.#isLost()),
            ),
          events: { announce: () => {}, distribute: () => {} },
        },
        announce: async () => {},
      },
      identity,
    )
    node.methods = taskMethods(node.tasks, nodeId) as never

    this.#nodes.set(nodeId, node)
    this.#dead.delete(nodeId)
    this.#applyPlan(node)
    await node.tasks.start()
    if (this.#workers.includes(nodeId)) await this.#startInstance(node)
    this.#gossip()
  }

  /** Copies the database. @returns a function that restores the copy, as a restart of the server with older data */
  async backUp(): Promise<() => Promise<void>> {
    const read = <Row>(table: string) => this.#withStore((store) => store.search<Row>(`SELECT * FROM ${table}`))
    const added = await read<never>('tasks')
    const history = await read<never>('history')
    const queue = await read<{ record: string }>('queue')

    return async () => {
      const deleted = (await read<{ id: string }>('tasks')).map(({ id }) => id)
      const nothing = { added: [], updated: [], history: [], deleted: [], queue: [] }
      await this.#withStore(async (store) => {
        await store.write({ ...nothing, deleted })
        await store.write({ ...nothing, added, history, queue: queue.map(({ record }) => record) })
      })
    }
  }

  async #withStore<Value>(work: (store: TaskStore) => Promise<Value>): Promise<Value> {
    this.#closeStore?.('the server was stopped')
    const store = await this.#open()
    return work(store).finally(() => store.close())
  }

  get #workers(): readonly NodeId[] {
    return this.#options.workers ?? NODES
  }

  #node(nodeId: NodeId): WorldNode {
    return this.#nodes.get(nodeId) as WorldNode
  }

  #member(nodeId: NodeId): Member {
    const services = this.#workers.includes(nodeId) ? [{ name: SERVICE, projectId: 'id' }] : []
    return {
      status: this.#dead.has(nodeId) ? 'dead' : 'alive',
      record: { nodeId, services, features: ['taskRuns'] },
    } as never
  }

  #gossip(): void {
    const member = { record: { services: [] } }
    for (const listener of Array.from(this.#memberListeners)) listener({ member } as unknown as MemberEvent)
  }

  #changed(node: WorldNode): void {
    if (node.isAlive) for (const listener of node.listeners) listener()
  }

  #applyPlan({ scopes }: WorldNode): void {
    const nodeId = this.#outboxNode
    const scope = {
      project: 'shop',
      id: 'id',
      services: [APP_DATABASE, DATABASE, SERVICE],
      keys: {},
      ...this.plan,
      ...(nodeId && { outboxes: [{ service: APP_DATABASE, nodeId }] }),
    }
    scopes.apply(
      {
        scopes: [scope],
        others: [],
        services: [SERVICE, APP_DATABASE].map((service) => ({ service, project: 'shop' })),
      },
      () => true,
    )
  }

  #clockOf(owner: { isAlive: boolean }): Clock {
    const { clock } = this
    return {
      nowMs: () => clock.nowMs(),
      wallMs: () => clock.wallMs(),
      after: (delayMs, fn) => clock.after(delayMs, () => owner.isAlive && fn()),
      every: (periodMs, fn) => clock.every(periodMs, () => owner.isAlive && fn()),
    }
  }

  async #startInstance(node: WorldNode): Promise<void> {
    const { nodeId } = node.identity
    const instance = { nodeId, isAlive: true, crash: () => this.#exit(node, instance, true) } as Instance
    const clock = this.#clockOf(instance)
    instance.clock = clock

    const lifecycle = new ServiceLifecycle(
      {
        clock,
        random: this.random,
        log: silentLogger,
        dispatch: node.dispatch,
        createProxy: () => ({}),
        createEvents: () => ({ publish: async () => {}, subscribe: () => () => {}, close: () => {} }),
        onChange: () => {},
      },
      SERVICE,
      { nodeId, isBuiltin: false, folder: undefined, startTimeoutMs: 1_000, stopTimeoutMs: 1_000 },
    )
    const methods = this.#options.methods(instance)
    await lifecycle.start(sourceOfDefinition(defineService({ name: SERVICE, description: '', methods })))

    // Each message between the node and the process takes a moment, and none arrives once the process has exited.
    const hop = (): Promise<void> => delay(clock, 0.1)
    instance.tasks = new InstanceTasks({
      clock: node.clock,
      ping: hop,
      host: {
        async run({ link, ...attempt }) {
          await hop()
          const save: typeof link.save = (entry) =>
            hop()
              .then(() => link.save(entry))
              .finally(hop)
          return lifecycle.tasks.run({ ...attempt, link: { ...link, save } }).finally(hop)
        },
        interrupt: (...interruption) => void hop().then(() => lifecycle.tasks.interrupt(...interruption)),
      },
    })
    node.instances.add(instance)
    this.#changed(node)
  }

  #exit(node: WorldNode, instance: Instance, isCrash: boolean): void {
    if (!instance.isAlive) return

    const isReplaced = !instance.tasks.isOpen
    instance.isAlive = false
    node.instances.delete(instance)
    instance.tasks.exited('exited with code 1', isCrash)
    this.#changed(node)
    if (!isReplaced)
      node.clock.after(
        500,
        () => node.instances.values().some(({ tasks }) => tasks.isOpen) || void this.#startInstance(node),
      )
  }

  async #whileAlive<Value>(nodeId: NodeId, work: (tasks: NodeTasks) => Promise<Value>): Promise<Value> {
    const node = this.#node(nodeId)
    const lost = Promise.withResolvers<never>()
    const watch = this.clock.every(1_000, () => node.isAlive || lost.reject(new Error(`${nodeId} has lost power`)))
    try {
      return await Promise.race([node.isAlive ? work(node.tasks) : lost.promise, lost.promise])
    } finally {
      watch.cancel()
    }
  }

  /** Passes through JSON and the method's schema. A connection that breaks may still deliver its request later. */
  async #call(from: WorldNode, ...[method, params, , target]: Parameters<Caller['call']>): Promise<unknown> {
    const to = this.#node(target as NodeId)
    const broken = new TransportError('P2P_TRANSPORT_CHANNEL_CLOSED', 'The connection was closed')
    const latencyMs = (): number => 0.2 + 3 * this.random.float() ** 4
    const text = JSON.stringify(params)

    const serve = async (): Promise<unknown> => {
      if (!to.isAlive) throw broken
      const definition = to.methods[method.slice('system/'.length)] as AnyMethodDefinition
      const checked = await definition.params?.['~standard'].validate(JSON.parse(text))
      if (checked?.issues) throw new Error(`${method}: ${JSON.stringify(checked.issues)}`)

      const caller = { kind: 'node', ...from.identity, service: 'system' }
      return JSON.parse(JSON.stringify(await definition.handler(checked?.value as never, { caller } as never)))
    }

    await delay(from.clock, latencyMs())
    if (this.#isLost()) {
      if (this.random.float() < 0.5)
        this.clock.after(300 * this.random.float() ** 2, () => void serve().catch(() => {}))
      throw broken
    }

    const answer = await this.#whileAlive(to.identity.nodeId, serve).catch((error: unknown) => {
      throw to.isAlive ? error : broken
    })
    await delay(from.clock, latencyMs())
    if (this.#isLost()) throw broken
    return answer
  }

  async #openDatabase(node: WorldNode): Promise<TaskStore> {
    await delay(node.clock, 20)
    if (this.primary !== node.identity.nodeId) throw new Error('it is not the primary')

    this.#closeStore?.('another node has taken over')
    const { store, close } = this.#unreliable(node, await this.#real(this.#open()))
    this.#closeStore = close
    return store
  }

  /** Each request takes a while, in order. A write that fails may have been committed. */
  #unreliable(node: WorldNode, real: TaskStore): { store: TaskStore; close: (reason: string) => void } {
    const closed = Promise.withResolvers<string>()
    let failure: StorageError | undefined
    let last: Promise<unknown> = Promise.resolve()

    const close = (reason: string): void => {
      if (!failure) void this.#real(real.close())
      failure ??= new StorageError('P2P_STORAGE_UNAVAILABLE', reason)
      node.clock.after(0, () => closed.resolve(reason))
    }
    const check = async (mayFail: boolean): Promise<void> => {
      await delay(node.clock, 0.3 * this.random.float())
      if (mayFail && this.#isLost()) close('the connection was lost')
      if (failure) throw failure
    }
    const request = <Value>(work: () => Promise<Value>, mayFail = false): Promise<Value> => {
      const done = last.then(async () => {
        await check(mayFail)
        const value = await this.#real(work())
        await check(mayFail)
        return value
      })
      last = done.catch(() => {})
      return done
    }

    const store: TaskStore = {
      closed: closed.promise,
      read: (...query) => request(() => real.read(...query)),
      search: (...query) => request(() => real.search(...query)),
      isIn: (parameter) => real.isIn(parameter),
      rowsOf: (...table) => real.rowsOf(...table),
      write: (changes) => request(() => real.write(changes).then(() => void this.commits++), true),
      earlierTasks: () => request(() => real.earlierTasks()),
      close: async () => close('it was closed'),
    }
    return { store, close }
  }

  #isLost(): boolean {
    return this.lossRate > 0 && this.random.float() < this.lossRate
  }

  #real<Value>(work: Promise<Value>): Promise<Value> {
    const settled: Promise<unknown> = work.catch(() => {}).then(() => this.#inFlight.delete(settled))
    this.#inFlight.add(settled)
    return work
  }

  async #settled(): Promise<void> {
    do {
      await Promise.all(this.#inFlight)
      await new Promise(setImmediate)
    } while (this.#inFlight.size > 0)
  }
}

function subscribe<Listener>(listeners: Set<Listener>, listener: Listener): () => void {
  listeners.add(listener)
  return () => listeners.delete(listener)
}
