import { posix } from 'node:path'
import type { CodeFile } from './app-code.ts'
import { filesBelow, matches, names, statsOf, text } from './project.ts'

const FILES_MAX = 5_000
const FILE_BYTES_MAX = 512 * 1_024
const NOT_COMPILED = /_test\.go$|(^|\/)(vendor\/|testdata\/|[._])/
const TASK_FILE = /^(makefile|justfile|taskfile\.ya?ml|build\.sh|([\w-]+\.)?dockerfile)$/i

/** Reads a module's Go files with their comments, which hold its directives. */
export function goCode(folder: string, paths: readonly string[] = filesBelow(folder, /\.go$/)): CodeFile[] {
  return paths
    .filter((path) => path.endsWith('.go') && !NOT_COMPILED.test(path))
    .slice(0, FILES_MAX)
    .filter((path) => (statsOf(folder, path)?.size ?? 0) <= FILE_BYTES_MAX)
    .map((path) => [path, text(folder, path)])
}

export function isGoProgram(source: string): boolean {
  return /^func main\(/m.test(source) && !/^\/\/go:build .*ignore/m.test(source)
}

/** Lists the files and folders of `go:embed`. A pattern is cut before its first wildcard. */
export function embeddedPaths(code: readonly CodeFile[]): string[] {
  return code.flatMap(([path, source]) =>
    matches(source, /^[ \t]*\/\/go:embed (.+)/gm)
      .flatMap((line) => line.trim().split(/\s+/))
      .map((pattern) => pattern.replaceAll(/["`]|\ball:|[^/]*[*?[].*/g, ''))
      .map((pattern) => posix.join(posix.dirname(path), pattern, '.')),
  )
}

/** Returns the text of the files in which a project writes down its build commands, without comments. */
export function taskText(folder: string): string {
  const files = [...names(folder, '.').filter((name) => TASK_FILE.test(name)), '.air.toml']
  const all = files.map((file) => text(folder, file)).join('\n')
  return all.replaceAll(/^[ \t]*#.*/gm, '')
}
