/*
 * Reads from git what each version has changed. A version has the commits since the release that scripts/previous-release.ts names, and CI
 * tests its last commit. That release names the one before it, and so on, so no tag or branch is needed.
 */
import { execFileSync } from 'node:child_process'
import { resolve } from 'node:path'
import { featureOf } from './features.ts'

/** Seconds by the ID of a slow test, measured while other tests ran too. */
export type Durations = Readonly<Record<string, number>>

export const DURATIONS_FILE = 'scripts/test-durations.json'

export interface Release {
  /** The features that it changed. */
  touched: ReadonlySet<string>
  /** Its test files. */
  files: ReadonlySet<string>
  durations: Durations
}

export interface History {
  /** The commit of the previous release. */
  base: string
  /** The features that have changed since then. */
  touched: ReadonlySet<string>
  /** The releases that have a {@link DURATIONS_FILE}, oldest first. */
  releases: readonly Release[]
}

/** @returns undefined if the history is missing or incomplete, as in a source archive or a shallow clone */
export function readHistory(checkout = resolve(import.meta.dirname, '..')): History | undefined {
  const git = (...args: string[]): string =>
    execFileSync('git', args, { cwd: checkout, encoding: 'utf8', stdio: 'pipe', maxBuffer: 2 ** 28 })
  const baseOf = (commit: string): string => {
    const source = git('show', `${commit}:scripts/previous-release.ts`)
    const base = /PREVIOUS_RELEASE = \{[^}]*commit: '([\da-f]{40})'/.exec(source)?.[1]
    if (base === undefined) throw new Error(`scripts/previous-release.ts of ${commit} names no PREVIOUS_RELEASE.`)
    return base
  }
  // Unlike a diff, the log keeps a feature whose change a later commit has undone.
  const touchedBetween = (base: string, commit: string): Set<string> => {
    const paths = git('log', '--format=', '--name-only', '--no-renames', '-z', `${base}..${commit}`).split('\0')
    return new Set(paths.flatMap((path) => featureOf(path) ?? []))
  }
  try {
    if (git('rev-parse', '--is-shallow-repository').trim() === 'true') return undefined
    const base = baseOf('HEAD')
    const releases: Release[] = []
    for (let commit = base; git('ls-tree', commit, DURATIONS_FILE) !== ''; ) {
      const previous = baseOf(commit)
      releases.unshift({
        touched: touchedBetween(previous, commit),
        files: new Set(git('ls-tree', '-r', '--name-only', '-z', commit, 'test').split('\0')),
        durations: JSON.parse(git('show', `${commit}:${DURATIONS_FILE}`)) as Durations,
      })
      commit = previous
    }
    return { base, touched: touchedBetween(base, 'HEAD'), releases }
  } catch (error) {
    // Only the errors of git itself have an exit status.
    if (error instanceof Error && 'status' in error) return undefined
    throw error
  }
}
