import type { Command } from '@commander-js/extra-typings'
import { formatBytes } from '../../../base/binary/bytes.ts'
import type { GossipStatsResult } from '../../../node/index.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withReport } from '../../../client/options.ts'
import { relativeTime, spanText } from '../../../base/text/relative-time.ts'
import { facts, show, table } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { callMethod } from '../../../client/session/call-method.ts'
import { connect } from '../../../client/session/connect.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  gossipCommand(command).action(wrap(gossip))
}

const gossipCommand = (command: Command) =>
  withReport(command).option(
    '--node <target>',
    'node to inspect: a node ID, "coordinator", "worker", or "remote" for any other node (default: the connected node)',
  )

/** `p2p gossip` */
async function gossip(cli: CliContext, flags: FlagsOf<typeof gossipCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const call = { method: 'system/get_gossip_stats', node: flags.node ?? 'local' }
  const stats = (await callMethod(session, call)) as GossipStatsResult
  await show(cli, flags.output, stats, () => `${overview(cli, stats)}${sessions(cli, stats)}`)
}

function overview(cli: CliContext, stats: GossipStatsResult): string {
  const { rumours, suspects, sent, received } = stats
  const since = (iso: string): string => relativeTime(Date.parse(iso), cli.wallMs())
  const unusable = Object.entries(stats.dropped).filter(([, count]) => count > 0)
  return facts(cli, [
    ['Node', `${plain(stats.node_id)}, up ${spanText(stats.uptime_seconds * 1_000)}`],
    [
      'Health',
      stats.health_score === 0
        ? '0 (healthy)'
        : `${stats.health_score} of 7 (this node is slow, so it waits longer before suspecting others)`,
    ],
    ['Rumours', `${rumours.queued} queued${rumours.dropped > 0 ? `, ${rumours.dropped} dropped` : ''}`],
    [
      'Suspects',
      suspects.map(({ node_id, since: begin }) => `${plain(node_id)} (${since(begin)})`).join(', ') || 'none',
    ],
    ['Probes', `${stats.probes_failed} failed; ${stats.refutations} claims about this node refuted`],
    [
      'State sync',
      `every ${stats.interval_seconds} s (${plain(stats.interval_reason)}); ${stats.state_exchanges} so far`,
    ],
    ['Sent', trafficText(sent)],
    ['Received', trafficText(received)],
    ['Saved', `${formatBytes(stats.bytes_saved)} by compression`],
    ['Not sent', stats.unsent > 0 ? `${stats.unsent} frames (peers unreachable or not reading)` : undefined],
    ['Discarded', unusable.map(([reason, count]) => `${count} ${plain(reason)}`).join(', ') || undefined],
  ])
}

function trafficText({ bytes, frames, bytes_per_second }: GossipStatsResult['sent']): string {
  return `${formatBytes(bytes)} in ${frames} frames, ${formatBytes(bytes_per_second)}/s on average`
}

function sessions(cli: CliContext, stats: GossipStatsResult): string {
  if (stats.sessions.length === 0) return '\nNo open peer sessions\n'
  const rows = table(cli, stats.sessions, [
    { title: 'PEER', value: (session) => session.node_id },
    { title: 'ADDRESS', value: (session) => session.address },
    { title: 'OPENED BY', value: (session) => (session.opened_here ? stats.node_id : session.node_id) },
  ])
  return `\n${rows}`
}
