import type { ApiDeployPlan, ApiDeployRequest } from '../../api/types.ts'
import { CliError, codeOf, messageOf } from '../../base/errors.ts'
import type { Session } from '../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../client/session/deployment-path.ts'
import { explainUnknownIntent } from './change-intent.ts'

/**
 * Asks the coordinator what a deploy would change.
 * @throws {CliError} P2P_DEPLOY_REFUSED naming the coordinator if its release is too old for the request
 */
export async function requestPlan(session: Session, service: string, body: ApiDeployRequest): Promise<ApiDeployPlan> {
  const request = { params: { service }, timeoutMs: PREPARATION_MS_MAX }
  try {
    return await sendWithSource(body, (sent) =>
      session.call('POST /api/deployments/{service}/plan', { ...request, body: sent }),
    )
  } catch (error) {
    const mayBeUnknown =
      codeOf(error) === 'P2P_HTTP_BODY_INVALID' && (body.env ?? body.uses ?? body.release) !== undefined
    const old = mayBeUnknown ? await outdatedCoordinator(session, service) : undefined
    if (old === undefined) return explainUnknownIntent(error)
    const message = `Coordinator ${old} runs an earlier release, which does not support all the options and manifest keys of this deploy. Run p2p upgrade first`
    throw new CliError('P2P_DEPLOY_REFUSED', message, {}, { cause: error })
  }
}

/** Returns the coordinator's name if its release predates environment variables, as shown by the absence of their route. */
async function outdatedCoordinator(session: Session, service: string): Promise<string | undefined> {
  const response = await session.call('GET /api/deployments/{service}/env', { params: { service } }).catch(codeOf)
  if (response !== 'P2P_HTTP_NOT_FOUND') return undefined
  const { nodes } = await session.call('GET /cluster/nodes')
  return nodes.find(({ role, status }) => role === 'coordinator' && status === 'alive')?.node_id
}

/** Sends a request, and repeats it without `source` and `grows_batches` if the coordinator's release rejects them. A rejected request changes nothing. */
export async function sendWithSource<Result>(
  body: ApiDeployRequest,
  send: (body: ApiDeployRequest) => Promise<Result>,
): Promise<Result> {
  try {
    return await send(body)
  } catch (error) {
    const { source, grows_batches: grows, ...rest } = body
    const isUnknown = codeOf(error) === 'P2P_HTTP_BODY_INVALID' && /"(source|grows_batches)"/.test(messageOf(error))
    if (!isUnknown || !(source ?? grows)) throw error
    return send(rest)
  }
}
