import type { ApiOperation } from '../../../api/types.ts'
import type { CliContext, Output } from '../../context.ts'
import { outcomeText } from '../../terminal/rollout-text.ts'
import { type OutputFormat, show } from '../../terminal/show.ts'
import { plain, styler } from '../../terminal/style.ts'
import type { Session } from '../connect.ts'
import { INTERRUPTED, labelledView, type RolloutProgress } from './follow-rollout.ts'
import { followJobRun } from './report-job-run.ts'
import { watchUntil } from './watch-until.ts'
import { buildLogText } from '../../terminal/build-log.ts'
import { ServiceLines } from './service-lines.ts'
import { pageFailure } from '../../../base/services/pages.ts'
import { pageLines } from '../../terminal/page-lines.ts'

type Step = ApiOperation['steps'][number]

/** How much of a hidden log is kept for the case of a failure. */
const HELD_CHARACTERS_MAX = 4 * 2 ** 20

/** Polls an operation until `isEnough` returns true. */
export type OperationWatch = (
  signal: AbortSignal,
  isEnough: (operation: ApiOperation) => boolean,
) => Promise<ApiOperation>

export interface FollowOperationOptions {
  /** Replaces the usual route, and the suggested command for checking progress. */
  watch?: { poll: OperationWatch; command: string }
  /** Set if the caller words the result itself. */
  isQuiet?: boolean
  /** Shows one live line per service, and the full log only after a failure. Needs a terminal. */
  isBrief?: boolean
  /** Set if the caller prints the results of the page checks. */
  omitsPages?: boolean
}

/** Shows the steps of an operation until it ends. Interrupting does not cancel it. @returns undefined if the user interrupted */
export async function followOperation(
  cli: CliContext,
  session: Session,
  started: ApiOperation,
  { watch, isQuiet = false, isBrief = false }: FollowOperationOptions = {},
): Promise<ApiOperation | undefined> {
  const lines = isBrief ? new ServiceLines(cli) : undefined
  const withStderr = (stderr: Output): CliContext => Object.create(cli, { stderr: { value: stderr } })
  let log = ''
  const hold: Output['write'] = (text) => {
    log += String(text)
    if (log.length > 2 * HELD_CHARACTERS_MAX) log = `(earlier lines omitted)\n${log.slice(-HELD_CHARACTERS_MAX)}`
  }
  const showSteps = stepsView(lines ? withStderr({ isTTY: true, write: hold }) : cli)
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
  const interruption = cli.interruption()
  const { signal } = interruption
  try {
    const params = { id: String(started.id) }
    return await (watch?.poll(signal, isEnough) ??
      watchUntil(lines ? withStderr(lines) : cli, session, 'GET /api/operations/{id}', { params, signal, isEnough }))
  } catch (error) {
    lines?.finish()
    if (!signal.aborted) throw error
    cli.stderr.write(`The operation continues in the background. ${progressHint(started, watch)}\n`)
    return undefined
  } finally {
    interruption.dispose()
  }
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
  for (const { rollout } of ended.steps) if (rollout) await show(cli, flags.output, rollout, () => '')
  const { state, message, kind, subject, steps } = ended
  if (flags.detach) {
    cli.stderr.write(
      `The ${kind === 'variables' ? 'change' : kind} of ${plain(subject)} has begun. ${progressHint(started, options.watch)}\n`,
    )
    return 0
  }
  const jobCode = kind === 'deploy' ? await reportFailedJobs(cli, session, steps, flags) : 0
  const style = styler(cli.stderr, cli.environment)
  const rollouts = steps.flatMap(({ rollout }) => (rollout?.state === 'succeeded' ? rollout : []))
  const isDone = state === 'succeeded' && !rollouts.some(({ pages }) => pageFailure(pages))
  const title = isDone ? `${style('green', 'Done:')} ` : ''
  if (message !== undefined) cli.stderr.write(`${title}${plain(message)}\n`)
  if (!options.omitsPages) cli.stderr.write(pageLines(rollouts, style))
  return state === 'succeeded' ? 0 : jobCode || 1
}

function progressHint({ id }: ApiOperation, watch: FollowOperationOptions['watch']): string {
  return `Check progress: ${watch?.command ?? `p2p operations ${id} --follow`}`
}

/** Prints one line per change of any step, since several run at once. */
function stepsView(cli: CliContext): (steps: readonly Step[]) => void {
  const style = styler(cli.stderr, cli.environment)
  const write = (line: string): void => void cli.stderr.write(`${line}\n`)
  const shown: {
    view?: RolloutProgress
    lines: Set<string>
    last?: string | undefined
    printed?: number
    hasEnded?: boolean
  }[] = []
  return (steps) => {
    for (const [index, { title, service = '', state, message, notes = [], log, rollout }] of steps.entries()) {
      const own = (shown[index] ??= { lines: new Set() })
      if (own.hasEnded) continue
      for (const note of notes) if (!own.lines.has(note) && note !== own.last) write(plain(note))
      own.lines = new Set(notes)
      if (rollout) (own.view ??= labelledView(cli, service)).show(rollout)
      if (state === 'waiting' || state === 'running') {
        if (message !== undefined && message !== own.last && !own.lines.has(message)) write(plain(message))
        own.last = message
      }
      if (log) cli.stderr.write(buildLogText(log, own.printed))
      own.printed = log?.total ?? 0
      if (state === 'waiting' || state === 'running') continue
      own.hasEnded = true
      if (rollout && state !== 'skipped' && (state === 'succeeded' || rollout.state !== 'succeeded'))
        write(outcomeText(rollout, style))
      else if (message !== undefined && state === 'succeeded') write(plain(message))
      else if (message !== undefined)
        write(
          `${state === 'skipped' ? style('yellow', 'Skipped:') : style('red', 'Failed:')} ${plain(`${service || title}: ${message}`)}`,
        )
      if (state === 'failed' && service !== '') write(`For the cause, run: p2p why ${plain(service)}`)
    }
  }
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
    const result = await followJobRun(cli, session, status, flags)
    exitCode ||= result.exitCode
  }
  return exitCode
}
