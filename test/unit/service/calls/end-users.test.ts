/* Several end users call generated services at once. Each user is a marker, which must never turn up in the work of another. */
import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { PARTS_DIRECTORY } from '../../../../scripts/parts.ts'
import type { Principal } from '../../../../src/base/cluster/identity.ts'
import { type Logger, silentLogger } from '../../../../src/base/logging/log.ts'
import { createCache } from '../../../../src/cache/index.ts'
import { currentTraceId } from '../../../../src/service/index.ts'
import {
  defineService,
  method,
  type ServiceDefinition,
  type ServiceRuntime,
} from '../../../../src/service/sdk/index.ts'
import { type NodeTasks, serviceMethods } from '../../../../src/tasks/index.ts'
import type { TaskRequest } from '../../../../src/tasks/task.ts'
import { isLeftOut } from '../../../e2e/support/left-out.ts'
import { fc } from '../../../support/fast-check.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { until } from '../../../support/until.ts'
import { startNode, type TestNode, turn } from '../support/node.ts'

const skip = isLeftOut('p-queue') || isLeftOut('dataloader')
const load = createRequire(join(PARTS_DIRECTORY, 'package.json'))

type Work = () => Promise<unknown>
/** Runs work for whoever asks, as the libraries do that a service shares between its calls. */
type Carrier = (work: Work) => Promise<unknown>

const CARRIERS = {
  none: (): Carrier => (work) => work(),
  timer: (): Carrier => (work) => new Promise((resolve) => setTimeout(() => resolve(work()), 0)),

  queue(): Carrier {
    const queue = new (load('p-queue').default)({ concurrency: 1 })
    return (work) => queue.add(work)
  },

  batcher(): Carrier {
    const loader = new (load('dataloader'))((batch: Work[]) => Promise.all(batch.map((work) => work())))
    return (work) => loader.load(work)
  },

  /** The first call to emit runs the listeners of all the calls that are waiting. */
  emitter(): Carrier {
    const emitter = new EventEmitter().setMaxListeners(0)
    return (work) =>
      new Promise((resolve) => {
        emitter.once('ready', () => resolve(work()))
        setImmediate(() => emitter.emit('ready'))
      })
  },
}

const ACTION = fc.constantFrom('call', 'stream', 'later', 'publish for subscribe', 'publish for on')

/** What one service does in each of its handlers, before it passes on to the next service. */
const STEP = fc.record({
  cache: fc.constantFrom('none', 'none', 'own', 'shared'),
  carrier: fc.constantFrom(...(Object.keys(CARRIERS) as (keyof typeof CARRIERS)[])),
  /** Its handlers take these in turn, so that calls, tasks and events meet in the next service's carrier. */
  actions: fc.array(ACTION, { minLength: 1, maxLength: 3 }),
  /** `kept` is the `service` of an earlier handler that has ended, and `outlives` does not wait for its work. */
  style: fc.constantFrom('awaits', 'awaits', 'awaits', 'outlives', 'kept'),
  /** For how many turns the handler stays open afterwards, so that its context is there to be borrowed. */
  lingers: fc.nat(3),
})
type Step = typeof STEP extends fc.Arbitrary<infer Value> ? Value : never

const VISIT = fc.record({
  user: fc.constantFrom('user-ada', 'user-bo', 'user-cy', undefined),
  /** A user calls in person, or through one of two front ends. */
  through: fc.constantFrom('person', 'front-a', 'front-b'),
  startsAfter: fc.nat(4),
})
type Visit = typeof VISIT extends fc.Arbitrary<infer Value> ? Value : never

/** The parameters say whom the sender worked for. Those of a cached method leave that out, so that they are the same for every user. */
interface Sent {
  sender?: { user: string | null; style: Step['style'] }
}

interface Handled {
  user: string | undefined
  traceId: string
  service: ServiceRuntime
}

class World {
  readonly faults: string[] = []
  /** The number of tasks, events and background jobs that have not finished. */
  pending = 0
  node!: TestNode
  readonly #steps: readonly Step[]
  #passedCount = 0

  constructor(steps: readonly Step[]) {
    this.#steps = steps
  }

  async start(): Promise<void> {
    const clock = new ManualClock()
    const cache = createCache({ clock, log: silentLogger }, {})
    const services = [this.#system(), ...this.#steps.map((step, index) => this.#service(step, index))]
    this.node = await startNode({ clock, cache, services, log: this.#logger() })
  }

  /** Checks that a line has the trace of the handler that logged it. */
  #logger(): Logger {
    const logger: Logger = {
      ...silentLogger,
      info: (message, fields) => {
        const traceId = currentTraceId()
        if (message === 'Working' && traceId !== undefined && traceId !== fields?.['own'])
          this.faults.push('A log line is in the trace of another call')
      },
      child: () => logger,
    }
    return logger
  }

  /** Has the real `keep_call`, and runs each task once, without storing it. */
  #system(): ServiceDefinition {
    const queue = async ({ method: name, service, ...cause }: TaskRequest, text: string): Promise<string> => {
      const params = JSON.parse(text)
      const caller: Principal = { kind: 'node', nodeId: 'n1', role: 'worker', service }
      this.#inBackground(turn().then(() => this.node.manager.call(name, params, { ...cause, caller, deadlineMs: 9e4 })))
      return 'n1:1'
    }

    const { keep_call } = serviceMethods({ queue } as unknown as NodeTasks)
    return defineService({ name: 'system', description: '', methods: { keep_call } })
  }

  #service(step: Step, index: number): ServiceDefinition {
    const carry = CARRIERS[step.carrier]()
    let kept: ServiceRuntime | undefined

    const handle = async ({ sender }: Sent, { user, traceId, service: own }: Handled): Promise<unknown> => {
      if (sender) this.#checkSubject(sender, user)

      const service = (step.style === 'kept' && kept) || own
      const style = step.style === 'kept' && service === own ? 'awaits' : step.style
      const work = carry(() => {
        service.logger.info('Working', { own: traceId })
        return this.#passOn(service, index, { user: user ?? null, style })
      })

      if (style === 'outlives') this.#inBackground(work)
      const result = style === 'outlives' ? null : await work
      for (let turns = 0; turns < step.lingers; turns++) await turn()

      return { user, result }
    }

    /** Keeps the `service` of a call that ends before the users arrive. */
    const warm = method({
      description: '',
      public: true,
      handler: (_, { service }) => void (kept = service),
    })

    const options = { description: '', public: true, requiredRole: 'viewer' } as const
    const cached = step.cache !== 'none' && { cacheTtlMs: 60_000, sharedCache: step.cache === 'shared' }
    return defineService({
      name: `s${index}`,
      description: '',
      initialize: ({ events }) => {
        events.subscribe(`s${index}.subscribe`, async (sent, { subject, traceId, service }) => {
          await handle(sent as Sent, { user: subject?.user, traceId, service })
          this.pending--
        })
      },
      methods: {
        warm,
        get: method({
          ...options,
          ...cached,
          async handler(sent, { caller, subject, traceId, service }) {
            const result = await handle(sent as Sent, { user: subject?.user, traceId, service })
            return { result, caller: caller.kind === 'node' ? caller.service : caller.kind }
          },
        }),
        task: method({
          ...options,
          on: `s${index}.on`,
          handler: async (sent, { subject, traceId, service }) => {
            await handle(sent as Sent, { user: subject?.user, traceId, service })
            this.pending--
          },
        }),
        items: method({
          ...options,
          stream: true,
          async *handler(sent, { subject, traceId, service }) {
            yield 'first'
            yield await handle(sent as Sent, { user: subject?.user, traceId, service })
          },
        }),
      },
    })
  }

  async #passOn({ proxy, events }: ServiceRuntime, index: number, sender: Sent['sender']): Promise<unknown> {
    const next = this.#steps[index + 1]
    if (!next) return null

    const name = `s${index + 1}`
    const { actions } = this.#steps[index] as Step
    const action = actions[this.#passedCount++ % actions.length]
    if (action === 'call') return proxy[name].get(next.cache === 'none' ? { sender } : {})
    if (action === 'stream') return Readable.from(await proxy[name].items({ sender })).toArray()

    this.pending++
    if (action === 'later') return proxy[name].later.task({ sender })
    return events.publish(`${name}.${action === 'publish for on' ? 'on' : 'subscribe'}`, { sender })
  }

  /** A handler that waits for its work passes its user on. Work after a call's end has no user, and none ever has another user. */
  #checkSubject({ user, style }: NonNullable<Sent['sender']>, received: string | undefined): void {
    const own = user ?? undefined
    const allowed: unknown[] = { awaits: [own], outlives: [own, undefined], kept: [undefined] }[style]
    if (!allowed.includes(received)) this.faults.push(`Work for ${own} (${style}) ran as ${received}`)
  }

  #inBackground(work: Promise<unknown>): void {
    this.pending++
    work.then(
      () => this.pending--,
      (error: unknown) => this.faults.push(String(error)),
    )
  }

  call(
    name: string,
    { user, through }: { user: string | undefined; through: string },
    number: number,
  ): Promise<unknown> {
    const isPerson = through === 'person' && user !== undefined
    const caller: Principal = isPerson
      ? { kind: 'person', name: user, role: 'admin' }
      : { kind: 'node', nodeId: 'n1', role: 'worker', service: through }
    const subject = isPerson || user === undefined ? undefined : { user }
    const traceId = String(number).padStart(32, 'a')

    return this.node.manager.call(name, {}, { caller, subject, traceId, deadlineMs: 90_000 })
  }
}

async function checkVisits(steps: readonly Step[], visits: readonly Visit[]): Promise<void> {
  const world = new World(steps)
  await world.start()
  for (const index of steps.keys()) await world.call(`s${index}/warm`, { user: 'user-old', through: 'person' }, 99)

  const visit = async ({ startsAfter, user, through }: Visit, number: number): Promise<void> => {
    for (let turns = 0; turns < startsAfter; turns++) await turn()
    const response = (await world.call('s0/get', { user, through }, number)) as { caller: string }

    const isShared = steps[0]?.cache === 'shared'
    const markers = new Set(JSON.stringify(response).match(/user-\w+/g))
    assert.deepEqual([...markers], isShared || user === undefined ? [] : [user])
    assert.equal(response.caller, isShared ? 'anonymous' : through)
  }

  try {
    await Promise.all(visits.map(visit))
    await until(() => world.pending === 0 || world.faults.length > 0)
    assert.deepEqual(world.faults, [])
  } finally {
    await world.node.manager.stop()
  }
}

test('no response, call, task, event or log line of one end user belongs to another', { skip }, async () => {
  const steps = fc.array(STEP, { minLength: 2, maxLength: 4 })
  const visits = fc.array(VISIT, { minLength: 3, maxLength: 8 })
  await fc.assert(fc.asyncProperty(steps, visits, checkVisits), { numRuns: 200 })
})
