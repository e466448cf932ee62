import type { FastifyRequest } from 'fastify'
import { sourcesFor } from '../../access/rights/scoped-sources.ts'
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
import { responses } from '../server/response-schemas.ts'

/** Routes for traces, and for the map of calls. */
export function registerTraceRoutes(app: App, needs: RouteNeeds): void {
  const { clock, random, membership, services: calls } = needs
  const tags = ['logs']

  function tracesFor({ rights }: FastifyRequest): ClusterTraces {
    const { logs } = sourcesFor(needs, rights)
    if (!logs) throw coordinatorOnly(membership, 'store traces')

    const visible = rights.visible().limits?.services
    const historyStartMs = (service: string): number => rights.historyStartMs(service)
    return new ClusterTraces({ clock, random, membership, calls, logs, visible, historyStartMs })
  }

  app.route({
    method: 'GET',
    url: '/api/traces',
    schema: {
      operationId: 'listTraces',
      summary: 'List the kept traces of failed and slow requests, newest first',
      tags,
      querystring: TRACES_QUERY,
      response: responses({ 200: KEPT_TRACES }),
    },
    handler: async (request) => {
      const traces = await tracesFor(request).list(request.query)
      return request.rights.withoutForeignNames({ traces })
    },
  })

  app.route({
    method: 'GET',
    url: '/api/traces/:id',
    schema: {
      operationId: 'getTrace',
      summary: "Show a trace's steps, with their logs and errors",
      description: 'A trace that was not kept is available for as long as the nodes remember its calls.',
      tags,
      params: TRACE_PARAMS,
      response: responses({ 200: TRACE }),
    },
    handler: async (request) =>
      request.rights.withoutForeignNames(await tracesFor(request).getSettled(request.params.id)),
  })

  app.route({
    method: 'GET',
    url: '/api/flows',
    schema: {
      operationId: 'listFlows',
      summary: 'List which services call which, with rates, errors and times',
      description: 'It covers the last five minutes, or less on a node that has handled over 65,536 calls in them.',
      tags,
      querystring: FLOWS_QUERY,
      response: responses({ 200: FLOWS }),
    },
    handler: (request) => tracesFor(request).flows(request.query.service),
  })
}
