import assert from 'node:assert/strict'
import { chmodSync, readdirSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { join, sep } from 'node:path'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { BundleFolders } from '../../../../src/bundles/archive/bundle-folders.ts'
import { folderThreadUrl } from '../../../../src/platform/release-files.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import { simulatedVerifier } from '../../../../src/testing/index.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { type AppFiles, largeApp, packApp } from './large-app.ts'
import { chunksOf, CLUSTER, signed } from './support.ts'

const APP = largeApp()
const SHARED = 'lib/p1/file-1.js'
const never = new AbortController().signal

async function until<T>(find: () => T | undefined | false): Promise<T> {
  for (;;) {
    const found = find()
    if (found) return found
    await setTimeout(10)
  }
}

/** Runs `work` with the bundle folders of a node, which has stopped when this resolves. */
async function withNode(home: string, work: (node: ReturnType<typeof nodeIn>) => Promise<void>): Promise<void> {
  const node = nodeIn(home)
  await node.folders.start(never)
  await work(node).finally(() => node.folders.stop())
}

function nodeIn(home: string) {
  const directory = join(home, 'bundles')
  const needs = { files: systemFiles, verifier: simulatedVerifier, log: silentLogger }
  const folders = new BundleFolders(needs, { directory, cluster: CLUSTER, threadUrl: folderThreadUrl() })
  return {
    directory,
    folders,
    async unpack(files: AppFiles, damage = (bytes: Buffer): Uint8Array => bytes) {
      rmSync(join(home, 'bundle'), { force: true })
      const { bytes, digest } = await packApp(join(home, 'bundle'), files)
      const options = { readAgain: () => chunksOf(bytes) }
      return { digest, ...(await folders.unpack(signed(bytes), chunksOf(damage(bytes)), never, options)) }
    },
    spare: async () =>
      join(directory, await until(() => readdirSync(directory).find((name) => name.endsWith('.spare')))),
  }
}

/** Asserts that the folder holds exactly these files, and no empty directory. */
function assertHolds(folder: string, files: AppFiles): void {
  const found: AppFiles = {}
  for (const path of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
    const absolute = join(folder, path)
    const facts = statSync(join(folder, path))
    if (facts.isDirectory()) assert.notDeepEqual(readdirSync(absolute), [], path)
    if (facts.isDirectory() || path === 'p2p-bundle.json') continue
    const text = readFileSync(absolute, 'utf8')
    found[path.replaceAll(sep, '/')] = text
    if (process.platform !== 'win32') assert.equal(facts.mode & 0o777, text.startsWith('#!x') ? 0o500 : 0o400, path)
  }
  assert.deepEqual(found, files)
}

/** Changes a file but keeps its size, mode and modification time. */
function tamper(path: string): void {
  const { size, mode, atime, mtime } = statSync(path)
  chmodSync(path, 0o600)
  writeFileSync(path, 'x'.repeat(size))
  chmodSync(path, mode)
  utimesSync(path, atime, mtime)
}

const inodeOf = (folder: string): bigint => statSync(join(folder, SHARED), { bigint: true }).ino

test('builds the next version from the spare copy, even after a restart, and shares no file between versions', async (t) => {
  const home = temporaryDirectory(t)
  const before = { ...APP, 'a/b/c.js': 'gone', d: 'a file', 'e/f': 'in a folder', 'Case.js': 'same' }
  const after = { ...APP, 'main.js': '#!x', 'd/g': 'in a folder', e: 'a file', 'case.js': 'same' }
  let first = ''
  let inode = 0n
  await withNode(home, async (node) => {
    first = (await node.unpack(before)).folder
    assertHolds(first, before)
    inode = inodeOf(await node.spare())
  })
  await withNode(home, async (node) => {
    tamper(join(first, 'lib/p2/file-2.js'))
    const { folder } = await node.unpack(after)
    assert.equal(inodeOf(folder), inode)
    tamper(join(first, 'lib/p3/file-3.js'))
    assertHolds(folder, after)
    tamper(join(folder, SHARED))
    assert.equal(readFileSync(join(first, SHARED), 'utf8'), APP[SHARED])
  })
})

test('unpacks everything if the spare copy was modified', async (t) => {
  await withNode(temporaryDirectory(t), async (node) => {
    await node.unpack(APP)
    const changes = [tamper, rmSync, (path: string) => writeFileSync(`${path}.extra`, '')]
    for (const [index, change] of changes.entries()) {
      const spare = await node.spare()
      // File times advance in steps, so wait for the next one.
      const sealedMs = Math.ceil(statSync(join(spare, 'p2p-bundle.json')).ctimeMs)
      await until(() => {
        chmodSync(node.directory, 0o700)
        return statSync(node.directory).ctimeMs > sealedMs
      })
      change(join(spare, SHARED))
      const files = { ...APP, 'main.js': `version ${index}` }
      assertHolds((await node.unpack(files)).folder, files)
    }
  })
})

test('detects corruption in a segment that it does not unpack, and leaves nothing behind in the end', async (t) => {
  await withNode(temporaryDirectory(t), async (node) => {
    const { digest } = await node.unpack(APP)
    await node.spare()
    const flip = (bytes: Buffer): Uint8Array =>
      bytes.map((byte, at) => (at === bytes.length - 30_000 ? byte ^ 1 : byte))
    await assert.rejects(node.unpack({ ...APP, 'main.js': 'two' }, flip), { code: /DIGEST_MISMATCH|DAMAGED/ })
    const second = await node.unpack({ ...APP, 'main.js': 'two' })
    await node.folders.remove(digest)
    await node.folders.remove(second.digest)
    node.folders.keepSpares(() => false)
    await until(() => readdirSync(node.directory).length === 0)
  })
})
