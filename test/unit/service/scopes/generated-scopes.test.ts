/*
 * Deploys generated projects, environments and previews, whose keys overlap with each other's names, and gives them members and grants. The
 * plans that the coordinator then signs configure real routers, event hubs and task queues. Every service sends every kind of message to every
 * name, and what arrives is compared with a model.
 */
import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { codeOf } from '../../../../src/base/errors.ts'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import { fc } from '../../../support/fast-check.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { Shop } from '../../deploy/coordinator/shop-file.ts'
import {
  isConfined,
  type ModelProject,
  type ModelService,
  readsLogs,
  receivesCall,
  receivesEvent,
  resolve,
} from './model.ts'
import { Probes } from './probes.ts'

const NODES = ['w1', 'w2']
const METHODS = ['open', 'inner', 'listed']
/** It runs outside projects, and is also a key. */
const LONE = 'rates'

const PROJECT = fc.record({
  family: fc.constantFrom('shop', 'blog'),
  environment: fc.constantFrom<ModelProject['environment']>('production', 'production', 'staging', 'qa', 'preview'),
  /** `shop-a` is also the name of a service. */
  otherKey: fc.constantFrom('b', LONE, 'shop-a'),
  hasOwnName: fc.boolean(),
  nodes: fc.tuple(fc.constantFrom(...NODES), fc.constantFrom(...NODES)),
  member: fc.constantFrom('none', 'none', 'first', 'later', 'removed'),
  /** Indexes of the names that can be granted. */
  grants: fc.array(fc.nat(), { maxLength: 3 }),
  /** Whose private method it is granted. */
  method: fc.constantFrom(undefined, undefined, 'own', LONE),
})
type Generated = typeof PROJECT extends fc.Arbitrary<infer Value> ? Value : never

const WORLD = fc.record({
  projects: fc.uniqueArray(PROJECT, { minLength: 3, maxLength: 5, selector: nameOf }),
  changesLeader: fc.boolean(),
  /** Without members and grants, every project has only what the shortest file gives it. */
  isDefault: fc.boolean(),
})

function nameOf({ family, environment }: Pick<ModelProject, 'family' | 'environment'>): string {
  if (environment === 'production') return family
  return environment === 'preview' ? `${family}-preview-cart` : `${family}-${environment}`
}

class World extends Shop {
  readonly services: ModelService[] = []
  readonly #members = new Set<string>()

  override async start(): Promise<void> {
    await this.cluster.startCoordinator()
    for (const nodeId of NODES) await this.cluster.startWorker(nodeId, { place: nodeId })

    await this.cluster.awaited(this.cluster.orchestrator.deploy({ service: LONE, ...this.#placed(LONE, 'w1') }, 'ada'))
    await this.cluster.ended(LONE)
    this.services.push({ name: LONE, node: 'w1' })
  }

  async add(generated: Generated): Promise<ModelProject> {
    const { family, environment, otherKey, hasOwnName, nodes, member } = generated
    const name = nameOf(generated)
    const isNamed = hasOwnName && environment !== 'preview'
    const services = { a: `${name}-a`, [otherKey]: isNamed ? `own-${name}` : `${name}-${otherKey}` }
    const project: ModelProject = { name, family, environment, services, hasHadMember: member !== 'none', grants: [] }

    if (member === 'first') this.#setMember(name, true)
    const wanted = Object.entries(services).map(([key, service], index) => {
      const node = nodes[index] ?? ''
      this.services.push({ name: service, node, project })
      return { service, ...(service !== `${name}-${key}` && { key }), request: this.#placed(service, node) }
    })
    const request = await this.#inEnvironment(
      { project: name, services: wanted, isComplete: true, rights: 'admin' },
      generated,
    )
    assert.equal(await this.ended(await this.send(request)), 'succeeded')

    if (member === 'later' || member === 'removed') this.#setMember(name, true)
    await this.cluster.pass(1_000)
    if (member === 'removed') this.#setMember(name, false)
    return project
  }

  async grant(project: ModelProject, { grants: indexes, method }: Generated): Promise<void> {
    const others = this.services.filter((service) => service.project !== project)
    const names = ['*', ...others.flatMap((other) => [other.name, other.project?.name ?? other.name])]
    const allow = indexes.map((index) => names[index % names.length] ?? '')
    if (method) {
      const service = method === LONE ? LONE : (project.services.a ?? '')
      const { node } = this.services.find(({ name }) => name === service) ?? assert.fail(service)
      const { record } = this.cluster.members.get(node) ?? assert.fail(node)
      const announced = { name: service, version: '1.0.0', description: '', health: 'healthy' as const, methods: [] }
      record.services = [...record.services, { ...announced, privateMethods: ['inner'] }]
      allow.push(`${service}/inner`)
    }

    const change = this.cluster.awaited(this.leader.projects.access.change(project.name, { allow }, 'ada'))
    if (project.environment === 'preview') return assert.rejects(change, /is a preview/)

    await change
    project.grants = allow
  }

  async #inEnvironment(request: ProjectRequest, { family, environment }: Generated): Promise<ProjectRequest> {
    if (environment === 'production') return request
    if (environment !== 'preview') return { ...request, environment: { name: environment, of: family } }

    const settings = { project: family, hosts: [], isPublic: true, max: 2, expireMs: 1e10, instances: 3 }
    await this.cluster.awaited(this.leader.previews.allow(settings, 'ada'))
    return this.leader.previews.confine({ ...request, preview: { project: family, name: 'cart' } })
  }

  #placed(service: string, node: string) {
    const artifact = this.cluster.upload(service, '1.0.0')
    return { artifact, count: 1, healthyMs: 1_000, placement: { labels: { place: node } } }
  }

  #setMember(project: string, hasMember: boolean): void {
    if (hasMember) this.#members.add(project)
    else this.#members.delete(project)
    this.cluster.setDeployers(this.#members)
  }
}

/** Sends every call and task of one service. @returns what the model expects to arrive */
async function sendCalls(from: ModelService, world: World, probes: Probes, note: (what: string) => void) {
  const { proxy } = probes.of(from.name)
  const expected: string[] = []
  const names = new Set([...world.services.map(({ name }) => name), ...Object.keys(from.project?.services ?? {})])
  for (const written of names) {
    const to =
      world.services.find(({ name }) => name === resolve(from, written, world.services)) ?? assert.fail(written)
    for (const method of METHODS) {
      const isAllowed = receivesCall(from, to, method)
      const label = `${from.name} called ${written}`
      const error = await proxy[written]?.[method]?.({ label }).then(() => undefined, codeOf)
      assert.equal(error === undefined, isAllowed, `${label}.${method}: ${error}`)
      if (isAllowed) expected.push(`${label} ${method} -> ${to.name}`)

      const queued = `${from.name} queued ${written}`
      await proxy[written]?.later[method]?.({ label: queued }).catch((thrown: unknown) =>
        assert.ok(!isAllowed, String(thrown)),
      )
      if (isAllowed) expected.push(`${queued} ${method} -> ${to.name}`)

      if (to.project !== from.project && method === 'inner' && to.node === from.node)
        note(isAllowed ? 'granted private call' : 'refused call of a neighbour')
      if (to.project !== from.project && isConfined(from)) note(isAllowed ? 'granted call' : 'refused call')
      if (to.project === from.project && method === 'inner' && to.node !== from.node) note('private call between nodes')
    }
    if (to.name !== written && world.services.some(({ name }) => name === written))
      note(from.project?.services[written] ? 'key that hides a name' : 'name of production in an environment')
  }

  await proxy.system?.open?.({ label: from.name }).catch(() => {})
  if (readsLogs(from)) expected.push(`${from.name} open -> system`)
  return expected
}

test('calls, tasks and events reach exactly the services that the model names', async (t) => {
  const directory = temporaryDirectory(t, 'p2p-scopes-')
  const seen = new Map<string, number>()
  const note = (what: string): void => void seen.set(what, (seen.get(what) ?? 0) + 1)

  const property = fc.asyncProperty(WORLD, async ({ projects: generatedProjects, changesLeader, isDefault }) => {
    const projects = generatedProjects.map(
      (each): Generated => (isDefault ? { ...each, member: 'none', grants: [], method: undefined } : each),
    )
    const world = new World()
    const probes = new Probes()
    try {
      await world.start()
      const added = []
      for (const generated of projects) added.push([await world.add(generated), generated] as const)
      for (const [project, generated] of added) await world.grant(project, generated)
      if (changesLeader) {
        await world.cluster.killCoordinator()
        await world.cluster.startCoordinator()
      }
      await world.cluster.pass(5_000)

      const plans = new Map(NODES.map((nodeId) => [nodeId, world.cluster.agent(nodeId).plan()]))
      await probes.start(mkdtempSync(join(directory, 'run-')), plans)
      for (const from of world.services) {
        const expected = await sendCalls(from, world, probes, note)

        await probes.of(from.name).events.publish('news', { label: from.name })
        for (const to of world.services) {
          const isHeard = receivesEvent(from, to)
          if (isHeard) expected.push(...['balanced', 'all', 'on'].map((kind) => `${from.name} ${kind} -> ${to.name}`))
          if (to.project !== from.project)
            note(`${isHeard ? 'heard' : 'unheard'} event of ${from.project?.environment ?? 'no project'}`)
        }
        assert.deepEqual(await probes.received(), expected.sort())
      }
    } finally {
      await probes.stop()
      await world.cluster.stop()
    }
  })
  await fc.assert(property, { numRuns: 16, endOnFailure: true })

  t.diagnostic(JSON.stringify(Object.fromEntries([...seen].sort())))
  for (const what of [
    'granted call',
    'refused call',
    'private call between nodes',
    'refused call of a neighbour',
    'key that hides a name',
    'name of production in an environment',
    'heard event of production',
    'unheard event of production',
  ])
    assert.ok(seen.has(what), `no cluster had: ${what}`)
})
