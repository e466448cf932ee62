/*
 * A project without any safety key writes wherever the manual lets it, on three machines. Clients write during every step, and a ledger
 * then checks each write that was confirmed. A planned step may lose nothing. The loss of a machine may cost only what was written to its
 * files after their backup began. The seed chooses the order of the steps and their targets, and P2P_TEST_ROUNDS how often each one runs.
 */
import { type Machines, NODES, startMachines } from '../support/copies/machines.ts'
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { ApiDeploymentStatus } from '../../../src/api/types.ts'
import { shuffle } from '../../../src/base/random.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { eventually } from '../../e2e/support/node-process.ts'
import { pick } from '../../support/generated-projects.ts'
import { SEED } from '../../support/seed.ts'
import { scenario } from '../support/define-scenario.ts'
import { type Place, shopFiles } from '../support/plain-shop/files.ts'
import { WriteLedger } from '../support/plain-shop/ledger.ts'
import { write } from '../support/round-trip/deployment.ts'

const ROUNDS = Number(process.env['P2P_TEST_ROUNDS'] ?? 1)
const STEPS = ['deploy', 'changeVariable', 'rollBack', 'restart', 'move', 'drain', 'loseMachine'] as const
/** The places whose files move with their service, and are backed up. */
const KEPT: readonly Place[] = ['volume', 'sqlite', 'data', 'home', 'sdk']

class Trial {
  readonly ledger: WriteLedger
  readonly #machines: Machines
  readonly #random = new SimulatedRandom(SEED)
  #version = 0

  constructor(machines: Machines) {
    this.#machines = machines
    this.ledger = new WriteLedger(machines)
  }

  async open(): Promise<void> {
    await this.#deployNextVersion()
    await this.#run('db', 'shell', 'shop-db', '--', '-c', 'CREATE TABLE numbers (number int)')
    await this.ledger.untilWritable()
  }

  order(): (typeof STEPS)[number][] {
    return shuffle(this.#random, [...STEPS])
  }

  deploy(): Promise<void> {
    return this.#planned(() => this.#deployNextVersion())
  }

  changeVariable(): Promise<void> {
    return this.#planned(() => this.#run('env', 'set', 'shop', `GREETING=hello-${this.ledger.total}`))
  }

  async rollBack(): Promise<void> {
    if (this.#version === 1) await this.deploy()
    await this.#planned(() => this.#run('rollback', 'shop', '--yes'))
  }

  restart(): Promise<void> {
    return this.#planned(() => this.#run('restart', 'shop'))
  }

  async move(): Promise<void> {
    for (const place of shuffle(this.#random, [...KEPT]).slice(0, 2)) {
      const target = this.#pickOther(await this.#nodeOf(place))
      await this.#planned(() => this.#run('move', `shop-${place}`, target))
    }
  }

  async drain(): Promise<void> {
    const nodeId = await this.#pickNodeWithFiles()

    await this.#planned(() => this.#run('drain', nodeId, '--yes'))
    for (const place of KEPT) assert.notEqual(await this.#nodeOf(place), nodeId, `shop-${place} has not moved`)

    await this.#run('undrain', nodeId)
  }

  async loseMachine(): Promise<void> {
    const { ledger } = this
    const lost = await this.#pickNodeWithFiles()
    const stranded: Place[] = []
    for (const place of KEPT) if ((await this.#nodeOf(place)) === lost) stranded.push(place)

    const forgetSinceBackup = ledger.mark()
    await this.#planned(() => this.#run('backups', 'run', 'shop'))

    let switchOn = (): unknown => undefined
    await ledger.writeDuring(async () => {
      note(`power cut on ${lost}, which has ${stranded.join(', ')}`)
      switchOn = this.#machines.faults['power cut'](lost)
      await this.#untilOffline(lost)

      for (const place of stranded) forgetSinceBackup(place)
      // A project's volumes share one directory, so the restore of shop-volume brings shop-sqlite back too.
      for (const place of stranded.filter((each) => each !== 'sqlite'))
        await this.#run('backups', 'restore', `shop-${place}`, '--node', this.#pickOther(lost), '--yes')
    })
    // Files that are beside the code or set aside have no backup, so they are back only with their machine.
    await ledger.check({ besideTheCode: false })

    // The machine still has its older data, which must not replace what has been written since the restore.
    await ledger.writeDuring(async () => {
      note(`${lost} returns`)
      await switchOn()
      await this.#untilWhole()
    })
    await ledger.check()
  }

  /** Runs an operation while the clients write. None of their requests may fail. */
  async #planned(operation: () => Promise<unknown>): Promise<void> {
    const failures = await this.ledger.writeDuring(operation)
    await this.ledger.check()
    assert.deepEqual(failures, [], 'Requests failed during a planned step')
  }

  #deployNextVersion(): Promise<string> {
    write(join(this.#machines.cli.cwd, 'shop'), shopFiles(++this.#version))
    return this.#run('deploy', 'shop', '--healthy-for', '1s')
  }

  /** Also sends the clients to another node's gateway. */
  async #pickNodeWithFiles(): Promise<string> {
    await this.#untilWhole()
    const nodeId = await this.#nodeOf(pick(this.#random, KEPT))
    this.ledger.gateway = this.#pickOther(nodeId)
    await this.ledger.untilWritable()
    return nodeId
  }

  #pickOther(nodeId: string): string {
    const others = NODES.filter((other) => other !== nodeId)
    return pick(this.#random, others)
  }

  async #nodeOf(place: Place): Promise<string> {
    const status = await eventually(
      () => this.#statusOf(place),
      (found) => found?.instances.length === 1,
    )
    return status?.instances[0]?.node_id as string
  }

  /** Waits until the coordinators and the database tolerate a failure. */
  async #untilWhole(): Promise<void> {
    await this.#machines.leader()
    await eventually(
      () => this.#statusOf('db'),
      (status) => status?.replication?.failures_tolerated === 1,
    )
  }

  async #untilOffline(nodeId: string): Promise<void> {
    await eventually(
      () => this.#machines.attempt('nodes'),
      ({ stdout }) => new RegExp(`^${nodeId} .*\\b(dead|offline)\\b`, 'm').test(stdout),
    )
  }

  #statusOf(key: string): Promise<ApiDeploymentStatus | undefined> {
    return this.#machines.get<ApiDeploymentStatus>(`/api/deployments/shop-${key}`)
  }

  #run(...words: string[]): Promise<string> {
    note(`p2p ${words.join(' ')}`)
    return this.#machines.run(...words)
  }
}

function note(text: string): void {
  console.log(`${new Date().toISOString()} ${text}`)
}

scenario('confirmed-writes', 'a project without safety keys loses no confirmed write', async (cleanup) => {
  const machines = await startMachines(cleanup, [], { hasEngines: false })
  const trial = new Trial(machines)

  try {
    await trial.open()
    for (let round = 0; round < ROUNDS; round++) for (const step of trial.order()) await trial[step]()
  } catch (error) {
    console.log(machines.logs())
    throw error
  }
  return `seed ${SEED}: ${trial.ledger.total} confirmed writes`
})
