import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { OrphanReaper } from '../../../../src/runtime/processes/orphan-reaper.ts'
import { world } from '../../storage/support.ts'

test('does not record a process that exits before it is registered', async () => {
  const { disk } = world()
  const leftovers = new OrphanReaper({ files: disk, log: silentLogger }, '/state')
  const noted = leftovers.began(process.pid, 'shop#1')
  await leftovers.ended(process.pid)
  await noted
  await leftovers.began(process.ppid, 'shop#2')
  const text = Buffer.from(await disk.readFile('/state/processes.json')).toString('utf8')
  assert.deepEqual(
    (JSON.parse(text) as { service: string }[]).map(({ service }) => service),
    ['shop#2'],
  )
})
