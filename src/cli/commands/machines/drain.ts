import type { Command } from '@commander-js/extra-typings'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { unlessInterrupted } from '../../../client/interruption.ts'
import { type ActionWrapper, type FlagsOf, withConnection } from '../../../client/options.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { INTERRUPTED } from '../../../client/session/follow/follow-rollout.ts'
import { followOperation } from '../../../client/session/follow/follow-operation.ts'
import { warnOfUnusedData } from '../../../client/session/left-data.ts'
import { countTasks, diskCounts, heldTasksText, type NodeTaskList } from '../../../client/session/node-tasks.ts'
import { warnOfSwitchovers } from '../../../client/session/switchover-warnings.ts'

const TASK_POLL_MS = 1_000
/** The command stops waiting for tasks after this many polls without progress. */
const IDLE_POLLS_MAX = 12

export function register(command: Command, wrap: ActionWrapper): void {
  drainCommand(command).action(wrap(drain))
}

const drainCommand = (command: Command) =>
  withConnection(command.argument('<node>'))
    .option('--detach', 'do not wait for the drain to finish')
    .option('--keep-data', 'leave the services that have data on the node, as for a reboot')
    .option('-y, --yes', 'do not ask about the only gateway or unlogged tables')
    .addHelpText(
      'after',
      '\nServices with data are stopped briefly to move it. Those that share a volume or a\ncontainer network move together. The drain continues if you interrupt the command.\n\nExamples:\n  p2p drain worker-2\n  p2p undrain worker-2\n',
    )

/**
 * `p2p drain NODE`: waits until all movable deployed services have left the node, and the leader has had its tasks moved.
 * @returns 1 if a service or task remains, or if the node's tasks could not be listed; 130 if interrupted
 */
async function drain(cli: CliContext, node: string, flags: FlagsOf<typeof drainCommand>): Promise<number> {
  const session = await connect(cli, flags)
  // Failing to list gateways must not abort the drain.
  const gateway = await gatewayEffect(session, node).catch(() => undefined)
  if (gateway?.isOutage && !flags.yes) await confirm(cli, `${gateway.text}. Continue?`)
  else if (gateway) cli.stderr.write(`${gateway.text}\n`)
  // If nobody can be asked, the operation names the tables.
  const asks = !flags.yes && cli.input.isTTY
  if (asks && (await warnOfSwitchovers(cli, session, ({ replication }) => replication?.copies[0]?.node_id === node)))
    await confirm(cli, 'Continue?')
  const query = flags.keepData ? { keep_data: 'true' as const } : {}
  const { operation } = await session.call('POST /api/nodes/{id}/drain', { params: { id: node }, query })
  const undo = `To undo: p2p undrain ${plain(node)}`
  if (flags.detach) {
    cli.stderr.write(`Draining: ${plain(node)}. ${undo}\n`)
    return 0
  }
  const result = await followOperation(cli, session, operation)
  if (!result) return INTERRUPTED
  if (result.cancelled_by !== undefined) {
    cli.stderr.write(`${plain(result.message ?? '')}\n`)
    return 1
  }
  // Count the tasks last, because a service can keep queueing tasks until it has stopped.
  const tasks = await unlessInterrupted(cli, (signal) => waitForTasks(cli, session, { node, signal }))
  if (!tasks) return INTERRUPTED
  const held = heldTasksText(tasks)
  if (result.state === 'succeeded' && !flags.keepData) await warnOfUnusedData(cli, session, node)
  if (flags.keepData && result.state === 'succeeded' && result.message) cli.stderr.write(`${plain(result.message)}\n`)
  if (held !== undefined) cli.stderr.write(`Not drained. ${held}. ${taskAdvice(tasks)}\n`)
  if (result.state === 'failed') cli.stderr.write(`${plain(result.message ?? '')}. ${undo}\n`)
  else if (held === undefined) cli.stderr.write(`Drained: ${plain(node)} can be shut down. ${undo}\n`)
  return result.state === 'failed' || held !== undefined ? 1 : 0
}

/** Waits while the node's tasks run or move. @returns the remaining tasks */
async function waitForTasks(
  cli: CliContext,
  session: Session,
  { node, signal }: { node: string; signal: AbortSignal },
): Promise<NodeTaskList> {
  let minCount = Number.POSITIVE_INFINITY
  for (let idlePolls = 0; ; ) {
    const tasks = await countTasks(session, node)
    if ('unknown' in tasks) return tasks

    const { waiting, aside } = diskCounts(tasks)
    const count = waiting + aside
    if (count === 0) return tasks
    if (minCount === Number.POSITIVE_INFINITY) cli.stderr.write(`Waiting for tasks: ${count} queued\n`)

    idlePolls = count < minCount ? 0 : idlePolls + 1
    if (idlePolls >= IDLE_POLLS_MAX) return tasks
    minCount = Math.min(minCount, count)
    await cli.pause(TASK_POLL_MS, signal)
  }
}

function taskAdvice(tasks: NodeTaskList): string {
  const node = plain(tasks.node)
  if ('unknown' in tasks) {
    return `Tasks move only while their node runs. Start ${node} and drain it again. If the node is permanently gone, run: p2p nodes remove ${node}`
  }
  const { waiting, aside } = diskCounts(tasks)
  const states = [...(waiting > 0 ? [' --state waiting'] : []), ...(aside > 0 ? [''] : [])]
  const retries = states.map((state) => `p2p tasks retry --all --node ${node}${state}`).join('; ')
  return `A task moves once it is not running, if another node is online. Keep the node running, and drain it again.
  List them:     p2p tasks --node ${node}
  Run them now:  ${retries}
  Delete them:   p2p tasks drop --all --node ${node}${waiting > 0 ? ' --state unfinished' : ''}`
}

/** Describes how the drain affects incoming traffic. Undefined if the node is not a gateway. */
async function gatewayEffect(session: Session, node: string): Promise<{ text: string; isOutage: boolean } | undefined> {
  const { gateways } = await session.call('GET /api/gateways')
  const own = gateways.find(({ node_id: id }) => id === node)
  if (!own) return undefined
  const others = gateways.filter(({ node_id: id, state }) => id !== node && state === 'running')
  const end = `${plain(node)} will stop accepting external requests and finish those in flight`
  const text =
    others.length > 0
      ? `${end}; remaining gateways: ${others.map(({ node_id: id }) => plain(id)).join(', ')}`
      : `${end}. No other gateway is running, so all sites are unreachable until you run "p2p undrain ${plain(node)}"`
  const isLast = others.length === 0 && own.state === 'running'
  return { text, isOutage: isLast && (await session.call('GET /api/hosts')).hosts.length > 0 }
}
