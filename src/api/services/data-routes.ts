import { finished, Readable } from 'node:stream'
import { z } from 'zod'
import { codeOf, DeployError, messageOf, RpcError } from '../../base/errors.ts'
import type { NodeId } from '../../base/identity.ts'
import { SERVICE_NAME } from '../../deploy/contract/deployment-schemas.ts'
import {
  COMMAND_EVENT,
  type CommandEvent,
  DATA_DIRECTIONS,
  TRANSFER_EXIT,
} from '../../deploy/contract/service-command.ts'
import type { Orchestrator } from '../../deploy/contract/orchestrator.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../server/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { responses } from '../server/response-schemas.ts'
import { linesOf } from './exec-route.ts'
import { TRANSFER_DATA_BODY } from './requests.ts'

/** Idle timeout. The node sends a heartbeat every few seconds, and a transfer has no overall time limit. */
const IDLE_MS_MAX = 60_000

const DOCS = {
  export: {
    summary: 'Stop a service, stream its data as a tar archive and start it again',
    detail: '`stdout` carries the archive, which is complete only if `exit_code` is 0 or 2',
  },
  import: {
    summary: "Replace a service's data with the contents of a tar archive",
    detail: 'Send the archive, which may be gzipped, as the input of the returned `run`',
  },
}

/** Routes for exporting and importing a service's data. */
export function registerDataRoutes(app: App, needs: RouteNeeds): void {
  const { clock, services } = needs
  for (const direction of DATA_DIRECTIONS) {
    app.route({
      method: 'POST',
      url: `/api/deployments/:service/data/${direction}`,
      schema: {
        operationId: `${direction}Data`,
        summary: DOCS[direction].summary,
        description: `The response has the format of \`POST /services/{name}/exec\`. ${DOCS[direction].detail}. \`exit_code\` is 0 on success, 1 if nothing was changed, and 2 if the transfer succeeded but the service is not running.`,
        tags: ['deployments'],
        params: z.object({ service: SERVICE_NAME }),
        body: TRANSFER_DATA_BODY,
        response: responses({ 200: COMMAND_EVENT }),
      },
      handler: async (request, reply) => {
        const { service } = request.params
        const { nodeId, release } = await placeOfData(needs, service, request.body.node)
        finished(reply.raw, () => void release())
        request.actNote = `on ${nodeId}`
        const context = { caller: request.caller, traceId: request.id, deadlineMs: clock.nowMs() + IDLE_MS_MAX }
        const events = await services
          .call(`deploy_agent/${direction}_data`, { service_name: service }, context, nodeId)
          .catch((error: unknown) => {
            if (codeOf(error) !== 'P2P_RPC_METHOD_NOT_FOUND') throw error
            const message = `Node ${nodeId} runs an earlier release, which cannot ${direction} data. Run p2p upgrade first`
            throw new RpcError('P2P_RPC_METHOD_NOT_FOUND', message, { node: nodeId })
          })
        const lines = linesOf(withFailure(events as AsyncIterable<CommandEvent>), nodeId, release)
        return reply.header('content-type', 'application/x-ndjson').send(Readable.from(lines) as never)
      },
    })
  }
}

/** Picks the node that has the service's data. If several nodes have data, the caller must name one. */
function placeOfData(
  needs: RouteNeeds,
  service: string,
  node: NodeId | undefined,
): ReturnType<Orchestrator['prepareCommand']> {
  const deployments = coordinatorPart(needs.deployments, needs.membership, 'manage deployments')()
  const { data, instances } = deployments.get(service)
  const nodeIds = data?.nodeIds ?? [...new Set(instances.map(({ nodeId }) => nodeId))]
  if (node === undefined && nodeIds.length > 1) {
    const message = `${service} has a separate data directory on each of ${nodeIds.join(', ')}. Choose one with --node`
    throw new DeployError('P2P_DEPLOY_REFUSED', message, { service })
  }
  return deployments.prepareCommand(service, node ?? nodeIds[0])
}

/** Reports a refusal as output, because the response has already begun. After a lost connection the result is unknown, so no exit code follows. */
async function* withFailure(events: AsyncIterable<CommandEvent>): AsyncGenerator<CommandEvent> {
  try {
    yield* events
  } catch (error) {
    yield { stderr: Buffer.from(`${messageOf(error)}\n`).toString('base64') }
    if (codeOf(error)?.startsWith('P2P_DEPLOY_')) yield { exit_code: TRANSFER_EXIT.failed }
  }
}
