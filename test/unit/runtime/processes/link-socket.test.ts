import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { openLink } from '../../../../src/runtime/processes/link-socket.ts'

const isWindows = process.platform === 'win32'

test('delivers data intact and in order, and never overwrites it', { skip: isWindows }, async () => {
  const taken: Buffer[] = []
  const sent = Array.from({ length: 200 }, (_, i) => Buffer.alloc((i * 37) % 5_000, i))
  const link = await openLink((bytes) => taken.push(bytes))
  assert.ok(link)
  const ended = once(link.near, 'end')
  for (const each of sent) link.far.write(each)
  link.far.end()
  await ended
  assert.ok(Buffer.concat(taken).equals(Buffer.concat(sent)))
  link.near.destroy()
})

test('leaves no file behind, and returns no link if the path is too long', { skip: isWindows }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'p2p-core-test-'))
  const before = process.env.TMPDIR
  t.after(() => {
    if (before === undefined) delete process.env.TMPDIR
    else process.env.TMPDIR = before
    rmSync(directory, { recursive: true })
  })
  process.env.TMPDIR = directory
  const link = await openLink(() => {})
  assert.ok(link)
  link.near.destroy()
  link.far.destroy()
  const deep = join(directory, 'x'.repeat(120))
  mkdirSync(deep)
  process.env.TMPDIR = deep
  assert.equal(await openLink(() => {}), undefined)
  assert.deepEqual([readdirSync(deep), readdirSync(directory)], [[], ['x'.repeat(120)]])
})
