import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import type { DatabaseActivity } from '../../../../src/databases/contract/activity.ts'
import { type Audience, seenBy } from '../../../../src/telemetry/contract/audience.ts'
import type { DiskContent } from '../../../../src/telemetry/contract/disk-use.ts'
import type { Finding, Problem } from '../../../../src/telemetry/contract/problem.ts'
import { ClusterProblems, type ClusterProblemsNeeds } from '../../../../src/telemetry/problems/cluster-problems.ts'
import { DiskWatch } from '../../../../src/telemetry/problems/disk-watch.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const GIB = 2 ** 30
const FULL: Finding = {
  id: 'disk/w1',
  cause: 'disk',
  severity: 'error',
  title: 'Full',
  detail: '0.0 GiB free.',
  node_id: 'w1',
}
const IN_CONTAINER: DiskContent[] = [
  { kind: 'other', bytes: 10 * GIB },
  { kind: 'reserve', bytes: GIB / 2 },
  { kind: 'data', name: 'shop-db', bytes: 0, is_partial: true },
]

function watch(contents: DiskContent[] | undefined, table?: string) {
  const clock = new ManualClock()
  const world = { table, scans: 0 }
  const disks = new DiskWatch({
    clock,
    async diskUseOf() {
      world.scans++
      return { parts: [], is_whole: true, contents }
    },
    databases: {
      supports: (service) => service === 'shop-db',
      async read() {
        if (world.table === undefined) throw new Error('It does not respond')
        return { tables: [{ name: world.table, totalBytes: 8 * GIB }] } as unknown as DatabaseActivity
      },
    },
  })
  const explained = async (): Promise<Finding> => {
    clock.advance(10_000)
    disks.explain([FULL])
    await setImmediate()
    return disks.explain([FULL])[0] as Finding
  }
  return Object.assign(world, { clock, explained })
}

test('a database whose files are unreadable is a suspect until its server confirms the size', async () => {
  const world = watch(IN_CONTAINER)
  const unknown = await world.explained()
  assert.match(unknown.detail, /files that the node cannot measure \(10.* such as the database shop-db/)
  assert.match(unknown.remedy ?? '', /p2p nodes free-space w1/)

  world.table = 'events'
  assert.match((await world.explained()).detail, /taken by the database shop-db \(at least 8.*largest table: events/)
  await world.explained()
  assert.equal(world.scans, 2)
})

test('a table with an unusual name gets a placeholder in the command, and an invalid response no explanation', async () => {
  const { remedy = '' } = await watch(IN_CONTAINER, `"customer's orders"`).explained()
  assert.match(remedy, /'TRUNCATE TABLE_NAME'/)
  assert.deepEqual(await watch(undefined).explained(), FULL)
})

test("only a database's own project reads the name of its table", async () => {
  const world = watch(IN_CONTAINER, 'events')
  const finding = await world.explained()
  const member = { status: 'alive', record: { nodeId: 'w1', services: [{ name: 'shop-db' }, { name: 'blog' }] } }
  const needs = {
    clock: world.clock,
    membership: { members: () => [member] },
    deployments: { list: () => [] },
    findings: () => [finding],
  }
  const { all, effects } = new ClusterProblems(needs as unknown as ClusterProblemsNeeds).list()
  const textFor = (own: string): string => {
    const audience = { hasService: (service: string) => service === own } as Audience
    return JSON.stringify(seenBy(audience, all[0] as Problem, effects?.get(FULL.id)))
  }

  assert.match(textFor('shop-db'), /TRUNCATE events/)
  assert.doesNotMatch(textFor('blog'), /events|shop-db/)
})
