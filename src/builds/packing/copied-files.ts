/* Keeps a developer's private files out of an image that their own engine builds, as a build on a node does. */
import { constants } from 'node:fs'
import { cp, lstat, readdir } from 'node:fs/promises'
import { join, posix, relative } from 'node:path'
import { isAtOrBelow } from '../../base/system/is-within.ts'
import { instructionsOf } from '../dockerfile/syntax.ts'
import { isPrivateFile, slashed } from '../tool/source-files.ts'
import { contextRules } from './build-context.ts'
import { git, isInCheckout } from './git.ts'

const EXAMPLE_FILE = /\.(example|sample|template|dist)$/i
const IGNORE_FILES = ['.dockerignore', '.containerignore']

/** Lists what a Dockerfile's COPY and ADD take from the context. The whole context is an empty path. */
export function copySources(dockerfileText: string): string[] {
  return instructionsOf(dockerfileText)
    .filter(({ keyword, flags }) => ['COPY', 'ADD'].includes(keyword) && !flags.some(([name]) => name === 'from'))
    .flatMap(({ text }) => text.match(/[^\s"',[\]]+/g)?.slice(0, -1) ?? [])
    .map((source) => posix.join('/', source, '.').slice(1))
}

/** A source with a wildcard or a variable counts as copying every path that starts as it does. */
export function copiesPath(sources: readonly string[], path: string): boolean {
  return sources.some((source) => {
    const start = /^(.*?)[*?$]/.exec(source)?.[1]
    return start === undefined ? source === '' || isAtOrBelow(path, source) : path.startsWith(start)
  })
}

/**
 * Lists `.git` and the uncommitted files of credentials that a Dockerfile would copy with a folder, as in `COPY . .`. A file that the Dockerfile
 * names is copied on purpose.
 * @param sources from {@link copySources}
 */
export async function privateContextFiles(
  root: string,
  dockerfile: string,
  sources: readonly string[],
): Promise<string[]> {
  const { isIgnored, hasExceptions } = await contextRules(root, dockerfile)
  const found: string[] = []
  const search = async (folder: string): Promise<void> => {
    for (const entry of await readdir(join(root, folder), { withFileTypes: true }).catch(() => [])) {
      const path = posix.join(folder, entry.name)
      if (entry.name === 'node_modules' || (isIgnored(path) && !(hasExceptions && entry.isDirectory()))) continue

      if (entry.name === '.git') found.push(path)
      else if (entry.isDirectory()) await search(path)
      else if (isPrivateFile(root, path) && !EXAMPLE_FILE.test(path)) found.push(path)
    }
  }
  await search('')

  const names = sources.map((source) => source.replace(/\*$/, ''))
  const isNamed = (path: string): boolean =>
    names.some((name) => isAtOrBelow(name, path) || (isAtOrBelow(path, name) && isPrivateFile(root, name)))
  const copied = found.filter((path) => !isIgnored(path) && copiesPath(sources, path) && !isNamed(path))
  if (copied.length === 0 || !isInCheckout(root)) return copied

  const listed = await git(root, 'ls-files', '-z', '--recurse-submodules').catch(() => '')
  const committed = new Set(listed.split('\0'))
  return copied.filter((path) => !committed.has(path))
}

/** Copies a context without some of its paths. Docker's classic builder has no option that leaves files out. */
export async function copyContext(
  root: string,
  dockerfile: string,
  leftOut: readonly string[],
  target: string,
): Promise<void> {
  const { isIgnored, hasExceptions } = await contextRules(root, dockerfile)
  const filter = async (absolute: string): Promise<boolean> => {
    const path = slashed(relative(root, absolute))
    if (path === '' || IGNORE_FILES.includes(path)) return true
    if (leftOut.includes(path)) return false

    const facts = await lstat(absolute)
    if (facts.isDirectory()) return hasExceptions || !isIgnored(path)
    return (facts.isFile() || facts.isSymbolicLink()) && !isIgnored(path)
  }
  const mode = constants.COPYFILE_FICLONE
  await cp(root, target, { recursive: true, verbatimSymlinks: true, preserveTimestamps: true, mode, filter })
}
