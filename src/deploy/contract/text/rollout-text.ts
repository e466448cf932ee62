import { UNVERSIONED } from '../../../bundles/contract/artifact.ts'
import { withVersion, type RolloutNodeState, type RolloutState } from '../deployment.ts'
import type { ShownRollout } from './shown-types.ts'
import { progressBar } from '../../../base/text/progress-bar.ts'
import { spanText } from '../../../base/text/relative-time.ts'
import { plain, type TextFormat, type TextStyle } from '../../../base/text/plain.ts'
import { pageFailure } from '../../../base/services/pages.ts'

export const ROLLOUT_STYLES = {
  running: 'cyan',
  succeeded: 'green',
  'rolled-back': 'yellow',
  failed: 'red',
  superseded: 'dim',
} as const satisfies Record<RolloutState, TextFormat>

/** Progress bar fill and colour for each node state. */
const NODE_STATES = {
  waiting: { fraction: 0, format: 'dim' },
  fetching: { fraction: 0.25, format: 'cyan' },
  starting: { fraction: 0.5, format: 'cyan' },
  watching: { fraction: 0.75, format: 'cyan' },
  done: { fraction: 1, format: 'green' },
  failed: { fraction: 1, format: 'red' },
  returned: { fraction: 1, format: 'yellow' },
} as const satisfies Record<RolloutNodeState, { fraction: number; format: TextFormat }>

const BAR_WIDTH = 20
const NAME_WIDTH_MAX = 30

/** Formats a progress bar for each node, followed by a summary line. */
export function rolloutText(rollout: ShownRollout, style: TextStyle): string {
  const width = Math.min(NAME_WIDTH_MAX, Math.max(0, ...rollout.nodes.map(({ node_id: id }) => plain(id).length)))
  const lines = rollout.nodes.map(({ node_id: id, state, reason }) => {
    const { fraction, format } = NODE_STATES[state]
    const why = reason === undefined ? '' : `: ${plain(reason)}`
    return `  ${plain(id).padEnd(width)}  ${style(format, progressBar(fraction, BAR_WIDTH))}  ${state}${why}`
  })
  const count = rollout.wanted > 0 ? [progressText(rollout)] : []
  return [...lines, ...count].map((line) => `${line}\n`).join('')
}

/** Formats progress as `2 of 3 healthy`, or `2 of 3 updated` during an update. */
function countText({ state, from_version: from, done, wanted, pages }: ShownRollout): string {
  // The previous instances are not counted, so "0 healthy" would read like an outage.
  if (state === 'running' && from !== undefined) return `${done} of ${wanted} updated`
  return `${done} of ${wanted} ${pageFailure(pages) ? 'running' : 'healthy'}`
}

/** Formats a rollout's progress. If it is waiting for something, appends the reason. */
export function progressText(rollout: ShownRollout): string {
  const { state, reason } = rollout
  return state === 'running' && reason ? `${countText(rollout)}: ${plain(reason)}` : countText(rollout)
}

/** Summarises the outcome of a rollout in one line. */
export function outcomeText(rollout: ShownRollout, style: TextStyle): string {
  const { service, from_version: from, to_version: to, state, started_at_ms: startMs, ended_at_ms: endMs } = rollout
  const why = rollout.reason === undefined ? '' : `: ${plain(rollout.reason)}`
  const durationText = endMs === undefined ? '' : `, after ${spanText(endMs - startMs)}`
  const name = plain(withVersion(service, to))
  switch (state) {
    case 'succeeded':
      // No instances are expected for a scheduled job, or for a service that is scaled to zero.
      if (rollout.wanted === 0) return `${style('green', 'Done:')} ${name}${durationText}`
      if (pageFailure(rollout.pages)) return `${style('yellow', 'Started:')} ${name}${durationText}, but its site fails`
      return `${style('green', 'Done:')} ${name} is running, ${countText(rollout)}${durationText}`
    case 'rolled-back':
      if (rollout.release?.state === 'failed') {
        return `${style('red', 'Not deployed:')} ${name}; the previous version keeps running${why}`
      }
      return `${style('yellow', 'Rolled back:')} ${name} failed, ${from === undefined || from === UNVERSIONED ? 'the previous version' : plain(from)} is running again${durationText}${why}`
    case 'failed':
      return `${style('red', 'Failed:')} ${name}, ${countText(rollout)}${durationText}${why}`
    case 'superseded':
      return `${style('yellow', 'Superseded:')} a newer deployment of ${plain(service)} replaced ${to === UNVERSIONED ? 'this one' : plain(to)}${why}`
    case 'running':
      return `${name} is rolling out, ${progressText(rollout)}`
  }
}
