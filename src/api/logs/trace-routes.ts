import type { FastifyRequest } from 'fastify'
import { sourcesFor } from '../../access/rights/visible-sources.ts'
import { coordinatorOnly } from '../../base/cluster/coordinator-only.ts'
import {
  FLOWS,
  FLOWS_QUERY,
  KEPT_TRACES,
  TRACE,
  TRACE_PARAMS,
  TRACES_QUERY,
} from '../../telemetry/contract/trace-schemas.ts'
import { ClusterTraces } from '../../telemetry/index.ts'
import type { RouteNeeds } from '../http-needs.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'

/** Routes for traces, and for the map of calls. */
export function registerTraceRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'logs')
  const { clock, random, membership, services: calls } = needs

  function tracesFor({ rights }: FastifyRequest): ClusterTraces {
    const { logs } = sourcesFor(needs, rights)
    if (!logs) throw coordinatorOnly(membership, 'store traces')

    const visible = rights.visible().limits?.services
    const historyStartMs = (service: string): number => rights.historyStartMs(service)
    return new ClusterTraces({ clock, random, membership, calls, logs, visible, historyStartMs })
  }

  route('GET /api/traces', {
    operationId: 'listTraces',
    summary: 'List the kept traces of failed and slow requests, newest first',
    querystring: TRACES_QUERY,
    response: { 200: KEPT_TRACES },
    handler: async (request) => request.rights.withoutForeignNames(await tracesFor(request).list(request.query)),
  })

  route('GET /api/traces/{id}', {
    operationId: 'getTrace',
    summary: "Show a trace's steps, with their logs and errors",
    description: 'A trace that was not kept is available for as long as the nodes remember its calls.',
    params: TRACE_PARAMS,
    response: { 200: TRACE },
    handler: async (request) =>
      request.rights.withoutForeignNames(await tracesFor(request).getSettled(request.params.id)),
  })

  route('GET /api/flows', {
    operationId: 'listFlows',
    summary: 'List which services call which, with rates, errors and times',
    description: 'It covers the last five minutes, or less on a node that has handled over 65,536 calls in them.',
    querystring: FLOWS_QUERY,
    response: { 200: FLOWS },
    handler: (request) => tracesFor(request).flows(request.query.service),
  })
}
