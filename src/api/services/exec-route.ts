import { hash } from 'node:crypto'
import { finished, Readable } from 'node:stream'
import type { FastifyReply, FastifyRequest } from 'fastify'
import type { ZodTypeProvider } from 'fastify-type-provider-zod'
import { z } from 'zod'
import { cutText } from '../../base/text/cut-text.ts'
import { codeOf, messageOf, P2PError, RpcError } from '../../base/errors.ts'
import type { NodeId, Principal } from '../../base/cluster/identity.ts'
import type { Membership } from '../../base/cluster/member.ts'
import { redactCommand } from '../../base/secrets/redact-command.ts'
import { commandCaller } from '../../access/projects/command-rights.ts'
import { SERVICE_NAME } from '../../deploy/contract/deployment-schemas.ts'
import {
  COMMAND_EVENT,
  COMMAND_INPUT,
  COMMAND_INPUT_ACK,
  type CommandEvent,
  type CommandInputAck,
  INPUT_PART_BYTES_MAX,
  type ServiceCommand,
} from '../../deploy/contract/service-command.ts'
import type { RouteNeeds } from '../http-needs.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'
import { GIVE_COMMAND_INPUT_QUERY, RUN_COMMAND_BODY } from './requests.ts'

/** Idle timeout. The command's overall time limit comes from the request. */
const IDLE_MS_MAX = 60_000
/** Maximum length of the command recorded in the audit log. */
const NOTE_LENGTH_MAX = 500
/** Only this much of a command is searched for secrets, which keeps the cost of a huge command low. */
const SEARCHED_LENGTH_MAX = 8_192

/** Exit codes of a command that could not be started or does not exist, as in a shell. */
const NOT_STARTED = 126
const NOT_FOUND = 127

const INPUT_TYPE = 'application/octet-stream'

/** Routes for running a command in a service's environment. */
export function registerExecRoute(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'services')
  const { clock, services, secrets } = needs
  route('POST /services/{name}/exec', {
    operationId: 'runCommand',
    summary: "Run a command with a service's directory, configuration, secrets and permissions",
    description:
      "The response is newline-delimited JSON (application/x-ndjson). It contains the command's output in base64, sent as it is produced, followed by `exit_code`. The command is killed if the connection closes. The command is recorded in the audit log, without the service's secrets and recognisable passwords. A script is recorded with its path and SHA-256.",
    params: z.object({ name: SERVICE_NAME }),
    body: RUN_COMMAND_BODY,
    response: { 200: COMMAND_EVENT },
    handler: async (request, reply) => {
      const { name } = request.params
      const { node, ...command } = request.body
      const caller = commandCaller(needs, request.rights, name)
      const { script, attach } = command
      if (script && attach?.terminal) throw new RpcError('P2P_RPC_INVALID_PARAMS', 'A script cannot have a terminal')

      // The digest comes first, because a long note is cut.
      const note = script
        ? `script sha256:${hash('sha256', script.source)} ${recordedCommand([script.path, ...command.command.slice(1)], name, secrets)}`
        : recordedCommand(command.command, name, secrets)
      return streamCommand(needs, { service: name, node, command, note, caller }, request, reply)
    },
  })

  // Only this route accepts a binary body.
  void app.register(async (plugin) => {
    const subApp: App = plugin.withTypeProvider<ZodTypeProvider>()
    subApp.removeAllContentTypeParsers()
    subApp.addContentTypeParser(INPUT_TYPE, { parseAs: 'buffer' }, async (_request: unknown, body: Buffer) => body)
    routesOf(subApp, 'services')('PUT /services/{name}/exec/{run}', {
      bodyLimit: INPUT_PART_BYTES_MAX,
      operationId: 'giveCommandInput',
      summary: 'Send standard input or a signal to a running command',
      description: `Send at most ${INPUT_PART_BYTES_MAX} bytes as \`${INPUT_TYPE}\`, then continue from the returned \`offset\`. Bytes that are sent twice are delivered only once.`,
      params: z.object({ name: SERVICE_NAME, run: COMMAND_INPUT.shape.run }),
      querystring: GIVE_COMMAND_INPUT_QUERY,
      response: { 200: COMMAND_INPUT_ACK },
      handler: async (request) => {
        const { node, offset, is_last: isLast, signal } = request.query
        const body: unknown = request.body
        const input = {
          run: request.params.run,
          offset,
          ...(Buffer.isBuffer(body) && { data: body.toString('base64') }),
          is_last: isLast === 'true',
          ...(signal && { signal }),
        }
        const context = {
          caller: commandCaller(needs, request.rights, request.params.name),
          traceId: request.id,
          deadlineMs: clock.nowMs() + IDLE_MS_MAX,
          waitsForTransfer: true,
        }
        return (await services.call('deploy_agent/give_command_input', input, context, node)) as CommandInputAck
      },
    })
  })
}

interface StreamedCommand {
  service: string
  node?: NodeId | undefined
  command: ServiceCommand
  /** Goes into the audit log. */
  note: string
  /** As whom the node sees the request. Defaults to the request's caller. */
  caller?: Principal
}

/** Runs a command for a service, and sends its events as the response. */
export async function streamCommand(
  needs: RouteNeeds,
  { service, node, command, note, caller }: StreamedCommand,
  request: Pick<FastifyRequest, 'actNote' | 'actNode' | 'caller' | 'id'>,
  reply: FastifyReply,
): Promise<never> {
  const { nodeId, release } = await placeOf(needs, service, node)
  // Release the service that was prepared for this command, even if the client disconnects before the first line of output.
  if (release) finished(reply.raw, () => void release())
  request.actNode = nodeId
  request.actNote = cutText(`on ${nodeId}: ${note}`, NOTE_LENGTH_MAX)
  const context = {
    caller: caller ?? request.caller,
    traceId: request.id,
    deadlineMs: needs.clock.nowMs() + IDLE_MS_MAX,
  }
  const events = await needs.services.call(
    'deploy_agent/run_command',
    { service_name: service, ...command },
    context,
    nodeId,
  )
  const lines = linesOf(withRefusal(events as AsyncIterable<CommandEvent>), nodeId, release)
  return reply
    .header('content-type', 'application/x-ndjson')
    .header('x-p2p-node', nodeId)
    .send(Readable.from(lines) as never) as never
}

/** @param secrets undefined on a node that does not store the secrets, and therefore cannot tell which arguments contain one */
export function recordedCommand(words: readonly string[], service: string, secrets: RouteNeeds['secrets']): string {
  if (!secrets && words.length > 1) return `${redactCommand(words.slice(0, 1))} (only the leader records arguments)`
  const line = cutText(words.join('\0'), SEARCHED_LENGTH_MAX)
  return redactCommand((secrets?.maskOf([service]).text(line) ?? line).split('\0'))
}

/** Reports a failure to start the command as command output, because the response has already begun. */
async function* withRefusal(events: AsyncIterable<CommandEvent>): AsyncGenerator<CommandEvent> {
  let hasOutput = false
  try {
    for await (const part of events) {
      hasOutput ||= part.stdout !== undefined || part.stderr !== undefined
      yield part
    }
  } catch (error) {
    const code = codeOf(error) ?? ''
    if (hasOutput || !/^P2P_(SERVICE_(NOT_FOUND|START_FAILED|LOAD_FAILED)|DEPLOY_|ARTIFACT_)/.test(code)) throw error
    yield { stderr: Buffer.from(`p2p: ${messageOf(error)}\n`).toString('base64') }
    const isMissing = error instanceof P2PError && error.details['reason'] === 'command-not-found'
    yield { exit_code: isMissing ? NOT_FOUND : NOT_STARTED }
  }
}

/** Encodes a command's events as newline-delimited JSON. */
export async function* linesOf(
  events: AsyncIterable<CommandEvent>,
  node: NodeId,
  release: ((exitCode: number) => Promise<void>) | undefined,
): AsyncGenerator<string> {
  for await (const part of events) {
    // Release the service before sending the exit code. The client may start the service as soon as it has the exit code, and by then the
    // coordinator must know where the service's data is.
    if (part.exit_code !== undefined) await release?.(part.exit_code)
    yield `${JSON.stringify(part.run === undefined ? part : { ...part, node })}\n`
  }
}

interface Place {
  nodeId: NodeId
  release?: () => Promise<void>
}

/**
 * Picks the node on which to run a command. If the service is deployed but not running, the orchestrator first prepares the service on a node.
 * @throws {RpcError} P2P_SERVICE_NOT_FOUND
 */
async function placeOf(
  { membership, deployments }: RouteNeeds,
  service: string,
  node: NodeId | undefined,
): Promise<Place> {
  deployments?.requireStableData(service)
  const found = nodesWith(membership, service).find((nodeId) => node === undefined || nodeId === node)
  const deployed = deployments?.list([service]).find(({ deployment }) => deployment.service === service)
  // Gossip lists no standby, and may still list a former primary.
  const copy =
    deployed?.deployment.database?.copies &&
    deployed.replication?.copies.find(({ nodeId }) => nodeId === (node ?? nodeId))
  if (copy && ['serving', 'streaming', 'connecting'].includes(copy.state)) return { nodeId: copy.nodeId }
  // Gossip still lists a service for a moment after it was stopped.
  if (deployments && deployed && (found === undefined || deployed.running === 0)) {
    return deployments.prepareCommand(service, node)
  }
  const nodeId = node ?? found
  if (nodeId !== undefined) return { nodeId }
  const fix = deployments
    ? 'List running services with: p2p services'
    : 'If it is stopped, send the command to a coordinator'
  throw new RpcError('P2P_SERVICE_NOT_FOUND', `Service ${service} is not running on any node. ${fix}`, { service })
}

/** Returns the nodes that run the service, in order of preference. */
function nodesWith(membership: Membership, service: string): NodeId[] {
  const self = membership.self().record.nodeId
  const found = membership
    .members()
    .filter(({ status }) => status === 'alive')
    .flatMap(({ record: { nodeId, services } }) =>
      services.filter(({ name }) => name === service).map(({ health }) => ({ nodeId, health })),
    )
    .sort((a, b) => priority(b) - priority(a))
  function priority({ nodeId, health }: { nodeId: NodeId; health: string }): number {
    return (health === 'healthy' ? 2 : 0) + (nodeId === self ? 1 : 0)
  }
  return found.map(({ nodeId }) => nodeId)
}
