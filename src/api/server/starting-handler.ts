import { RpcError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { FallbackHandler } from '../../transport/index.ts'
import { writeProblem } from './problem.ts'
import { traceIdOf } from './trace.ts'

/**
 * Returns a handler that responds with 503 while the port is open but the HTTP API has not started yet. Without it, clients of a starting node
 * would get a misleading 404.
 * @param blocker returns what startup is waiting for
 */
export function createStartingHandler(
  random: Random,
  blocker: () => string | undefined = () => undefined,
): FallbackHandler {
  return (request, response) => {
    const path = (request.url ?? '').split('?', 1)[0] as string
    const why = blocker()
    const message = why === undefined ? 'The node is starting' : `The node is waiting to join the cluster: ${why}`
    const starting = new RpcError('P2P_HTTP_STARTING', message, { retry_after_s: 1 })
    writeProblem(response, starting, { path, traceId: traceIdOf(request.headers, random) })
  }
}
