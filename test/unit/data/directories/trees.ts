import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import * as fs from 'node:fs'
import { fc } from '../../../support/fast-check.ts'

/** File names known to break copy tools, one character per byte. */
const ODD_NAMES = [
  'M\xfcller.pdf',
  'M\xfdller.pdf',
  '...notes',
  '..a',
  ' ',
  'a\nb',
  'a\\b',
  '-rf',
  '\xf0\x9f\x98\x80',
  '\xef\xbc\xa1',
  'lost+found',
  'x'.repeat(255),
]
const name = fc.oneof(
  fc.constantFrom(...ODD_NAMES),
  fc
    .uint8Array({ minLength: 1, maxLength: 6, min: 1 })
    .map((bytes) => Buffer.from(bytes).toString('latin1').replace(/[/.]/g, '_')),
)
const seconds = fc.integer({ min: -1_000_000, max: 2_000_000_000 })

/** Steps that build a tree. `parent` and `file` select entries created by earlier steps. */
export const treeSteps = fc.array(
  fc.record({
    kind: fc.constantFrom('directory', 'file', 'file', 'sparse', 'link', 'hardlink', 'fifo'),
    name,
    parent: fc.nat(),
    file: fc.nat(),
    target: name,
    sizeBytes: fc.constantFrom(0, 1, 4_096, 262_144, 600_001),
    mode: fc.integer({ min: 0, max: 0o777 }),
    isShared: fc.boolean(),
    seconds,
  }),
  { maxLength: 14, size: 'max' },
)

export type TreeSteps = typeof treeSteps extends fc.Arbitrary<infer T> ? T : never

const pathOf = (root: string, path: string): Buffer => Buffer.concat([Buffer.from(root), Buffer.from(path, 'latin1')])

/** Builds a tree on the real disk. Every entry is readable by its owner, but may not be writable. */
export function buildTree(root: string, steps: TreeSteps): void {
  fs.mkdirSync(root, { recursive: true })
  fs.writeFileSync(`${root}/ledger`, 'paid')
  const directories = [{ path: '', mode: 0o750, time: new Date(1e12) }]
  const files = ['/ledger']
  for (const [i, step] of steps.entries()) {
    const path = `${directories[step.parent % directories.length]?.path}/${step.name}`
    const absolute = pathOf(root, path)
    const time = new Date(step.seconds * 1_000 + (step.seconds > 0 ? step.mode : 0))
    if (fs.lstatSync(absolute, { throwIfNoEntry: false })) continue
    if (step.kind === 'directory') {
      fs.mkdirSync(absolute)
      directories.push({ path, mode: step.mode | 0o500 | (step.isShared ? 0o3000 : 0), time })
    } else if (step.kind === 'link') {
      fs.symlinkSync(Buffer.from(step.target, 'latin1'), absolute)
      fs.lutimesSync(absolute, time, time)
    } else if (step.kind === 'hardlink') fs.linkSync(pathOf(root, files[step.file % files.length] as string), absolute)
    else if (step.kind === 'fifo') execFileSync('mkfifo', [`${root}/fifo-${i}`])
    else {
      const descriptor = fs.openSync(absolute, 'w')
      const bytes = Buffer.alloc(step.sizeBytes, `${i} ${step.name}`)
      fs.writeSync(descriptor, bytes, 0, bytes.length, step.kind === 'sparse' ? 2_000_000 + step.mode : 0)
      if (step.kind === 'sparse') fs.ftruncateSync(descriptor, 5_000_001)
      fs.fchmodSync(descriptor, step.mode | 0o400)
      fs.futimesSync(descriptor, time, time)
      fs.closeSync(descriptor)
      files.push(path)
    }
  }
  for (const { path, mode, time } of directories.reverse()) {
    fs.chmodSync(pathOf(root, path), mode)
    fs.utimesSync(pathOf(root, path), time, time)
  }
}

/** Returns everything that a move must preserve, by path. FIFOs are omitted. */
export function snapshot(root: string): Record<string, string> {
  const found: Record<string, string> = {}
  const firstNames = new Map<bigint, string>()
  const visit = (path: string): void => {
    const absolute = pathOf(root, path || '/')
    const stats = fs.lstatSync(absolute, { bigint: true })
    const facts = `${stats.mode.toString(8)} ${stats.mtimeNs / 1_000n}`
    if (stats.isSymbolicLink()) found[path] = `${facts} -> ${fs.readlinkSync(absolute, 'hex')}`
    else if (stats.isDirectory()) {
      found[path] = facts
      for (const each of fs.readdirSync(absolute, 'latin1').sort()) visit(`${path}/${each}`)
    } else if (stats.isFile()) {
      if (!firstNames.has(stats.ino)) firstNames.set(stats.ino, path)
      const digest = createHash('sha1').update(fs.readFileSync(absolute)).digest('hex')
      const isSparse = stats.blocks * 512n + 1_000_000n < stats.size
      found[path] = `${facts} ${digest} sparse=${isSparse} inode of ${firstNames.get(stats.ino)}`
    }
  }
  visit('')
  return found
}
