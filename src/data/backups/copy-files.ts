import { cutReason } from '../../base/cut-text.ts'
import { dataDirectoryOf } from '../../service/index.ts'
import type { BackupRestorerNeeds } from './backup-restorer.ts'
import type { TaskOf } from './backup-task.ts'
import type { WriteChunk } from './repository.ts'
import { Spool } from './spool.ts'

const NOTES_MAX = 10
const BLOCK_BYTES = 1_024 * 1_024

export interface CopyFilesNeeds extends Pick<BackupRestorerNeeds, 'data' | 'stateDirectory' | 'whileStopped'> {
  /**
   * Runs work that reads or replaces the files of a data directory. Moves wait for it.
   * @throws {DeployError} P2P_DEPLOY_BUSY if a move is using the directory, or a job or a command is, unless the work is a live copy
   */
  exclusively<T>(subject: { service: string; directory: string; is_live?: boolean }, work: () => Promise<T>): Promise<T>
}

/** Writes a data directory as a tar archive. */
export async function copyFiles(
  needs: CopyFilesNeeds,
  task: TaskOf<'backup'>,
  { write, notes }: { write: WriteChunk; notes: string[] },
): Promise<void> {
  const { directory, is_live: isLive } = task
  const onNote = (note: string): void => {
    if (notes.length < NOTES_MAX) notes.push(cutReason(note.replace(/^Not exported/, 'Not backed up')))
  }
  const copy = (to: WriteChunk): Promise<void> => {
    const buffer = Buffer.allocUnsafe(BLOCK_BYTES)
    return writeInBlocks(needs.data.archive(directory, onNote, { isInUse: isLive, buffer }), to)
  }
  const copyStopped = async (to: WriteChunk): Promise<void> => {
    const failure = await needs.whileStopped(directory, () => copy(to))
    if (failure !== undefined) notes.push(cutReason(`The service has not started again. ${failure}`))
  }
  await needs.exclusively(task, async () => {
    if (isLive) return copy(write)
    // A disk that is full or read-only is when a backup matters most.
    const spool = await Spool.open(dataDirectoryOf(needs.stateDirectory, directory)).catch(() => undefined)
    await (spool ? spool.pass(copyStopped, write) : copyStopped(write))
    if (!spool || spool.wasFull)
      notes.push(
        'The service had to wait for the destination, because its disk has no room for a temporary copy of the data',
      )
  })
}

/** Copies chunks into one buffer, and writes it whenever it is full. Unlike `joinChunks`, it keeps no chunk and allocates nothing more. */
async function writeInBlocks(chunks: AsyncIterable<Uint8Array>, write: WriteChunk): Promise<void> {
  const block = Buffer.allocUnsafe(BLOCK_BYTES)
  let filled = 0
  for await (const chunk of chunks) {
    for (let done = 0; done < chunk.length; ) {
      const part = chunk.subarray(done, done + block.length - filled)
      block.set(part, filled)
      done += part.length
      filled = (filled + part.length) % block.length
      if (filled === 0) await write(block)
    }
  }
  await write(block.subarray(0, filled))
}
