import { lookup } from 'node:dns/promises'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CliError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { becomeRoot, problemOf } from './become-root.ts'
import { type Machine, machineOf } from './machine.ts'
import { SshConnection } from './ssh.ts'

export interface SetupNeeds {
  cli: CliContext
  connectionOf: (machine: Machine) => SshConnection
}

/** Gives `use` a connection to each destination, and closes them afterwards. */
export async function withConnections<T>(
  cli: CliContext,
  destinations: readonly string[],
  use: (connections: SshConnection[]) => Promise<T>,
): Promise<T> {
  // The path of a socket is limited to about 100 bytes.
  const sockets = await mkdtemp(join(tmpdir().length > 60 ? '/tmp' : tmpdir(), 'p2p-'))
  const connections = destinations.map((name, index) => new SshConnection(cli, name, join(sockets, String(index))))
  try {
    cli.stderr.write(`Checking ${destinations.join(', ')}\n`)
    return await use(connections)
  } finally {
    await Promise.all(connections.map((connection) => connection.close()))
    await rm(sockets, { recursive: true, force: true })
  }
}

/** Signs in to the machines. @returns what each of them has, or why it cannot be inspected */
export async function inspectAll(
  cli: CliContext,
  connections: readonly SshConnection[],
  variables: Readonly<Record<string, string>>,
): Promise<(Machine | string)[]> {
  const inspect = async (connection: SshConnection): Promise<Machine> => {
    const fromMs = cli.wallMs()
    const facts = await connection.step('inspect', variables)
    const asked = { fromMs, toMs: cli.wallMs() }
    const host = await connection.host()
    // A name may be known only to a jump host.
    const dialled = await lookup(host, { order: 'ipv4first' }).catch(() => undefined)
    return machineOf({ destination: connection.destination, host, dialled: dialled?.address }, facts, asked)
  }
  const refused = await becomeRoot(cli, connections)
  return Promise.all(connections.map(async (one) => refused.get(one) ?? inspect(one).catch(problemOf)))
}

/** @throws {CliError} P2P_CLI_USAGE with all of the problems, if there are any */
export function refuse(found: readonly (string | undefined)[], outcome = 'Nothing was changed'): void {
  const problems = [...new Set(found)].filter((problem) => problem !== undefined)
  if (problems.length > 0)
    throw new CliError(
      'P2P_CLI_USAGE',
      `${outcome}, because:\n${problems.map((problem) => `  - ${problem}`).join('\n')}`,
    )
}
