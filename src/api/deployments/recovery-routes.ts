import { principalLabel } from '../../base/cluster/identity.ts'
import { isoTime } from '../../base/time.ts'
import { DONE } from '../timeline/schemas.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { routesOf } from '../server/routes.ts'
import type { ApiRecovery } from '../types.ts'
import { RECOVERY } from '../../deploy/contract/api-schemas.ts'
import { CONFIRM_RECOVERY_BODY } from './requests.ts'

/** Routes for reviewing and confirming a restored state. Coordinator only. */
export function registerRecoveryRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'recovery')
  const recovery = coordinatorPart(needs.recovery, needs.membership, 'manage recovery from a backup')

  route('GET /api/recovery', {
    operationId: 'getRecovery',
    summary:
      'Get the pending recovery, which shows how the restored state differs from what the nodes are running, and who will regain access',
    response: { 200: RECOVERY },
    handler: async () => {
      const { pendingSinceMs, source } = recovery()
      if (pendingSinceMs === undefined) return { pending_since: null }
      const people = (needs.people?.admin.list() ?? []).map(({ name, role, program }) => ({
        name,
        role: program ?? role,
      }))
      return {
        pending_since: isoTime(pendingSinceMs),
        ...(source && { source }),
        ...(await recovery().differences()),
        ...(await needs.hostRecovery?.differences()),
        revoked_nodes: await revokedNodes(needs, pendingSinceMs),
        people,
        acme_credentials: (await needs.acmeAdmin?.listCredentials())?.map(({ kid, label }) => ({ kid, label })) ?? [],
      }
    },
  })

  route('POST /api/recovery/confirm', {
    operationId: 'confirmRecovery',
    summary:
      'Confirm the recovery. Users and service accounts regain access, and the desired state of services is taken from either the nodes or the backup',
    body: CONFIRM_RECOVERY_BODY,
    response: { 200: DONE },
    handler: async (request) => {
      const { services, hosts = services } = request.body
      request.actNote = `services from the ${services}, hosts from the ${hosts}`
      await recovery().confirm(services, principalLabel(request.caller), async () => {
        await needs.hostRecovery?.settle(hosts === 'nodes')
      })
      return { success: true as const }
    },
  })
}

/** Returns the revoked workers that the coordinator has learnt about since the restore. */
async function revokedNodes(
  { trustAdmin, membership }: RouteNeeds,
  sinceMs: number,
): Promise<NonNullable<ApiRecovery['revoked_nodes']>> {
  const { issued = [] } = (await trustAdmin?.describeCa()) ?? {}
  const revoked = new Set(issued.filter(({ revoked_at_ms: atMs }) => atMs !== undefined).map(({ serial }) => serial))
  const isMember = (nodeId: string): boolean => {
    const { status, record } = membership.get(nodeId) ?? {}
    return status === 'alive' && !revoked.has(record?.certificateSerial ?? '')
  }
  const recalled = issued.filter(({ role, recalled_at_ms: atMs = 0 }) => role === 'worker' && atMs >= sinceMs)
  return [...Map.groupBy(recalled, ({ node_id: nodeId }) => nodeId)].map(([nodeId, certificates]) => ({
    node_id: nodeId,
    revoked_at: isoTime(Math.max(...certificates.map(({ revoked_at_ms: atMs = 0 }) => atMs))),
    is_member: isMember(nodeId),
  }))
}
