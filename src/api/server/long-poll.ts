import type { ServerResponse } from 'node:http'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import type { ChangeFeed } from './change-feed.ts'

/** Each wait is shortened at random by up to this fraction, so that clients that started together do not all reconnect together. */
const JITTER_RATIO = 1 / 16

/** Returns `waitMs`, reduced at random by up to a sixteenth. */
export function addJitter(waitMs: number, random: Random): number {
  return waitMs * (1 - JITTER_RATIO * random.float())
}

/**
 * Waits for the next change after `index`. Also resolves when `waitMs` elapses, the client disconnects or the node stops. Resolves immediately
 * if `index` is not the latest index.
 */
export async function waitForChange(
  { feed, clock }: { feed: ChangeFeed; clock: Clock },
  { index, waitMs, response }: { index: number; waitMs: number; response: Pick<ServerResponse, 'once' | 'off'> },
): Promise<void> {
  if (index !== feed.index || feed.stopped.aborted) return
  const { promise, resolve } = Promise.withResolvers<void>()
  const onEnd = (): void => resolve()
  const timer = clock.after(waitMs, onEnd)
  const unsubscribe = feed.onChange(onEnd)
  feed.stopped.addEventListener('abort', onEnd)
  response.once('close', onEnd)
  await promise
  timer.cancel()
  unsubscribe()
  feed.stopped.removeEventListener('abort', onEnd)
  response.off('close', onEnd)
}
