import type { Command } from '@commander-js/extra-typings'
import type { DeploymentStatus } from '../../api/types.ts'
import { formatBytes } from '../../base/bytes.ts'
import { P2PError } from '../../base/errors.ts'
import { confirm } from '../confirm.ts'
import type { CliContext } from '../context.ts'
import { type ActionWrapper, type FlagsOf, withChange } from '../options.ts'
import { show } from '../output/show.ts'
import { plain } from '../output/style.ts'
import { connect } from '../session/connect.ts'
import { INTERRUPTED } from '../session/follow/follow-rollout.ts'
import { watchUntil } from '../session/follow/watch-until.ts'

/** Progress is reported each time it advances by this many percentage points. */
const STEP = 10

export function register(command: Command, wrap: ActionWrapper): void {
  moveCommand(command).action(wrap(move))
}

const moveCommand = (command: Command) =>
  withChange(command.arguments('<service> <node>'))
    .option('--from <id>', 'source node, if the service has data on several nodes')
    .option('--without-data', 'start with empty data, if the old node or its disk is lost')
    .option('-y, --yes', 'do not ask before starting without data, or replacing more data with less')
    .addHelpText(
      'after',
      `
Stops the service, copies its data and starts it on the new node. The old copy is kept
until the service is running there. A failed move is rolled back automatically.
To cancel a move, move the service back. Data that the new node already holds is set
aside; see p2p data.
Exit codes: 0 moved, 1 refused or rolled back, 130 interrupted.

Examples:
  p2p move wiki worker-2
  p2p move wiki worker-2 --without-data    worker-1 is permanently gone
  p2p move wiki worker-1 --without-data    worker-1 was reinstalled
`,
    )

/**
 * `p2p move SERVICE NODE`: waits until the service is running on the node with its data.
 * @returns 1 if the move was rolled back, 130 if interrupted
 */
async function move(
  cli: CliContext,
  service: string,
  node: string,
  flags: FlagsOf<typeof moveCommand>,
): Promise<number> {
  const print = (text: string): void => void cli.stderr.write(`${plain(text)}\n`)
  const { from, withoutData = false } = flags
  if (withoutData && !flags.yes) {
    await confirm(cli, `${plain(service)} will start on ${plain(node)} without its data. Continue?`, '--yes')
  }
  const session = await connect(cli, flags)
  const body = { to: node, ...(from !== undefined && { from }), ...(withoutData && { without_data: true }) }
  const begin = (more: { replace_data?: true } = {}) =>
    session.call('POST /api/deployments/{service}/move', { params: { service }, body: { ...body, ...more } })
  // Coordinators on earlier releases reject `replace_data`, so it is sent only when it is needed.
  let status = await begin().catch(async (error: unknown) => {
    if (!(error instanceof P2PError) || error.details['reason'] !== 'target-has-more-data') throw error
    if (!flags.yes) await confirm(cli, `${plain(error.message)}. Set that data aside and move anyway?`, '--yes')
    return begin({ replace_data: true })
  })
  for (const warning of status.warnings ?? []) print(warning)
  const progressHint = `Check progress: p2p services ${service}`
  if (flags.detach) print(`Moving ${service} to ${node}. ${progressHint}`)
  else {
    const interruption = cli.interruption()
    const { signal } = interruption
    let lastPrinted = ''
    const isEnough = (now: DeploymentStatus): boolean => {
      const text = progressText(now, node)
      if (text !== lastPrinted) print(text)
      lastPrinted = text
      return hasFailed(now, node) ? isRolledBack(now) : hasArrived(now, node)
    }
    try {
      if (!isEnough(status))
        status = await watchUntil(cli, session, 'GET /api/deployments/{service}', {
          params: { service },
          signal,
          isEnough,
        })
    } catch (error) {
      if (!signal.aborted) throw error
      print(`The operation continues in the background. ${progressHint}`)
      return INTERRUPTED
    } finally {
      interruption.dispose()
    }
  }
  if (!flags.detach && status.last_move?.to === node) for (const note of status.last_move.notes ?? []) print(note)
  await show(cli, flags.output, status, () => '')
  return !flags.detach && hasFailed(status, node) ? 1 : 0
}

function hasFailed({ last_move: last }: DeploymentStatus, node: string): boolean {
  return last?.to === node && last.failure !== undefined
}

/** Whether the rollback has finished, or is waiting for the old node to return. */
function isRolledBack({ move: way, data }: DeploymentStatus): boolean {
  return way === undefined || data?.problem !== undefined
}

/** Whether the move is complete: the data has arrived, and the service is healthy on the node or deliberately stopped. */
function hasArrived({ deployment, instances, move: way }: DeploymentStatus, node: string): boolean {
  if (way?.state === 'copying' && way.to === node) {
    // Coordinators on earlier releases do not report a phase, and they treat the move of a stopped service as unfinished until the service is
    // started. In that case, check whether all the data has been copied.
    return way.phase === undefined && deployment.is_stopped && way.copied_bytes >= way.size_bytes
  }
  return (
    deployment.is_stopped ||
    instances.some(({ node_id: id, state, health }) => id === node && state === 'running' && health === 'healthy')
  )
}

function progressText(status: DeploymentStatus, node: string): string {
  const { deployment, move: way, last_move: last, problems } = status
  if (last && hasFailed(status, node)) {
    if (!isRolledBack(status)) return `Rolling back: ${last.failure}`
    return `Not moved: ${last.failure}. ${deployment.service} stays on ${last.from} with its data${problems.map((text) => `. ${text}`).join('')}`
  }
  if (hasArrived(status, node)) return `Moved: ${deployment.service} is on ${node}`
  if (way?.state === 'copying' && way.reason !== undefined) return `Waiting: ${way.reason}`
  if (way?.phase === 'preparing') return `Preparing ${node}`
  if (way?.state === 'copying' && way.copied_bytes < way.size_bytes) {
    const percent = Math.floor((way.copied_bytes / way.size_bytes) * (100 / STEP)) * STEP
    return `Copying: ${percent} % of ${formatBytes(way.size_bytes)}`
  }
  return `Starting on ${node}${problems.length === 0 ? '' : `: ${problems.join(' ')}`}`
}
