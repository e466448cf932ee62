import { closeSync, existsSync, readSync } from 'node:fs'
import { CliError, messageOf, usageError } from '../base/errors.ts'
import { secretsFrom } from '../config/index.ts'
import type { Unlock } from '../node/index.ts'
import type { CliContext } from '../client/context.ts'
import type { FlagsOf, withUnlock } from '../client/options.ts'
import { askNewSecret, askSecret } from '../client/prompt.ts'

/** Mutually exclusive flags that select how to unlock the vault. */
export type UnlockFlags = FlagsOf<typeof withUnlock>

/**
 * Chooses the key that unlocks the vault: a flag, P2P_PASSWORD, P2P_RECOVERY_KEY or the key file, in that order.
 * @param storagePath the vault's path; if the vault does not exist yet, the password prompt is shown twice
 * @throws {CliError} P2P_CLI_USAGE if flags conflict, the descriptor is unreadable or there is no terminal
 */
export async function chooseUnlock(cli: CliContext, flags: UnlockFlags, storagePath: string): Promise<Unlock> {
  const provided = [
    flags.password !== undefined && '--password',
    flags.passwordFd !== undefined && '--password-fd',
    flags.manualPassword && '--manual-password',
    flags.usePlotAuth && '--use-plot-auth',
  ].filter((name) => typeof name === 'string')
  if (provided.length > 1) throw usageError(`${provided.join(' and ')} cannot be used together`)

  if (flags.password !== undefined) {
    warnOfArgument(cli, '--password', 'P2P_PASSWORD, --password-fd N or --manual-password')
    return { kind: 'password', password: flags.password }
  }
  if (flags.passwordFd !== undefined) return { kind: 'password', password: readDescriptor(flags.passwordFd) }
  if (flags.manualPassword) {
    const ask = existsSync(storagePath) ? askSecret : askNewSecret
    return { kind: 'password', password: await ask(cli, 'Vault password') }
  }
  if (flags.usePlotAuth) return { kind: 'plot' }
  const secrets = secretsFrom(cli.environment)
  if (secrets.password !== undefined) return { kind: 'password', password: secrets.password }
  if (secrets.recoveryKey !== undefined) return { kind: 'recovery', recoveryKey: secrets.recoveryKey }
  return { kind: 'plot' }
}

/** Warns that an argument is visible to other users in the process list, and suggests an alternative. */
export function warnOfArgument(cli: CliContext, flag: string, better: string): void {
  cli.stderr.write(`warning: other users of this machine can see ${flag} in the process list. Use ${better} instead\n`)
}

const SECRET_BYTES_MAX = 4_096

/** Reads the first line from an open file descriptor: `p2p … --password-fd 3 3<file`. */
function readDescriptor(descriptor: number): string {
  const buffer = Buffer.alloc(SECRET_BYTES_MAX)
  let length = 0
  try {
    while (length < buffer.length && !buffer.subarray(0, length).includes('\n')) {
      const count = readSync(descriptor, buffer, length, buffer.length - length, null)
      if (count === 0) break
      length += count
    }
    // Keep the standard streams open, or a file opened later would reuse their descriptor.
    if (descriptor > 2) closeSync(descriptor)
  } catch (error) {
    throw new CliError(
      'P2P_CLI_USAGE',
      `Cannot read --password-fd ${descriptor}: ${messageOf(error)}`,
      {},
      { cause: error },
    )
  }
  const text = buffer.toString('utf8', 0, length).split(/\r?\n/)[0] as string
  buffer.fill(0)
  if (text === '') throw usageError(`The password read from --password-fd ${descriptor} is empty`)
  return text
}
