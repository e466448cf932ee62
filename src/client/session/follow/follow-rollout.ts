import type { ApiRollout } from '../../../api/types.ts'
import type { CliContext } from '../../context.ts'
import { canRedraw, createLiveText } from '../../terminal/live-text.ts'
import { outcomeText, progressText, rolloutText } from '../../terminal/rollout-text.ts'
import { plain, styler } from '../../terminal/style.ts'
import { requestFor } from '../api-client.ts'
import type { Session } from '../connect.ts'
import { followEvents } from './follow-events.ts'
import { pageLines } from '../../terminal/page-lines.ts'

/** Conventional shell exit code for an interrupted process. */
export const INTERRUPTED = 130

/** The result of following a rollout. */
export interface FollowResult {
  /** The last reported state. */
  rollout: ApiRollout
  /** 0 if the rollout succeeded, 1 if it did not, 130 if the user interrupted. */
  exitCode: number
}

/** Shows a rollout's progress until it finishes or the user interrupts. Interrupting does not cancel the rollout. */
export async function followRollout(cli: CliContext, session: Session, started: ApiRollout): Promise<FollowResult> {
  const style = styler(cli.stderr, cli.environment)
  const view = rolloutView(cli)
  const interruption = cli.interruption()
  let rollout = started
  try {
    view.show(rollout)
    const { path } = requestFor('GET /api/deployments/{service}/rollout/events', {
      params: { service: started.service },
    })
    const { signal } = interruption
    const events = followEvents(session, path, { signal, pause: cli.pause, onLost: view.lost, wasReached: true })
    if (rollout.state === 'running') {
      for await (const { event, data } of events) {
        if (event !== 'rollout') continue
        const update = JSON.parse(data) as ApiRollout
        if (update.generation < started.generation) continue
        // A newer rollout has superseded this one.
        if (update.generation > started.generation) rollout = { ...rollout, state: 'superseded' }
        else rollout = update
        view.show(rollout)
        if (rollout.state !== 'running') break
      }
    }
  } finally {
    interruption.dispose()
  }
  cli.stderr.write(`${outcomeText(rollout, style)}\n`)
  if (rollout.state === 'succeeded') cli.stderr.write(pageLines([rollout], style))
  if (rollout.state === 'failed' || rollout.state === 'rolled-back') {
    cli.stderr.write(`For the cause, run: p2p why ${plain(rollout.service)}\n`)
  }
  if (rollout.state !== 'running') return { rollout, exitCode: rollout.state === 'succeeded' ? 0 : 1 }
  cli.stderr.write(`The operation continues in the background. ${followHint(rollout.service)}\n`)
  return { rollout, exitCode: INTERRUPTED }
}

/** Returns a hint on how to follow a rollout later. */
export function followHint(service: string): string {
  return `Check progress: p2p history ${plain(service)} --follow`
}

/** Shows rollout progress as bars on a terminal, and as lines otherwise. */
export function rolloutView(cli: CliContext): RolloutProgress {
  const write = (text: string): void => void cli.stderr.write(text)
  return withRelease(canRedraw(cli) ? barView(cli) : lineView(write), write)
}

/** Shows rollout progress as lines that start with the service's name, for rollouts that run at the same time. */
export function labelledView(cli: CliContext, service: string): RolloutProgress {
  const write = (line: string): void => void cli.stderr.write(`${plain(service)}: ${line}`)
  return withRelease(lineView(write), write)
}

type WriteLine = (line: string) => void

function withRelease(view: RolloutProgress, write: WriteLine): RolloutProgress {
  const showRelease = releaseView(write)
  return {
    show(rollout) {
      if (!showRelease(rollout)) view.show(rollout)
    },
    lost: view.lost,
  }
}

/** Prints the progress and output of a release command. The returned function tells whether the instances are still waiting for it. */
function releaseView(write: WriteLine): (rollout: ApiRollout) => boolean {
  // Spaces are preserved, because they align tables and stack traces.
  const print = (text: string): void => write(`${text.split(' ').map(plain).join(' ')}\n`)
  let printed = 0
  let status: string | undefined
  return ({ service, release, reason, state }) => {
    if (!release) return false
    const announce = (text: string | undefined): void => {
      if (text !== undefined && text !== status) print(text)
      status = text
    }
    const isUnfinished = release.state === 'waiting' || release.state === 'running'
    if (isUnfinished && state === 'running') announce(reason && `Waiting: ${reason}`)
    const { lines = [], total = 0 } = release.output ?? {}
    const missed = total - printed - lines.length
    if (missed > 0) print(`  (${missed} lines omitted; see p2p logs ${service})`)
    if (total > printed) for (const line of lines.slice(printed - total)) print(`  | ${line}`)
    printed = Math.max(printed, total)
    if (release.state === 'succeeded') announce('The release command succeeded')
    return release.state !== 'succeeded'
  }
}

export interface RolloutProgress {
  show(rollout: ApiRollout): void
  lost: (why: string) => void
}

/** Redraws a progress bar for each node. */
function barView(cli: CliContext): RolloutProgress {
  const live = createLiveText(cli.stderr)
  const style = styler(cli.stderr, cli.environment)
  let last = ''
  return {
    show(rollout) {
      last = rolloutText(rollout, style)
      live.draw(last)
    },
    lost: (why) => live.draw(`${last}${style('yellow', `${plain(why)}; retrying`)}\n`),
  }
}

/** Prints one line per change. Used for files and pipes. */
function lineView(write: WriteLine): RolloutProgress {
  const known = new Map<string, string>()
  let count = ''
  return {
    show(rollout) {
      for (const { node_id: id, state, reason } of rollout.nodes) {
        const text = reason === undefined ? state : `${state}: ${plain(reason)}`
        if (known.get(id) === text) continue
        const isRepeated = known.get(id) === text.replace(/^returned:/, 'failed:')
        known.set(id, text)
        write(`${plain(id)}: ${isRepeated ? state : text}\n`)
      }
      // The reason of a failure has been printed with its node.
      if (rollout.nodes.some(({ state }) => state === 'failed' || state === 'returned')) return
      if (rollout.wanted === 0 || count === progressText(rollout)) return
      count = progressText(rollout)
      write(`${count}\n`)
    },
    lost: (why) => write(`${plain(why)}; retrying\n`),
  }
}
