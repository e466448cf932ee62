import { clearInterval, setInterval, setTimeout } from 'node:timers'
import { Listeners } from '../base/async/listeners.ts'
import { RpcError } from '../base/errors.ts'
import type { LogEntry, Logger } from '../base/logging/log.ts'
import type { ProjectScope } from '../base/services/scope.ts'
import { type Clock, MINUTE_MS } from '../base/time.ts'
import { systemClock } from '../platform/index.ts'
import {
  type AttemptHost,
  defineService,
  InstanceTasks,
  JOIN_TRANSACTION,
  type JoinedTransaction,
  KEEP_CALL,
  resolveService,
  type ServiceDefinition,
  serviceOf,
  ServiceScopes,
  type StandaloneCall,
  StandaloneService,
  type StandaloneServiceNeeds,
  type StandaloneTasks,
  type TaskTargets,
} from '../service/index.ts'
import { type AppConnection, NodeTasks, QUEUED_CALL, serviceMethods, storeCommitted } from '../tasks/index.ts'
import { memoryTaskDisk } from './memory-task-disk.ts'
import { SimulatedClock } from './simulated-clock.ts'
import { SimulatedRandom } from './simulated-random.ts'
import { loggerInto, principalOf, TEST_MEMBERSHIP, TEST_NODE } from './test-node.ts'
import { stubService, type Stubs } from './test-stubs.ts'
import { TestTransactions } from './test-transactions.ts'
import { UnseenFailures } from './unseen-failures.ts'
import { WatchedAttempts } from './watched-attempts.ts'

const IO_WAIT_MS_DEFAULT = 5_000
/** Real time. A node waits longer before it suspends a task whose wait a step has overtaken. */
const OVERTAKEN_MS = 50

export interface TestQueueOptions {
  clock?: Clock
  services?: Stubs
  ioWaitMs?: number
  postgres?: string | undefined
}

/** A service under test, with the lists that its test reads. */
interface TestMember {
  service: StandaloneService
  calls: StandaloneCall[]
  lines: LogEntry[]
}

/** The parameters of {@link KEEP_CALL}. */
interface QueuedCall {
  method: string
  params?: unknown
  delay_ms?: number
  id?: string
  key?: string
}

/** The parameters of {@link JOIN_TRANSACTION}. */
type Joining = { connection: AppConnection } & ({ task: unknown } | { event: { topic: string; data: string } })

/** Runs the tasks of one test's services, with a node's own queue and runner and a store in memory. */
export class TestQueue {
  readonly node: NodeTasks
  readonly failures: UnseenFailures
  readonly isClockSimulated: boolean
  readonly serviceNeeds: Pick<StandaloneServiceNeeds, 'clock' | 'onChange' | 'whenOvertaken'>
  readonly #stubs: Stubs
  readonly #scope: ProjectScope | undefined
  readonly #members = new Map<string, TestMember>()
  readonly #stopped = new Set<StandaloneService>()
  /** By `service/method`. */
  readonly #stubServices = new Map<string, StandaloneService>()
  readonly #changes = new Listeners()
  readonly #attempts: WatchedAttempts
  readonly #transactions: TestTransactions
  readonly #log: Logger
  readonly #system: StandaloneService
  readonly #releaseClock: (() => void) | undefined

  constructor(options: TestQueueOptions, scope?: ProjectScope) {
    const { clock: given = systemClock, services = {}, ioWaitMs = IO_WAIT_MS_DEFAULT } = options
    const isClockSimulated = given instanceof SimulatedClock
    this.isClockSimulated = isClockSimulated
    this.#stubs = services
    this.#scope = scope
    this.#transactions = new TestTransactions(options.postgres ?? process.env['P2P_TEST_POSTGRES'])
    this.#log = loggerInto('WARNING', (line) => this.#record(line))
    this.#attempts = new WatchedAttempts(this.#host(), { ioWaitMs, isClockSimulated })
    this.#releaseClock = isClockSimulated ? given.waitForWork(this.#attempts) : undefined

    const clock = this.#attempts.unwatched(given)
    const whenOvertaken = (suspend: () => void): void => void setTimeout(suspend, OVERTAKEN_MS)
    this.serviceNeeds = { clock, onChange: () => this.#changes.emit(), ...(isClockSimulated && { whenOvertaken }) }

    this.node = new NodeTasks(
      {
        clock,
        random: new SimulatedRandom(1),
        log: this.#log,
        membership: TEST_MEMBERSHIP,
        calls: { call: () => Promise.reject(new Error('a test has no other nodes')) },
        // The test's own clients belong to the project too, so that they share its IDs and keys.
        scopes: Object.assign(new ServiceScopes(), { of: () => scope }),
        targets: this.#targets(new InstanceTasks({ clock, host: this.#attempts })),
        disk: memoryTaskDisk(TEST_NODE.nodeId),
        openDatabase: () => Promise.reject(new Error('a test has no database')),
        announce: async () => {},
      },
      TEST_NODE,
    )
    this.failures = new UnseenFailures(this.node)
    this.#system = this.#ownService(
      defineService({ name: 'system', description: '', methods: serviceMethods(this.node) }),
    )
    void this.node.start()
  }

  add(member: TestMember): void {
    this.#members.set(member.service.name, member)
  }

  member(name: string): StandaloneService | undefined {
    return this.#members.get(name)?.service
  }

  members(): StandaloneService[] {
    return [...this.#members.values()].map(({ service }) => service)
  }

  /** Resolves when no task is working. */
  async settled(): Promise<void> {
    await this.applyCommitted()
    if (this.node.queues.disk) await this.#attempts.settled()
  }

  /** Queues and publishes what has joined the transactions that have committed. */
  async applyCommitted(): Promise<void> {
    for (const onCommit of await this.#transactions.takeCommitted()) await onCommit()
  }

  tasksOf(service: () => StandaloneService): StandaloneTasks {
    return {
      serve: (call) => {
        const method = `system/${call.method}`
        if (method === JOIN_TRANSACTION) return this.#join(service(), call)
        return method === KEEP_CALL ? this.#queue(service(), call) : this.#use(call)
      },
      applyCommitted: () => this.applyCommitted(),
      queueEvent: (event, methods) => this.#change(() => this.node.queueEvent(event, methods)),
    }
  }

  /** Stops a service. The queue closes with the last one. Idempotent. */
  async stop(service: StandaloneService): Promise<void> {
    if (service.isRunning) await this.failures.warnOf(service.name)
    await service.stop()
    this.#stopped.add(service)
    if (!this.#isClosed) return

    this.#releaseClock?.()
    this.#attempts.close()
    await Promise.all([this.#system, ...this.#stubServices.values()].map((own) => own.stop()))
    await this.node.close()
    await this.#transactions.close()
  }

  /** @throws {RpcError} P2P_RPC_NO_INSTANCE */
  requireOpen(): void {
    if (this.#isClosed)
      throw new RpcError('P2P_RPC_NO_INSTANCE', 'The services of this test have stopped, and their tasks are gone')
  }

  get #isClosed(): boolean {
    return this.#stopped.size === this.#members.size
  }

  async #join(from: StandaloneService, call: StandaloneCall): Promise<JoinedTransaction> {
    const joining = call.params as Joining
    const { subject, traceId, hops = 0 } = call.request
    if ('event' in joining) {
      const { topic, data } = joining.event
      const publish = (): Promise<void> => from.publishCommitted(topic, JSON.parse(data), { subject, traceId, hops })
      return this.#transactions.join(joining.connection, publish)
    }

    const { newTasks } = this.node
    const { method, params, delay_ms: delayMs, id: name, key } = QUEUED_CALL.parse(joining.task)
    const request = { method, service: from.name, name, key, subject, traceId }
    const task = newTasks.make(request, JSON.stringify(params), delayMs)
    const store = async (): Promise<object> => {
      await storeCommitted({ store: (tasks) => newTasks.store(from.name, tasks) }, [task])
      return { task: task.id }
    }

    const queue = (): Promise<unknown> => this.#queue(from, { ...call, params: joining.task }, store)
    return { ...(await this.#transactions.join(joining.connection, queue)), task: task.id }
  }

  /** @param store set for a task that has been made already */
  #queue(from: StandaloneService, call: StandaloneCall, store?: () => Promise<object>): Promise<unknown> {
    const { method: written, params = {}, delay_ms: delayMs = 0, ...names } = call.params as QueuedCall
    const { caller, subject } = call.request
    const name = {
      service: resolveService(this.#scope, serviceOf(written)),
      method: written.slice(written.indexOf('/') + 1),
    }

    // Only services can queue tasks, so one does it for a user of the test.
    const forUser = caller.kind === 'person' && {
      caller: principalOf('test'),
      subject: subject ?? { user: caller.name },
    }

    const later = { delayMs, ...names }
    if (name.service !== from.name)
      this.#members.get(from.name)?.calls.push({ ...name, params, target: undefined, request: call.request, later })

    return this.#change(async () => {
      if (!this.#members.has(name.service)) await this.#startStub(name)

      const queued = await (store?.() ?? this.#system.serve({ ...call, request: { ...call.request, ...forUser } }))
      Object.assign(later, queued)
      return queued
    })
  }

  async #use(call: StandaloneCall): Promise<unknown> {
    await this.applyCommitted()

    const { action } = call.params as { action: string }
    if (action === 'signal' || action === 'cancel') return this.#change(() => this.#system.serve(call))
    this.requireOpen()
    if (action !== 'result') return this.#system.serve(call)

    // The timer that wakes a sleeping task does not keep the process alive, but waiting for its result must.
    const keepAlive = this.isClockSimulated ? undefined : setInterval(() => {}, MINUTE_MS)
    return this.#attempts.whileWaiting(() => this.#system.serve(call)).finally(() => clearInterval(keepAlive))
  }

  async #change<Result>(change: () => Promise<Result>): Promise<Result> {
    this.requireOpen()
    return this.#attempts.withEffects(change)
  }

  #startStub(name: Pick<StandaloneCall, 'service' | 'method'>): Promise<void> {
    const method = `${name.service}/${name.method}`
    const stub = this.#stubServices.get(method) ?? this.#ownService(stubService(this.#stubs, name))
    this.#stubServices.set(method, stub)
    return stub.start()
  }

  #ownService(definition: ServiceDefinition): StandaloneService {
    const unused = { answer: () => undefined, onPublished: async () => {} }
    return new StandaloneService(
      definition,
      { ...this.serviceNeeds, ...unused, random: new SimulatedRandom(1), log: this.#log },
      { identity: TEST_NODE, nameOfClass: '', config: {}, secrets: {}, dataDirectory: '', isBuiltin: true },
    )
  }

  #runnerOf(method: string): StandaloneService | undefined {
    return this.member(serviceOf(method)) ?? this.#stubServices.get(method)
  }

  #host(): AttemptHost {
    return {
      run: async (attempt) => {
        const end = await this.#runnerOf(attempt.method)?.attempts.run(attempt)
        await this.applyCommitted().catch((error: unknown) =>
          this.#log.error('Failed to apply a transaction', { error }),
        )
        return end ?? { type: 'returned' }
      },
      interrupt: (...interruption) => {
        for (const { attempts } of [...this.members(), ...this.#stubServices.values()])
          attempts.interrupt(...interruption)
      },
    }
  }

  /** @param instance stands for all services, because they share a process */
  #targets(instance: InstanceTasks): TaskTargets {
    return {
      find: (method) => this.#runnerOf(method)?.methods.find(method),
      startAttempt: (call, ...rest) => this.#runnerOf(call.name)?.methods.startAttempt(call, ...rest),
      instancesOf: (service) => (this.member(service)?.isRunning === false ? [] : [instance]),
      // With one node, only the dispatcher's check of each attempt matters.
      isPublic: () => true,
      has: () => true,
      onChange: (listener) => this.#changes.add(listener),
    }
  }

  /** A line about a task goes to the service that runs it. One about a stub's task goes to all. */
  #record(line: LogEntry): void {
    const owner = this.#members.get(serviceOf(String(line.fields['method'])))
    for (const { lines } of owner ? [owner] : this.#members.values()) lines.push(line)
  }
}
