import { randomBytes } from 'node:crypto'
import { open, realpath, rename, rm, stat } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { gzip } from 'node:zlib'
import { CliError, messageOf } from '../../base/errors.ts'
import type { CliContext, Input } from '../../client/context.ts'

/** Output is compressed and written in pieces of this size. Concatenated gzip members are one valid gzip file (RFC 1952 section 2.2). */
const PIECE_BYTES = 4 * 1024 * 1024

/** The destination of an export. A file appears under its name only once it is complete and on disk. */
export interface ArchiveFile {
  write: (bytes: Uint8Array) => Promise<void>
  /** @returns the number of bytes written */
  finish(): Promise<number>
  /** Deletes the file unless it was finished. */
  discard(): Promise<void>
}

/** @param name a path, or `-` for standard output @throws {CliError} P2P_CLI_USAGE if it cannot be written */
export async function createArchiveFile(cli: CliContext, name: string): Promise<ArchiveFile> {
  if (name === '-') return standardOutput(cli)
  const throwFailure = (error: unknown): never => {
    throw new CliError('P2P_CLI_USAGE', `Cannot write ${name}: ${messageOf(error)}`)
  }
  const requested = resolve(cli.workingDirectory, name)
  const path = await realpath(requested).catch(() => requested)
  const existing = await stat(path).catch(() => undefined)
  if (existing && !existing.isFile())
    throwFailure('it is not a regular file. Specify a file name, or - for standard output')
  const partial = join(dirname(path), `.${basename(path)}.${randomBytes(4).toString('hex')}.partial`)
  const file = await open(partial, 'wx', 0o600).catch(throwFailure)
  let pending: Uint8Array[] = []
  let pendingBytes = 0
  const flush = async (): Promise<void> => {
    const piece = Buffer.concat(pending)
    pending = []
    pendingBytes = 0
    await file
      .appendFile(/\.t?gz$/i.test(name) ? await promisify(gzip)(piece, { level: 1 }) : piece)
      .catch(throwFailure)
  }
  return {
    async write(bytes) {
      pending.push(bytes)
      pendingBytes += bytes.length
      if (pendingBytes >= PIECE_BYTES) await flush()
    },
    async finish() {
      await flush()
      await file.sync().catch(throwFailure)
      const { size } = await file.stat()
      await file.close()
      await rename(partial, path).catch(throwFailure)
      return size
    },
    async discard() {
      await file.close()
      await rm(partial, { force: true })
    },
  }
}

/** @param name a path, or `-` for standard input @throws {CliError} P2P_CLI_USAGE if it cannot be read */
export async function openArchiveFile(cli: CliContext, name: string): Promise<{ input: Input; close: () => void }> {
  if (name === '-') {
    if (cli.input.isTTY)
      throw new CliError('P2P_CLI_USAGE', 'Standard input is a terminal. Pipe in an archive, or specify a file')
    return { input: cli.input, close: () => {} }
  }
  const path = resolve(cli.workingDirectory, name)
  try {
    if ((await stat(path)).isDirectory())
      throw new Error(`it is a directory. Pack it first: tar -cf data.tar -C ${name} .`)
    const input = (await open(path)).createReadStream({ highWaterMark: 512 * 1024 })
    return { input, close: () => input.destroy() }
  } catch (error) {
    throw new CliError('P2P_CLI_USAGE', `Cannot read ${name}: ${messageOf(error)}`)
  }
}

function standardOutput({ output }: CliContext): ArchiveFile {
  if (output.isTTY) throw new CliError('P2P_CLI_USAGE', 'Standard output is a terminal. Redirect it, or specify a file')
  let sizeBytes = 0
  return {
    async write(bytes) {
      sizeBytes += bytes.length
      if (output.write(bytes) === false && output.once) await new Promise<void>((done) => output.once?.('drain', done))
    },
    finish: async () => sizeBytes,
    discard: async () => {},
  }
}
