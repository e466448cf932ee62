/*
 * Gives a generated cluster the store of release 3.20, with recorded calls and subscriptions, and lets a new leader migrate it. The rule of 3.20
 * itself, taken from the git history, says what worked before. Productions must keep that, and environments must gain nothing.
 */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { RELEASE_3_20 } from '../../../../scripts/previous-release.ts'
import { jsonValue, put } from '../../../../src/base/store/control-store.ts'
import { DAY_MS } from '../../../../src/base/time.ts'
import { fc } from '../../../support/fast-check.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { isConfined, type ModelService } from './model.ts'
import { Probes } from './probes.ts'
import { NODES, World, WORLD } from './world.ts'

type EarlierRule = Record<'mayCall' | 'mayHear', (from: object, to: object) => boolean>

async function earlierRule(directory: string): Promise<EarlierRule> {
  const file = join(directory, 'scope.mts')
  const source = `${RELEASE_3_20.commit}:src/base/services/scope.ts`
  writeFileSync(file, execFileSync('git', ['show', source], { cwd: import.meta.dirname }))
  return import(pathToFileURL(file).href)
}

const isProduction = ({ project }: ModelService): boolean => (project?.environment ?? 'production') === 'production'

function earlierParty(service: ModelService): object {
  const { name, family, environment, grants } = service.project ?? {}
  const derived = environment === 'preview' ? { isPreview: true } : { production: family, environment }
  const scope = { project: name, grants, isConfined: isConfined(service), ...(!isProduction(service) && derived) }
  return { service: service.name, scope: service.project && scope }
}

const CALL = fc.record({ from: fc.nat(), to: fc.nat(), method: fc.constantFrom('open', 'inner') })

test('after an upgrade from 3.20, productions keep their calls and events, and environments get no grant', async (t) => {
  const directory = temporaryDirectory(t, 'p2p-scopes-')
  const rule = await earlierRule(directory)
  const kinds = new Set<string>()

  const property = fc.asyncProperty(
    WORLD,
    fc.array(CALL, { minLength: 15, maxLength: 30 }),
    async ({ projects }, picks) => {
      const world = new World()
      const { cluster, services } = world
      const probes = new Probes()
      try {
        await world.start()
        const added = []
        for (const generated of projects) added.push([await world.add(generated), generated] as const)
        for (const [project, generated] of added) await world.grant(project, { ...generated, method: undefined })

        const calls = picks
          .map(({ from, to, method }) => ({
            from: services[from % services.length]!,
            to: services[to % services.length]!,
            method,
          }))
          .filter(({ from, to }) => rule.mayCall(earlierParty(from), earlierParty(to)))
          .filter(({ from, to, method }) => method === 'open' || from.node === to.node)
          .filter(({ from, to }) => (from.project?.services[to.name] ?? to.name) === to.name)
        const { store } = cluster.vault
        const today = Math.floor(cluster.machine.clock().wallMs() / DAY_MS)
        for (const [to, own] of Map.groupBy(calls, (call) => call.to)) {
          const byMethod = Map.groupBy(own, ({ method }) => method)
          const days = [...byMethod].map(([method, each]) => [
            method,
            Object.fromEntries(each.map(({ from }) => [from.name, today])),
          ])
          await cluster.awaited(put(store, `deploy/callers/${to.name}`, jsonValue(Object.fromEntries(days))))
        }
        await cluster.awaited(store.transact({ operations: [{ type: 'delete', key: 'migrations/0002' }] }))

        await cluster.killCoordinator()
        for (const node of NODES) {
          const announced = { version: '1.0.0', description: '', health: 'healthy' as const, events: ['news'] }
          cluster.members.get(node)!.record.services = services
            .filter((service) => service.node === node)
            .map(({ name }) => ({ name, ...announced, methods: ['open'], privateMethods: ['inner'] }))
        }
        await cluster.startCoordinator()
        await cluster.pass(5_000)

        const plans = new Map(NODES.map((nodeId) => [nodeId, cluster.agent(nodeId).plan()]))
        assert.ok([...plans.values()].every((plan) => plan?.scopes?.every((scope) => scope.isSeparate) ?? true))
        await probes.start(mkdtempSync(join(directory, 'run-')), plans)

        for (const { from, to, method } of calls.filter((call) => isProduction(call.from)))
          if (method === 'open' || isProduction(to))
            await probes.of(from.name).proxy[to.name]?.[method]?.({ label: 'x' })
        await probes.received()

        for (const from of services.filter(isProduction)) {
          await probes.of(from.name).events.publish('news', { label: 'x' })
          const heard = (await probes.received()).filter((line) => line.startsWith('x on'))
          const expected = services.filter((to) => rule.mayHear(earlierParty(from), earlierParty(to)))
          assert.deepEqual(heard, expected.map(({ name }) => `x on -> ${name}`).sort(), from.name)
        }

        for (const [{ name, environment }] of added) {
          const { unconfirmed = [] } = world.leader.projects.access.status(name)
          if (environment !== 'production') assert.deepEqual(unconfirmed, [], name)
          for (const grant of unconfirmed) kinds.add(grant.includes('/') ? 'method' : 'name')
        }
      } finally {
        await probes.stop()
        await cluster.stop()
      }
    },
  )
  await fc.assert(property, { numRuns: 8, endOnFailure: true })
  assert.deepEqual([...kinds].sort(), ['method', 'name'])
})
