/*
 * A build in a monorepo may read files outside its service's folder, so a source bundle also holds the rest of the
 * repository. These repository files never become part of the build's output, and a change to them repeats the build
 * only if the build has used them. See docs/adr/0101-whole-repository.md.
 *
 * Use is tracked by entry. An entry is a file or folder next to the service's folder, or next to one of its parents.
 * For a service in `apps/web`, the entries may be `apps/api`, `packages` and `tsconfig.json`.
 *
 * A build can depend on three kinds of input, each with its own hash:
 *
 *   `packages`    the contents of that entry's files
 *   `packages/`   only the paths of that entry's files, see `fileListInput`
 *   `/`           only the list of entries, see `ENTRY_LIST_INPUT`
 *
 * Bundles and stored records have these files under the name `outer`.
 */
import { z } from 'zod'

/** The folder of a source bundle that holds the repository files. It has one child for each entry. */
export const REPOSITORY_FOLDER = '.p2p/outer/'
export const REPOSITORY_ENTRIES_MAX = 256

/** The names of the inputs that a build has used. */
export const USED_INPUTS = z.array(z.string().max(512)).max(2 * REPOSITORY_ENTRIES_MAX + 1)

/** The file in which the build tool reports the {@link USED_INPUTS}, in its output directory. */
export const USED_INPUTS_NAME = 'used.json'

/** The input that changes when an entry is added, removed or renamed. */
export const ENTRY_LIST_INPUT = '/'

/** The hashes with which the leader decides whether an earlier build of a source can be reused. */
export interface RepositoryHashes {
  /** The hash of the bundle without its repository files. */
  ownId: string
  /** The hash of each input, by the input's name. */
  parts: Record<string, string>
}

/** Returns the name of the input that changes when a file in the entry is added, removed or renamed. */
export function fileListInput(entry: string): string {
  return `${entry}/`
}

/**
 * Returns where a bundle stores a repository file. The entry's slashes are escaped, so that the path shows where the
 * entry's name ends: `apps/api/main.js` in the entry `apps/api` becomes `.p2p/outer/apps%2Fapi/main.js`.
 */
export function pathInBundle(entry: string, pathInRepository: string): string {
  const escaped = entry.replaceAll('%', '%25').replaceAll('/', '%2F')
  return REPOSITORY_FOLDER + escaped + pathInRepository.slice(entry.length)
}

/** Reverses {@link pathInBundle}. @returns undefined if the bundle's file is not a repository file */
export function placeInRepository(inBundle: string): { entry: string; path: string } | undefined {
  if (!inBundle.startsWith(REPOSITORY_FOLDER)) return undefined

  const [escaped = '', ...rest] = inBundle.slice(REPOSITORY_FOLDER.length).split('/')
  const entry = escaped.replaceAll('%2F', '/').replaceAll('%25', '%')
  return { entry, path: [entry, ...rest].join('/') }
}
