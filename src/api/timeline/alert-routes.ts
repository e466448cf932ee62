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
import { responses } from '../server/response-schemas.ts'
import { ACKNOWLEDGE_ALERT_BODY, TEST_ALERTS_BODY } from './requests.ts'
import { sourcesFor } from '../../access/rights/scoped-sources.ts'
import { knownProjects } from '../../access/rights/rights.ts'
import { requireOwnAlerts, targetsNamed } from '../../access/projects/alert-rights.ts'

const TAGS = ['alerts']

/** Routes for alerts, acknowledgements, silences and notification targets. Coordinator only. */
export function registerAlertRoutes(app: App, needs: RouteNeeds): void {
  const alerts = coordinatorPart(needs.alerts, needs.membership, 'manage alerts')

  app.route({
    method: 'GET',
    url: '/api/alerts',
    schema: {
      operationId: 'listAlerts',
      summary: 'List firing alerts, silences, notification targets, and alerts that were resolved in the last day',
      tags: TAGS,
      response: responses({ 200: ALERTS }),
    },
    handler: async ({ rights }) => (sourcesFor(needs, rights).alerts ?? alerts()).list(),
  })

  app.route({
    method: 'POST',
    url: '/api/alerts/acknowledge',
    schema: {
      operationId: 'acknowledgeAlert',
      summary: 'Acknowledge an alert, which stops its reminders',
      tags: TAGS,
      body: ACKNOWLEDGE_ALERT_BODY,
      response: responses({ 200: DONE }),
    },
    handler: async ({ body: { id, note }, caller, rights }) => {
      requireOwnAlerts(needs, rights, { alert_id: id })
      if (await alerts().acknowledge(id, principalLabel(caller), note)) return { success: true as const }
      throw new RpcError('P2P_HTTP_NOT_FOUND', `Alert ${id} is not firing`)
    },
  })

  app.route({
    method: 'POST',
    url: '/api/alerts/silences',
    schema: {
      operationId: 'silenceAlerts',
      summary: 'Silence notifications for matching alerts until a given time; the alerts remain visible',
      tags: TAGS,
      body: SILENCE_REQUEST,
      response: responses({ 201: SILENCE }),
    },
    handler: async ({ body, caller, rights }, reply) => {
      requireOwnAlerts(needs, rights, body)
      return reply.code(201).send(await alerts().silence(body, principalLabel(caller)))
    },
  })

  app.route({
    method: 'DELETE',
    url: '/api/alerts/silences/:id',
    schema: {
      operationId: 'endSilence',
      summary: 'End a silence before it expires',
      tags: TAGS,
      params: z.strictObject({ id: z.string().min(1).max(64) }),
      response: responses({ 200: DONE }),
    },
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

  app.route({
    method: 'POST',
    url: '/api/alerts/targets',
    schema: {
      operationId: 'addAlertTarget',
      summary: 'Add a notification target for all coordinators, or change the one with the same name or URL',
      tags: TAGS,
      body: TARGET_REQUEST,
      response: responses({ 200: ALERT_TARGET }),
    },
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

  app.route({
    method: 'DELETE',
    url: '/api/alerts/targets/:name',
    schema: {
      operationId: 'removeAlertTarget',
      summary: 'Remove a notification target and its queued notifications',
      tags: TAGS,
      params: z.strictObject({ name: z.string().min(1).max(300) }),
      response: responses({ 200: DONE }),
    },
    handler: async ({ params: { name }, rights }) => {
      for (const each of targetsNamed(alerts(), rights, name)) await alerts().removeTarget(each)
      return { success: true as const }
    },
  })

  app.route({
    method: 'POST',
    url: '/api/alerts/test',
    schema: {
      operationId: 'testAlerts',
      summary: 'Send a test notification to one or all targets and report the results',
      tags: TAGS,
      body: TEST_ALERTS_BODY,
      response: responses({ 200: ALERT_TEST }),
    },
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
