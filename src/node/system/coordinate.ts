import { z } from 'zod'
import { requireService } from '../../deploy/index.ts'
import { method } from '../../service/index.ts'
import type { LazyCoordination } from '../control/lazy-coordination.ts'

/** Long enough to copy a large bundle over a slow link. Callers set shorter limits for the other actions. */
const TIMEOUT_MS = 10 * 60_000

/** Returns `system/coordinate`, through which coordinators manage each other. Its presence marks a release that supports several of them. */
export function coordinateMethod(coordination: LazyCoordination) {
  return method({
    description: 'Performs one step of managing several coordinators. Used by other nodes',
    public: true,
    callers: [],
    timeoutMs: TIMEOUT_MS,
    params: z.strictObject({ action: z.string().max(32), params: z.record(z.string(), z.unknown()) }),
    async handler({ action, params }, { caller }) {
      requireService(caller, 'system/coordinate', 'system')
      return (await coordination.load()).serve(action, params, caller)
    },
  })
}
