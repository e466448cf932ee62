import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ContinuousBackups } from '../../../../src/backups/coordinator/continuous-backups.ts'
import { SimulatedClock } from '../../../../src/testing/simulated-clock.ts'

const ROUND_MS = 15_000
const RECORD = {
  isScheduled: true,
  settings: { continuous: true, to: 'node:b' },
  method: { kind: 'physical' },
  log: { chain: 'first' },
  backups: [{ id: 'base', time: '2027-01-01T00:00:00Z' }],
}

test('a new leader stores every log in each round, but begins them one by one, and prunes a few per round', async () => {
  const clock = new SimulatedClock()
  const names = Array.from({ length: 40 }, (_, index) => `db${index}`)
  const directories = new Map(names.map((name) => [name, { name, plan: {}, deployment: { service: name } }]))
  const begun: { action: string; name: string; atMs: number }[] = []
  const run = async (_nodeId: string, { action, repository }: { action: string; repository: { name: string } }) => {
    begun.push({ action, name: repository.name, atMs: clock.nowMs() })
    return {}
  }
  const backups = new ContinuousBackups({
    clock,
    records: { all: new Map(names.map((name) => [name, RECORD])), updateLog: async () => {} },
    tasks: { run, access: (name: string) => ({ name, to: 'node:b', password: '' }) },
    reconciler: { onChange: () => () => {} },
    serverNode: () => 'a',
    isBusy: () => false,
  } as never)
  const distinct = (action: string, key: 'name' | 'atMs') =>
    new Set(begun.filter((each) => each.action === action).map((each) => each[key])).size

  backups.start(() => directories as never)
  await clock.run(2 * ROUND_MS - 1)
  assert.equal(distinct('store_log', 'name'), 40)
  assert.equal(distinct('store_log', 'atMs'), 40)
  assert.equal(distinct('scan_log', 'name'), 2)

  await clock.run(19 * ROUND_MS)
  assert.equal(distinct('scan_log', 'name'), 40)
})
