import type { Rollout } from '../../api/types.ts'
import type { CliContext } from '../context.ts'
import type { FlagsOf, withChange } from '../options.ts'
import { show } from '../output/show.ts'
import { plain } from '../output/style.ts'
import { connect, type Session } from '../session/connect.ts'
import { reportJobRun } from '../session/follow/report-job-run.ts'
import { reportRollout } from '../session/follow/report-rollout.ts'

type ChangeFlags = FlagsOf<typeof withChange>

export async function startChange(
  cli: CliContext,
  service: string,
  { send, runsJob = false }: { send: (session: Session) => Promise<Rollout>; runsJob?: boolean },
  flags: ChangeFlags,
): Promise<number> {
  const session = await connect(cli, flags)
  const rollout = await send(session)
  // Jobs have no rollout to follow.
  if (runsJob && rollout.state === 'succeeded') {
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
