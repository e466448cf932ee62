import { readFileSync } from 'node:fs'

/** Reads a script below this folder. The build replaces this module with one that contains those files. */
export function scriptFile(path: string): string {
  return readFileSync(new URL(path, import.meta.url), 'utf8')
}
