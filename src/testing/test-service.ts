import { mkdtempSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Principal } from '../base/cluster/identity.ts'
import type { LogEntry } from '../base/logging/log.ts'
import type { ProjectScope } from '../base/services/scope.ts'
import type { Clock } from '../base/time.ts'
import {
  type StandaloneCall,
  StandaloneService,
  type RunClass,
  type ServiceMetricsSnapshot,
  undescribedValues,
} from '../service/index.ts'
import type { BaseService, ServiceClient, ServiceDefinition, ServiceProxy } from '../service/sdk/index.ts'
import { SimulatedRandom } from './simulated-random.ts'
import { loggerInto, principalOf, TEST_NODE } from './test-node.ts'
import { TestQueue } from './test-queue.ts'
import { stubOf, type Stubs } from './test-stubs.ts'
import { type TestTasks, testTasksOf } from './test-tasks.ts'

/** Result of `defineService`, or a class that extends `BaseService`. */
export type TestableService = ServiceDefinition | (new (serviceName: string, proxyClient?: ServiceProxy) => BaseService)

export interface TestServiceOptions {
  /** Value of `service.config`. It must be JSON, as in a real deployment. */
  config?: Readonly<Record<string, unknown>>
  /** Value of `service.secrets`. */
  secrets?: Readonly<Record<string, string>>
  /** Value of `service.dataDirectory`. @default an empty temporary directory, removed when the service stops */
  dataDirectory?: string
  /** Stubs for the other services that can be called, by the name that the code uses and then by method. */
  services?: Stubs
  /** Clock for tasks, deadlines, limits and metrics, for instance a `SimulatedClock` that a test advances. @default the machine's clock */
  clock?: Clock
  /** How long, in real time, a `SimulatedClock` stands still for a task that neither ends nor saves a step. @default 5000 */
  ioWaitMs?: number
  /** The URL of the PostgreSQL whose transactions the service passes as `transaction`. @default the one that `p2p test` provides */
  postgres?: string | undefined
  /** Service name for a class that has no SERVICE_NAME. @default `service` */
  name?: string
}

/** A service under test, with a record of its activity. Its functions can be destructured: `const { client, metrics } = …`. */
export interface TestService<Source> {
  /** Calls the service as another service on the same node: `await greeter.client.greet({ name: 'Ada' })`. */
  readonly client: ServiceClient<Source>
  /** Returns a client for a different caller, such as a user with a role. A string is a service's key, as in `callers`. */
  readonly as: (caller: Principal | string) => ServiceClient<Source>
  /** Returns the service's HTTP base URL, without a trailing slash: `await fetch(`${await url()}/greet`)`. Valid until the service stops. */
  readonly url: () => Promise<string>
  /** The calls that the service made to other services, in order. One that it queued as a task has `later`. */
  readonly calls: readonly StandaloneCall[]
  /** Reads and controls the tasks of the service. */
  readonly tasks: TestTasks
  /** The events that the service published, in order. */
  readonly published: readonly { topic: string; data: unknown }[]
  /** The lines that the service logged, in order, with secrets redacted as on a node. */
  readonly lines: readonly LogEntry[]
  /** Metrics of the service. */
  readonly metrics: () => ServiceMetricsSnapshot
  /** Returns the health that the service last reported with `reportHealth`. */
  readonly health: () => { health: 'healthy' | 'failing' | undefined; reason: string | undefined }
  /** Publishes an event on behalf of the service named in `from`. The `subscribe` handlers start at once. Resolves when the methods with `on` have run. */
  readonly publish: (topic: string, data?: unknown, from?: string) => Promise<void>
  /**
   * Updates the running service's config or secrets, as with `"reload": "signal"`. Omitted values are unchanged. @throws any error from the
   * service's `reconfigure`
   */
  readonly reconfigure: (settings: Pick<TestServiceOptions, 'config' | 'secrets'>) => Promise<void>
  /** Stops the service gracefully: rejects new calls, finishes running ones and calls `cleanup`. */
  readonly stop: () => Promise<void>
}

/** The test context, such as the one from `node:test`. */
export interface TestHooks {
  after(fn: () => Promise<void>): unknown
}

/** Connects a service under test to its queue and its siblings. */
export interface TestLink {
  queue: TestQueue
  project?: { key: string; scope: ProjectScope }
}

const NEIGHBOUR = principalOf('test')
const TRACE_ID = '0123456789abcdef0123456789abcdef'

/**
 * Runs a service in a test, without a node, process or port. It behaves as on a node: schemas are validated, defaults are applied, access
 * rules, deadlines and limits are enforced, and callers get the same errors. The service stops after the test.
 * @param t the test context, such as the one from `node:test`; if undefined, the caller must stop the service
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if `source` is not a service, or P2P_SERVICE_START_FAILED if `initialize` fails (see `cause`)
 * @example
 * ```ts
 * const greeter = await startTestService(t, Run, { services: { system: { get_system_info: () => ({ hostname: 'rack-7' }) } } })
 * assert.deepEqual(await greeter.client.greet({ name: 'Ada' }), { greeting: 'Hello Ada', from: 'rack-7' })
 * ```
 */
export async function startTestService<Source extends TestableService>(
  t: TestHooks | undefined,
  source: Source,
  options: TestServiceOptions = {},
): Promise<TestService<Source>> {
  const queue = new TestQueue(options)
  const { service, tested } = createTestService(t, source, options, { queue })
  await service.start()
  await queue.settled()
  warnOfUndescribedValues(service)
  return tested
}

export function warnOfUndescribedValues(service: StandaloneService): void {
  for (const warning of undescribedValues(service.describe().methods))
    process.emitWarning(`${service.name}/${warning}`, { type: 'p2p-core' })
}

/** Prepares a service for a test, without starting it. */
export function createTestService<Source extends TestableService>(
  t: TestHooks | undefined,
  source: Source,
  options: TestServiceOptions,
  { queue, project }: TestLink,
): { service: StandaloneService; tested: TestService<Source> } {
  const {
    config = {},
    secrets = {},
    dataDirectory = mkdtempSync(join(tmpdir(), 'p2p-test-')),
    services = {},
    name = 'service',
  } = options
  let settings = { config, secrets }
  const calls: StandaloneCall[] = []
  const published: { topic: string; data: unknown }[] = []
  const lines: LogEntry[] = []
  const service: StandaloneService = new StandaloneService(
    source as ServiceDefinition | RunClass,
    {
      ...queue.serviceNeeds,
      random: new SimulatedRandom(1),
      log: loggerInto('DEBUG', (line) => lines.push(line)),
      tasks: queue.tasksOf(() => service),
      answer(call) {
        calls.push(call)
        const sibling = queue.member(call.service)
        return sibling ? sibling.serve(call) : stubOf(services, call)(call.params, call)
      },
      onPublished(topic, data) {
        published.push({ topic, data })
        const siblings = queue.members().filter((member) => member !== service)
        return Promise.all(siblings.map((sibling) => sibling.hear(service.name, topic, data)))
      },
    },
    { identity: TEST_NODE, nameOfClass: name, project, config, secrets, dataDirectory },
  )
  const stop = async (): Promise<void> => {
    await queue.stop(service)
    if (options.dataDirectory === undefined) await rm(dataDirectory, { recursive: true, force: true, maxRetries: 5 })
  }
  t?.after(stop)
  queue.add({ service, calls, lines })

  const as = (caller: Principal | string) => {
    const principal = typeof caller === 'string' ? principalOf(caller) : caller
    return service.clientOf(principal) as unknown as ServiceClient<Source>
  }
  const tested: TestService<Source> = {
    client: as(NEIGHBOUR),
    as,
    url: async () => service.listen(),
    calls,
    tasks: testTasksOf(queue, service),
    published,
    lines,
    metrics: () => service.metrics(),
    health() {
      const { health, healthReason } = service.describe()
      return { health, reason: healthReason }
    },
    publish: (topic, data, from = 'test') => service.deliverEvent(from, topic, data, TRACE_ID),
    async reconfigure(changed) {
      const next = { ...settings, ...changed }
      await service.reconfigure(next)
      settings = next
    },
    stop,
  }
  return { service, tested }
}
