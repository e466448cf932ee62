/* Generated projects, environments and previews on a simulated cluster. Their keys overlap with each other's names. */
import assert from 'node:assert/strict'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import { fc } from '../../../support/fast-check.ts'
import { Shop } from '../../deploy/coordinator/shop-file.ts'
import type { ModelProject, ModelService } from './model.ts'

export const NODES = ['w1', 'w2']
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
export type Generated = typeof PROJECT extends fc.Arbitrary<infer Value> ? Value : never

export const WORLD = fc.record({
  projects: fc.uniqueArray(PROJECT, { minLength: 3, maxLength: 5, selector: nameOf }),
  changesLeader: fc.boolean(),
  /** Without members and grants, every project has only what the shortest file gives it. */
  isDefault: fc.boolean(),
})

function nameOf({ family, environment }: Pick<ModelProject, 'family' | 'environment'>): string {
  if (environment === 'production') return family
  return environment === 'preview' ? `${family}-preview-cart` : `${family}-${environment}`
}

export class World extends Shop {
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

    const settings = {
      project: family,
      hosts: [],
      isPublic: true,
      max: 2,
      memoryMb: 1_024,
      expireMs: 1e10,
      instances: 3,
    }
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
