import type { ApiClusterNode, ApiClusterNodes, ApiMemberEvent } from '../../../api/types.ts'
import { usageError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { withInterruption } from '../../../client/interruption.ts'
import { createLiveText } from '../../../client/terminal/live-text.ts'
import { nodeColumns, nodeStatus, nodeStyle } from '../../output/node-table.ts'
import { table } from '../../../client/terminal/show.ts'
import { plain, styler } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'
import { followEvents } from '../../../client/session/follow/follow-events.ts'
import type { ListFlags } from './nodes.ts'

/** Shows the events of `p2p nodes --watch`. */
interface View {
  snapshot(index: number, cluster: ApiClusterNodes): void
  change(index: number, change: ApiMemberEvent): void
  /** Called every 15 s while nothing changes, to keep relative times current. */
  heartbeat(): void
  lost: (why: string) => void
}

/** `p2p nodes --watch`: runs until interrupted. */
export async function watchNodes(cli: CliContext, flags: ListFlags): Promise<void> {
  const view = viewFor(cli, flags)
  const session = await connect(cli, flags)
  await withInterruption(cli, async (signal) => {
    const events = followEvents(session, '/cluster/events', { signal, pause: cli.pause, onLost: view.lost })
    for await (const { event, id, data } of events) {
      const index = Number(id)
      // Unknown event types come from newer releases and are ignored.
      if (event === 'snapshot') view.snapshot(index, JSON.parse(data) as ApiClusterNodes)
      else if (event === 'member') view.change(index, JSON.parse(data) as ApiMemberEvent)
      else if (event === 'heartbeat') view.heartbeat()
    }
  })
}

function viewFor(cli: CliContext, { output: format, all }: ListFlags): View {
  if (format === 'json') return jsonView(cli)
  if (format === 'yaml') {
    throw usageError('--watch does not support YAML. Omit --output or use --output json')
  }
  return cli.output.isTTY && cli.environment.TERM !== 'dumb' ? tableView(cli, all === true) : lineView(cli)
}

/** Prints each event as one JSON line. */
function jsonView(cli: CliContext): View {
  const write = (value: object): void => void cli.output.write(`${JSON.stringify(value)}\n`)
  return {
    snapshot: (index, cluster) => write({ event: 'snapshot', index, ...cluster }),
    change: (index, change) => write({ event: 'member', index, ...change }),
    heartbeat: () => {},
    lost: (why) => void cli.stderr.write(`${why}; retrying\n`),
  }
}

/** Keeps the `p2p nodes` table up to date on a terminal. */
function tableView(cli: CliContext, showsBuiltIn: boolean): View {
  const live = createLiveText(cli.output)
  const style = styler(cli.output, cli.environment)
  const nodes = new Map<string, ApiClusterNode>()
  const draw = (note = ''): void => {
    const rows = [...nodes.values()].toSorted((a, b) => (a.node_id < b.node_id ? -1 : 1))
    live.draw(`${table(cli, rows, nodeColumns(cli, rows, showsBuiltIn))}${note && `${style('yellow', note)}\n`}`)
  }
  return {
    snapshot(_index, cluster) {
      nodes.clear()
      for (const node of cluster.nodes) nodes.set(node.node_id, node)
      draw()
    },
    change(_index, { node, is_removed: isRemoved }) {
      if (isRemoved) nodes.delete(node.node_id)
      else nodes.set(node.node_id, node)
      draw()
    },
    heartbeat: () => draw(),
    lost: (why) => draw(`${plain(why)}; retrying`),
  }
}

/** Prints one line per node, then one line per change. Used for files and pipes. */
function lineView(cli: CliContext): View {
  const known = new Map<string, string>()
  const style = styler(cli.output, cli.environment)
  const report = (node: ApiClusterNode): void => {
    const before = known.get(node.node_id)
    const now = nodeStatus(node)
    known.set(node.node_id, now)
    const status = style(nodeStyle(node), now)
    const what =
      before === undefined ? status : before === now ? `${status}, details changed` : `${before} -> ${status}`
    cli.output.write(`${new Date(cli.wallMs()).toISOString()}  ${plain(node.node_id)}  ${what}\n`)
  }
  return {
    // After a reconnect, print only the nodes whose status changed.
    snapshot: (_index, { nodes }) => {
      for (const node of nodes) if (known.get(node.node_id) !== nodeStatus(node)) report(node)
    },
    change(_index, { node, is_removed: isRemoved }) {
      if (!isRemoved) return report(node)
      known.delete(node.node_id)
      cli.output.write(`${new Date(cli.wallMs()).toISOString()}  ${plain(node.node_id)}  removed\n`)
    },
    heartbeat: () => {},
    lost: (why) => void cli.stderr.write(`${why}; retrying\n`),
  }
}
