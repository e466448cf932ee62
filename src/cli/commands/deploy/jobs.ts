import type { Command } from '@commander-js/extra-typings'
import type { ApiDeploymentStatus } from '../../../api/types.ts'
import { usageError } from '../../../base/errors.ts'
import { strayInstanceText } from '../../../base/services/stray-instance.ts'
import { reportStart } from '../../deploy/change-service.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withOutput, withReport } from '../../../client/options.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { connect } from '../../../client/session/connect.ts'

const RUN_STYLES = { running: 'cyan', succeeded: 'green', failed: 'red' } as const

export function register(command: Command, wrap: ActionWrapper): void {
  withReport(command).action(wrap(jobs))
  runJobCommand(command).action(wrap(runJob))
}

/** `p2p jobs` */
async function jobs(cli: CliContext, flags: FlagsOf<typeof withReport>): Promise<void> {
  const session = await connect(cli, flags)
  const { deployments } = await session.call('GET /api/deployments')
  const found = deployments.filter(({ deployment }) => deployment.job !== undefined)
  const since = (ms: number | undefined): string | undefined =>
    ms === undefined ? undefined : relativeTime(ms, cli.wallMs())
  const lastRun = ({ job }: ApiDeploymentStatus) => job?.runs.toSorted((a, b) => b.at_ms - a.at_ms)[0]
  await showRows(
    cli,
    flags.output,
    found,
    [
      { title: 'JOB', value: ({ deployment }) => deployment.service },
      { title: 'SCHEDULE', value: scheduleText },
      { title: 'NEXT RUN', value: ({ job }) => since(job?.next_run_ms) },
      { title: 'LAST RUN', value: (row) => since(lastRun(row)?.at_ms) },
      { title: 'NODE', value: (row) => lastRun(row)?.node_id },
      {
        title: 'RESULT',
        value: (row) => resultText(lastRun(row), row.job?.left_out?.runs),
        style: (row) => {
          const run = lastRun(row)
          return run && RUN_STYLES[run.state]
        },
      },
    ],
    'No jobs. Create one by deploying with --cron or --once',
  )
  if (flags.output !== 'table') return
  for (const { deployment, strays = [], lease_problem: problem } of found) {
    if (problem !== undefined) cli.stderr.write(`${deployment.service} cannot start on ${problem}\n`)
    for (const { node_id: nodeId, since_ms: sinceMs, until_ms: untilMs } of strays) {
      cli.stderr.write(`${strayInstanceText(deployment.service, { nodeId, sinceMs, untilMs })}.\n`)
    }
  }
}

function scheduleText({ deployment: { job, is_stopped: isStopped } }: ApiDeploymentStatus): string {
  const text = job?.kind === 'cron' ? `${job.schedule} (${job.time_zone})` : 'once'
  return isStopped ? `${text}, stopped` : text
}

function resultText(run: { state: string; exit?: string } | undefined, leftOut = 0): string | undefined {
  if (!run) return undefined
  if (run.state === 'running' && leftOut > 0)
    return `running; ${leftOut} later ${leftOut === 1 ? 'run' : 'runs'} skipped`
  return run.exit === undefined ? run.state : `${run.state}: ${run.exit}`
}

const runJobCommand = (command: Command) =>
  withOutput(subcommand(command, 'run <job>', 'Run a job now and wait for it to finish'))
    .option('--detach', 'do not wait for the job to finish')
    .addHelpText(
      'after',
      `
The job's schedule is not affected.
Exit codes: 0 succeeded, 1 refused or failed, 130 interrupted; otherwise the program's exit code.

Example:
  p2p jobs run backup
`,
    )

/** `p2p jobs run JOB` */
async function runJob(cli: CliContext, service: string, flags: FlagsOf<typeof runJobCommand>): Promise<number> {
  const session = await connect(cli, flags)
  const { deployment } = await session.call('GET /api/deployments/{service}', { params: { service } })
  if (!deployment.job) {
    throw usageError(`${service} is a long-running service, not a job. Start it with: p2p start ${service}`)
  }
  return reportStart(
    cli,
    session,
    service,
    await session.call('POST /api/deployments/{service}/start', { params: { service } }),
    flags,
  )
}
