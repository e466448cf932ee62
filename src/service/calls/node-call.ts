import { toHex } from '../../base/binary/bytes.ts'
import type { NodeIdentity } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import type { Caller } from '../definition/descriptor.ts'

const TRACE_ID_BYTES = 16

/** Creates the context for a call that a built-in service makes on its own behalf rather than a user's. */
export function contextOfNode(
  { clock, random }: { clock: Clock; random: Random },
  { nodeId, role }: NodeIdentity,
  service: string,
  timeoutMs: number,
  signal: AbortSignal,
): Parameters<Caller['call']>[2] {
  return {
    caller: { kind: 'node', nodeId, role, service },
    traceId: toHex(random.bytes(TRACE_ID_BYTES)),
    deadlineMs: clock.nowMs() + timeoutMs,
    waitsForTransfer: true,
    signal,
  }
}
