import type { ApiRollout } from '../../../api/types.ts'
import { messageOf, P2PError } from '../../../base/errors.ts'
import type { CliContext } from '../../context.ts'
import { withInterruption } from '../../interruption.ts'
import { outcomeText } from '../../../deploy/contract/text/rollout-text.ts'
import { styler } from '../../terminal/style.ts'
import { callMethod } from '../call-method.ts'
import type { Session } from '../connect.ts'
import { type FollowResult, INTERRUPTED, rolloutView } from './follow-rollout.ts'

/** Delay before reconnecting. The coordinator is unavailable for a few seconds during its own upgrade. */
const RETRY_MS = 2_000

/** Shows an upgrade's progress until it finishes or the user interrupts. Interrupting does not cancel the upgrade. */
export async function followUpgrade(cli: CliContext, session: Session, started: ApiRollout): Promise<FollowResult> {
  const view = rolloutView(cli)
  let rollout = started
  const onStatus = (item: unknown): void => {
    const update = item as ApiRollout
    if (update.generation < started.generation) return
    // If a newer upgrade has started, we missed the end of the upgrade that we were following.
    rollout = update.generation > started.generation ? { ...rollout, state: 'superseded' } : update
    view.show(rollout)
  }
  await withInterruption(cli, async (signal) => {
    view.show(rollout)
    while (rollout.state === 'running' && !signal.aborted) {
      try {
        await callMethod(
          session,
          { method: 'upgrades/follow', params: {}, node: session.leaderTarget, signal },
          onStatus,
        )
      } catch (error) {
        if (signal.aborted) break
        if (!(error instanceof P2PError) || !error.facts.retryable) throw error
        view.lost(messageOf(error))
      }
      if (rollout.state === 'running') await cli.pause(RETRY_MS, signal).catch(() => {})
    }
  })
  cli.stderr.write(`${outcomeText(rollout, styler(cli.stderr, cli.environment))}\n`)
  if (rollout.state !== 'running') return { rollout, exitCode: rollout.state === 'succeeded' ? 0 : 1 }
  cli.stderr.write(
    'The operation continues in the background. To follow or cancel it, find its ID with: p2p operations\n',
  )
  return { rollout, exitCode: INTERRUPTED }
}
