import { readdirSync, readFileSync, type Stats, statSync } from 'node:fs'
import { join, posix } from 'node:path'
import { tryOr } from '../../base/try-or.ts'
import { decodeLoosely } from '../../base/text/text-encoding.ts'
import type { Manifest } from '../../service/index.ts'
import { wordsOf } from '../packing/ignored-files.ts'

/** How to run a folder whose manifest has no start command. */
export interface KnownProgram {
  /** The kind of app, as in "shop is a Nuxt app". */
  name: string
  /** The evidence, as in "because it has manage.py". */
  why: string
  exec: { command: string; args: string[]; env?: Record<string, string> }
  /** The command line, if `exec` runs it in a shell. */
  line?: string
  /** The files to pack, if not the entire folder. */
  files?: string[]
  /** Folders to copy, as destination → source. A duplicate is needed when the build puts a folder where the program does not look for it. */
  copies?: Record<string, string>
  /** Extra advice for the user, as a sentence without a final full stop. */
  hint?: string
}

/** A recognised project that cannot run yet. */
export interface UnreadyProgram {
  name: string
  /** What the user must do first, as a sentence without a final full stop. */
  first: string
}

export type DetectedProgram = KnownProgram | UnreadyProgram | undefined

export function isRunnable(found: DetectedProgram): found is KnownProgram {
  return found !== undefined && 'exec' in found
}

/** Returns the file's stats, or undefined if the path is missing or unreadable. */
export function statsOf(folder: string, path: string): Stats | undefined {
  return tryOr(() => statSync(join(folder, path)), undefined)
}

export function has(folder: string, path: string): boolean {
  return statsOf(folder, path) !== undefined
}

/** Reads a source file, handling any byte order mark and line ending. Returns an empty string if the file does not exist. */
export function text(folder: string, path: string): string {
  return statsOf(folder, path)?.isFile() ? decodeLoosely(readFileSync(join(folder, path))) : ''
}

/** Returns the sorted names in a subfolder, excluding hidden files. Returns an empty array if the folder is missing or unreadable. */
export function names(folder: string, path: string): string[] {
  if (!statsOf(folder, path)?.isDirectory()) return []
  // A development database's folder often belongs to another user.
  const all = tryOr(() => readdirSync(join(folder, path)), [])
  return all.filter((name) => !name.startsWith('.')).sort()
}

const SEARCHED_ENTRIES_MAX = 5_000
const NOT_SOURCE = /^(node_modules|vendor|target|testdata)$/

/** Lists the source files in a folder whose names match, those near the top first. It gives up in a very large folder. */
export function filesBelow(folder: string, pattern: RegExp): string[] {
  const entries = ['.']
  for (const path of entries) {
    const own = names(folder, path).filter((name) => !NOT_SOURCE.test(name))
    entries.push(...own.slice(0, SEARCHED_ENTRIES_MAX - entries.length).map((name) => posix.join(path, name)))
  }
  return entries.filter((path) => pattern.test(path))
}

/** Returns the first group of each match. */
export function matches(source: string, pattern: RegExp): string[] {
  return Array.from(source.matchAll(pattern), ([, name = '']) => name)
}

const SCRIPT_BYTES_MAX = 64 * 1_024

/** Returns a service's commands, and the text of the folder's shell scripts that they name. */
export function commandTexts(folder: string, { exec, release }: Manifest): string[] {
  const commands = [...(exec ? [[exec.command, ...(exec.args ?? [])].join(' ')] : []), ...(release ? [release] : [])]
  return [...commands, ...shellScripts(folder, wordsOf(commands))]
}

/** Returns the text of the folder's shell scripts among the words of a command. */
export function shellScripts(folder: string, words: readonly string[]): string[] {
  return words
    .filter((path) => !path.startsWith('/') && (statsOf(folder, path)?.size ?? Infinity) <= SCRIPT_BYTES_MAX)
    .map((path) => ({ path, source: text(folder, path) }))
    .filter(({ path, source }) => path.endsWith('.sh') || /^#!.*sh\b/.test(source))
    .map(({ source }) => source)
}

/** Characters that only a shell can interpret. */
const SHELL_SYNTAX = /[|&;<>()$`"'\\*?#~%]/

/** Splits a command line of package.json or a Procfile. `$PORT` becomes `{port}`. The command is empty if the line needs a shell. */
export function parseCommand(line: string): Required<KnownProgram['exec']> {
  const plain = line.replace(/^\s*((cross-env|env|exec)\s+)?/, '').replaceAll(/\$PORT\b|\$\{PORT(:?-\d+)?\}/g, '{port}')
  const quoted = /"([^"$`\\]*)"|'([^']*)'/g
  const parts = SHELL_SYNTAX.test(plain.replaceAll(quoted, '')) ? null : plain.match(/("[^"]*"|'[^']*'|\S)+/g)
  const words = (parts ?? []).map((word) => word.replaceAll(quoted, '$1$2'))
  const assignments = words.slice(
    0,
    words.findIndex((word) => !/^\w+=/.test(word)),
  )
  const [command = '', ...args] = words.slice(assignments.length)
  const env = Object.fromEntries(assignments.map((word) => [word.replace(/=.*/, ''), word.replace(/^\w+=/, '')]))
  return { command, args, env }
}
