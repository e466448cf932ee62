import type { ApiRollout } from '../../../api/types.ts'
import type { CliContext } from '../../context.ts'
import { withInterruption } from '../../interruption.ts'
import { canRedraw, createLiveText } from '../../terminal/live-text.ts'
import { outcomeText, rolloutText } from '../../../deploy/contract/text/rollout-text.ts'
import { plain, styler } from '../../terminal/style.ts'
import { lineView, type RolloutProgress, withReleaseCommand } from '../../../deploy/contract/text/progress-lines.ts'
import { requestFor } from '../api-client.ts'
import type { Session } from '../connect.ts'
import { followEvents } from './follow-events.ts'
import { pageLines, warningLines } from '../../../deploy/contract/text/page-lines.ts'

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
  const { path } = requestFor('GET /api/deployments/{service}/rollout/events', { params: { service: started.service } })
  let rollout = started
  view.show(rollout)
  await withInterruption(cli, async (signal) => {
    if (rollout.state !== 'running') return
    const options = { signal, pause: cli.pause, onLost: view.lost, wasReached: true }
    for await (const { event, data } of followEvents(session, path, options)) {
      if (event !== 'rollout') continue
      const update = JSON.parse(data) as ApiRollout
      if (update.generation < started.generation) continue
      // A newer rollout has superseded this one.
      rollout = update.generation > started.generation ? { ...rollout, state: 'superseded' } : update
      view.show(rollout)
      if (rollout.state !== 'running') break
    }
  })
  cli.stderr.write(`${outcomeText(rollout, style)}\n${warningLines([rollout], style)}`)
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
  return withReleaseCommand(canRedraw(cli) ? barView(cli) : lineView(write), write)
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
