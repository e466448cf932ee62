import { closeSync, constants, fchownSync, openSync } from 'node:fs'
import { Socket } from 'node:net'
import type { Readable, Writable } from 'node:stream'
import type { ProgramUser } from '../program-user.ts'
import { withPipes } from './spare-pipes.ts'

/** The pipes for the standard output and error of one process. */
export interface OutputPipes {
  readonly stdout: Readable
  readonly stderr: Readable
  /** File descriptors for the process to write to. */
  readonly writeFds: readonly [stdout: number, stderr: number]
  /** Closes the descriptors in this process, which must not keep the pipes open. */
  closeWriteFds(): void
}

/**
 * Opens real pipes for a process's output. By default Node.js uses sockets, which Linux cannot open by path. Sockets would therefore break
 * programs that write to `/dev/stdout` or `/dev/stderr`, such as nginx, Apache and shell scripts.
 * @param user owner of the pipes; defaults to the node's user
 * @returns undefined if real pipes are not needed or cannot be created
 */
export async function openOutputPipes(user?: Pick<ProgramUser, 'uid' | 'gid'>): Promise<OutputPipes | undefined> {
  return withPipes(2, (paths) => {
    const [stdout, stderr] = paths.map(openPipe) as [OpenPipe, OpenPipe]
    if (user) for (const { writeFd } of [stdout, stderr]) fchownSync(writeFd, user.uid, user.gid)
    return {
      stdout: stdout.readable,
      stderr: stderr.readable,
      writeFds: [stdout.writeFd, stderr.writeFd],
      closeWriteFds() {
        closeSync(stdout.writeFd)
        closeSync(stderr.writeFd)
      },
    }
  })
}

/** The pipe for the standard input of one process. */
export interface InputPipe {
  readonly stdin: Writable
  /** File descriptor for the process to read from. */
  readonly readFd: number
  /** Closes the descriptor in this process. */
  closeReadFd(): void
}

/** Opens a real pipe for a process's input, like {@link openOutputPipes}, because programs also open `/dev/stdin` by path. */
export async function openInputPipe(user?: ProgramUser): Promise<InputPipe | undefined> {
  return withPipes(1, ([path]) => {
    // The process's end of the pipe must be in blocking mode. Keep a read-write descriptor open, so that opening either end does not block.
    const both = openSync(path as string, constants.O_RDWR)
    const readFd = openSync(path as string, constants.O_RDONLY)
    const writeFd = openSync(path as string, constants.O_WRONLY | constants.O_NONBLOCK)
    closeSync(both)
    if (user) fchownSync(readFd, user.uid, user.gid)
    return {
      stdin: new Socket({ fd: writeFd, readable: false, writable: true }),
      readFd,
      closeReadFd: () => closeSync(readFd),
    }
  })
}

interface OpenPipe {
  readable: Readable
  writeFd: number
}

/** Opens the read end first in non-blocking mode, because opening the write end blocks until there is a reader. */
function openPipe(path: string): OpenPipe {
  const fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK)
  const writeFd = openSync(path, constants.O_WRONLY)
  return { readable: new Socket({ fd, readable: true, writable: false }), writeFd }
}
