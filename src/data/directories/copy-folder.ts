/* Copies a folder that nothing changes from one node to another. */
import { joinChunks } from '../../bundles/index.ts'
import { spaceCheck } from './data-directories.ts'
import { readArchive } from './read-archive.ts'
import { receiveAll } from './receive-data.ts'
import { directoryItems, writeArchive } from './write-archive.ts'

const CHUNK_BYTES = 64 * 1_024

/** Symbolic links that lead out of the folder are left out. */
export function sendFolder(folder: string): AsyncIterable<Uint8Array> {
  const items = directoryItems(folder, { skips: () => undefined })
  return joinChunks(writeArchive(folder, items, {}), CHUNK_BYTES)
}

/** @param limits.service names the data in an error */
export async function receiveFolder(
  chunks: AsyncIterable<Uint8Array>,
  folder: string,
  { service, bytesMax }: { service: string; bytesMax: number },
): Promise<void> {
  await receiveAll(folder, readArchive(chunks, 0, spaceCheck(service, bytesMax)))
}
