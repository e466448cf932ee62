import { cutReason } from '../../base/text/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { WriteChunk } from '../../base/binary/bytes.ts'
import { dataDirectoryOf } from '../../runtime/index.ts'
import { BLOCK_BYTES, writeInBlocks } from '../../data/directories/chunks.ts'
import type { BackupRestorerNeeds } from './backup-restorer.ts'
import type { TaskOf } from '../contract/backup-task.ts'
import { Spool } from './spool.ts'

const NOTES_MAX = 10

export interface CopyFilesNeeds extends Pick<BackupRestorerNeeds, 'data' | 'stateDirectory' | 'whileStopped'> {
  log: Logger
  /**
   * Runs work that reads or replaces the files of a data directory. Moves wait for it.
   * @throws {DeployError} P2P_DEPLOY_BUSY if a move is using the directory, or a job or a command is, unless the work is a live backup
   */
  exclusively<T>(subject: { service: string; directory: string; is_live?: boolean }, work: () => Promise<T>): Promise<T>
}

interface FileBackup {
  write: WriteChunk
  notes: string[]
  signal: AbortSignal
  untilNoJobRuns: () => Promise<void>
  /** Called if the files are copied while the services run, because a brief stop is impossible. */
  onLackOfRoom: () => void
}

/** Writes a data directory as a tar archive. Unless the backup is live, the services stop, if possible only for what changes during a first pass. */
export async function copyFiles(needs: CopyFilesNeeds, task: TaskOf<'backup'>, backup: FileBackup): Promise<void> {
  const { data, log } = needs
  const { directory } = task
  const { write, notes, signal } = backup
  const onNote = (note: string): void => {
    if (notes.length < NOTES_MAX) notes.push(cutReason(note))
  }
  const copyLive = (): Promise<void> => writeInBlocks(data.live.archive(directory, onNote), write)
  if (task.is_live) return needs.exclusively(task, copyLive)

  const whileStopped = async (work: () => Promise<void>): Promise<void> => {
    const failure = await needs.whileStopped(directory, work)
    if (failure !== undefined) notes.push(cutReason(`The service has not started again. ${failure}`))
  }
  const useOnePass = (error: unknown): undefined => {
    signal.throwIfAborted()
    log.info('The backup cannot use a snapshot of the files', { directory, reason: messageOf(error) })
  }
  const copyStopped = (to: WriteChunk): Promise<void> =>
    whileStopped(() => writeInBlocks(data.archive(directory, onNote, { buffer: Buffer.allocUnsafe(BLOCK_BYTES) }), to))
  const inOnePass = async (): Promise<void> => {
    // A disk that is full or read-only is when a backup matters most.
    const spool = await Spool.open(dataDirectoryOf(needs.stateDirectory, directory)).catch(() => undefined)
    await (spool ? spool.pass(copyStopped, write) : copyStopped(write))
    if (!spool || spool.wasFull)
      notes.push('The service had to wait for the destination, because its disk has no room to buffer the data')
  }
  await using snapshot = await needs.exclusively(task, () => data.live.snapshot(directory, signal).catch(useOnePass))
  // A job may have started during the first pass.
  await backup.untilNoJobRuns()
  await needs.exclusively(task, async () => {
    const completed = snapshot && (await whileStopped(() => snapshot.complete()).then(() => snapshot, useOnePass))
    if (completed) return writeInBlocks(completed.archive(onNote), write)
    await snapshot?.[Symbol.asyncDispose]()
    if (!task.stops_only_briefly) return inOnePass()

    backup.onLackOfRoom()
    await copyLive()
  })
}
