import { didYouMean } from '../../base/text/did-you-mean.ts'
import { z } from 'zod'
import { NetworkError, RpcError } from '../../base/errors.ts'
import type { TimelineEvent } from '../../telemetry/contract/timeline.ts'
import { formatHost, HostTable, parseHost } from '../../gateway/index.ts'
import { coordinatorOnly, coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { lastEventIdOf, sseStream } from '../server/sse-stream.ts'
import type { RouteNeeds } from '../http-needs.ts'
import {
  cursorText,
  EVENT_FILTER,
  EVENT_PAGE,
  eventFilterOf,
  positionOf,
  timelineEventWire,
} from '../../telemetry/contract/timeline-schemas.ts'
import { WHY_ANSWER, WHY_ANSWERS, WHY_KINDS } from '../../telemetry/contract/why-schemas.ts'
import { bodyOf } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import { FOLLOW_EVENTS_QUERY } from './requests.ts'
import { sourcesFor } from '../../access/rights/visible-sources.ts'
import type { Permit } from '../../access/rights/permit.ts'
import type { Rights } from '../../access/rights/rights.ts'
import { projectRequests } from '../../access/projects/project-requests.ts'
import { PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { encodePath } from '../../base/net/web-paths.ts'

/** Routes for the cluster timeline and for `why` explanations. Coordinator only. */
export function registerTimelineRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'events')
  const { membership, services } = needs
  const { known } = projectRequests(needs)
  const timeline = (rights: Rights) =>
    coordinatorPart(sourcesFor(needs, rights).timeline, membership, 'store the cluster timeline')()

  route('GET /api/events', {
    operationId: 'listEvents',
    summary: 'List cluster events, newest first',
    description:
      'The timeline combines deployments, nodes joining and leaving, service health, certificates, user actions, alerts, and counts of error log lines.',
    querystring: EVENT_FILTER,
    response: { 200: EVENT_PAGE },
    handler: async ({ query: { limit, cursor, ...choice }, rights }) => {
      const page = await timeline(rights).query(eventFilterOf(choice), { limit, before: positionOf(cursor) })
      return {
        events: page.events.map(timelineEventWire),
        cursor: cursorText(page.next),
        latest: String(page.latest),
      }
    },
  })

  route('GET /api/events/follow', {
    // Disable HEAD: the response would have no useful headers, and its endless body would have to be discarded.
    exposeHeadRoute: false,
    operationId: 'followEvents',
    summary: 'Stream cluster events as server-sent events',
    description:
      'Each `events` message is an array of events in the order in which they were stored. The ID of the message is the ID of its last event, so a client that reconnects with `Last-Event-ID` never skips or repeats an event. A keepalive comment is sent every 15 s. The stream closes within ten minutes; reconnect to continue.',
    querystring: FOLLOW_EVENTS_QUERY,
    response: { 200: bodyOf('text/event-stream', 'Event stream, open until either side closes it') },
    handler: async (request, reply) => {
      const source = timeline(request.rights)
      const { after, ...choice } = request.query
      const from = lastEventIdOf(request.headers['last-event-id']) ?? after
      const slot = needs.watchers.take(request.caller)
      const events = sseStream<TimelineEvent>(
        needs,
        (signal) => source.subscribe(eventFilterOf(choice), { after: from, signal }),
        eventText,
      )
      events.once('close', () => slot[Symbol.dispose]())
      return reply.type('text/event-stream; charset=utf-8').send(events)
    },
  })

  route('GET /api/projects/{project}/why', {
    operationId: 'explainProject',
    summary: 'Explain the state of each service of a project',
    params: z.object({ project: PROJECT_NAME }),
    response: { 200: WHY_ANSWERS },
    handler: async ({ params: { project }, rights }) => {
      if (!needs.why) throw coordinatorOnly(membership, 'explain the state of services, nodes and hosts')

      const names = known(project, rights).services.filter(rights.visible().hasService)
      const own = rights.own()
      const options = {
        mayProbe: rights.may('GET /api/hosts/{host}/check') && names.every((name) => rights.has(own, 'service', name)),
        ...(!rights.seesAll && { sources: sourcesFor(needs, rights) }),
      }
      return { answers: await needs.why.whyServices(names, options) }
    },
  })

  route('GET /api/why/{kind}/{name}', {
    operationId: 'explain',
    summary:
      'Explain the state of a service, node or host, with the cause, recent events, log lines and a suggested fix',
    params: z.strictObject({ kind: z.enum(WHY_KINDS), name: z.string().min(1).max(1_024) }),
    response: { 200: WHY_ANSWER },
    handler: async ({ params: { kind, name }, rights }) => {
      if (!needs.why) throw coordinatorOnly(membership, 'explain the state of services, nodes and hosts')
      const isWithin = (permit: Permit): boolean => kind === 'node' || rights.has(permit, kind, name)
      const visible = rights.visible()
      const mayProbe = rights.may('GET /api/hosts/{host}/check') && isWithin(rights.own())
      const requested = kind === 'host' ? parseHost(name) : undefined
      const hosts = requested && new HostTable(needs.gatewayAdmin?.hosts() ?? [])
      const host = requested && (hosts?.find(requested.name, encodePath(requested.path)) ?? requested)
      const options = {
        mayProbe,
        ...(!rights.seesAll && { sources: sourcesFor(needs, rights) }),
        ...(requested && { requested: formatHost(requested) }),
      }
      const answer = isWithin(visible) && (await needs.why.why(kind, host ? formatHost(host) : name, options))
      if (answer) return answer
      const names = {
        node: () => membership.members().map(({ record }) => record.nodeId),
        service: () =>
          services
            .list()
            .map((one) => one.name)
            .filter(visible.hasService),
        host: () =>
          needs.gatewayAdmin
            ?.hosts()
            .filter(({ service }) => visible.hasService(service))
            .map(formatHost) ?? [],
      }
      const near = didYouMean(name, names[kind]())
      const hint = near === undefined ? '' : `. Did you mean ${near}?`
      if (kind === 'node') throw new NetworkError('P2P_NETWORK_NODE_UNKNOWN', `Node ${name} not found${hint}`)
      if (kind === 'host') throw new RpcError('P2P_HTTP_NOT_FOUND', `Host ${name} not found${hint}`)
      throw new RpcError('P2P_SERVICE_NOT_FOUND', `Service ${name} not found on any node${hint}`)
    },
  })
}

/** Formats events as one server-sent event. `JSON.stringify` emits no line breaks, so a single `data:` line is enough. */
function eventText(events: readonly TimelineEvent[]): string {
  return `event: events\nid: ${events.at(-1)?.id}\ndata: ${JSON.stringify(events.map(timelineEventWire))}\n\n`
}
