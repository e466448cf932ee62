/*
 * Rolls out generated pairs of revisions of services that call each other, and rolls them back. At every moment, each running version must find
 * the methods and parameters that it uses in every running version of its callees.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import type { MethodDescriptor } from '../../../../src/service/index.ts'
import { fc } from '../../../support/fast-check.ts'
import { Shop } from './shop-file.ts'

const KEYS = ['a', 'b', 'c', 'd'] as const
const NODES = ['w1', 'w2']

/** One commit changes both ends of a call. */
const CALL = fc.record({
  pair: fc.uniqueArray(fc.nat(KEYS.length - 1), { minLength: 2, maxLength: 2 }),
  part: fc.constantFrom('method', 'parameter'),
  /** Whether the client can read the call in the source. */
  isWritten: fc.constantFrom(true, true, false),
})
const CHANGE = fc.record({
  calls: fc.array(CALL, { minLength: 1, maxLength: 4 }),
  /** Callers have a lower rank than their callees. The file lists the services in the order of their keys. */
  ranks: fc.shuffledSubarray([...KEYS], { minLength: KEYS.length }),
  startMs: fc.array(fc.constantFrom(0, 500, 4_000), { minLength: KEYS.length, maxLength: KEYS.length }),
  way: fc.constantFrom('rollback', 'deploy'),
})
type Change = typeof CHANGE extends fc.Arbitrary<infer Value> ? Value : never

interface Version {
  /** The parameters of each method. */
  methods: Record<string, string[]>
  uses: { service: string; method: string; parameter?: string; isWritten: boolean }[]
}

function versionsOf({ calls, ranks }: Change, isLater: boolean): Map<string, Version> {
  const versions = new Map(KEYS.map((key): [string, Version] => [`shop-${key}`, { methods: { work: [] }, uses: [] }]))
  for (const [index, { pair, part, isWritten }] of calls.entries()) {
    const [caller = '', service = ''] = pair.toSorted().map((rank) => `shop-${ranks[rank]}`)
    const { uses } = versions.get(caller) ?? assert.fail()
    const { methods } = versions.get(service) ?? assert.fail()
    uses.push({ service, method: 'work', isWritten })
    if (!isLater) continue

    const name = `new${index}`
    if (part === 'method') methods[name] = []
    else methods.work?.push(name)
    uses.push({ service, isWritten, ...(part === 'method' ? { method: name } : { method: 'work', parameter: name }) })
  }
  return versions
}

function descriptorsOf(service: string, { methods }: Version): MethodDescriptor[] {
  return Object.entries(methods).map(([name, parameters]) => {
    const properties = Object.fromEntries(parameters.map((parameter) => [parameter, { type: 'string' }]))
    const params = { type: 'object', properties, additionalProperties: false }
    const options = { isPublic: false, timeoutMs: 1_000, cacheTtlMs: 0, requiredRole: 'operator' } as const
    return { service, name, description: '', params, result: { type: 'string' }, ...options }
  })
}

class CallingShop extends Shop {
  readonly failures: string[] = []
  mixedMoments = 0
  readonly #versions = new Map<string, Version>()

  async startWith({ startMs }: Change): Promise<void> {
    const { cluster } = this
    cluster.onHost = (_, host) => {
      const deploy = host.deploy.bind(host)
      host.deploy = async (spec, options) => {
        const delayMs = startMs[KEYS.findIndex((key) => spec.name === `shop-${key}`)] ?? 0
        await new Promise<void>((resolve) => cluster.clock.after(delayMs, resolve))
        await deploy(spec, options)
        this.#makeCalls()
      }
    }
    await cluster.startCoordinator()
    for (const nodeId of NODES) await cluster.startWorker(nodeId)
  }

  revision(versions: Map<string, Version>, number: string): ProjectRequest {
    const services = [...versions].map(([service, version]) => {
      const contract = () => ({ methods: descriptorsOf(service, version) })
      const artifact = this.cluster.upload(service, number, { contract })
      this.#versions.set(artifact, version)

      const calls = version.uses.flatMap((use) => (use.isWritten ? `${use.service}/${use.method}` : []))
      return {
        service,
        calls,
        request: { artifact, count: 2, healthyMs: 1_000, placement: { labels: { role: 'worker' } } },
      }
    })
    return { project: 'shop', services, isComplete: true, rights: 'admin' }
  }

  async succeeds(request: ProjectRequest): Promise<void> {
    const id = await this.send(request)
    assert.equal(await this.ended(id), 'succeeded', this.leader.operations.get(id ?? 0)?.message ?? '')
    // The nodes report their callers once a minute.
    await this.cluster.pass(61_000)
  }

  #makeCalls(): void {
    const hosts = [...this.cluster.workers.values()].map(({ host }) => host)
    const running = hosts.flatMap((host) =>
      [...host.specs.values()].map(({ name, version }) => ({ host, name, version })),
    )
    if (new Set(running.map(({ version }) => version)).size > 1) this.mixedMoments++

    const codeOf = ({ name, version }: (typeof running)[number]): Version =>
      this.#versions.get(`${name}-${version}`) ?? assert.fail()
    for (const caller of running)
      for (const { service, method, parameter } of codeOf(caller).uses)
        for (const callee of running.filter(({ name }) => name === service)) {
          const parameters = codeOf(callee).methods[method]
          if (!parameters || (parameter && !parameters.includes(parameter)))
            this.failures.push(
              `${caller.name} ${caller.version} -> ${service} ${callee.version}: ${parameter ?? method}`,
            )

          const known = callee.host.callers.get(service) ?? {}
          callee.host.callers.set(service, {
            ...known,
            [method]: [...new Set([...(known[method] ?? []), caller.name])],
          })
        }
  }
}

test('no call meets an instance that lacks its method or parameter, during a deploy or the way back', async (t) => {
  let mixedMoments = 0
  const property = fc.asyncProperty(CHANGE, async (change) => {
    const shop = new CallingShop()
    try {
      await shop.startWith(change)
      await shop.succeeds(shop.revision(versionsOf(change, false), '1.0.0'))
      await shop.succeeds(shop.revision(versionsOf(change, true), '2.0.0'))
      assert.deepEqual(shop.failures, [], 'during the deploy')

      const isDeployed = change.way === 'deploy' && change.calls.every(({ isWritten }) => isWritten)
      const earlierCode = () => shop.revision(versionsOf(change, false), '3.0.0')
      // The source shows which methods a new version calls, but not which parameters it sends.
      const removesParameter = change.calls.some(({ part }) => part === 'parameter')
      if (isDeployed && removesParameter) await assert.rejects(shop.send(earlierCode()), /is no longer accepted/)

      if (isDeployed && !removesParameter) await shop.succeeds(earlierCode())
      else
        await shop.succeeds(shop.leader.projects.rollbackRequest({ project: 'shop', rights: 'admin', actor: 'user' }))
      assert.deepEqual(shop.failures, [], 'on the way back')
      mixedMoments += shop.mixedMoments
    } finally {
      await shop.cluster.stop()
    }
  })
  await fc.assert(property, { numRuns: 20, endOnFailure: true })

  t.diagnostic(`${mixedMoments} moments had two versions`)
  assert.ok(mixedMoments > 0)
})
