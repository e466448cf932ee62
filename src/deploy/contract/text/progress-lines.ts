/* Reports the progress of operations and rollouts line by line, for logs and pipes. */
import { plain, type TextStyle } from '../../../base/text/plain.ts'
import { buildLogText } from './build-log.ts'
import { outcomeText, progressText } from './rollout-text.ts'
import type { ShownRollout, ShownStep } from './shown-types.ts'

/** Prints one line per change of any step, since several run at once. */
export function stepsView(output: WriteLine, style: TextStyle): (steps: readonly ShownStep[]) => void {
  const write = (line: string): void => output(`${line}\n`)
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
      if (rollout) (own.view ??= labelledView(output, service)).show(rollout)
      if (state === 'waiting' || state === 'running') {
        if (message !== undefined && message !== own.last && !own.lines.has(message)) write(plain(message))
        own.last = message
      }
      if (log) output(buildLogText(log, own.printed))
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

/** Shows rollout progress as lines that start with the service's name, for rollouts that run at the same time. */
function labelledView(output: WriteLine, service: string): RolloutProgress {
  const write = (line: string): void => output(`${plain(service)}: ${line}`)
  return withReleaseCommand(lineView(write), write)
}

type WriteLine = (line: string) => void

export function withReleaseCommand(view: RolloutProgress, write: WriteLine): RolloutProgress {
  const showReleaseCommand = releaseCommandView(write)
  return {
    show(rollout) {
      if (!showReleaseCommand(rollout)) view.show(rollout)
    },
    lost: view.lost,
  }
}

/** Prints the progress and output of a release command. The returned function tells whether the instances are still waiting for it. */
function releaseCommandView(write: WriteLine): (rollout: ShownRollout) => boolean {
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
    // A second attempt counts its lines from zero.
    if (release.state === 'waiting') printed = 0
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
  show(rollout: ShownRollout): void
  lost: (why: string) => void
}

/** Prints one line per change. Used for files and pipes. */
export function lineView(write: WriteLine): RolloutProgress {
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
