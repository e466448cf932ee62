import { randomBytes } from 'node:crypto'
import { open, realpath, rename, rm, stat } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { gzip } from 'node:zlib'
import { formatBytes } from '../../../base/binary/bytes.ts'
import { CliError, messageOf, usageError } from '../../../base/errors.ts'
import type { CliContext, Input } from '../../../client/context.ts'
import { plain } from '../../../client/terminal/style.ts'
import { INPUT_PART_BYTES_MAX } from '../../../deploy/contract/service-command.ts'
import { writeOutput } from '../services/follow-command.ts'

/* The files of the commands that export and import data, whether as an archive or as a dump. The name `-` is standard output or input. */

/** Output is compressed and written in pieces of this size. Concatenated gzip members are one valid gzip file (RFC 1952 section 2.2). */
const PIECE_BYTES = 4 * 1024 * 1024

/** The destination of an export. A file appears under its name only once it is complete and on disk. */
interface ExportFile {
  write: (bytes: Uint8Array) => Promise<void>
  /** @returns the number of bytes written */
  finish(): Promise<number>
  /** Deletes the file unless it was finished. */
  discard(): Promise<void>
}

/**
 * Saves what `run` writes, unless the export is incomplete.
 * @throws {CliError} P2P_CLI_USAGE if the file cannot be written
 */
export async function exportToFile(
  cli: CliContext,
  service: string,
  name: string,
  run: (write: ExportFile['write']) => Promise<{ exitCode: number; isComplete: boolean }>,
): Promise<number> {
  const file = await createFile(cli, name)
  try {
    const { exitCode, isComplete } = await run(file.write)
    const place = name === '-' ? '' : ` to ${plain(name)}`
    if (isComplete) cli.stderr.write(`Exported ${formatBytes(await file.finish())} from ${plain(service)}${place}\n`)
    return exitCode
  } finally {
    await file.discard()
  }
}

async function createFile(cli: CliContext, name: string): Promise<ExportFile> {
  if (name === '-') return standardOutput(cli)
  const throwFailure = (error: unknown): never => {
    throw usageError(`Cannot write ${name}: ${messageOf(error)}`)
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

/**
 * @param ifDirectory says how to make one file of a directory
 * @throws {CliError} P2P_CLI_USAGE if the file cannot be read
 */
export async function openImportFile(
  cli: CliContext,
  name: string,
  ifDirectory: string,
): Promise<{ input: Input } & Disposable> {
  if (name === '-') {
    if (cli.input.isTTY) throw usageError('Standard input is a terminal. Pipe the data in, or name a file')
    return { input: cli.input, [Symbol.dispose]() {} }
  }
  const path = resolve(cli.workingDirectory, name)
  try {
    if ((await stat(path)).isDirectory()) throw new Error(`it is a directory. ${ifDirectory}`)
    const input = (await open(path)).createReadStream({ highWaterMark: INPUT_PART_BYTES_MAX })
    return { input, [Symbol.dispose]: () => void input.destroy() }
  } catch (error) {
    throw new CliError('P2P_CLI_USAGE', `Cannot read ${plain(name)}: ${messageOf(error)}`, {}, { cause: error })
  }
}

function standardOutput({ output }: CliContext): ExportFile {
  if (output.isTTY) throw usageError('Standard output is a terminal. Redirect it, or specify a file')
  let sizeBytes = 0
  return {
    write(bytes) {
      sizeBytes += bytes.length
      return writeOutput(output, bytes)
    },
    finish: async () => sizeBytes,
    discard: async () => {},
  }
}
