/* Identifies the source that is being tested. */
import { spawnSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'

const ROOT = resolve(import.meta.dirname, '..')
const DIGEST_LENGTH = 10

export interface Source {
  /** Ends with `-dirty` if files have changed since. */
  commit: string
  /** Covers the content of every file, so that uncommitted changes count and a rebase does not. Docs count, because tests run their commands. */
  digest: string
}

/** @returns undefined outside a git checkout, such as in a source archive */
export function readSource(checkout = ROOT): Source | undefined {
  const head = git(checkout, 'rev-parse', '--short=8', 'HEAD')?.trim()
  const listing = git(checkout, 'ls-files', '-z', '--cached', '--others', '--exclude-standard')
  if (head === undefined || listing === undefined) return undefined

  const lines: string[] = []
  for (const path of listing.split('\0').sort()) {
    const file = join(checkout, path)
    if (statSync(file, { throwIfNoEntry: false })?.isFile()) lines.push(`${path} ${hash('sha1', readFileSync(file))}`)
  }

  const isDirty = git(checkout, 'status', '--porcelain') !== ''
  return {
    commit: isDirty ? `${head}-dirty` : head,
    digest: hash('sha1', lines.join('\n')).slice(0, DIGEST_LENGTH),
  }
}

function git(cwd: string, ...args: string[]): string | undefined {
  const { status, stdout } = spawnSync('git', args, { cwd, encoding: 'utf8', maxBuffer: 2 ** 28 })
  return status === 0 ? stdout : undefined
}
