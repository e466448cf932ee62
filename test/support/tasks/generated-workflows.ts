/*
 * Generates workflows with IDs, keys, transactions, steps, sleeps and signals, runs them while things fail, and compares what happens with a
 * model. The model knows only the program: which steps it has, and what it must return.
 */
import assert from 'node:assert/strict'
import { codeOf } from '../../../src/base/errors.ts'
import { type Random, randomInt } from '../../../src/base/random.ts'
import { DAY_MS, delay } from '../../../src/base/time.ts'
import type { MethodCall } from '../../../src/service/index.ts'
import { StoreCounts } from '../../../src/tasks/queue/task-counts.ts'
import { DATABASE, NODES, type TaskOptions, TaskWorld, type WorldInstance, type WorldOptions } from './task-world.ts'

type Operation =
  | { kind: 'step'; workMs: number; failures: number }
  | { kind: 'parallel'; workMs: number[] }
  /** A step that always fails, and whose error the handler catches. */
  | { kind: 'declined' }
  | { kind: 'sleep'; durationMs: number }
  | { kind: 'wait'; isSignalled: boolean }

interface Workflow {
  number: number
  operations: Operation[]
  options: TaskOptions
  task?: string
  isCancelled?: boolean
  /** How often each step has run to its end, and the steps whose value a handler has been given. */
  runs: Map<string, number>
  saved: Set<string>
  failed: Map<string, number>
  begins: number
  returns: number
}

/** `interruptions` never cost an instance, so nothing at all may repeat. With `losses`, work that was not saved may. */
export type Faults = 'none' | 'interruptions' | 'losses' | 'restores'

/** Far more than a workflow's steps and faults can explain. */
const BEGINS_MAX = 60
const CLIENTS = 6
/** The number of a task whose transaction is rolled back. */
const ROLLED_BACK = -1
const TASKS_PER_CLIENT = 8

export async function checkWorkflows(seed: number, faults: Faults, open?: WorldOptions['open']): Promise<void> {
  const run = new WorkflowRun(seed, faults, open)
  try {
    await run.play()
  } catch (error) {
    throw new Error(`With seed ${seed} and the faults "${faults}"`, { cause: error })
  }
}

class WorkflowRun {
  readonly #world: TaskWorld
  readonly #faults: Faults
  readonly #workflows: Workflow[] = []
  readonly #violations: string[] = []
  /** The instance in which a step of each workflow is running. */
  readonly #working = new Map<number, { instance: WorldInstance; call: MethodCall; count: number }>()
  /** The number of the workflow that has run last with each key. */
  readonly #lastOfKey = new Map<string, number>()
  #isQueueing = true

  constructor(seed: number, faults: Faults, open: WorldOptions['open']) {
    const methods: WorldOptions['methods'] = (instance) => ({
      run: {
        description: 'Runs a workflow',
        concurrency: 1 + (seed % 8),
        retry: { attempts: 100, delaysMs: [200] },
        handler: ({ number }: { number: number }, call) =>
          number === ROLLED_BACK
            ? this.#violations.push('a task runs although its transaction was rolled back')
            : this.#handle(this.#workflows[number] as Workflow, instance, call),
      },
    })
    this.#world = new TaskWorld({ seed, methods, ...(open && { open }) })
    this.#faults = faults
  }

  async play(): Promise<void> {
    const world = this.#world
    world.moveOutbox(pick(world.random, NODES))
    await world.start()
    world.lossRate = this.#faults === 'none' ? 0 : 0.01

    const clients = Promise.all(Array.from({ length: CLIENTS }, (_, index) => this.#client(index)))
    await world.until(Promise.all([clients.finally(() => (this.#isQueueing = false)), this.#disturb()]))
    if (this.#faults === 'restores') await this.#restore()

    world.lossRate = 0
    await world.clock.run(60_000)
    assert.deepEqual(world.outbox.rows, [])
    world.moveOutbox(undefined)
    await world.clock.run(3 * DAY_MS)
    assert.deepEqual(this.#violations, [])
    for (const workflow of this.#workflows) await this.#checkOutcome(workflow)

    const queue = world.tasksOn(world.primary).queues.find(DATABASE)
    assert.ok(queue)
    assert.deepEqual(queue.counts.groups(), (await world.until(StoreCounts.read(queue.store))).groups())
    await world.stop()
  }

  /** Queues its tasks one after the other. Every other client gives them all the same key, and half of the clients use transactions. */
  async #client(index: number): Promise<void> {
    const { clock, random } = this.#world
    const followUps: Promise<void>[] = []

    for (let count = 0; count < TASKS_PER_CLIENT; count++) {
      const number = this.#workflows.length
      const key = index % 2 === 0 ? `key-${index}` : undefined
      const options: TaskOptions = {
        id: `id-${number}`,
        tenant: `tenant-${index % 3}`,
        ...(key && { key }),
        delayMs: pick(random, [0, 0, 300]),
        ...(index >= CLIENTS / 2 && { transaction: 'commit' }),
      }
      const operations = Array.from({ length: randomInt(random, 5) }, () => operationOf(random, key !== undefined))
      const workflow: Workflow = {
        number,
        operations,
        options,
        runs: new Map(),
        saved: new Set(),
        failed: new Map(),
        begins: 0,
        returns: 0,
      }
      this.#workflows.push(workflow)

      // It must hold neither the ID nor the key.
      if (options.transaction && random.float() < 0.3)
        await this.#queue({ number: ROLLED_BACK, options: { ...options, transaction: 'rollback' } })
      workflow.task = await this.#queue(workflow)
      followUps.push(this.#followUp(workflow))
      await delay(clock, 600 * random.float())
    }
    await Promise.all(followUps)
  }

  #queue({ number, options }: Pick<Workflow, 'number' | 'options'>): Promise<string> {
    return this.#persistently((nodeId) => this.#world.queue(nodeId, 'run', { number }, options))
  }

  /** Repeats the request, sends the signals, and cancels a few. */
  async #followUp(workflow: Workflow): Promise<void> {
    const { clock, random } = this.#world
    const task = workflow.task as string
    await delay(clock, 2_000 * random.float())
    assert.equal(await this.#queue(workflow), task)

    if (random.float() < 0.1) workflow.isCancelled = true
    if (workflow.isCancelled) await this.#persistently((nodeId) => this.#world.client(nodeId).cancel(task))
    else await this.#signal(workflow)
  }

  async #signal({ task = '', operations }: Workflow): Promise<void> {
    for (const [index, operation] of operations.entries())
      if (operation.kind === 'wait' && operation.isSignalled)
        await this.#persistently((nodeId) => this.#world.client(nodeId).signal(task, `${index}`, `signal ${index}`))
  }

  /** A repeated signal may find that the first one has let its task finish. */
  async #persistently<Value>(request: (nodeId: string) => Promise<Value>): Promise<Value> {
    const { clock, random } = this.#world
    for (;;) {
      try {
        return await request(pick(random, this.#world.alive))
      } catch (error) {
        if (codeOf(error) === 'P2P_TASK_FINISHED') return undefined as Value
        if (codeOf(error)?.startsWith('P2P_TASK_') || this.#faults === 'none') throw error
      }
      await delay(clock, 100)
    }
  }

  async #disturb(): Promise<void> {
    const world = this.#world
    const { clock, random } = world
    const gentle = [
      (nodeId: string) => world.deploy(nodeId),
      async (nodeId: string) => world.switchOver(nodeId),
      async (nodeId: string) => world.moveOutbox(nodeId),
    ]
    const harsh = [
      async (nodeId: string) => world.crash(nodeId),
      async (nodeId: string) => {
        world.cutPower(nodeId)
        await delay(clock, pick(random, [300, 6_000]))
        await world.boot(nodeId)
      },
    ]

    const faults = this.#faults === 'losses' ? [...gentle, ...harsh] : gentle
    while (this.#faults !== 'none' && this.#isQueueing) {
      await delay(clock, 800 * random.float())
      await pick(random, faults)(pick(random, NODES))
    }
  }

  /** Whatever was not finished in the backup must still be finished afterwards. Until then, work may repeat. */
  async #restore(): Promise<void> {
    const { clock, random } = this.#world
    const restore = await this.#world.backUp()
    await clock.run(3_000 * random.float())
    await restore()

    this.#lastOfKey.clear()
    for (const workflow of this.#workflows) workflow.saved.clear()
  }

  async #handle(workflow: Workflow, instance: WorldInstance, call: MethodCall): Promise<unknown[]> {
    const { task } = call
    const values: unknown[] = []
    const step = async (name: string, workMs: number, failures: number): Promise<string> => {
      const value = await task.step(name, () => this.#work(workflow, instance, call, { name, workMs, failures }))
      workflow.saved.add(name)
      return value
    }
    this.#checkOrder(workflow)
    if (++workflow.begins === BEGINS_MAX) this.#violations.push(`${workflow.number} keeps waking up`)
    if (workflow.begins >= BEGINS_MAX) return []

    for (const [index, operation] of workflow.operations.entries()) {
      const name = `${index}`
      if (operation.kind === 'step') values.push(await step(name, operation.workMs, operation.failures))
      else if (operation.kind === 'parallel')
        values.push(await Promise.all(operation.workMs.map((ms, part) => step(`${name}.${part}`, ms, 0))))
      else if (operation.kind === 'declined') values.push(await step(name, 5, Infinity).catch(declined))
      else if (operation.kind === 'sleep') await task.sleep(name, operation.durationMs)
      else values.push((await task.waitFor(name, operation.isSignalled ? {} : { timeoutMs: 500 })) ?? 'timeout')
    }

    workflow.returns++
    return values
  }

  async #work(
    workflow: Workflow,
    instance: WorldInstance,
    call: MethodCall,
    { name, workMs, failures }: { name: string; workMs: number; failures: number },
  ): Promise<string> {
    const { number, runs, saved, failed } = workflow
    const other = this.#working.get(number)
    if (other?.instance.isAlive && other.count > 0 && other.call !== call)
      this.#violations.push(`two attempts of ${number} overlap`)
    if (saved.has(name) && this.#faults !== 'restores')
      this.#violations.push(`saved step ${name} of ${number} runs again`)
    this.#checkOrder(workflow)

    const working = other?.call === call ? other : { instance, call, count: 0 }
    this.#working.set(number, working)
    working.count++
    await delay(instance.clock, workMs)
    working.count--

    if ((failed.get(name) ?? 0) < failures) {
      failed.set(name, (failed.get(name) ?? 0) + 1)
      throw new Error('Declined')
    }
    runs.set(name, (runs.get(name) ?? 0) + 1)
    return `value ${name}`
  }

  #checkOrder({ number, options: { key } }: Workflow): void {
    if (key === undefined || this.#faults === 'restores') return

    const last = this.#lastOfKey.get(key) ?? number
    const earlier = this.#workflows.filter((each) => each.options.key === key && each.number < number)
    const isBusy = (each: Workflow): boolean => {
      const working = this.#working.get(each.number)
      return (
        (each.returns === 0 && !each.isCancelled) ||
        (working !== undefined && working.instance.isAlive && working.count > 0)
      )
    }
    if (last > number || earlier.some(isBusy)) this.#violations.push(`${number} runs out of the order of ${key}`)
    this.#lastOfKey.set(key, number)
  }

  async #checkOutcome(workflow: Workflow): Promise<void> {
    const { task = '', number, operations, isCancelled, runs, returns } = workflow
    const { state, result, attempts, reason } = await this.#world.until(this.#world.client('a').get(task))
    const what = `workflow ${number}, ${state} (${reason}): ${JSON.stringify(operations)}`
    if (isCancelled && state === 'cancelled') return

    assert.equal(state, 'succeeded', what)
    assert.deepEqual(result, operations.flatMap(expectedOf), what)
    if (this.#faults === 'losses' || this.#faults === 'restores') return

    const failures = operations.reduce((sum, each) => sum + (each.kind === 'step' ? each.failures : 0), 0)
    assert.deepEqual({ attempts, returns }, { attempts: failures, returns: 1 }, what)
    assert.deepEqual(
      [...runs].filter(([, count]) => count > 1),
      [],
      what,
    )
  }
}

/** A task with a key sleeps only briefly, because the others wait for it. */
function operationOf(random: Random, hasKey: boolean): Operation {
  const workMs = (): number => pick(random, [1, 20, 400])
  return pick<Operation>(random, [
    { kind: 'step', workMs: workMs(), failures: 0 },
    { kind: 'step', workMs: workMs(), failures: randomInt(random, 3) },
    { kind: 'parallel', workMs: [workMs(), workMs()] },
    { kind: 'declined' },
    { kind: 'sleep', durationMs: pick(random, [0, 300, hasKey ? 1_000 : DAY_MS / 2]) },
    { kind: 'wait', isSignalled: random.float() < 0.7 },
  ])
}

function expectedOf(operation: Operation, index: number): unknown[] {
  if (operation.kind === 'step') return [`value ${index}`]
  if (operation.kind === 'parallel') return [operation.workMs.map((_, part) => `value ${index}.${part}`)]
  if (operation.kind === 'wait') return [operation.isSignalled ? `signal ${index}` : 'timeout']
  return operation.kind === 'declined' ? ['Declined'] : []
}

function declined(error: Error): string {
  if (error.message !== 'Declined') throw error
  return error.message
}

function pick<Item>(random: Random, items: readonly Item[]): Item {
  return items[randomInt(random, items.length)] as Item
}
