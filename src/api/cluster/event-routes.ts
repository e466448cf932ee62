import { lastEventIdOf } from '../server/sse-stream.ts'
import type { App } from '../server/fastify-app.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { memberEvents } from './member-stream.ts'
import { bodyOf } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'

/** Route that streams membership changes. */
export function registerEventRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'cluster')

  route('GET /cluster/events', {
    // Disable HEAD: the response would have no useful headers, and its endless body would have to be discarded.
    exposeHeadRoute: false,
    operationId: 'watchCluster',
    summary: "Stream the cluster's nodes and their changes as server-sent events",
    description:
      'The first event is `snapshot`, with the same data as `GET /cluster/nodes`. Each change then produces a `member` event with `{node, previous_status}`; `previous_status` is null for a new node. With `Last-Event-ID`, the stream resumes after that event if it is among the last 1,000 changes, and otherwise starts with a snapshot. A keepalive comment is sent every 15 s. The stream closes within ten minutes, or earlier if the client reads too slowly. Reconnect to continue.',
    response: { 200: bodyOf('text/event-stream', 'Event stream, open until either side closes it') },
    handler: async (request, reply) => {
      const slot = needs.watchers.take(request.caller)
      const events = memberEvents(needs, lastEventIdOf(request.headers['last-event-id']))
      events.once('close', () => slot[Symbol.dispose]())
      return reply.type('text/event-stream; charset=utf-8').send(events)
    },
  })
}
