import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PassThrough, Readable } from 'node:stream'
import { buffer, text } from 'node:stream/consumers'
import { test } from 'node:test'
import { BLOCK_BYTES, freeAfterUse, readInBlocks, writeInBlocks } from '../../../../src/data/directories/chunks.ts'
import { createServiceData } from '../../../../src/data/index.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import { fc } from '../../../support/fast-check.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

const CONTENT = randomBytes(6 * BLOCK_BYTES)

/** Splits bytes into chunks with memory of their own, as a pipe does. The sizes repeat. */
function* split(bytes: Buffer, sizes: readonly number[]): Generator<Uint8Array> {
  for (let at = 0, index = 0; at < bytes.length; index++)
    yield new Uint8Array(bytes.subarray(at, (at += sizes[index % sizes.length] as number)))
}

test('chunks of any size pass through blocks in order, although they are freed', async () => {
  const sizes = fc.array(
    fc.oneof(fc.integer({ min: 5_000, max: 70_000 }), fc.integer({ min: 70_000, max: 2 * BLOCK_BYTES })),
    { minLength: 1 },
  )
  const property = fc.asyncProperty(sizes, fc.boolean(), async (each, joins) => {
    const source = Readable.from(split(CONTENT, each), { objectMode: false })
    const written: Buffer[] = []
    await writeInBlocks(
      freeAfterUse(joins ? readInBlocks(source, 1) : source),
      async (block) => void written.push(Buffer.from(block)),
    )
    assert.ok(CONTENT.equals(Buffer.concat(written)))
  })
  await fc.assert(property, { numRuns: 10 })
})

test('a chunk is freed only after its use, and only if it has its memory to itself', async () => {
  const own = new Uint8Array(8)
  const shared = new Uint8Array(8)
  for await (const chunk of freeAfterUse(Readable.from([own, shared.subarray(4)]))) assert.ok(chunk.length > 0)
  assert.deepEqual([own.length, shared.length], [0, 8])
})

test('reading ahead is bounded, and an error follows the data before it', async () => {
  const output = new PassThrough()
  const blocks = readInBlocks(output)
  const paused = once(output, 'pause')
  for (const chunk of split(CONTENT, [65_536])) output.write(chunk)
  await paused
  output.destroy(new Error('broken'))
  assert.equal(((await blocks.next()).value as Buffer).length, 3 * BLOCK_BYTES)
  await assert.rejects(text(blocks), /broken/)
})

test('the output of a program that has exited is not lost', async () => {
  const child = spawn(process.execPath, ['--version'])
  const blocks = readInBlocks(child.stdout)
  await once(child, 'close')
  assert.equal((await text(blocks)).trim(), process.version)
})

test('an archive whose chunks are freed unpacks completely', async (t) => {
  const root = temporaryDirectory(t)
  const directoryOf = (name: string): string => join(root, name, 'data')
  const data = createServiceData({ files: systemFiles }, { directoryOf })
  const sizes = [0, 1, 512, 300_000, BLOCK_BYTES, 3 * BLOCK_BYTES + 1]
  await systemFiles.makeDirectory(directoryOf('from'))
  for (const size of sizes) writeFileSync(join(directoryOf('from'), `${size}`), CONTENT.subarray(0, size))
  const archive = await buffer(data.archive('from', assert.fail))
  const incoming = await data.beginImport('to')
  await incoming.unpack(Readable.from(split(archive, [1, 700, 65_536, BLOCK_BYTES])), 0, { freesChunks: true })
  await incoming.commit()
  for (const size of sizes) {
    const from = join(directoryOf('from'), `${size}`)
    const to = join(directoryOf('to'), `${size}`)
    assert.ok(readFileSync(to).equals(CONTENT.subarray(0, size)), to)
    assert.equal(statSync(to).mode, statSync(from).mode)
  }
})
