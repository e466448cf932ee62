/*
 * Generates projects and histories, records what `p2p nodes check` predicts, and drops a machine's packets. The processes and files of the
 * simulated workers must then match the prediction, and the printed advice alone must make the cluster healthy again.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { codeOf, messageOf } from '../../../src/base/errors.ts'
import { randomInt } from '../../../src/base/random.ts'
import type { NodeLoss } from '../../../src/machines/contract/node-check.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import {
  advisedCommands,
  generateLargeProject,
  generateProject,
  HISTORY_STEPS,
  pick,
} from '../../support/generated-projects.ts'
import { SEED, seeds } from '../../support/seed.ts'
import { LossWorld, MEMORY_MB } from './machine-loss-world.ts'

const RUNS = Number(process.env['P2P_TEST_RUNS'] ?? 30)
const COMMANDS_MAX = 20

class Trial {
  readonly world = new LossWorld()
  /** What has happened, in order. */
  readonly events: string[] = []
  readonly #random: SimulatedRandom

  constructor(seed: number) {
    this.#random = new SimulatedRandom(seed)
  }

  async build(generate: typeof generateProject): Promise<void> {
    const world = this.world
    const random = this.#random
    await world.start()
    const to = pick(random, ['/nas', 'node:c1', 'node:w1', 'node:w2', 'node:w3', undefined])
    if (to !== undefined) await world.cluster.awaited(world.leader.serviceBackups.setDefault({ to }, 'ada'))
    this.events.push(`default destination ${to}`)
    for (const name of ['shop', 'blog', 'wiki'].slice(0, 2 + randomInt(random, 2))) {
      const project = generate(random, name)
      if (!(await world.deployProject(project))) continue
      this.events.push(JSON.stringify(project))
      // With the default memory limit, previews are too small to compete with production.
      await world.leader.previews.allow(
        { project: name, hosts: [], isPublic: false, max: 1, instances: 1, expireMs: 86_400_000, memoryMb: MEMORY_MB },
        'ada',
      )
      if (project.hasPreview && (await world.deployProject(project, 'cart'))) this.events.push('deployed a preview')
    }
    world.writeRows()
    await world.wait(40)
    for (const name of world.directories().keys()) {
      if (randomInt(random, 4) === 0)
        await this.#run('history', ['backups', 'set', name, '--to', `node:${pick(random, world.workers)}`])
      if (world.leader.serviceBackups.get(name).settings) await world.run(['backups', 'run', name])
    }
    for (let steps = randomInt(random, 5); steps > 0; steps--) await this.#step(pick(random, HISTORY_STEPS))
    await world.wait(70)
  }

  async #step(step: (typeof HISTORY_STEPS)[number]): Promise<void> {
    const world = this.world
    const random = this.#random
    const nodeId = pick(random, world.workers)
    const service = pick(random, world.services())
    if (step === 'move')
      return world.run(['move', service, nodeId]).then(
        () => void this.events.push(`history: move ${service} ${nodeId}`),
        (error: unknown) => assert.match(codeOf(error) ?? '', /^P2P_DEPLOY_/, messageOf(error)),
      )
    if (step === 'remove project') {
      if (!world.leader.projects.get('blog')) return undefined
      this.events.push('history: remove project')
      return void (await world.ended((await world.leader.projects.remove('blog', 'ada')).id))
    }
    if (step === 'remove node') await world.addWorker()
    await this.#run('history', ['drain', nodeId])
    if (step === 'drain' || world.cluster.host(nodeId).specs.size > 0) return world.run(['undrain', nodeId])
    this.events.push('history: remove node')
    await world.cluster.killWorker(nodeId)
    world.cluster.members.remove(nodeId)
    return world.wait(40)
  }

  #run(source: string, words: string[]): Promise<void> {
    this.events.push(`${source}: ${words.join(' ')}`)
    return this.world.run(words)
  }

  async loseMachine(): Promise<void> {
    const { world } = this
    const nodeId = randomInt(this.#random, 8) === 0 ? 'c1' : pick(this.#random, world.workers)
    const loss = (await world.leader.nodeCheck.run()).find((row) => row.node_id === nodeId) as NodeLoss
    const before = world.serving()
    const directories = world.directories()
    const dormant = world.services().filter((service) => !before.includes(service))
    this.events.push(
      JSON.stringify(world.services().map((service) => [service, world.cluster.running(service)])),
      JSON.stringify(loss),
    )
    world.cluster.dropPackets(nodeId)
    const stranded = before.filter((service) => !world.serving().includes(service))
    await world.wait(160)
    const down = before.filter((service) => !world.serving().includes(service))
    assert.deepEqual(
      down,
      loss.stays_down.filter((service) => !dormant.includes(service)),
    )
    assert.deepEqual(
      stranded.filter((service) => !down.includes(service)),
      loss.pauses.filter((service) => !dormant.includes(service)),
    )
    const atRisk = [...directories].flatMap(([name, place]) => (place === nodeId ? name : []))
    assert.deepEqual(atRisk.sort(), loss.data_at_risk.map(({ name }) => name).sort())
    // Restoring a single coordinator is tested with real nodes.
    if (nodeId === 'c1') return
    await this.#follow('repair', () => world.problems().map(({ remedy, detail }) => `${remedy}\n${detail}`))
    const lost = [...world.directories()].flatMap(([name, place]) => (world.hasRows(place, name) ? [] : name))
    assert.deepEqual(lost.sort(), loss.data_at_risk.flatMap(({ name, since }) => (since ? [] : name)).sort())
    world.writeRows()
    for (const name of lost)
      if (world.leader.serviceBackups.get(name).cover?.state === 'elsewhere') await world.run(['backups', 'run', name])
    await this.#follow('fix', async () => (await world.leader.nodeCheck.run()).flatMap(({ fixes }) => fixes))
    for (const [name, place] of world.directories()) {
      await world.run(['backups', 'run', name])
      assert.ok(world.isBackedUp(name, place), `${name} has no backup on another machine`)
    }
  }

  /** Runs the first advised command until there is none, and every service runs. */
  async #follow(source: string, advice: () => string[] | Promise<string[]>): Promise<void> {
    const { world } = this
    // What `p2p services NAME` adds.
    const details = (): string[] => world.cluster.orchestrator.list().flatMap(({ problems }) => problems)
    for (let count = 0; count < COMMANDS_MAX; count++) {
      const texts = [...(await advice()), ...details()]
      // The simulation has one coordinator.
      const [command] = texts
        .flatMap(advisedCommands)
        .filter((words) => words[0] !== 'coordinators' && !words.includes('NODE'))
      if (command) await this.#run(source, command)
      else if (world.serving().length === world.services().length) return
      else {
        if (texts.some((text) => /add a node/i.test(text))) {
          this.events.push(`${source}: add a node`)
          await world.addWorker()
        }
        await world.wait(65)
      }
    }
    const down = world.services().filter((service) => !world.serving().includes(service))
    assert.fail(`The advice leaves ${down.join(', ')} down: ${[...(await advice()), ...details()].join('\n')}`)
  }
}

const events: string[] = []

const trials = [
  ...seeds(RUNS).map((seed) => ({ seed, kind: 'mixed', generate: generateProject })),
  ...seeds(Math.ceil(RUNS / 3)).map((seed) => ({ seed, kind: 'large', generate: generateLargeProject })),
]

for (const { seed, kind, generate } of trials)
  test(`the loss of a machine goes as predicted, and the advice repairs it: ${kind} projects, seed ${seed}`, async (t) => {
    const trial = new Trial(seed)
    t.after(() => trial.world.cluster.stop())
    try {
      await trial.build(generate)
      await trial.loseMachine()
      events.push(...trial.events)
    } catch (error) {
      t.diagnostic(trial.events.join('\n'))
      throw error
    }
  })

test('the generated trials cover every kind of service, step, outcome and advice', (t) => {
  const common = [
    ...['isDatabase', 'hasVolume', 'isJob', 'isSingleton'].map((field) => `"${field}":true`),
    ...HISTORY_STEPS.map((step) => `history: ${step}`),
    'deployed a preview',
    '"stays_down":[]',
    '"pauses":["',
    'has the data of',
    'repair: backups restore',
  ]
  // Other seeds may miss these.
  const rare = [
    'has enough memory',
    'Production would take',
    'A dependency of',
    'Without a leader',
    'only backups',
    '--without-data',
    'add a node',
    'confirm_node_lost',
    'fix: move',
    'fix: backups',
  ]
  const countOf = (text: string): number => events.filter((event) => event.includes(text)).length
  t.diagnostic([...common, ...rare].map((text) => `${countOf(text)} × ${text}`).join(', '))
  assert.deepEqual(
    [...common, ...(SEED === 1 ? rare : [])].filter((text) => countOf(text) === 0),
    [],
  )
})
