import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { ZONE_PLAN, ZONE_QUERY, ZONE_SETTINGS, ZONES } from '../../gateway/contract/zones.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import { HOST_TEXT } from './requests.ts'

/** Routes for the DNS zones that follow the cluster. Coordinator only. */
export function registerZoneRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'hosts')
  const zones = coordinatorPart(needs.zones, needs.membership, 'manage DNS zones')
  const params = z.object({ zone: HOST_TEXT })

  route('GET /api/zones', {
    operationId: 'listZones',
    summary: 'List DNS zones, with what each hostname should and does resolve to',
    response: { 200: ZONES },
    handler: async ({ rights }) => {
      const all = zones().list()
      if (rights.seesAll) return { zones: all }
      const permit = rights.visible()
      const hosts = needs.gatewayAdmin?.hosts() ?? []
      const own = hosts.flatMap((host) => (permit.hasHost(host, hosts) ? host.name : []))
      const trimmed = all.map((zone) => ({ ...zone, names: zone.names.filter(({ name }) => own.includes(name)) }))
      return { zones: trimmed.filter(({ names }) => names.length > 0) }
    },
  })

  route('PUT /api/zones/{zone}', {
    operationId: 'addZone',
    summary: 'Connect a DNS zone, or replace its settings',
    params,
    querystring: ZONE_QUERY,
    body: ZONE_SETTINGS,
    response: { 200: ZONE_PLAN },
    handler: ({ params: { zone }, body, query }) => zones().add(zone, body, query.dry_run === 'true', query.digest),
  })

  route('POST /api/hosts/{host}/adopt', {
    operationId: 'adoptHostRecords',
    summary: "Replace a hostname's A, AAAA and CNAME records with the cluster's",
    params: z.object({ host: HOST_TEXT }),
    querystring: ZONE_QUERY,
    response: { 200: ZONE_PLAN },
    handler: ({ params: { host }, query }) => zones().adopt(host, query.dry_run === 'true', query.digest),
  })

  route('POST /api/hosts/{host}/approve', {
    operationId: 'approveHostRecords',
    summary: "Add or remove a hostname's records although that affects other names",
    params: z.object({ host: HOST_TEXT }),
    querystring: ZONE_QUERY,
    response: { 200: ZONE_PLAN },
    handler: ({ params: { host }, query }) => zones().approve(host, query.dry_run === 'true', query.digest),
  })

  route('DELETE /api/zones/{zone}', {
    operationId: 'removeZone',
    summary: "Disconnect a DNS zone, and leave the hosts' records as they are",
    params,
    response: { 204: noBody('Disconnected') },
    handler: async ({ params: { zone } }, reply) => {
      if (!(await zones().remove(zone)))
        throw new RpcError('P2P_HTTP_NOT_FOUND', `Zone ${zone} is not connected. See: p2p zones`)
      return reply.code(204).send(undefined)
    },
  })
}
