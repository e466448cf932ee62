/* Cuts a machine at each step of every operation on a bucket that takes uploads, and then runs only what is printed. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { OperationStatus } from '../../../src/deploy/contract/operation.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { advisedCommands } from '../../support/generated-projects.ts'
import { SEED } from '../../support/seed.ts'
import { BucketShop, FILES } from './bucket-shop.ts'

/** The bucket begins on w1, and c1 is the coordinator. */
const MACHINES = ['w1', 'w2', 'w3', 'c1']
/** w1 is cut at every step. The seed picks this share of the other machines and moments, so ten rounds try all. */
const OTHER_CUTS_SHARE = Number(process.env['P2P_TEST_ROUNDS'] ?? 1) / 10
const PATIENCE_S = 45
const COMMANDS_MAX = 3

interface BucketOperation {
  /** The number of copies before it. By default there are three. */
  copies?: 1
  workers?: number
  /** Set if the user asks for other data, so that the uploads since the backup are gone once it has succeeded. */
  replacesData?: true
  prepare?(shop: BucketShop): Promise<unknown>
  begin(shop: BucketShop): Promise<unknown>
}

const stop = (shop: BucketShop) => shop.leader.orchestrator.stop(FILES, 'ada')
const start = (shop: BucketShop) => shop.leader.orchestrator.start(FILES, 'ada')
const drain = (shop: BucketShop) => shop.leader.operations.drain('w1', 'ada')
const restore = (shop: BucketShop) => shop.leader.operations.restore({ name: FILES }, 'ada')

const OPERATIONS: Record<string, BucketOperation> = {
  'a change to three copies': { copies: 1, begin: (shop) => shop.sendBucket(3) },
  'a change to one copy': { begin: (shop) => shop.sendBucket(1) },
  'a change of settings': { begin: (shop) => shop.sendBucket(3, 100) },
  'a rollback': {
    prepare: async (shop) => shop.ended(await shop.sendBucket(3, 100)),
    begin: (shop) => shop.leader.orchestrator.rollback(FILES, 'ada', {}),
  },
  'a restart': { begin: (shop) => shop.leader.orchestrator.restart(FILES, 'ada') },
  'a stop': { begin: stop },
  'a start': { prepare: (shop) => shop.cluster.awaited(stop(shop)), begin: start },
  'a rebuild': { begin: (shop) => shop.leader.bucketRepairs.rebuild(FILES, 'w2') },
  'a drain': { workers: 4, begin: drain },
  'a drain of a single copy': { copies: 1, begin: drain },
  'a move': { copies: 1, begin: (shop) => shop.leader.orchestrator.move(FILES, { to: 'w2' }, 'ada') },
  'a backup': { begin: (shop) => shop.leader.serviceBackups.run(FILES, 'ada') },
  'a restore': { replacesData: true, begin: restore },
  'a restore of a single copy': { copies: 1, replacesData: true, begin: restore },
}

/** Time is counted in calls between nodes, and changes to Garage. */
interface Cut {
  nodeId: string
  atCall: number
  stage: string
}

class InterruptedRun {
  /** The call at which each step, each state of the copies, and each method was first seen. */
  readonly stages = new Map<string, number>()
  calls = 0
  readonly #shop: BucketShop
  readonly #subject: BucketOperation
  readonly #earlierId: number
  /** A failed assertion inside a call would only fail that call. */
  readonly #losses = new Set<string>()
  #keys = ['in the backup', 'photo']
  #powerOff: Promise<void> | undefined

  private constructor(shop: BucketShop, subject: BucketOperation) {
    this.#shop = shop
    this.#subject = subject
    this.#earlierId = Math.max(...shop.leader.operations.list().map(({ id }) => id))
  }

  static async create(t: TestContext, subject: BucketOperation): Promise<InterruptedRun> {
    const shop = await BucketShop.create(t, subject.workers)
    assert.equal(await shop.ended(await shop.sendBucket(subject.copies ?? 3)), 'succeeded')
    shop.serving[0]?.put('in the backup', 0)
    await shop.backUp()
    shop.serving[0]?.put('photo', 0)
    await subject.prepare?.(shop)
    await shop.wait(3)
    return new InterruptedRun(shop, subject)
  }

  get operations(): OperationStatus[] {
    const own = this.#shop.leader.operations.list().filter(({ id }) => id > this.#earlierId)
    return own.sort((a, b) => a.id - b.id)
  }

  async play(cut?: Cut): Promise<void> {
    const shop = this.#shop
    const { cluster } = shop
    cluster.onCall = async (method) => this.#onCall(method, cut)
    await cluster.awaited(this.#subject.begin(shop)).catch((error: unknown) => {
      if (!this.#powerOff) throw error
    })
    await this.#wait(3)
    await this.#wait(2 * PATIENCE_S, () => this.#powerOff !== undefined || this.#isSettled())

    if (cut) await this.#survive(cut.nodeId)
    await this.#followAdvice()
    this.#use('last')
    assert.deepEqual([...this.#losses], [])
  }

  #onCall(method: string, cut: Cut | undefined): void {
    this.#use(`at call ${this.calls}`)
    if (!cut) this.#noteStages(method)
    else if (cut.atCall === this.calls) this.#powerOff ??= this.#shop.cutPower(cut.nodeId)
    this.calls++
  }

  #noteStages(method: string): void {
    const begun = this.operations[0]?.steps.filter(({ state }) => state !== 'waiting') ?? []
    const states = this.#shop.status.copies.map(({ state, isComplete }) => (isComplete ? state : `new and ${state}`))
    for (const stage of [...begun.map(({ title }) => title), `copies: ${states.join(', ')}`, method])
      if (!this.stages.has(stage)) this.stages.set(stage, this.calls)
  }

  /** Reads every confirmed object through each copy that would answer, and uploads one more. */
  #use(key: string): void {
    const { serving } = this.#shop
    for (const [turn, server] of serving.entries()) {
      const readable = new Set(server.readable(this.calls + turn))
      // Only the data that the user has asked for may take the place of the later uploads.
      const isReplaced = this.#subject.replacesData && this.#keys.includes('photo') && !readable.has('photo')
      if (isReplaced) this.#keys = ['in the backup']
      for (const lost of this.#keys) if (!readable.has(lost)) this.#losses.add(`"${lost}" is gone before "${key}"`)
    }

    const server = serving[this.calls % serving.length]
    server?.put(key, this.calls >> 2)
    if (server) this.#keys.push(key)
  }

  /** While the machine is off, the status must say whether uploads work. With two complete copies left, they must. */
  async #survive(nodeId: string): Promise<void> {
    const shop = this.#shop
    // Real disk I/O varies the number of calls a little.
    this.#powerOff ??= shop.cutPower(nodeId)
    await shop.cluster.awaited(this.#powerOff)
    if (nodeId === 'c1') return

    await this.#wait(PATIENCE_S)
    const { copies, problem } = shop.status
    const isWritable = shop.serving.length > 0
    const state = JSON.stringify(shop.status)
    if (copies.length > 1 && problem?.kind !== 'changing') assert.equal(problem?.kind !== 'down', isWritable, state)
    if (copies.filter((copy) => copy.isComplete && copy.nodeId !== nodeId).length > 1) assert.ok(isWritable, state)
    assert.doesNotMatch(problem?.remedy ?? '', new RegExp(`(bring back|start) (?!${nodeId})w\\d`, 'i'))

    await shop.startWorker(nodeId)
  }

  /** Fails on any advice that would give up objects. */
  async #followAdvice(): Promise<void> {
    const shop = this.#shop
    for (let commands = 0; ; commands++) {
      await this.#wait(3 * PATIENCE_S, () => this.#isSettled())
      if (this.#isSettled() && shop.serving.length > 0) return

      const printed = this.#printed()
      assert.ok(commands < COMMANDS_MAX, printed)
      const { id = 0 } = this.operations.at(-1) ?? {}
      const known: Record<string, () => Promise<unknown>> = {
        [`operations cancel ${id}`]: () =>
          shop.leader.operations.cancel(id, { by: 'ada', mayRestorePrivileges: true, isForced: false }),
        [`start ${FILES}`]: () => start(shop),
      }
      const isStopped = this.#subject.begin === stop || this.#subject.begin === start
      const [advised = ''] = isStopped ? [`start ${FILES}`] : advisedCommands(printed).map((words) => words.join(' '))
      await shop.cluster.awaited(known[advised]?.() ?? assert.fail(`No harmless advice: ${printed}`))
    }
  }

  async #wait(seconds: number, isDone = (): boolean => false): Promise<void> {
    for (let passed = 0; passed < seconds && !isDone(); passed++) {
      await this.#shop.wait(1)
      if (passed % 4 === 0) this.#use(`at ${this.#shop.cluster.clock.nowMs()} ms`)
    }
  }

  #printed(): string {
    const { problems } = this.#shop.leader.orchestrator.get(FILES)
    const { message, steps = [] } = this.operations.at(-1) ?? {}
    return [...problems, ...steps.map((step) => step.message), message, JSON.stringify(this.#shop.status)].join('\n')
  }

  #isSettled(): boolean {
    const { deployment, rollout } = this.#shop.leader.orchestrator.get(FILES)
    if (this.operations.some(({ state }) => state === 'running') || rollout?.state === 'running') return false

    const { copies, problem } = this.#shop.status
    const serving = copies.filter(({ state }) => state === 'serving')
    return deployment.isStopped || (!problem && serving.length === (deployment.bucket?.copies ?? 1))
  }
}

/** Runs an operation without a fault, to learn where it can be cut. */
async function cutsOf(t: TestContext, subject: BucketOperation): Promise<Cut[]> {
  const run = await InterruptedRun.create(t, subject)
  await run.play()
  const { state = 'succeeded', message } = run.operations[0] ?? {}
  assert.equal(state, 'succeeded', message ?? '')

  const random = new SimulatedRandom(SEED + run.calls)
  const moments = [...run.stages, ['a random moment', Math.floor(random.float() * run.calls)] as const]
  const all = moments.flatMap(([stage, atCall]) => MACHINES.map((nodeId) => ({ nodeId, atCall, stage })))
  const cuts = all.filter(
    ({ nodeId, stage }) => (nodeId === 'w1' && !stage.includes('/')) || random.float() < OTHER_CUTS_SHARE,
  )
  return [...new Map(cuts.map((cut) => [`${cut.nodeId} ${cut.atCall}`, cut])).values()]
}

for (const [name, subject] of Object.entries(OPERATIONS)) {
  test(`no object is lost if a machine dies during ${name}`, async (t) => {
    let cuts: Cut[] = []
    await t.test(`${name} succeeds if nothing dies`, async (own) => {
      cuts = await cutsOf(own, subject)
    })

    for (const cut of cuts) {
      await t.test(`${cut.nodeId} dies at call ${cut.atCall} of ${name}: ${cut.stage}`, async (own) => {
        const run = await InterruptedRun.create(own, subject)
        await run.play(cut)
      })
    }
  })
}
