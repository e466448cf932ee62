import { readFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import { messageOf, usageError } from '../base/errors.ts'
import { systemCode } from '../base/system/system-errors.ts'
import { decodeText } from '../base/text/text-encoding.ts'
import type { CliContext } from './context.ts'

/** Reads a text file named by the user. @throws {CliError} P2P_CLI_USAGE if it is unreadable or not text */
export async function readTextFile(cli: CliContext, file: string): Promise<string> {
  try {
    return decodeText(await readFile(resolve(cli.workingDirectory, file)))
  } catch (error) {
    const isMissing = systemCode(error) === 'ENOENT'
    throw usageError(`${file}: ${isMissing ? 'no such file' : messageOf(error)}`)
  }
}
