import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdirSync, readdirSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { Spool } from '../../../../src/backups/agent/spool.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { until } from '../../../support/until.ts'

const smallSpool = async (t: TestContext): Promise<Spool> =>
  new Spool(await open(join(temporaryDirectory(t), 'spool'), 'w+'), async (sizeBytes) => sizeBytes < 1_000)

test('the producer finishes while the consumer is blocked, and no file is left', async (t) => {
  const parent = temporaryDirectory(t)
  mkdirSync(join(parent, 'data'))
  const spool = (await Spool.open(join(parent, 'data'))) as Spool
  const content = randomBytes(3_000_000)
  const produced = Promise.withResolvers<void>()
  const received = [] as Buffer[]
  await spool.pass(
    (write) => write(content).then(produced.resolve),
    (chunk) => produced.promise.then(() => void received.push(Buffer.from(chunk))),
  )
  assert.ok(content.equals(Buffer.concat(received)))
  assert.equal(spool.wasFull, false)
  assert.deepEqual(readdirSync(parent, { recursive: true }), ['data'])
})

test('passes on more data than the disk has room for', async (t) => {
  const spool = await smallSpool(t)
  const chunks = [700, 700, 1, 5_000, 0, 1_400, 333].map((size) => randomBytes(size))
  const received = [] as Buffer[]
  await spool.pass(
    async (write) => {
      for (const chunk of chunks) await write(chunk)
    },
    async (chunk) => {
      // A consumer that keeps up with the producer would never let the spool fill.
      await until(() => spool.wasFull)
      received.push(Buffer.from(chunk))
    },
  )
  assert.ok(Buffer.concat(chunks).equals(Buffer.concat(received)))
  assert.equal(spool.wasFull, true)
})

test('a failure of either side ends the other', async (t) => {
  const endless = async (write: (chunk: Uint8Array) => Promise<void>): Promise<void> => {
    for (;;) await write(Buffer.alloc(600))
  }
  const fail = (): Promise<void> => Promise.reject(new Error('half-way'))
  await assert.rejects((await smallSpool(t)).pass(endless, fail), /half-way/)
  await assert.rejects(
    (await smallSpool(t)).pass(
      (write) => write(Buffer.alloc(1)).then(fail),
      async () => {},
    ),
    /half-way/,
  )
})
