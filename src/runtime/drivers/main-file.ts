import { join } from 'node:path'
import type { Files } from '../../base/files.ts'

/**
 * Entry files of a service, in order of preference. The TypeScript source is preferred over compiled JavaScript, because it is the file that
 * the author edits.
 */
export const MAIN_FILES = ['main.ts', 'main.js'] as const

/** Returns the path of a service's main module; undefined if there is none. */
export async function findMain(files: Files, folder: string): Promise<string | undefined> {
  for (const name of MAIN_FILES) {
    const path = join(folder, name)
    // The lookup fails if `folder` is actually a regular file, such as the key file.
    if (await files.facts(path).catch(() => undefined)) return path
  }
  return undefined
}
