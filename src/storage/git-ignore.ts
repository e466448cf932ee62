import { basename, dirname, join } from 'node:path'
import { utf8 } from '../base/binary/bytes.ts'
import type { Files } from '../base/files.ts'

const IGNORE_FILE = '.gitignore'
const SHARED_MODE = 0o644

/** Adds a secret file to `.gitignore`, so that `git add .` skips it. Duplicates with an added suffix, such as `.backup`, are ignored too. */
export async function hideFromGit(files: Files, path: string): Promise<void> {
  const name = basename(path).replaceAll(/[\\*?[\]!# ]/g, String.raw`\$&`)
  await ignore(files, dirname(path), [`/${name}`, `/${name}.*`])
}

/** Like {@link hideFromGit}, but for a directory that the user chose. It writes `.gitignore` only if the directory is inside a Git repository. */
export async function hideFromRepository(files: Files, path: string): Promise<void> {
  for (let folder = dirname(path); ; folder = dirname(folder)) {
    if (await files.facts(join(folder, '.git')).catch(() => undefined)) return hideFromGit(files, path)
    if (folder === dirname(folder)) return
  }
}

/**
 * Makes Git ignore an entire directory, including future files. If the directory also contains unrelated files, only `secrets` are ignored.
 * @param isOwn whether P2P Core creates a file with the given name in this directory
 * @param secrets gitignore patterns
 */
export async function hideFolderFromGit(
  files: Files,
  folder: string,
  { isOwn, secrets }: { isOwn: (name: string) => boolean; secrets: readonly string[] },
): Promise<void> {
  const names = await files.list(folder).catch(() => [])
  const isOurs = names.every((name) => isOwn(name) || name === IGNORE_FILE)
  await ignore(files, folder, isOurs ? ['*'] : secrets)
}

/** Appends any missing patterns to `.gitignore` and leaves its existing lines unchanged. */
async function ignore(files: Files, folder: string, patterns: readonly string[]): Promise<void> {
  const path = join(folder, IGNORE_FILE)
  try {
    const exists = (await files.facts(path)) !== undefined
    const text = exists ? Buffer.from(await files.readFile(path)).toString('utf8') : ''
    const lines = new Set(text.split(/\r?\n/))
    const missing = patterns.filter((pattern) => !lines.has(pattern))
    if (missing.length === 0 || lines.has('*')) return
    const file = await files.open(path, 'rw')
    try {
      const separator = text === '' || text.endsWith('\n') ? '' : '\n'
      await file.write(await file.size(), utf8(`${separator}${missing.join('\n')}\n`))
    } finally {
      await file.close()
    }
    if (!exists) await files.setMode(path, SHARED_MODE)
  } catch {
    // Ignore the error. If the directory is not writable, for example on a read-only mount, Git cannot commit there either.
  }
}
