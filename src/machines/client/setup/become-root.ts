import { P2PError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { askSecret } from '../../../client/prompt.ts'
import type { SshConnection } from './ssh.ts'

/** As many as sudo itself allows. */
const ATTEMPTS_MAX = 3

/** Signs in to the machines, and asks for sudo's password where it needs one. @returns why it failed, for each machine on which it did */
export async function becomeRoot(
  cli: CliContext,
  connections: readonly SshConnection[],
): Promise<Map<SshConnection, string>> {
  const problems = new Map<SshConnection, string>()
  const locked = new Set<SshConnection>()
  const open = async (connection: SshConnection): Promise<void> => {
    const result = await connection.open().catch(problemOf)
    if (typeof result === 'string') problems.set(connection, result)
    else if (result) {
      locked.add(connection)
      problems.set(
        connection,
        `${connection.destination} cannot use sudo without a password. Run the command in a terminal and type it, connect as root, or give this user a NOPASSWD rule in /etc/sudoers.d. sudo must not have the setting requiretty`,
      )
    }
  }
  if (!cli.input.isTTY) {
    await Promise.all(connections.map(open))
    return problems
  }
  // `ssh` may ask about a host key or for a password, so it signs in to one machine at a time.
  for (const connection of connections) await open(connection)

  // The question names every machine that gets the answer. Those with another password are asked about again.
  for (let failures = 0; locked.size > 0 && failures < ATTEMPTS_MAX; ) {
    const asked = [...locked]
    const password = await askSecret(cli, `Password for sudo on ${asked.map((one) => one.destination).join(', ')}`)
    const unlock = async (connection: SshConnection): Promise<void> => {
      const problem = await connection.useSudoPassword(password).catch(problemOf)
      if (typeof problem === 'string') problems.set(connection, problem)
      else for (const set of [problems, locked]) set.delete(connection)
    }
    if (password !== '') await Promise.all(asked.map(unlock))
    if (locked.size === asked.length) failures++
    if (locked.size > 0 && failures < ATTEMPTS_MAX) cli.stderr.write('sudo did not accept the password\n')
  }
  return problems
}

/** Returns the message of an expected error, and throws any other. */
export function problemOf(error: unknown): string {
  if (error instanceof P2PError) return error.message
  throw error
}
