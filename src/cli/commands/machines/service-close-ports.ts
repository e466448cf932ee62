import type { Command } from '@commander-js/extra-typings'
import { CliError, usageError } from '../../../base/errors.ts'
import { CLOSE_PORTS_COMMAND } from '../../../base/services/open-ports.ts'
import type { CliContext } from '../../../client/context.ts'
import { installPortsUnit, PORTS_UNIT_FILE } from '../../../machines/client/system-service/ports-unit.ts'
import { systemd } from '../../../machines/client/system-service/systemd.ts'
import { findNft, hasPortRule, installPortRule } from '../../../runtime/index.ts'
import { requireRoot } from './service-checks.ts'

export const closePortsCommand = (command: Command) =>
  command
    .command('close-ports')
    .description("Install the firewall rule that keeps other machines from programs' ports (restarts nothing)")

/** `p2p service close-ports` */
export async function closePorts(cli: CliContext): Promise<void> {
  if (cli.platform !== 'linux') {
    const message = 'Only Linux has the firewall that closes ports. Make each app listen on the address in HOST instead'
    throw usageError(message)
  }
  requireRoot(cli, ['close-ports'])

  const hasSystemd = systemd.isHere()
  if (hasSystemd) installPortsUnit()

  const problem = await portRuleProblem()
  if (problem !== undefined) throw new CliError('P2P_CLI_TOOL_FAILED', problem)

  const lasting = hasSystemd
    ? `${PORTS_UNIT_FILE} installs the rule at every boot`
    : 'This machine has no systemd, so run this command at every boot, before the node starts'
  cli.stderr.write(`Other machines can no longer reach the ports that a node chooses for its programs. ${lasting}\n`)
}

/** Installs the rule if it is missing. @returns the cause and the fix, if it does not work */
export async function portRuleProblem(): Promise<string | undefined> {
  if (await hasPortRule()) return undefined

  const open = "Programs' ports stay open to other machines"
  if (findNft() === undefined)
    return `${open}, because nftables is not installed. Run: sudo apt install nftables && ${CLOSE_PORTS_COMMAND}`

  const failure = await installPortRule()
  if (failure === undefined && (await hasPortRule())) return undefined

  const cause = failure ?? 'another firewall drops datagrams to 127.80.50.2'
  return `${open}, because ${cause}. If that cannot be fixed, make each app listen on the address in HOST`
}
