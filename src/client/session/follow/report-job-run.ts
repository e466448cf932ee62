import type { ApiDeploymentStatus } from '../../../api/types.ts'
import { codeOf } from '../../../base/errors.ts'
import type { CliContext } from '../../context.ts'
import { unlessInterrupted } from '../../interruption.ts'
import { type OutputFormat, show } from '../../terminal/show.ts'
import { plain } from '../../terminal/style.ts'
import type { Session } from '../connect.ts'
import { INTERRUPTED } from './follow-rollout.ts'
import { watchUntil } from './watch-until.ts'

/** Number of log lines shown after a run: enough for an error message and its stack. */
const LINES_SHOWN_MAX = 20

/**
 * Reports which node runs the requested job, and the job's result. With `--detach`, reports only that the job started.
 * @param started the job's status right after the request
 * @returns the exit code
 */
export async function reportJobRun(
  cli: CliContext,
  session: Session,
  started: ApiDeploymentStatus,
  flags: { detach?: boolean; output: OutputFormat },
): Promise<number> {
  const { service } = started.deployment
  if (flags.detach) {
    cli.stderr.write(`Started ${plain(service)}. Check the result: p2p jobs\n`)
    await show(cli, flags.output, started, () => '')
    return runsSince(started, started).some(({ state }) => state === 'failed') ? 1 : 0
  }
  const { status, exitCode } = await followJobRun(cli, session, started, flags)
  if (status) await show(cli, flags.output, status, () => '')
  return exitCode
}

/**
 * Follows a job until it has finished (including any retries), until it is stopped, or until it turns out that no node can run it. If the output
 * format is `table`, also prints the job's last log lines.
 * @returns the exit code for the CLI; if the job failed, this is the job's exit code
 */
export async function followJobRun(
  cli: CliContext,
  session: Session,
  started: ApiDeploymentStatus,
  { output }: { output: OutputFormat },
): Promise<{ status?: ApiDeploymentStatus; exitCode: number }> {
  const { service, depends_on: dependsOn } = started.deployment
  const print = (text: string): void => void cli.stderr.write(`${plain(text)}\n`)
  const printed = new Set<string>()
  const printOnce = (id: string, text: string): void => {
    if (!printed.has(id)) print(text)
    printed.add(id)
  }
  const isEnough = (now: ApiDeploymentStatus): boolean => {
    const runs = runsSince(started, now).toReversed()
    const isRetried = now.job?.is_retried === true
    for (const run of runs) printOnce(`${run.node_id} ${run.at_ms} ${run.state}`, runText(run, isRetried))
    if (runs.length === 0) for (const problem of now.problems) printOnce(problem, problem)
    const isWaiting = runs.length === 0 && now.job?.runs.some(({ state }) => state === 'running') === true
    if (isWaiting) printOnce('earlier', 'Waiting for the previous run to end')
    // Otherwise a run starts immediately unless no node is eligible.
    const hasNoPlace = runs.length === 0 && !isWaiting && now.problems.length > 0 && dependsOn.length === 0
    return hasNoPlace || now.deployment.is_stopped || (hasEnded(runs) && !isRetried)
  }
  const status = await unlessInterrupted(cli, (signal) =>
    watchUntil(cli, session, 'GET /api/deployments/{service}', { params: { service }, signal, isEnough }),
  )
  if (!status) {
    print('The job continues in the background. Check the result: p2p jobs')
    return { exitCode: INTERRUPTED }
  }

  const runs = runsSince(started, status)
  if (status.deployment.is_stopped && !hasEnded(runs)) {
    print(`${service} was stopped, so its run has no result. To run it again: p2p start ${service}`)
    return { status, exitCode: 1 }
  }
  if (runs.length === 0) {
    print(`${service} will start when a node is available. Check the result: p2p jobs`)
    return { status, exitCode: 1 }
  }
  if (output === 'table') await showLastLines(cli, session, started)
  return { status, exitCode: exitCodeOf(runs) }
}

async function showLastLines(cli: CliContext, session: Session, { deployment }: ApiDeploymentStatus): Promise<void> {
  const { service, at_ms: sinceMs } = deployment
  const query = { service, since: new Date(sinceMs).toISOString(), limit: LINES_SHOWN_MAX }
  const { logs, total } = await session.call('GET /api/logs', { query }).catch((error: unknown) => {
    // A token for previews reads no logs.
    if (codeOf(error) !== 'P2P_RPC_ACCESS_DENIED') throw error
    return { logs: [], total: 0 }
  })
  if (total > logs.length)
    cli.stderr.write(
      `Showing the last ${logs.length} of ${total} lines. To see more, run: p2p logs ${plain(service)}\n`,
    )
  const lines = logs.toReversed().map(({ message }) => `${plain(message)}\n`)
  cli.output.write(lines.join(''))
}

type Run = NonNullable<ApiDeploymentStatus['job']>['runs'][number]

/** Returns the job runs that this command started, newest first. The timestamps compared here both come from the coordinator's clock. */
function runsSince({ deployment }: ApiDeploymentStatus, { job }: ApiDeploymentStatus): Run[] {
  return (job?.runs ?? []).filter(({ at_ms: atMs }) => atMs >= deployment.at_ms)
}

function hasEnded(runs: readonly Run[]): boolean {
  return runs.length > 0 && runs.every(({ state }) => state !== 'running')
}

/** Only the last run on each node determines the exit code, because any earlier runs are failed attempts that were retried. */
function exitCodeOf(runs: readonly Run[]): number {
  const last = new Map(runs.toReversed().map((run) => [run.node_id, run]))
  const failed = [...last.values()].find(({ state }) => state === 'failed')
  return failed ? failed.exit_code || 1 : 0
}

function runText({ node_id: nodeId, state, exit }: Run, isRetried: boolean): string {
  const retryNote = state === 'failed' && isRetried ? '; retrying' : ''
  return `${nodeId}: ${state}${exit === undefined ? '' : `: ${exit}`}${retryNote}`
}
