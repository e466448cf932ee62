import type { Command } from '@commander-js/extra-typings'
import type { IssuedCertificate } from '../../../api/types.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withOutput } from '../../../client/options.ts'
import { relativeTime, spanText } from '../../../base/text/relative-time.ts'
import { facts, show, table } from '../../../client/terminal/show.ts'
import { connect } from '../../../client/session/connect.ts'
import { register as registerRotate } from './rotate-ca.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  showCaCommand(command).action(wrap(showCa))
  registerRotate(command.command('rotate').description('Rotate the CA without downtime'), wrap)
}

const showCaCommand = (command: Command) =>
  withOutput(subcommand(command, 'show', 'Show the CA fingerprint and issued certificates'))

/** `p2p ca show` */
async function showCa(cli: CliContext, flags: FlagsOf<typeof showCaCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const ca = await session.call('GET /api/ca')
  const nowMs = cli.wallMs()
  await show(cli, flags.output, ca, () => {
    const head = facts(cli, [
      ['Cluster', ca.cluster],
      ['Fingerprint', ca.ca_fingerprint],
      ['Expires', relativeTime(ca.not_after_ms, nowMs)],
      ['Node certificates', `valid for ${spanText(ca.leaf_lifetime_ms)}`],
    ])
    const issued = table(cli, ca.issued, [
      // ACME clients are not nodes, so they are identified by their certificate's names.
      { title: 'NODE', value: (leaf) => leaf.names?.join(', ') || leaf.node_id },
      { title: 'ROLE', value: (leaf) => leaf.role },
      { title: 'STATE', value: (leaf) => stateOf(leaf, nowMs).text, style: (leaf) => stateOf(leaf, nowMs).style },
      { title: 'ISSUED', value: (leaf) => relativeTime(leaf.issued_at_ms ?? leaf.not_before_ms, nowMs) },
      { title: 'SERIAL', value: (leaf) => leaf.serial },
    ])
    return `${head}\n${issued}`
  })
}

function stateOf(leaf: IssuedCertificate, nowMs: number): { text: string; style: 'red' | 'dim' | 'green' } {
  if (leaf.revoked_at_ms !== undefined)
    return { text: `revoked ${relativeTime(leaf.revoked_at_ms, nowMs)}`, style: 'red' }
  const end = relativeTime(leaf.not_after_ms, nowMs)
  return leaf.not_after_ms < nowMs
    ? { text: `expired ${end}`, style: 'dim' }
    : { text: `expires ${end}`, style: 'green' }
}
