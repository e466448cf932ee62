import type { Files } from '../../base/files.ts'

/**
 * Creates a file that only its owner can read. If `isSynced` is set, its content is durable afterwards.
 * @throws EEXIST if the file exists
 */
export async function createFile(files: Files, path: string, bytes: Uint8Array, isSynced = true): Promise<void> {
  const file = await files.open(path, 'wx')
  try {
    await file.write(0, bytes)
    if (isSynced) await file.sync()
  } finally {
    await file.close()
  }
}

/** Replaces a file atomically, by way of `PATH.new`. Sync its directory afterwards to make the replacement durable. */
export async function replaceFile(
  files: Files,
  path: string,
  bytes: Uint8Array,
  { isSynced = true } = {},
): Promise<void> {
  await files.removeTree(`${path}.new`)
  await createFile(files, `${path}.new`, bytes, isSynced)
  await files.rename(`${path}.new`, path)
}
