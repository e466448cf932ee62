/* Finds the few variables that an app seems unable to do without. Source text rarely shows that, so it omits one in doubt. */
import type { CodeFile } from './app-code.ts'

/** The calls with which Ruby, Elixir and Rust stop if a variable is missing. */
const FAILING_READS = [
  /ENV\.fetch\(["']([A-Z]\w+)["']\)(?! *(?:\{|do\b))/g,
  /System\.(?:fetch_env!\(|get_env\((?="\w+"\) *\|\|\s*raise))"([A-Z]\w+)/g,
  /env::var\("([A-Z]\w+)"\)\s*\.(?:expect|unwrap)\(/g,
]
/** A line with a test or a default. */
const COPES = /\b(if|unless|or)\b|\|\||&&|\?|[!=]=|[dD]efault|[oO]ptional|[A-Z\d]["'],/

/** Returns the variables whose absence raises an error, each with a file that reads it. */
export function failingReads(code: readonly CodeFile[]): Map<string, string> {
  const reads = code.flatMap(([path, source]) =>
    FAILING_READS.flatMap((call) => Array.from(source.matchAll(call), ([, name = '']) => [name, path] as const)),
  )
  return new Map(reads)
}

/** Returns the first file that uses a variable, unless any line seems to test it or to give it a default. */
export function uncheckedUse(name: string, code: readonly CodeFile[]): string | undefined {
  const users = code.filter(([, source]) => source.includes(name))
  const lines = users.flatMap(([, source]) => source.split('\n').filter((line) => line.includes(name)))

  return lines.some((line) => COPES.test(line)) ? undefined : users[0]?.[0]
}
