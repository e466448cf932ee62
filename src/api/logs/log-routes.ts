import type { Readable } from 'node:stream'
import { didYouMean } from '../../base/text/did-you-mean.ts'
import { lastEventIdOf, sseStream } from '../server/sse-stream.ts'
import type { StreamLifetimeNeeds } from '../server/stream-lifetime.ts'
import { LOGS } from './schemas.ts'
import type { FastifyRequest } from 'fastify'
import type { z } from 'zod'
import { NetworkError, RpcError } from '../../base/errors.ts'
import { leaderOf } from '../../base/cluster/leader.ts'
import { type LogFilter, type LogLine, type LogReader, serviceOfLogger } from '../../telemetry/contract/log-line.ts'
import { coordinatorOnly } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import type { RouteNeeds } from '../http-needs.ts'
import {
  LOG_FILTER,
  LOG_OWNER,
  LOG_PAGE,
  LOG_SOURCES,
  LOGS_CLEARED,
  logFilterOf,
  logLineText,
} from '../../telemetry/contract/log-schemas.ts'
import { bodyOf } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import { FOLLOW_LOGS_QUERY } from './requests.ts'
import { sourcesFor } from '../../access/rights/visible-sources.ts'

/** Timeouts for calls to a log collector. Deleting many lines takes longer. */
const RESPONSE_MS_MAX = 10_000
const CLEAR_MS_MAX = 120_000

interface LogEventsNeeds extends StreamLifetimeNeeds {
  logs: LogReader
}

/**
 * Routes for logs. A coordinator stores the log lines of all nodes. A worker stores only its own recent lines, and queries a coordinator for
 * any other lines.
 */
export function registerLogRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'logs')
  const { clock, random, membership, services, feed } = needs
  const self = (): string => membership.self().record.nodeId

  /** Calls a log collector on behalf of the caller, choosing the collector that has the requested node's lines. */
  async function callCollector<S extends z.ZodType>(
    method: string,
    params: { node_id?: string | undefined },
    {
      request,
      answer,
      waitMs = RESPONSE_MS_MAX,
      node,
    }: { request: FastifyRequest; answer: S; waitMs?: number; node?: string },
  ): Promise<z.infer<S>> {
    const isHere = needs.logs !== undefined || params.node_id === undefined || params.node_id === self()
    const leader = leaderOf(membership)?.record
    const target = node ?? (isHere ? 'local' : leader?.term ? leader.nodeId : 'coordinator')
    const context = {
      caller: request.caller,
      traceId: request.id,
      deadlineMs: clock.nowMs() + waitMs,
      waitsForTransfer: true,
    }
    const response = await services.call(`log_collector/${method}`, params, context, target)
    const { data: result, error } = answer.safeParse(response)
    if (!error) return result as z.infer<S>
    const message = `The log collector (${target}) returned an invalid result for log_collector/${method}`
    throw new RpcError('P2P_RPC_INVALID_RESULT', message)
  }

  /** Returns the nodes whose logs can be queried. */
  const nodes = (stored: readonly string[]): string[] => {
    const liveNodes = membership.members().map(({ record }) => record.nodeId)
    return [...new Set([...liveNodes, ...stored])].sort()
  }

  route('GET /api/logs', {
    operationId: 'listLogs',
    summary: 'List log lines, newest first',
    description:
      "A coordinator has the lines of all nodes, in the order in which it stored them. Each node's lines stay in their original order. A worker has only its own last `max_log_entries` lines, and queries a coordinator for the lines of other nodes. When new lines arrive, pages requested by `offset` shift, but pages requested by `cursor` do not.",
    querystring: LOG_FILTER,
    response: { 200: LOGS },
    handler: async (request, reply) => {
      const { logs } = sourcesFor(needs, request.rights)
      if (!logs) {
        const page = await callCollector('get_logs', request.query, { request, answer: LOG_PAGE })
        return { ...page, nodes: nodes([]) }
      }
      const body = Buffer.from(await pageText(logs, request.query, nodes))
      return reply.type('application/json').send(body as never)
    },
  })

  route('GET /api/logs/events', {
    // Disable HEAD: the response would have no useful headers, and its endless body would have to be discarded.
    exposeHeadRoute: false,
    operationId: 'followLogs',
    summary: 'Stream log lines as server-sent events; coordinator only',
    description:
      'Each `lines` event is an array of lines, oldest first, in the format of `GET /api/logs`. The event ID is the cursor of the last line in the event. A client that reconnects with `Last-Event-ID` therefore never skips or repeats a line, no matter how long it was disconnected. A keepalive comment is sent every 15 s. The stream closes within ten minutes; reconnect to continue. A slow client does not lose lines.',
    querystring: FOLLOW_LOGS_QUERY,
    response: { 200: bodyOf('text/event-stream', 'Event stream, open until either side closes it') },
    handler: async (request, reply) => {
      const { logs } = sourcesFor(needs, request.rights)
      if (!logs) throw coordinatorOnly(membership, 'store the cluster log')
      const { after, ...choice } = request.query
      const slot = needs.watchers.take(request.caller)
      const from = lastEventIdOf(request.headers['last-event-id']) ?? after
      const events = logEvents({ clock, random, logs, feed }, logFilterOf(choice), from)
      events.once('close', () => slot[Symbol.dispose]())
      return reply.type('text/event-stream; charset=utf-8').send(events)
    },
  })

  route('GET /api/logs/sources', {
    operationId: 'listLogSources',
    summary: 'List the nodes, loggers and levels that logs can be filtered by',
    querystring: LOG_OWNER,
    response: { 200: LOG_SOURCES },
    handler: async (request) => {
      const sources = await callCollector('get_log_sources', request.query, { request, answer: LOG_SOURCES })
      const { hasService } = request.rights.visible()
      const loggers = sources.loggers.filter((logger) => hasService(serviceOfLogger(logger)))
      return { ...sources, loggers, nodes: nodes(sources.nodes) }
    },
  })

  route('DELETE /api/logs', {
    operationId: 'clearLogs',
    summary: 'Delete the log lines of one node or all nodes. A new log line records who deleted them',
    querystring: LOG_OWNER,
    response: { 200: LOGS_CLEARED },
    handler: async (request) => {
      const options = { request, answer: LOGS_CLEARED, waitMs: CLEAR_MS_MAX }
      // Each of several coordinators has its own mirror of the lines, which would reappear after a failover.
      const others = membership
        .members()
        .flatMap(({ record }) =>
          needs.logs && record.term !== undefined && record.nodeId !== self() ? record.nodeId : [],
        )
      const cleared = await callCollector('clear_logs', request.query, options)
      const results = await Promise.allSettled(
        others.map((node) => callCollector('clear_logs', request.query, { ...options, node })),
      )
      const failed = others.filter((_, index) => results[index]?.status === 'rejected')
      if (failed.length === 0) return cleared
      throw new RpcError(
        'P2P_RPC_NO_INSTANCE',
        `The lines were deleted on ${self()}, but not on ${failed.join(', ')}. Repeat the request when every coordinator is reachable`,
      )
    },
  })
}

/** Builds the page by concatenating the JSON of its lines, so that a thousand lines do not block the event loop. */
async function pageText(
  logs: LogReader,
  { limit, offset, cursor, ...choice }: z.output<typeof LOG_FILTER>,
  nodes: (stored: readonly string[]) => string[],
): Promise<string> {
  const [page, sources] = await Promise.all([
    logs.query(logFilterOf(choice), { limit, offset, before: cursor }),
    logs.sources(),
  ])
  const { lines, total, latest } = page
  const known = nodes(sources.nodes)
  if (choice.node_id !== undefined && !known.includes(choice.node_id)) throw unknownNode(choice.node_id, known)
  const next = offset + lines.length < total ? (lines.at(-1)?.cursor ?? null) : null
  const rest = { total, limit, offset, next_cursor: next, latest_cursor: latest, nodes: known }
  return `{"logs":[${lines.map(logLineText).join()}],${JSON.stringify(rest).slice(1)}`
}

function unknownNode(nodeId: string, known: readonly string[]): NetworkError {
  const near = didYouMean(nodeId, known)
  const hint = near === undefined ? '' : `. Did you mean ${near}?`
  return new NetworkError(
    'P2P_NETWORK_NODE_UNKNOWN',
    `Node ${nodeId} is not a member of the cluster and has no stored log lines${hint}`,
    {
      node: nodeId,
    },
  )
}

/**
 * Streams log lines as server-sent events named `lines`. Each event holds an array of lines, oldest first. The event ID is the cursor of the
 * last line.
 */
function logEvents({ logs, ...needs }: LogEventsNeeds, filter: LogFilter, after: number | undefined): Readable {
  return sseStream(
    needs,
    (signal) => logs.subscribe(filter, { ...(after !== undefined && { after }), signal }),
    eventText,
  )
}

/** JSON has no line breaks, so one data line is enough. */
function eventText(lines: readonly LogLine[]): string {
  return `event: lines\nid: ${lines.at(-1)?.cursor}\ndata: [${lines.map(logLineText).join()}]\n\n`
}
