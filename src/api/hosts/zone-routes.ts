import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { describe } from '../../base/json/schema-docs.ts'
import { ZONE_PLAN, ZONE_QUERY, ZONE_SETTINGS, ZONES } from '../../gateway/contract/zones.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { responses } from '../server/response-schemas.ts'
import { HOST_TEXT } from './requests.ts'

const tags = ['hosts']

/** Routes for the DNS zones that follow the cluster. Coordinator only. */
export function registerZoneRoutes(app: App, needs: RouteNeeds): void {
  const zones = coordinatorPart(needs.zones, needs.membership, 'manage DNS zones')
  const params = z.object({ zone: HOST_TEXT })

  app.route({
    method: 'GET',
    url: '/api/zones',
    schema: {
      operationId: 'listZones',
      summary: 'List DNS zones, with what each hostname should and does resolve to',
      tags,
      response: responses({ 200: ZONES }),
    },
    handler: async ({ rights }) => {
      const all = zones().list()
      if (rights.seesAll) return { zones: all }
      const scope = rights.visible()
      const hosts = needs.gatewayAdmin?.hosts() ?? []
      const own = hosts.flatMap((host) => (scope.hasHost(host, hosts) ? host.name : []))
      const trimmed = all.map((zone) => ({ ...zone, names: zone.names.filter(({ name }) => own.includes(name)) }))
      return { zones: trimmed.filter(({ names }) => names.length > 0) }
    },
  })

  app.route({
    method: 'PUT',
    url: '/api/zones/:zone',
    schema: {
      operationId: 'addZone',
      summary: 'Connect a DNS zone, or replace its settings',
      tags,
      params,
      querystring: ZONE_QUERY,
      body: ZONE_SETTINGS,
      response: responses({ 200: ZONE_PLAN }),
    },
    handler: ({ params: { zone }, body, query }) => zones().add(zone, body, query.dry_run === 'true', query.digest),
  })

  app.route({
    method: 'POST',
    url: '/api/hosts/:host/adopt',
    schema: {
      operationId: 'adoptHostRecords',
      summary: "Replace a hostname's A, AAAA and CNAME records with the cluster's",
      tags,
      params: z.object({ host: HOST_TEXT }),
      querystring: ZONE_QUERY,
      response: responses({ 200: ZONE_PLAN }),
    },
    handler: ({ params: { host }, query }) => zones().adopt(host, query.dry_run === 'true', query.digest),
  })

  app.route({
    method: 'POST',
    url: '/api/hosts/:host/approve',
    schema: {
      operationId: 'approveHostRecords',
      summary: "Add or remove a hostname's records although that affects other names",
      tags,
      params: z.object({ host: HOST_TEXT }),
      querystring: ZONE_QUERY,
      response: responses({ 200: ZONE_PLAN }),
    },
    handler: ({ params: { host }, query }) => zones().approve(host, query.dry_run === 'true', query.digest),
  })

  app.route({
    method: 'DELETE',
    url: '/api/zones/:zone',
    schema: {
      operationId: 'removeZone',
      summary: "Disconnect a DNS zone, and leave the hosts' records as they are",
      tags,
      params,
      response: responses({ 204: describe(z.undefined(), 'Disconnected') }),
    },
    handler: async ({ params: { zone } }, reply) => {
      if (!(await zones().remove(zone)))
        throw new RpcError('P2P_HTTP_NOT_FOUND', `Zone ${zone} is not connected. See: p2p zones`)
      return reply.code(204).send(undefined)
    },
  })
}
