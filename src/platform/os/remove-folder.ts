import { lstat, rm } from 'node:fs/promises'
import { runChild } from './child-process.ts'

/**
 * Deletes a folder that an app or a build has written. Except on Windows, another process does that, because it may hold
 * a million files, some of them in read-only folders.
 */
export async function removeFolder(path: string): Promise<void> {
  const stats = await lstat(path).catch(() => undefined)
  if (!stats?.isDirectory() || process.platform === 'win32') return rm(path, { recursive: true, force: true })

  const remove = (): Promise<unknown> => runChild('rm', ['-rf', path])
  await remove().catch(() => runChild('chmod', ['-R', 'u+rwX', path]).then(remove))
}
