/* What the test runner asks git about the checkout. In a source archive, every answer is undefined. */
import { spawnSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { featureOf } from './features.ts'

export const RESULTS_FILE = 'scripts/test-results.jsonl'

const ROOT = resolve(import.meta.dirname, '..')
const DIGEST_LENGTH = 10

/** Identifies what is tested by its content, so that uncommitted changes count and a rebase does not. */
export interface Source {
  /** Ends with `-dirty` if files have changed since. */
  commit: string
  /** Covers every file except the results. Docs count, because tests run their commands. */
  digest: string
  /** Covers the source of the test's feature, and the test's own file. */
  featureDigest(test: { feature: string; file: string }): string
}

export function readSource(checkout = ROOT): Source | undefined {
  const head = git(checkout, 'rev-parse', '--short=8', 'HEAD')?.trim()
  const withoutResults = ['--', '.', `:!${RESULTS_FILE}`]
  const listing = git(checkout, 'ls-files', '-z', '--cached', '--others', '--exclude-standard', ...withoutResults)
  if (head === undefined || listing === undefined) return undefined

  const fileDigests = new Map<string, string>()
  for (const path of listing.split('\0').sort()) {
    const file = join(checkout, path)
    if (statSync(file, { throwIfNoEntry: false })?.isFile()) fileDigests.set(path, hash('sha1', readFileSync(file)))
  }
  const digestOf = (paths: readonly string[]): string => {
    const lines = paths.map((path) => `${path} ${fileDigests.get(path)}`)
    return hash('sha1', lines.join('\n')).slice(0, DIGEST_LENGTH)
  }

  const allPaths = [...fileDigests.keys()]
  const sourcePaths = allPaths.filter((path) => !path.startsWith('test/'))
  const pathsByFeature = Map.groupBy(sourcePaths, featureOf)
  const isDirty = git(checkout, 'status', '--porcelain', ...withoutResults) !== ''
  return {
    commit: isDirty ? `${head}-dirty` : head,
    digest: digestOf(allPaths),
    featureDigest: ({ feature, file }) => digestOf([...(pathsByFeature.get(feature) ?? []), file]),
  }
}

/** Returns the features whose source or tests differ from a commit, or undefined if a shallow clone lacks that commit. */
export function featuresChangedSince(commit: string, checkout = ROOT): Set<string> | undefined {
  const paths = git(checkout, 'diff', '--name-only', '--no-renames', '-z', commit, '--')?.split('\0')
  if (paths === undefined) return undefined
  return new Set(paths.flatMap((path) => featureOf(path) ?? []))
}

export function readCommittedFile(path: string, checkout = ROOT): string | undefined {
  return git(checkout, 'show', `HEAD:./${path}`)
}

function git(cwd: string, ...args: string[]): string | undefined {
  const { status, stdout } = spawnSync('git', args, { cwd, encoding: 'utf8', maxBuffer: 2 ** 28 })
  return status === 0 ? stdout : undefined
}
