import type { Command } from '@commander-js/extra-typings'
import type { NodeLoss } from '../../../machines/contract/node-check.ts'
import type { CliContext } from '../../../client/context.ts'
import { type FlagsOf, subcommand, withOutput } from '../../../client/options.ts'
import { facts, show, table } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { type Column, NAME } from '../../../client/terminal/table.ts'
import { connect } from '../../../client/session/connect.ts'

export const checkNodesCommand = (command: Command) =>
  withOutput(subcommand(command, 'check', 'Show what the loss of each node would do, and the fix'))

/** One line of the table. A node gets as many as its longest list needs, so that no name is cut off. */
type Line = readonly string[]
const COLUMNS = ['IF LOST', 'DOWN UNTIL YOU ACT', 'PAUSES UP TO 30 S', 'DATA AT RISK'].map(
  (title, index): Column<Line> => ({ ...NAME, title, value: (line) => line[index] }),
)

/** `p2p nodes check` */
export async function checkNodes(cli: CliContext, flags: FlagsOf<typeof checkNodesCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { nodes } = await session.call('GET /api/node-check')
  await show(cli, flags.output, nodes, () =>
    [table(cli, nodes.flatMap(linesOf), COLUMNS), ...nodes.flatMap((loss) => explanation(cli, loss))].join('\n'),
  )
}

function linesOf(loss: NodeLoss): Line[] {
  const lists = [
    [`${loss.node_id}${loss.is_offline ? ' (offline)' : ''}`],
    [...(loss.loses_control ? ['the control plane'] : []), ...loss.stays_down],
    loss.pauses,
    loss.data_at_risk.map(({ text }) => text),
  ]
  return Array.from({ length: Math.max(...lists.map(({ length }) => length)) }, (_, index) =>
    lists.map((list) => list[index] ?? (index === 0 ? 'nothing' : '')),
  )
}

function explanation(cli: CliContext, { node_id: nodeId, causes, affected, fixes, visitors = [] }: NodeLoss): string[] {
  const labelled = (label: string, texts: string[]) =>
    texts.map((text, index) => [(index === 0 ? `  ${label}` : '').padEnd(5), plain(text)] as const)
  const users =
    affected.length > 0 ? [`Still running, but without a service that they need: ${affected.join(', ')}`] : []
  const pairs = [...labelled('Why', [...causes, ...users]), ...labelled('Fix', fixes), ...labelled('DNS', visitors)]
  return pairs.length > 0 ? [`Without ${plain(nodeId)}:\n${facts(cli, pairs)}`] : []
}
