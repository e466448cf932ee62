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
import { fc } from '../../../support/fast-check.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { isConfined, type ModelService, readsLogs, receivesCall, receivesEvent, resolve } from './model.ts'
import { Probes } from './probes.ts'
import { type Generated, NODES, World, WORLD } from './world.ts'

const METHODS = ['open', 'inner', 'listed']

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
