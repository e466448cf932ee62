import type { ApiOperation } from '../../../api/types.ts'
import type { CliContext, Output } from '../../context.ts'
import { unlessInterrupted } from '../../interruption.ts'
import { type OutputFormat, show } from '../../terminal/show.ts'
import { plain, styler } from '../../terminal/style.ts'
import type { Session } from '../connect.ts'
import { INTERRUPTED } from './follow-rollout.ts'
import { followTrial, trialFailureText } from './follow-trial.ts'
import { stepsView } from '../../../deploy/contract/text/progress-lines.ts'
import { followJobRun } from './report-job-run.ts'
import { watchUntil } from './watch-until.ts'
import { ServiceLines } from './service-lines.ts'
import { pageFailure } from '../../../base/services/pages.ts'
import { pageLines, warningLines } from '../../../deploy/contract/text/page-lines.ts'

type Step = ApiOperation['steps'][number]

/** How much of a hidden log is kept for the case of a failure. */
const HELD_CHARACTERS_MAX = 4 * 2 ** 20

export interface FollowOperationOptions {
  /** Set if the caller words the result itself. */
  isQuiet?: boolean
  /** Shows one live line per service, and the full log only after a failure. Needs a terminal. */
  isBrief?: boolean
  /** Set if the caller prints the results of the page checks. */
  omitsPages?: boolean
  /** Fails the command if the revision has already begun to fail its trial. */
  followsTrial?: boolean
}

/** Shows the steps of an operation until it ends. Interrupting does not cancel it. @returns undefined if the user interrupted */
export async function followOperation(
  cli: CliContext,
  session: Session,
  started: ApiOperation,
  { isQuiet = false, isBrief = false }: FollowOperationOptions = {},
): Promise<ApiOperation | undefined> {
  const lines = isBrief ? new ServiceLines(cli) : undefined
  const withStderr = (stderr: Output): CliContext => Object.create(cli, { stderr: { value: stderr } })
  let log = ''
  const hold: Output['write'] = (text) => {
    log += String(text)
    if (log.length > 2 * HELD_CHARACTERS_MAX) log = `(earlier lines omitted)\n${log.slice(-HELD_CHARACTERS_MAX)}`
  }
  const output: Output = lines ? { isTTY: true, write: hold } : cli.stderr
  const showSteps = stepsView((text) => void output.write(text), styler(output, cli.environment))
  const isEnough = ({ id, steps, state }: ApiOperation): boolean => {
    if (!isQuiet) showSteps(steps)
    lines?.show(steps)
    if (lines && state === 'failed') {
      lines.clear()
      cli.stderr.write(log)
    } else if (lines && state === 'succeeded') {
      lines.finish()
      cli.stderr.write(`Full log: p2p operations ${id} --follow\n`)
    }
    return state !== 'running'
  }
  if (isEnough(started)) return started
  const params = { id: String(started.id) }
  const ended = await unlessInterrupted(cli, (signal) =>
    watchUntil(lines ? withStderr(lines) : cli, session, 'GET /api/operations/{id}', { params, signal, isEnough }),
  ).catch((error: unknown) => {
    lines?.finish()
    throw error
  })
  if (ended) return ended

  lines?.finish()
  cli.stderr.write(`The operation continues in the background. ${progressHint(started)}\n`)
  return undefined
}

/**
 * Follows an operation and prints its result. With `--detach`, prints the command for following it instead. JSON and YAML output contain the
 * last known state of its rollouts.
 * @returns the exit code
 */
export async function reportOperation(
  cli: CliContext,
  session: Session,
  started: ApiOperation,
  flags: { detach?: boolean; output: OutputFormat },
  options: FollowOperationOptions = {},
): Promise<number> {
  const ended = flags.detach ? started : await followOperation(cli, session, started, options)
  if (!ended) return INTERRUPTED
  const { state, message, kind, subject, steps, revision } = ended

  const isOnTrial = options.followsTrial && !flags.detach && state === 'succeeded' && revision !== undefined
  const trial = isOnTrial
    ? await followTrial(cli, session, { project: subject, revision: String(revision) })
    : undefined
  const trialFailure = trialFailureText(trial, subject)
  const ofTrial = trialFailure === undefined ? {} : { failed_trial: trial?.failed_trial, suspicion: trial?.suspicion }

  for (const { rollout } of steps) if (rollout) await show(cli, flags.output, { ...rollout, ...ofTrial }, () => '')
  if (flags.detach) {
    cli.stderr.write(
      `The ${kind === 'variables' || kind === 'keep' ? 'change' : kind} of ${plain(subject)} has begun. ${progressHint(started)}\n`,
    )
    return 0
  }
  const jobCode = kind === 'deploy' ? await reportFailedJobs(cli, session, steps, flags) : 0
  const style = styler(cli.stderr, cli.environment)
  const rollouts = steps.flatMap(({ rollout }) => (rollout?.state === 'succeeded' ? rollout : []))
  const isDone =
    state === 'succeeded' && trialFailure === undefined && !rollouts.some(({ pages }) => pageFailure(pages))
  const title = isDone ? `${style('green', 'Done:')} ` : ''
  if (message !== undefined) cli.stderr.write(`${title}${plain(message)}\n`)
  cli.stderr.write(
    warningLines(
      steps.map(({ rollout }) => rollout),
      style,
    ),
  )
  if (!options.omitsPages) cli.stderr.write(pageLines(rollouts, style))
  if (trialFailure === undefined) return state === 'succeeded' ? 0 : jobCode || 1

  if (options.omitsPages) cli.stderr.write(pageLines(rollouts, style))
  cli.stderr.write(`${style('red', 'Not working:')} ${plain(trialFailure)}\n`)
  return 1
}

function progressHint({ id }: ApiOperation): string {
  return `Check progress: p2p operations ${id} --follow`
}

/** Prints the last lines of each one-off job that has failed. @returns the exit code of the first, or 0 */
async function reportFailedJobs(
  cli: CliContext,
  session: Session,
  steps: readonly Step[],
  flags: { output: OutputFormat },
): Promise<number> {
  let exitCode = 0
  for (const { service, state, rollout } of steps) {
    if (state !== 'failed' || rollout?.state !== 'succeeded' || service === undefined) continue
    const status = await session.call('GET /api/deployments/{service}', { params: { service } })
    // A database fails after its rollout too, if it loses its primary.
    if (!status.deployment.job) continue

    const result = await followJobRun(cli, session, status, flags)
    exitCode ||= result.exitCode
  }
  return exitCode
}
