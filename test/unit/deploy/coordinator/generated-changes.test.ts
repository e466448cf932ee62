/*
 * Applies sequences of all kinds of change to a simulated project, and compares it with a model after each.
 * One round has every ordered pair of kinds. P2P_TEST_ROUNDS sets the number of rounds.
 */
import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { test } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { codeOf } from '../../../../src/base/errors.ts'
import type { ComparisonRow } from '../../../../src/deploy/contract/comparison.ts'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import {
  BAD,
  type Change,
  CHANGE_KINDS,
  type ChangeKind,
  intended,
  predict,
  type Project,
  sequencesOf,
  type Version,
  works,
} from '../../../support/projects/project-model.ts'
import { IS_EXPLORING, SEED } from '../../../support/seed.ts'
import { commitOf, HOST, ModelledShop } from './modelled-shop.ts'

const ROUNDS = Number(process.env['P2P_TEST_ROUNDS'] ?? (IS_EXPLORING ? 2 : 1))
const KINDS = [...CHANGE_KINDS, 'undo'] as const
const COURSES = ['plain', 'bad value', 'cancel', 'plain', 'lose leader'] as const
/** Within the number of revisions that a project keeps. */
const LENGTH = 15
const FAILURES_MAX = 5
const CALLER = { project: 'shop', rights: 'admin' } as const
const PUSH = { push: { approved: [], setsBackups: false }, prune: true }

type Kind = (typeof KINDS)[number]
type Course = (typeof COURSES)[number]

/** A change that has been planned. Only `p2p secrets set` shows no plan. */
interface Planned {
  change: Partial<Change>
  rows?: readonly Pick<ComparisonRow, 'kind' | 'subject' | 'service' | 'after'>[] | undefined
  begin: () => Promise<unknown>
}

/** The row that a plan must have before each part of the model may change, as `SERVICE SUBJECT`. */
const ROWS: [part: (project: Project) => unknown, row: RegExp][] = [
  [({ web }) => web.code, /^shop-(web|app) (Code|Service)$|Host shop\./],
  [({ web }) => web.name, /Host shop\./],
  [({ web }) => web.setting, /Variable SETTING|Host shop\./],
  [({ workerCode }) => workerCode, /^shop-worker Code$/],
  [({ variable }) => variable, /Variable VARIABLE/],
  [({ secret }) => secret, /Secret KEY/],
  [({ override }) => override, /Variable OVERRIDE|Host shop\./],
  [({ addedHosts }) => addedHosts, /Host (?!shop\.)/],
  [({ schema }) => schema, /Release command|Data of shop-db/],
]

let draws = 0
const pick = (count: number): number => hash('sha256', `${SEED} ${draws++}`, 'buffer').readUInt32BE() % count
const oneOf = <Item>(items: readonly Item[]): Item => items[pick(items.length)]!

class History {
  readonly shop = new ModelledShop()
  readonly log: string[] = []
  #model!: Project
  /** The version of each revision that has come from a file. */
  readonly #versions = new Map<number, Version>()
  /** The last accepted revision, and the change that reverses it. */
  #undo!: { revision: number; change: Partial<Change> }
  #count = 1
  /** The revisions that have failed for their visitors after their deploy. */
  readonly #failed = new Set<number>()

  readonly #planners: Record<Kind, (value: string) => Promise<Planned>> = {
    deploy: (setting) => this.#deploy({ code: this.#count, setting }, {}),
    push: (setting) => this.#deploy({ code: this.#count, setting }, PUSH),
    proposal: (setting) =>
      this.#deploy({ code: this.#count, setting }, { ...PUSH, afterRevision: this.#latest().number }),
    rename: (setting) =>
      this.#deploy({ code: this.#count, setting, name: this.#model.web.name === 'web' ? 'app' : 'web' }, PUSH),
    file: (setting) => this.#deploy({ ...this.#running(), setting }, { ...PUSH, kind: 'file' }),
    rollback: async () => {
      const good = this.shop.leader.projects
        .revisions('shop')
        .filter(({ state, basedOn }) => state === 'succeeded' && !basedOn)
      const { number: revision } = oneOf(good)
      const request = this.shop.leader.projects.rollbackRequest({ ...CALLER, actor: 'user', revision })
      return { ...(await this.shop.plan(request)), change: { version: this.#versions.get(revision) } }
    },
    undo: async () => {
      const { revision, change } = this.#undo
      return {
        ...(await this.shop.plan(this.shop.leader.projects.undoRequest({ ...CALLER, actor: 'user', revision }))),
        change,
      }
    },
    release: async () => {
      const request = this.shop.leader.projects.releaseCommandRequest({ ...CALLER, isForAll: false })
      return { ...(await this.shop.plan(request)), change: {} }
    },
    update: async (value) => {
      const { leader, cluster } = this.shop
      const updates = ['shop-worker', this.#web()].map((service) => {
        const from = leader.orchestrator.get(service).deployment.artifact
        const to = `${value}-image-${service}`
        cluster.uploaded.set(to, cluster.uploaded.get(from)!)
        return { service, from, to, changes: [] }
      })

      const request = leader.projects.updateRequest({ ...CALLER, updates })
      return { ...(await this.shop.plan(request)), change: { version: this.#running() } }
    },
    variables: async (value) => {
      const edit = { ...CALLER, variables: [{ name: 'VARIABLE', value }], authorise: () => {} }
      const send = (dryRun: boolean) => this.shop.leader.projects.variables.change({ ...edit, dryRun }, 'ada')
      return { change: { value }, rows: (await send(true)).comparison, begin: () => send(false) }
    },
    secrets: async (value) => ({
      change: { value },
      begin: () => this.shop.leader.secrets.set('shop/key', value, 'ada'),
    }),
    service: async (value) => {
      const { orchestrator } = this.shop.leader
      const request = { service: this.#web(), env: { OVERRIDE: value } }
      const rows = (await orchestrator.plan(request)).comparison
      return { change: { value }, rows, begin: () => orchestrator.deploy(request, 'ada') }
    },
    'service rollback': () => this.#rollBackService(),
    host: async (value) => {
      const route = { host: `${value}.example`, service: this.#web(), settings: {} }
      const rows = this.shop.leader.projects.compareHost('shop', route.host, route.service)
      return { change: { value }, rows, begin: async () => this.shop.cluster.hosts.set(route.host, route) }
    },
    restore: async () => {
      const { operations } = this.shop.leader
      const { id, schema } = oneOf(this.shop.backups)
      const request = { name: 'shop-db', id }
      return {
        change: { schema },
        rows: operations.planRestore(request).comparison,
        begin: () => operations.restore(request, 'ada'),
      }
    },
  }

  async start(): Promise<void> {
    const { shop } = this
    const version: Version = { code: 1, name: 'web', setting: 'first' }
    await shop.start()
    await shop.leader.secrets.set('shop/key', 'first', 'ada')
    await shop.cluster.awaited((await shop.plan(shop.requestFor(version))).begin())
    await shop.settle()
    await shop.cluster.awaited(
      shop.leader.serviceBackups.changeAll({ names: ['shop-db'], set: { settings: { to: '/nas' } } }, 'ada'),
    )
    await shop.settle()
    await shop.backUp()

    this.#versions.set(1, version)
    this.#model = {
      web: version,
      workerCode: 1,
      variable: '',
      secret: 'first',
      override: '',
      addedHosts: [],
      schema: 1,
    }
    await this.apply('deploy', 'plain')
  }

  /** @returns how the change has ended */
  async apply(kind: Kind, course: Course): Promise<string> {
    const { shop } = this
    const before = this.#model
    const runningBefore = this.#running()
    const revisionBefore = this.#latest().number
    const value = `${course === 'bad value' ? BAD : 'v'}${++this.#count}`

    const planned = await shop.cluster.awaited(this.#planners[kind](value))
    const change: Change = { kind: kind as ChangeKind, version: before.web, value: '', schema: 0, ...planned.change }
    this.log.push(`${kind}, ${course}: ${JSON.stringify(planned.change)}`)
    shop.releases.length = 0
    const operation = await this.#run(planned, course)
    this.log.push(`  ${operation?.state}: ${operation?.message}`)

    const actual = shop.observe()
    const expected = predict(before, change)
    if (operation?.cancelledBy) checkCancelled(before, intended(before, change), actual)
    else {
      assert.deepEqual(actual, expected.next)
      assert.equal(operation?.state !== 'failed', expected.isAccepted, 'the reported result')
    }
    assert.ok(works(actual) || !works(before) || kind === 'restore', 'a host that worked still works')
    this.#model = actual
    this.#checkPlan(planned, before)
    this.#checkStatus()

    const { number, state } = this.#latest()
    if (number > revisionBefore) this.#versions.set(number, change.version)
    if (number > revisionBefore && state === 'succeeded' && kind !== 'release')
      this.#undo = { revision: number, change: reversalOf(change, before, runningBefore) }
    if (number > revisionBefore && state === 'succeeded') await this.#maybeFail(number)
    await this.#checkResults()
    if (pick(4) === 0) await shop.backUp()
    return operation?.cancelledBy ? 'cancelled' : (operation?.state ?? 'succeeded')
  }

  async #maybeFail(number: number): Promise<void> {
    const { cluster, leader } = this.shop
    if (this.#latest().failedTrial) {
      assert.ok(!works(this.#model), 'a revision whose pages work is shown as failed')
      this.#failed.add(number)
    }
    if (number % 3 !== 0) return

    const failure = { atMs: cluster.clock.wallMs(), service: this.#web(), host: HOST, title: '', detail: '' }
    const { trials } = leader.projects
    await cluster.awaited(
      number % 2 === 0 ? trials.record('shop', number, failure) : trials.recordSiteFailure('shop', number, failure),
    )
    this.#failed.add(number)
  }

  /** A failed revision keeps its result, and no rollback chooses it or a generation that only it has run. */
  async #checkResults(): Promise<void> {
    const { projects, orchestrator } = this.shop.leader
    const revisions = projects.revisions('shop')
    for (const { number, failedTrial } of revisions) assert.equal(failedTrial !== undefined, this.#failed.has(number))

    try {
      const { rollback } = projects.rollbackRequest({ ...CALLER, actor: 'user' })
      assert.ok(!this.#failed.has(rollback?.to ?? 0), `a rollback chooses revision ${rollback?.to}`)
    } catch (error) {
      if (codeOf(error) !== 'P2P_DEPLOY_NO_EARLIER') throw error
    }

    const { target } = await this.shop.cluster.awaited(orchestrator.previewRollback('shop-worker'))
    const worked = revisions.filter(({ state, number }) => state === 'succeeded' && !this.#failed.has(number))
    const ofCode = ({ source }: (typeof revisions)[number]) =>
      source?.commit === commitOf(Number.parseInt(target?.version ?? ''))
    const isOnlyFailed = revisions.some((each) => ofCode(each) && this.#failed.has(each.number)) && !worked.some(ofCode)
    const isRefusedToo = revisions.some((each) => ofCode(each) && each.state === 'failed')
    assert.ok(!isOnlyFailed || isRefusedToo, `a rollback of the worker chooses version ${target?.version}`)
  }

  async #run({ begin }: Planned, course: Course) {
    const { shop } = this
    const earlier = shop.leader.operations.list()[0]?.id
    await shop.cluster.awaited(begin())
    const { id } = shop.leader.operations.list()[0]!
    await shop.cluster.pass(oneOf([0, 0, 300, 900]))

    if (course === 'lose leader') await shop.cluster.loseCoordinatorsPower()
    if (course === 'cancel')
      await shop.leader.operations.cancel(id, { by: 'bob', mayRestorePrivileges: true, isForced: false })
    await shop.settle()
    return id === earlier ? undefined : shop.leader.operations.get(id)
  }

  #checkPlan({ rows }: Planned, before: Project): void {
    const { releases } = this.shop
    for (const { code, schema } of releases)
      assert.ok(code >= schema, `The command of ${code} ran over schema ${schema}`)
    const announced = rows?.filter(({ kind, after }) => kind === 'release' && after?.startsWith('runs')) ?? []
    assert.ok(releases.length <= announced.length, 'a release command ran that the plan did not list')
    if (!rows) return

    const listed = rows.map(({ service = '', subject }) => `${service} ${subject}`)
    for (const [part, row] of ROWS)
      if (!isDeepStrictEqual(part(before), part(this.#model)))
        assert.ok(
          listed.some((text) => row.test(text)),
          `The plan lacks ${row}: ${listed.join('; ')}`,
        )
  }

  /** Checks what the project's page shows, and that no refused value waits for a later change. */
  #checkStatus(): void {
    const { leader, cluster } = this.shop
    const { web, workerCode, variable, secret, schema } = this.#model
    const commitShown = (service: string) => leader.orchestrator.get(service).deployment.source?.commit
    assert.deepEqual([commitShown(this.#web()), commitShown('shop-worker')], [commitOf(web.code), commitOf(workerCode)])

    const { revision, missingReleases = [] } = leader.projects.get('shop')!
    for (const service of [this.#web(), 'shop-worker'])
      if (!revision?.differingServices.includes(service)) assert.equal(commitShown(service), revision?.source?.commit)
    assert.equal(missingReleases.includes(this.#web()), schema < web.code, 'whether a release command is missing')

    // A service that a refused deploy has added stays stopped, and is listed with its outdated values.
    const listed = leader.projects.variables.list('shop').variables.filter(({ isOutdated }) => !isOutdated)
    const stored = listed.find(({ name }) => name === 'VARIABLE')
    assert.deepEqual([stored?.value ?? '', leader.secretValue('shop/key')], [variable, secret])
    assert.partialDeepStrictEqual(this.shop.seenBy(cluster.host('w1').specs.get('shop-worker')!), { variable, secret })
  }

  async #deploy(edit: Partial<Version>, more: Partial<ProjectRequest>): Promise<Planned> {
    const version = { ...this.#model.web, ...edit }
    return { ...(await this.shop.plan({ ...this.shop.requestFor(version), ...more })), change: { version } }
  }

  async #rollBackService(): Promise<Planned> {
    const { orchestrator } = this.shop.leader
    const service = this.#web()
    const current = orchestrator.get(service).deployment
    const history = (await orchestrator.history(service)).filter(({ state }) => state === 'succeeded')
    const others = history.filter(({ deployment }) => deployment.artifact !== current.artifact && !deployment.isStopped)
    const { generation, version, env = {} } = (others.length > 0 ? oneOf(others) : history[0]!).deployment

    const target = { ...this.#model.web, code: Number.parseInt(version), setting: env['SETTING']! }
    return {
      change: { version: target, value: env['OVERRIDE'] ?? '' },
      rows: (await orchestrator.previewRollback(service, { generation })).comparison,
      begin: () => orchestrator.rollback(service, 'ada', { generation }),
    }
  }

  #web(): string {
    return this.shop.cluster.hosts.get(HOST)!.service
  }

  #latest() {
    return this.shop.leader.projects.revisions('shop')[0]!
  }

  /** Returns the version that the project's page names, which an edit of the stored file keeps. */
  #running(): Version {
    const { number, basedOn } = this.shop.leader.projects.revisions('shop').find(({ isRunning }) => isRunning)!
    return this.#versions.get(basedOn ?? number)!
  }
}

function reversalOf({ kind }: Change, before: Project, running: Version): Partial<Change> {
  if (kind === 'variables') return { kind, value: before.variable }
  if (kind === 'secrets') return { kind, value: before.secret }
  if (kind === 'service' || kind === 'service rollback')
    return { kind: 'service rollback', version: before.web, value: before.override }
  return { kind: 'rollback', version: running }
}

/** A cancellation may come too late, but it leaves nothing in between, apart from a migration that has run. */
function checkCancelled(before: Project, after: Project, actual: Project): void {
  if (isDeepStrictEqual(actual, after)) return
  assert.deepEqual(actual, { ...before, schema: actual.schema === after.schema ? after.schema : before.schema })
}

test('after any sequence of changes, the project is as the model says, and only what its plans listed has changed', async (t) => {
  const pairs = new Set<string>()
  const failures: string[] = []
  const outcomes = new Set<string>()
  // Each kind takes the courses in turn, so that it meets all of them.
  const turns = new Map(KINDS.map((kind) => [kind, pick(COURSES.length)]))
  const sequences = Array.from({ length: ROUNDS }, () => sequencesOf(KINDS, LENGTH, pick)).flat()

  for (const sequence of sequences) {
    const history = new History()
    try {
      await history.start()
      for (const [index, kind] of sequence.entries()) {
        const turn = turns.get(kind)! + 1
        turns.set(kind, turn)
        outcomes.add(`${kind} ${await history.apply(kind, COURSES[turn % COURSES.length]!)}`)
        if (index > 0) pairs.add(`${sequence[index - 1]}, ${kind}`)
      }
    } catch (cause) {
      if (failures.push(`Seed ${SEED}:\n${history.log.join('\n')}\n${String(cause)}`) === FAILURES_MAX) break
    } finally {
      await history.shop.cluster.stop()
    }
  }

  assert.ok(failures.length === 0, failures.join('\n\n'))
  assert.equal(pairs.size, KINDS.length ** 2)
  const withValues = ['deploy', 'push', 'proposal', 'rename', 'file', 'variables', 'secrets', 'service']
  const expected = [
    ...KINDS.map((kind) => `${kind} succeeded`),
    ...withValues.flatMap((kind) => [`${kind} failed`, `${kind} cancelled`]),
  ]
  assert.deepEqual(
    expected.filter((outcome) => !outcomes.has(outcome)),
    [],
  )
  t.diagnostic(`${sequences.length * LENGTH} changes: ${[...outcomes].sort().join(', ')}`)
})

test('a first revision whose page fails keeps that result, and no rollback chooses it', async (t) => {
  const shop = new ModelledShop()
  await shop.start()
  t.after(() => shop.cluster.stop())
  await shop.leader.secrets.set('shop/key', 'first', 'ada')
  for (const [code, setting] of [BAD, 'fixed'].entries()) {
    await shop.cluster.awaited((await shop.plan(shop.requestFor({ code: code + 1, name: 'web', setting }))).begin())
    await shop.settle()
  }
  await shop.cluster.loseCoordinatorsPower()

  const { projects } = shop.leader
  const results = projects.revisions('shop').map(({ failedTrial }) => failedTrial?.title)
  assert.deepEqual(results, [undefined, `${HOST}/ failed its page check`])
  assert.throws(() => projects.rollbackRequest({ ...CALLER, actor: 'user' }), /except any that failed a trial/)
})
