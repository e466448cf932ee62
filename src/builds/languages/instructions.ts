import { shellWord } from '../../base/text/shell-words.ts'

/** A command that a Dockerfile's parser might read differently from a shell is written as JSON. */
export function runLine(line: string, options = ''): string {
  const isPlain = /^[\w./][ -~]*$/.test(line) && !/<<|\\\s*$/.test(line)
  return `RUN ${options}${isPlain ? line : JSON.stringify(['/bin/sh', '-c', line])}`
}

/** Writes a file without a here-document, which older builders lack. @param file a shell word */
export function writeLines(file: string, lines: readonly string[]): string {
  return [`RUN printf '%s\\n' >${file}`, ...lines.map(shellWord)].join(' \\\n    ')
}

/** Whether COPY takes this path literally. */
export function isCopyable(path: string): boolean {
  return /^[\p{L}\p{N}_.][\p{L}\p{N}_./@+-]*$/u.test(path)
}
