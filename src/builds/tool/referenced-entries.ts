/*
 * Access times show which files a build has read, but not which it has only tested for, as in
 * `existsSync('../shared/config.json')`. To find those, the source code is searched for paths into the repository.
 */
import { readFileSync, statSync } from 'node:fs'
import { posix } from 'node:path'

const SEARCHED_BYTES_MAX = 1_024 * 1_024
/** Finds `shared` in `../shared/config.json` and in `join('..', 'shared')`. */
const NAME_AFTER_DOT_DOT = /\.\.[/\\,+\s"'`]{1,16}(?=([^/\\,;:|&<>()\s"'`]{1,255}))/g
/** Finds `shared` in `join(root, 'shared')` and in `${root}/shared/config.json`. */
const PATH_SEGMENT = /[/\\"'`]([^/\\\s"'`]{1,255})(?=[/\\"'`\s]|$)/g

/**
 * Returns the entries that some code seems to refer to. A false match is harmless: it can only repeat a build.
 * @param entries files and folders outside the service's own, as paths from the top of the repository
 * @param files the absolute paths of the files to search. Large and binary files are skipped
 * @param commands further text to search
 */
export function referencedEntries(
  entries: readonly string[],
  files: readonly string[],
  commands: readonly string[] = [],
): string[] {
  const namesAfterDotDot = new Set<string>()
  const segments = new Set<string>()
  const search = (code: string): void => {
    for (const [, name = ''] of code.matchAll(NAME_AFTER_DOT_DOT)) namesAfterDotDot.add(name)
    for (const [, name = ''] of code.matchAll(PATH_SEGMENT)) segments.add(name)
  }

  commands.forEach(search)
  for (const file of files) search(searchedCode(file))

  // `../../apps` may lead to any entry in `apps`, such as `apps/api`.
  return entries.filter(
    (entry) => segments.has(posix.basename(entry)) || entry.split('/').some((name) => namesAfterDotDot.has(name)),
  )
}

/** Returns the text of a file, or nothing if it is large, binary or not a file. */
export function searchedCode(file: string): string {
  const stats = statSync(file, { throwIfNoEntry: false })
  const content = stats?.isFile() && stats.size <= SEARCHED_BYTES_MAX ? readFileSync(file) : undefined
  return content && !content.includes(0) ? content.toString() : ''
}
