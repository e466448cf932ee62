import type { Duplex } from 'node:stream'
import type { PeerChannel, PeerTarget } from '../../base/cluster/peer.ts'
import type { Clock } from '../../base/time.ts'

const CHECK_MS = 500
/** The ends of a tunnel connection exchange pings at least every other second. */
const SILENCE_MS_MIN = 2_500
/** Covers TCP's first retransmission timeout. */
const MARGIN_MS = 1_000

export interface RelayWatchNeeds {
  clock: Clock
  /** Whether a node responds on a path that avoids the relay. Never rejects. */
  respondsWithout(target: PeerTarget, relay: PeerChannel): Promise<boolean>
}

/**
 * Destroys a relayed connection once its relay is silent although the far end responds on another path, so that its
 * users reconnect. Without another path it is kept, because nothing could replace it.
 * @param via the channel that carries the connection. Nothing is watched unless that leads to a third node
 */
export function watchRelay(
  needs: RelayWatchNeeds,
  connection: Duplex,
  via: PeerChannel | undefined,
  farEnd: PeerTarget,
): void {
  if (!via || via.peer.nodeId === farEnd.nodeId || connection.destroyed) return

  const silentMs = (): number => via.silentMs ?? 0
  let silentMsMax: number | undefined
  let isAsking = false

  const askFarEnd = async (): Promise<void> => {
    isAsking = true
    const responds = await needs.respondsWithout(farEnd, via)
    isAsking = false

    // This node's own link may have been down until now. TCP then needs up to as long again to resume.
    if (responds) silentMsMax = 2 * silentMs() + MARGIN_MS
  }

  const timer = needs.clock.every(CHECK_MS, () => {
    if (silentMs() < SILENCE_MS_MIN) {
      silentMsMax = undefined
    } else if (silentMsMax === undefined) {
      if (!isAsking) void askFarEnd()
    } else if (via.closed.aborted && silentMs() >= silentMsMax) {
      connection.destroy(new Error(`the relay ${via.peer.nodeId} stopped responding`))
    }
  })
  connection.once('close', () => timer.cancel())
}
