import type { Command } from '@commander-js/extra-typings'
import { PING_COUNT_MAX, type PingResult } from '../../../network/contract/ping.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, countOption, type FlagsOf, withReport } from '../../../client/options.ts'
import { show } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { callMethod } from '../../../client/session/call-method.ts'
import { connect } from '../../../client/session/connect.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  pingCommand(command).action(wrap(ping))
}

const pingCommand = (command: Command) =>
  withReport(command.argument('<node>'))
    .option('--from <node>', 'node that sends the pings (default: the node you are signed in to)')
    .addOption(countOption('--count <n>', 'number of pings', 1, PING_COUNT_MAX).default(3))
    .addHelpText(
      'after',
      `
Exits with 1 if the node does not reply.

Examples:
  p2p ping worker-2
  p2p ping office --from home     test the path between two workers
`,
    )

/** `p2p ping NODE` */
async function ping(cli: CliContext, node: string, flags: FlagsOf<typeof pingCommand>): Promise<number> {
  const { from, count } = flags
  const session = await connect(cli, flags)
  const call = { method: 'system/ping_node', params: { node, count }, node: from ?? 'local', timeoutMs: 60_000 }
  const result = (await callMethod(session, call)) as PingResult
  await show(cli, flags.output, result, () =>
    pingLines(result)
      .map((line) => `${plain(line)}\n`)
      .join(''),
  )
  return result.round_trips_ms.some((time) => time !== null) ? 0 : 1
}

function pingLines(result: PingResult): string[] {
  const { from, node_id: node, path, relay, address, error, addresses } = result
  const route = path === 'relayed' ? `relayed via ${relay}` : `direct, ${address}`
  const lines = result.round_trips_ms.map((time) =>
    time === null ? `No reply from ${node} (${route})` : `Reply from ${node} to ${from} (${route}): ${time} ms`,
  )
  if (path === 'unreachable') lines.push(`${from} cannot reach ${node}: ${error}`)
  if (path === 'inbound') lines.push('', `One direction only: ${from} uses the connection that ${node} opened.`)
  if (addresses.length > 0 && addresses.every((each) => each.error !== undefined)) {
    lines.push('', `${from} cannot dial ${node}:`, ...addresses.map((each) => `- ${each.address}: ${each.error}`))
  }
  const lossy = addresses.find((each) => each.loses_large_packets)
  if (lossy) {
    lines.push(
      '',
      `Only large packets to or from ${lossy.address} are lost, which suggests an MTU problem on the path (often a VPN or tunnel).`,
      'Lower the MTU on both machines (ip link set dev INTERFACE mtu 1280), or allow ICMP "fragmentation needed" messages.',
    )
  }
  if (path === 'unreachable' && !lossy)
    lines.push('', `If ${node} is running, test the other direction there: p2p doctor`)
  return lines
}
