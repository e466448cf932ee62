import type { ApiDeploymentStatus, ApiRollout } from '../../api/types.ts'
import type { CliContext } from '../../client/context.ts'
import { unlessInterrupted } from '../../client/interruption.ts'
import type { FlagsOf, withChange } from '../../client/options.ts'
import { type OutputFormat, show } from '../../client/terminal/show.ts'
import { plain, styler } from '../../client/terminal/style.ts'
import { connect, type Session } from '../../client/session/connect.ts'
import { INTERRUPTED } from '../../client/session/follow/follow-rollout.ts'
import { reportJobRun } from '../../client/session/follow/report-job-run.ts'
import { reportRollout } from '../../client/session/follow/report-rollout.ts'
import { watchUntil } from '../../client/session/follow/watch-until.ts'
import { warningLines } from '../../deploy/contract/text/page-lines.ts'

type ChangeFlags = FlagsOf<typeof withChange>

/** Follows the rollout of a start or restart, or the run if the service is a job. @returns the exit code */
export async function reportStart(
  cli: CliContext,
  session: Session,
  service: string,
  rollout: ApiRollout,
  flags: ChangeFlags,
): Promise<number> {
  // Jobs have no rollout to follow.
  if (rollout.state === 'succeeded') {
    const status = await session.call('GET /api/deployments/{service}', { params: { service } })
    if (status.deployment.job) return reportJobRun(cli, session, status, flags)
  }
  return reportRollout(cli, session, rollout, flags)
}

const DONE = { start: 'Started', stop: 'Stopped', restart: 'Restarted' } as const
/** A service may take up to a minute to stop and start. This timeout is longer than that, so that the node times out before the CLI does. */
const CONTROL_TIMEOUT_MS = 70_000

/** Starts, stops or restarts a service on one node, including a service loaded from the node's services directory. */
export async function control(
  cli: CliContext,
  { service, node, action }: { service: string; node: string; action: keyof typeof DONE },
  flags: ChangeFlags,
): Promise<number> {
  const session = await connect(cli, flags)
  const response = await session.call('POST /api/dashboard/control-service', {
    body: { worker_id: node, service_name: service, action },
    timeoutMs: CONTROL_TIMEOUT_MS,
  })
  cli.stderr.write(`${DONE[action]}: ${plain(service)} on ${plain(node)}\n`)
  await show(cli, flags.output, response, () => '')
  return 0
}

/** Stops a service, and waits until all instances have exited. @returns 130 if interrupted */
export async function stopService(
  cli: CliContext,
  session: Session,
  service: string,
  flags: { detach?: boolean; output: OutputFormat },
): Promise<number> {
  const undo = `To start it again: p2p start ${service}`
  let status = await session.call('POST /api/deployments/{service}/stop', { params: { service } })
  if (flags.detach) cli.stderr.write(`Stopping: ${service} on all nodes. ${undo}\n`)
  else {
    // Also wait for instances that are still shutting down, because they may be writing files.
    const isEnough = ({ instances }: ApiDeploymentStatus): boolean => !instances.some(({ state }) => isActive(state))
    const stopped = await unlessInterrupted(cli, (signal) =>
      watchUntil(cli, session, 'GET /api/deployments/{service}', { params: { service }, signal, isEnough }),
    )
    if (!stopped) {
      cli.stderr.write(`The operation continues in the background. Check progress: p2p services ${service}\n`)
      return INTERRUPTED
    }
    status = stopped
    cli.stderr.write(`Stopped: ${service} on all nodes. ${undo}\n`)
    cli.stderr.write(warningLines([status.rollout], styler(cli.stderr, cli.environment)))
  }
  await show(cli, flags.output, status, () => '')
  return 0
}

function isActive(state: string): boolean {
  return state === 'starting' || state === 'running' || state === 'stopping'
}
