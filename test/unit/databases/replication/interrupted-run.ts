/* One run of an operation under writes, in which a machine may lose power. The user then runs only what is printed. */
import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import type { OperationStatus } from '../../../../src/deploy/contract/operation.ts'
import { advisedCommands } from '../../../support/generated-projects.ts'
import { CopiedShop, DB } from './copied-shop.ts'
import { type DataOperation, STOP, THREE } from './data-operations.ts'

const COMMANDS_MAX = 4
const PATIENCE_S = 45

/** Time is counted in calls between nodes. */
export interface Cut {
  nodeId: string
  atCall: number
  stage: string
}

export class InterruptedRun {
  /** The call at which each of the runner's steps, each phase of the copies or of a move, and each method was first seen. */
  readonly stages = new Map<string, number>()
  /** The commands that it took until the database served again. */
  readonly followed: string[] = []
  calls = 0
  hasSwapBegun = false
  readonly #shop: CopiedShop
  readonly #subject: DataOperation
  readonly #earlierId: number
  /** The rows that must survive. The backup lacks the first. */
  #rows = ['order']
  #powerOff: Promise<void> | undefined

  private constructor(shop: CopiedShop, subject: DataOperation) {
    this.#shop = shop
    this.#subject = subject
    this.#earlierId = Math.max(...shop.leader.operations.list().map(({ id }) => id))
  }

  static async create(t: TestContext, subject: DataOperation): Promise<InterruptedRun> {
    const shop = await CopiedShop.create(t, subject.workers)
    await shop.deploy({ db: subject.database ?? THREE })
    await shop.backUp()
    shop.commit('order')
    await subject.prepare?.(shop)
    await shop.wait(3)
    return new InterruptedRun(shop, subject)
  }

  get operation(): OperationStatus | undefined {
    return this.#operations().at(0)
  }

  async play(cut?: Cut): Promise<void> {
    const shop = this.#shop
    const { cluster } = shop
    cluster.onCall = async (method) => this.#onCall(method, cut)
    await cluster.awaited(this.#subject.begin(shop)).catch((error: unknown) => {
      if (!this.#powerOff) throw error
    })
    await shop.wait(3)
    await shop.wait(PATIENCE_S, () => this.#powerOff !== undefined || this.#isSettled())
    cluster.onCall = async () => {}

    if (cut) await this.#survive(cut.nodeId)
    await this.#followAdvice()
    await shop.wait(2 * PATIENCE_S, () => this.#isSettled())
    assert.ok(this.#isSettled(), this.#printed())

    this.#write('last-order')
    const { copies = [{ nodeId: shop.primary ?? '' }] } = cluster.orchestrator.get(DB).replication ?? {}
    for (const { nodeId } of copies) assert.equal(this.#missingIn(shop.filesOn(nodeId)).join(), '', `lost on ${nodeId}`)
  }

  #onCall(method: string, cut: Cut | undefined): void {
    if (this.#powerOff) return

    this.hasSwapBegun ||= method.endsWith('/restore_copy')
    this.#write(`order-${this.calls}`)
    if (!cut) this.#noteStages(method)
    else if (cut.atCall === this.calls) this.#powerOff = this.#shop.cutPower(cut.nodeId)
    this.calls++
  }

  #noteStages(method: string): void {
    const { replication, move } = this.#shop.leader.orchestrator.get(DB)
    const begun = this.operation?.steps.filter(({ state }) => state !== 'waiting') ?? []
    const phases = [replication?.problem?.text, move?.state].filter((phase) => phase !== undefined)
    for (const stage of [...begun.map(({ title }) => title), ...phases, method])
      if (!this.stages.has(stage)) this.stages.set(stage, this.calls)
  }

  #write(row: string): void {
    const shop = this.#shop
    if (!shop.isWritable) return

    // Only the data that the user has asked for may take the place of the earlier rows.
    const isReplaced = this.#subject.replacesData && !shop.filesOn(shop.primary ?? '').includes('order')
    if (isReplaced && this.#rows.includes('order')) this.#rows = []
    shop.commit(row)
    this.#rows.push(row)
  }

  /** If another machine has every row, the database has to serve again before the lost one returns. */
  async #survive(nodeId: string): Promise<void> {
    const shop = this.#shop
    // Real disk I/O varies the number of calls a little.
    await shop.cluster.awaited(this.#powerOff ?? shop.cutPower(nodeId))
    if (nodeId === 'c1') return

    const survivors = [...shop.cluster.workers.keys()].filter((other) => other !== nodeId)
    const copies = survivors.flatMap((other) => shop.copiesOn(other))
    if (copies.some((files) => this.#missingIn(files).length === 0)) await this.#followAdvice()
    else await shop.wait(PATIENCE_S)

    this.#write('order-without-the-machine')
    shop.cluster.cut.clear()
    await shop.startWorker(nodeId)
  }

  async #followAdvice(): Promise<void> {
    const shop = this.#shop
    const isBack = (): boolean => shop.isWritable && !this.#isOperating()
    const isStopped = (): boolean => shop.leader.orchestrator.get(DB).deployment.isStopped && !this.#isOperating()
    // The leader may die after it has stored the stop, and before it has stored the operation.
    if (this.#subject === STOP) {
      await shop.wait(PATIENCE_S, () => !this.#isOperating())
      if (isStopped()) await shop.cluster.awaited(shop.leader.orchestrator.start(DB, 'ada'))
    }

    for (await shop.wait(PATIENCE_S, isBack); !shop.isWritable; await shop.wait(PATIENCE_S, isBack)) {
      const printed = this.#printed()
      assert.ok(this.followed.length < COMMANDS_MAX, `${this.followed.join(', ')} did not help: ${printed}`)
      await shop.cluster.awaited(this.#runAdvised(printed))
    }
  }

  /** Fails on any advice that would give up rows, such as to restore a backup. */
  #runAdvised(printed: string): Promise<unknown> {
    const shop = this.#shop
    const { operations, databases } = shop.leader
    const { id = 0 } = this.#operations().at(-1) ?? {}
    const commands: Record<string, () => Promise<unknown>> = {
      [`operations cancel ${id}`]: () =>
        operations.cancel(id, { by: 'ada', mayRestorePrivileges: true, isForced: false }),
      [`db failover ${DB} --accept-loss`]: () => databases.failover(DB, true),
      [`data restore ${DB} ID`]: () => shop.restoreSetAside(printed),
      deploy: () => this.#subject.begin(shop),
    }
    const advised = advisedCommands(printed).map((words) => words.join(' '))
    if (/deploy (or push shop )?again/.test(printed)) advised.unshift('deploy')
    assert.ok(
      advised.every((each) => each in commands),
      printed,
    )

    const [command = ''] = advised
    this.followed.push(command)
    return commands[command]?.() ?? assert.fail(`No advice: ${printed} ${JSON.stringify(this.#operations())}`)
  }

  #printed(): string {
    const steps = this.#operations().flatMap((operation) => (operation.state === 'running' ? operation.steps : []))
    const texts = [...steps.flatMap(({ message }) => message ?? []), ...this.#shop.leader.orchestrator.get(DB).problems]
    return texts.length > 0 ? texts.join('\n') : (this.#operations().at(-1)?.message ?? '')
  }

  #operations(): OperationStatus[] {
    const own = this.#shop.leader.operations.list().filter(({ id }) => id > this.#earlierId)
    return own.sort((a, b) => a.id - b.id)
  }

  #isOperating(): boolean {
    return this.#operations().some(({ state }) => state === 'running')
  }

  #isSettled(): boolean {
    const { replication, deployment } = this.#shop.leader.orchestrator.get(DB)
    return (
      !this.#isOperating() &&
      (deployment.isStopped || !deployment.database?.copies || replication?.failuresTolerated === 1)
    )
  }

  #missingIn(files: readonly string[]): string[] {
    return this.#rows.filter((row) => !files.includes(row))
  }
}
