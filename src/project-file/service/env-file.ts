import { createReadStream } from 'node:fs'
import { resolve } from 'node:path'
import { messageOf, usageError } from '../../base/errors.ts'
import { ENV_FILE_BYTES_MAX } from '../../base/text/env-file.ts'
import { readStart } from '../../platform/os/index.ts'
import type { CliContext } from '../../client/context.ts'
import { SpecError } from './spec-keys.ts'

/**
 * Reads an env file, or stdin if there is none.
 * @param described names it if it cannot be read
 */
export async function readEnvFile(cli: CliContext, file: string | undefined, described: string): Promise<Uint8Array> {
  const source = file === undefined ? cli.input : createReadStream(resolve(cli.workingDirectory, file))
  const { bytes, isCut } = await readStart(source, ENV_FILE_BYTES_MAX).catch((error: unknown) => {
    throw new SpecError('env-file', `Cannot read ${described}: ${messageOf(error)}`, { cause: error })
  })
  if (!isCut) return bytes
  throw usageError(`${file ?? described} is larger than 1 MiB, so it is probably not an env file`)
}
