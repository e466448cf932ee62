/*
 * Deploys changes to a method that gets events or tasks. The generated test publishes events throughout the rollouts: each must be handled, and
 * a change that has no safe order must be refused before anything changes.
 */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { DeployPlan } from '../../../../src/deploy/contract/deployment.ts'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import { type MethodDescriptor, namesOf, OWN_TASK } from '../../../../src/service/index.ts'
import type { UnfinishedTasks } from '../../../../src/tasks/contract/unfinished-tasks.ts'
import { fc } from '../../../support/fast-check.ts'
import { Shop } from './shop-file.ts'

const PUBLISHER = 'shop-billing'
const SUBSCRIBER = 'shop-accounts'
const TICK_MS = 500

/** One commit of both services. */
interface Commit {
  /** The fields of the events that the publisher sends. Without them, its code stays as it is. */
  sent?: string[]
  /** The subscriber's method. A field that ends with `?` is optional. */
  fields: string[]
  name?: string
  formerNames?: string[]
  handlesEvents?: false
}

interface StoredTask {
  id: string
  method: string
  fields: string[]
  dueAtMs: number
  isDead?: true
}

function descriptorOf({ fields, name = 'receipt', formerNames, handlesEvents }: Commit): MethodDescriptor {
  const properties = Object.fromEntries(fields.map((field) => [field.replace('?', ''), { type: 'number' }]))
  const params = { type: 'object', properties, required: fields.filter((field) => !field.endsWith('?')) }
  return {
    ...({ isPublic: false, timeoutMs: 1_000, cacheTtlMs: 0, requiredRole: 'operator' } as const),
    service: SUBSCRIBER,
    name,
    description: '',
    params,
    result: { type: 'string' },
    ...(formerNames && { formerNames }),
    ...(handlesEvents !== false && { topics: ['invoice.paid'] }),
  }
}

class EventShop extends Shop {
  tasks: StoredTask[] = []
  areTasksKnown = true
  handled = 0
  readonly #commits = new Map<string, Commit>()
  #publisherBundle = ''
  #published = 0

  async startWith(first: Commit, startMs: Record<string, number> = {}): Promise<void> {
    const { cluster } = this
    cluster.tasks = { unfinishedFor: async (method) => this.#unfinished(method), countIn: async () => 0 }
    cluster.onHost = (_, host) => {
      const deploy = host.deploy.bind(host)
      host.deploy = async (spec, options) => {
        await new Promise<void>((resolve) => cluster.clock.after(startMs[spec.name] ?? 0, resolve))
        await deploy(spec, options)
      }
    }
    await cluster.startCoordinator()
    for (const nodeId of ['w1', 'w2']) await cluster.startWorker(nodeId)
    await this.succeeds(this.revision(first))
  }

  revision(commit: Commit, more: Partial<ProjectRequest> = {}): ProjectRequest {
    const version = `${this.#commits.size + 1}.0.0`
    this.#commits.set(version, commit)
    if (commit.sent)
      this.#publisherBundle = this.cluster.upload(PUBLISHER, version, { contract: () => ({ methods: [] }) })

    const contract = () => ({ methods: [descriptorOf(commit)] })
    const bundles = {
      [SUBSCRIBER]: this.cluster.upload(SUBSCRIBER, version, { contract }),
      [PUBLISHER]: this.#publisherBundle,
    }
    const services = Object.entries(bundles).map(([service, artifact]) => ({
      service,
      request: { artifact, count: 2, healthyMs: 1_000, placement: { labels: { role: 'worker' } } },
    }))
    return { project: 'shop', services, isComplete: true, rights: 'admin', ...more }
  }

  rollback(): ProjectRequest {
    return this.leader.projects.rollbackRequest({ project: 'shop', rights: 'admin', actor: 'user' })
  }

  async planOf(request: ProjectRequest): Promise<DeployPlan> {
    const { services } = await this.cluster.awaited(this.leader.projects.plan(request))
    return services.find(({ service }) => service === SUBSCRIBER) ?? assert.fail()
  }

  async refusalsOf(request: ProjectRequest): Promise<string> {
    return (await this.planOf(request)).refusals.map(({ message }) => message).join('\n')
  }

  async succeeds(request: ProjectRequest): Promise<void> {
    const id = await this.send(request)
    assert.equal(await this.ended(id), 'succeeded', this.leader.operations.get(id ?? 0)?.message ?? '')
  }

  /** Has the nodes report a use of a service's method. */
  async report(service: string, method: string, caller: string): Promise<void> {
    for (const { host } of this.cluster.workers.values()) host.callers.set(service, { [method]: [caller] })
    await this.cluster.pass(61_000)
  }

  store(count: number, more: Partial<StoredTask> = {}): void {
    for (let left = count; left > 0; left--) {
      const task = { method: 'receipt', fields: ['cents'], dueAtMs: this.cluster.clock.wallMs(), ...more }
      this.tasks.push({ id: `w1:${++this.#published}`, ...task })
    }
  }

  /** Publishes from every instance, and runs each event `lagMs` later. A rejected event is retried. @returns a function that stops publishing */
  flow(lagMs: number): () => void {
    const { clock } = this.cluster
    let isPublishing = true
    clock.every(TICK_MS, () => {
      for (const { sent = [] } of isPublishing ? this.#running(PUBLISHER) : [])
        this.store(1, { fields: sent, dueAtMs: clock.wallMs() + lagMs })

      const methods = this.#running(SUBSCRIBER).map(descriptorOf)
      const left = this.tasks.filter(({ method, fields, dueAtMs }, index) => {
        const target = methods[index % methods.length]
        if (!target || dueAtMs > clock.wallMs() || !namesOf(target).includes(method)) return true
        const { required } = target.params as { required: string[] }
        return !required.every((field) => fields.includes(field))
      })
      this.handled += this.tasks.length - left.length
      this.tasks = left
    })
    return () => void (isPublishing = false)
  }

  #running(service: string): Commit[] {
    return this.specs().flatMap(({ name, version }) => (name === service ? (this.#commits.get(version) ?? []) : []))
  }

  #unfinished(fullName: string): UnfinishedTasks | undefined {
    const own = this.tasks.filter(({ method }) => `${SUBSCRIBER}/${method}` === fullName)
    const listed = own.filter(({ isDead }) => !isDead)
    return this.areTasksKnown
      ? { count: own.length, deadLettered: own.length - listed.length, listed, isComplete: true }
      : undefined
  }
}

async function startShop(t: TestContext, first: Commit): Promise<EventShop> {
  const shop = new EventShop()
  t.after(() => shop.cluster.stop())
  await shop.startWith(first)
  return shop
}

const CENTS: Commit = { sent: ['cents'], fields: ['cents'] }
const WITH_TAX: Commit = { sent: ['cents', 'tax'], fields: ['cents', 'tax'] }
const TASK: Commit = { ...CENTS, handlesEvents: false }

const CHANGES = {
  'a new field': { from: CENTS, to: WITH_TAX, isSafe: true },
  'a dropped field': { from: WITH_TAX, to: CENTS, isSafe: true },
  'a renamed field, with both forms': {
    from: CENTS,
    to: { sent: ['amount'], fields: ['cents?', 'amount?'] },
    isSafe: true,
  },
  'a renamed method with a new field': {
    from: CENTS,
    to: { ...WITH_TAX, name: 'mail', formerNames: ['receipt'] },
    isSafe: true,
  },
  'a renamed field': { from: CENTS, to: { sent: ['amount'], fields: ['amount'] }, isSafe: false },
  'a renamed method': { from: CENTS, to: { ...CENTS, name: 'mail' }, isSafe: false },
  'a field that nobody sends': { from: CENTS, to: { fields: ['cents', 'tax'] }, isSafe: false },
} satisfies Record<string, { from: Commit; to: Commit; isSafe: boolean }>

const START_MS = fc.constantFrom(0, 500, 4_000)
const TIMING = fc.record({
  startMs: fc.record({ [PUBLISHER]: START_MS, [SUBSCRIBER]: START_MS }),
  lagMs: fc.constantFrom(0, 3_000, 30_000),
  isPublisherSeen: fc.boolean(),
})

for (const [name, { from, to, isSafe }] of Object.entries(CHANGES)) {
  test(`${name} is ${isSafe ? 'deployed' : 'refused'}, and every event is handled`, async () => {
    const property = fc.asyncProperty(TIMING, async ({ startMs, lagMs, isPublisherSeen }) => {
      const shop = new EventShop()
      try {
        await shop.startWith(from, startMs)
        if (isPublisherSeen) await shop.report(PUBLISHER, `${SUBSCRIBER}/receipt`, PUBLISHER)
        const stopPublishing = shop.flow(lagMs)
        await shop.cluster.pass(5_000)

        if (isSafe) await shop.succeeds(shop.revision(to))
        else await assert.rejects(shop.send(shop.revision(to)), /receipt: .*, but it handles events of invoice\.paid/)

        stopPublishing()
        await shop.cluster.pass(lagMs + 2_000)
        assert.deepEqual(shop.tasks, [])
        assert.ok(shop.handled > 0)
      } finally {
        await shop.cluster.stop()
      }
    })
    await fc.assert(property, { numRuns: isSafe ? 4 : 2, endOnFailure: true })
  })
}

test('a subscriber that needs more is refused if a publisher that was seen does not change', async (t) => {
  const shop = await startShop(t, CENTS)
  await shop.report(SUBSCRIBER, `${SUBSCRIBER}/receipt`, SUBSCRIBER)

  assert.match(await shop.refusalsOf(shop.revision(WITH_TAX)), /from shop-accounts, whose code does not change/)
})

test('a subscriber stays as it is while earlier events are not done', async (t) => {
  const shop = await startShop(t, CENTS)
  shop.store(2)

  const id = await shop.send(shop.revision(WITH_TAX))

  assert.equal(await shop.ended(id), 'failed')
  assert.match(JSON.stringify(shop.leader.operations.get(id ?? 0)), /has not finished 2 earlier tasks of receipt/)
  assert.ok(shop.specs().every(({ name, version }) => version === (name === PUBLISHER ? '2.0.0' : '1.0.0')))
})

test('dead-lettered and sleeping events refuse a subscriber that needs more', async (t) => {
  const shop = await startShop(t, CENTS)

  for (const state of [{ isDead: true } as const, { dueAtMs: shop.cluster.clock.wallMs() + 86_400_000 }]) {
    shop.tasks = []
    shop.store(1, state)
    assert.match(await shop.refusalsOf(shop.revision(WITH_TAX)), /tasks still wait for it \(1 unfinished\)/)
  }
})

test('a subscription can be removed, and its method is not called unused', async (t) => {
  const shop = await startShop(t, CENTS)

  const { refusals, warnings } = await shop.planOf(shop.revision({ fields: [], name: 'other', handlesEvents: false }))

  assert.deepEqual(refusals, [])
  assert.match(warnings.join('\n'), /^receipt: the method was removed; it handles events of invoice\.paid/)
  assert.doesNotMatch(warnings.join('\n'), /not been called/)
})

test('stored tasks refuse a rename, unless it keeps the former name or is forced', async (t) => {
  const shop = await startShop(t, TASK)
  const renamed = { ...TASK, name: 'mail' }
  assert.equal(await shop.refusalsOf(shop.revision(renamed)), '')

  shop.store(3)
  await assert.rejects(
    shop.send(shop.revision(renamed)),
    /tasks still wait for it \(3 unfinished\).*formerNames.*--force/,
  )
  assert.equal(await shop.refusalsOf(shop.revision(renamed, { force: true })), '')

  await shop.succeeds(shop.revision({ ...renamed, formerNames: ['receipt'] }))
  assert.match(
    await shop.refusalsOf(shop.revision(renamed)),
    /^receipt: the former name was removed, but tasks still wait/,
  )
  const narrowed = { ...renamed, formerNames: ['receipt'], fields: ['cents', 'tax'] }
  assert.match(await shop.refusalsOf(shop.revision(narrowed)), /^mail: params\.tax is now required.*\(3 unfinished\)/)
})

test('a recent task counts as use, and an unknown number of tasks is not zero', async (t) => {
  const shop = await startShop(t, TASK)
  const narrowed = { ...TASK, fields: ['cents', 'tax'] }

  shop.areTasksKnown = false
  assert.match(await shop.refusalsOf(shop.revision(narrowed)), /it is unknown whether tasks wait for it/)

  shop.areTasksKnown = true
  await shop.report(SUBSCRIBER, 'receipt', OWN_TASK)
  assert.match(await shop.refusalsOf(shop.revision(narrowed)), /it has run as a task.*optional, with a default/)
})

test('the approval of a push holds when the number of tasks has changed', async (t) => {
  const shop = await startShop(t, TASK)
  shop.store(1, { isDead: true })
  const request = shop.revision({ ...TASK, name: 'mail' }, { push: { approved: [], setsBackups: false } })
  const { refusals } = await shop.planOf(request)
  assert.equal(refusals[0]?.approver, 'member')

  shop.store(1, { isDead: true })
  const approved = refusals.map(({ message }) => ({ service: SUBSCRIBER, message, approver: 'member' as const }))
  await shop.succeeds({ ...request, push: { approved, setsBackups: false } })
})

test('a rollback says which tasks will wait, and goes ahead', async (t) => {
  const shop = await startShop(t, TASK)
  await shop.succeeds(shop.revision({ ...TASK, name: 'mail', formerNames: ['receipt'] }))
  shop.store(2, { method: 'mail' })
  const waiting = /mail: the method was removed; its 2 unfinished tasks will wait/

  const { refusals, warnings } = await shop.planOf(shop.rollback())
  assert.deepEqual(refusals, [])
  assert.match(warnings.join('\n'), waiting)
  assert.doesNotMatch(warnings.join('\n'), /not been called/)

  const { notes } = await shop.cluster.awaited(Promise.resolve(shop.cluster.orchestrator.previewRollback(SUBSCRIBER)))
  assert.match(notes.join('\n'), waiting)

  shop.areTasksKnown = false
  await shop.succeeds(shop.rollback())
})
