import { z } from 'zod'
import { DONE } from './schemas.ts'
import { RpcError } from '../../base/errors.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import {
  ALERT_TARGET,
  ALERT_TEST,
  ALERTS,
  SILENCE,
  SILENCE_REQUEST,
  TARGET_REQUEST,
} from '../../telemetry/contract/alert-schemas.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { routesOf } from '../server/routes.ts'
import { ACKNOWLEDGE_ALERT_BODY, TEST_ALERTS_BODY } from './requests.ts'
import { sourcesFor } from '../../access/rights/visible-sources.ts'
import { knownProjects } from '../../access/rights/rights.ts'
import { requireOwnAlerts, targetsNamed } from '../../access/projects/alert-rights.ts'

/** Routes for alerts, acknowledgements, silences and notification targets. Coordinator only. */
export function registerAlertRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'alerts')
  const alerts = coordinatorPart(needs.alerts, needs.membership, 'manage alerts')

  route('GET /api/alerts', {
    operationId: 'listAlerts',
    summary: 'List firing alerts, silences, notification targets, and alerts that were resolved in the last day',
    response: { 200: ALERTS },
    handler: async ({ rights }) => (sourcesFor(needs, rights).alerts ?? alerts()).list(),
  })

  route('POST /api/alerts/acknowledge', {
    operationId: 'acknowledgeAlert',
    summary: 'Acknowledge an alert, which stops its reminders',
    body: ACKNOWLEDGE_ALERT_BODY,
    response: { 200: DONE },
    handler: async ({ body: { id, note }, caller, rights }) => {
      requireOwnAlerts(needs, rights, { alert_id: id })
      if (await alerts().acknowledge(id, principalLabel(caller), note)) return { success: true as const }
      throw new RpcError('P2P_HTTP_NOT_FOUND', `Alert ${id} is not firing`)
    },
  })

  route('POST /api/alerts/silences', {
    operationId: 'silenceAlerts',
    summary: 'Silence notifications for matching alerts until a given time; the alerts remain visible',
    body: SILENCE_REQUEST,
    response: { 201: SILENCE },
    handler: async ({ body, caller, rights }, reply) => {
      requireOwnAlerts(needs, rights, body)
      return reply.code(201).send(await alerts().silence(body, principalLabel(caller)))
    },
  })

  route('DELETE /api/alerts/silences/{id}', {
    operationId: 'endSilence',
    summary: 'End a silence before it expires',
    params: z.strictObject({ id: z.string().min(1).max(64) }),
    response: { 200: DONE },
    handler: async ({ params: { id }, rights }) => {
      requireOwnAlerts(
        needs,
        rights,
        alerts()
          .list()
          .silences.find((silence) => silence.id === id),
      )
      if (await alerts().endSilence(id)) return { success: true as const }
      throw new RpcError('P2P_HTTP_NOT_FOUND', `Silence ${id} not found`)
    },
  })

  route('POST /api/alerts/targets', {
    operationId: 'addAlertTarget',
    summary: 'Add a notification target for all coordinators, or change the one with the same name or URL',
    body: TARGET_REQUEST,
    response: { 200: ALERT_TARGET },
    handler: async ({ body, rights }) => {
      const [name, named = body.project] = body.name?.split('/').toReversed() ?? []
      if (named !== (body.project ?? named))
        throw new RpcError(
          'P2P_RPC_INVALID_PARAMS',
          `The name ${body.name} does not belong to the project ${body.project}. Omit one of them`,
        )
      if (!rights.isAdmin)
        return alerts().addTarget({
          ...body,
          name,
          project: rights.ownedProject(named, 'choose where alerts go'),
          isExternal: true,
        })
      if (named !== undefined && !knownProjects(needs).includes(named))
        throw new RpcError('P2P_RPC_INVALID_PARAMS', `Unknown project ${named}. List the projects with: p2p projects`)
      return alerts().addTarget({ ...body, name, project: named })
    },
  })

  route('DELETE /api/alerts/targets/{name}', {
    operationId: 'removeAlertTarget',
    summary: 'Remove a notification target and its queued notifications',
    params: z.strictObject({ name: z.string().min(1).max(300) }),
    response: { 200: DONE },
    handler: async ({ params: { name }, rights }) => {
      for (const each of targetsNamed(alerts(), rights, name)) await alerts().removeTarget(each)
      return { success: true as const }
    },
  })

  route('POST /api/alerts/test', {
    operationId: 'testAlerts',
    summary: 'Send a test notification to one or all targets and report the results',
    body: TEST_ALERTS_BODY,
    response: { 200: ALERT_TEST },
    handler: async ({ body: { target }, rights }, reply) => {
      if (rights.isMember && !rights.grant?.owns)
        throw rights.owned().denial("cannot send a test notification. Ask the project's owner or an admin")
      const targets = targetsNamed(alerts(), rights, target)
      const gone = new AbortController()
      reply.raw.once('close', () => gone.abort())
      return alerts().test(targets, gone.signal)
    },
  })
}
