import { createReadStream } from 'node:fs'
import { codeOf, messageOf, usageError } from '../base/errors.ts'
import { decodeUtf8 } from '../base/text/text-encoding.ts'
import type { CliContext } from './context.ts'
import { withoutFinalNewline } from '../base/text/variables.ts'

const SECRET_BYTES_MAX = 64 * 1_024

/**
 * Reads a secret, which may span several lines, from stdin or a file descriptor and strips the trailing newline.
 * @param flag the flag that supplied `descriptor`, for error messages
 * @throws {CliError} P2P_CLI_USAGE if it is unreadable, not text or too long
 */
export async function readSecretFrom(...source: Parameters<typeof readExactSecret>): Promise<string> {
  return withoutFinalNewline(await readExactSecret(...source))
}

/** Like {@link readSecretFrom}, but keeps the trailing newline. */
export async function readExactSecret(
  cli: CliContext,
  descriptor: number | undefined,
  flag: '--value-fd' | '--password-fd',
): Promise<string> {
  const source = descriptor === undefined ? cli.input : createReadStream('', { fd: descriptor })
  const chunks: Buffer[] = []
  let length = 0
  try {
    for await (const chunk of source) {
      const bytes = Buffer.from(chunk)
      length += bytes.length
      if (length > SECRET_BYTES_MAX) {
        throw usageError(`The value is longer than ${SECRET_BYTES_MAX} bytes`)
      }
      chunks.push(bytes)
    }
    const bytes = Buffer.concat(chunks)
    chunks.push(bytes)
    return decodeUtf8(bytes)
  } catch (error) {
    if (codeOf(error)) throw error
    const where = descriptor === undefined ? 'stdin' : `${flag} ${descriptor}`
    throw usageError(`Cannot read the value from ${where}: ${messageOf(error)}`)
  } finally {
    for (const chunk of chunks) chunk.fill(0)
  }
}
