import { z } from 'zod'
import { principalLabel } from '../../base/cluster/identity.ts'
import { SERVICE_NAME } from '../../deploy/contract/deployment-schemas.ts'
import {
  BACKUP_KEY,
  BACKUP_OPERATION,
  CHANGE_BACKUPS,
  DEFAULT_BACKUPS,
  RESTORE_BACKUP,
  SCAN_BACKUPS,
  SERVICE_BACKUP_DETAILS,
  SERVICE_BACKUP_LIST,
  SET_BACKUPS,
  SET_DEFAULT_BACKUPS,
  START_BACKUPS,
  STARTED_BACKUPS,
} from '../../backups/contract/service-backups.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import {
  DATA_UPGRADE,
  REPAIR_PLAN,
  REPAIR_REQUEST,
  RESTORE_PLAN,
  RESTORE_POINTS,
  RESTORE_REQUEST,
} from '../../backups/contract/restores.ts'
import { OPERATION } from '../../deploy/contract/operation-schemas.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import type { Permit } from '../../access/rights/permit.ts'
import { restoreLimit } from '../../access/projects/service-rights.ts'

const PARAMS = z.object({ name: SERVICE_NAME })
const DEFAULT = { response: { 200: DEFAULT_BACKUPS } }
const STARTS = {
  params: PARAMS,
  description: 'The operation continues in the background. `GET /api/backups/{name}` has its progress and result.',
  response: { 202: BACKUP_OPERATION },
}

/** Routes for the backups of service data. */
export function registerBackupRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const api = coordinatorPart(needs.serviceBackups, needs.membership, 'manage service backups')
  const restores = coordinatorPart(needs.operations, needs.membership, 'restore service backups')
  const listed = (permit: Permit) =>
    api()
      .list()
      .filter((directory) => permit.hasDirectory(directory))

  route('GET /api/backups', {
    operationId: 'listServiceBackups',
    summary: 'List the data directories of all services with the state of their backups',
    response: { 200: SERVICE_BACKUP_LIST },
    handler: async ({ rights }) => ({ directories: listed(rights.visible()) }),
  })
  route('GET /api/default-backups', {
    ...DEFAULT,
    operationId: 'getDefaultBackups',
    summary: 'Get how new databases are backed up',
    handler: async ({ rights }) => {
      const all = api().getDefault()
      if (rights.seesAll) return all
      const own = listed(rights.visible()).map(({ name }) => name)
      return {
        ...all,
        unscheduled: all.unscheduled.filter(({ name }) => own.includes(name)),
        unscheduled_volumes: all.unscheduled_volumes?.filter((name) => own.includes(name)),
      }
    },
  })
  route('PUT /api/default-backups', {
    ...DEFAULT,
    operationId: 'setDefaultBackups',
    summary: 'Check a destination, and back up every new database there',
    body: SET_DEFAULT_BACKUPS,
    handler: async (request) => {
      request.actNote = destinationNote(request.body.settings)
      return api().setDefault(request.body.settings, principalLabel(request.caller))
    },
  })
  route('DELETE /api/default-backups', {
    ...DEFAULT,
    operationId: 'clearDefaultBackups',
    summary: 'Give new databases no backups',
    handler: async ({ caller }) => api().setDefault(undefined, principalLabel(caller)),
  })
  route('GET /api/backups/{name}', {
    operationId: 'getServiceBackups',
    summary: "List a data directory's backups",
    params: PARAMS,
    response: { 200: SERVICE_BACKUP_DETAILS },
    handler: async ({ params }) => api().get(params.name),
  })
  route('PUT /api/backups/{name}', {
    ...STARTS,
    operationId: 'setServiceBackups',
    summary: 'Schedule backups',
    body: SET_BACKUPS,
    handler: async (request, reply) => {
      request.actNote = destinationNote(request.body.settings)
      return reply.code(202).send(await api().set(request.params.name, request.body, principalLabel(request.caller)))
    },
  })
  route('DELETE /api/backups/{name}', {
    operationId: 'unsetServiceBackups',
    summary: 'End the schedule, and keep the backups and their key',
    params: PARAMS,
    response: { 204: noBody('No longer scheduled') },
    handler: async ({ params, caller }, reply) => {
      await api().unset(params.name, principalLabel(caller))
      return reply.code(204).send(undefined)
    },
  })
  for (const [action, summary] of [
    ['run', 'Make a backup now'],
    ['verify', 'Restore the newest backup into a temporary server'],
  ] as const) {
    route(`POST /api/backups/{name}/${action}`, {
      ...STARTS,
      operationId: `${action}ServiceBackup`,
      summary,
      handler: async ({ params, caller }, reply) =>
        reply.code(202).send(await api()[action](params.name, principalLabel(caller))),
    })
  }
  route('POST /api/backups/{name}/default', {
    ...STARTS,
    operationId: 'applyDefaultBackups',
    summary: 'Give existing data the backups that new data gets',
    handler: async ({ params, caller }, reply) =>
      reply.code(202).send(await api().applyDefault(params.name, principalLabel(caller))),
  })
  route('POST /api/backups/{name}/scan', {
    ...STARTS,
    operationId: 'scanServiceBackups',
    summary: 'Read the list of backups from the repository',
    body: SCAN_BACKUPS,
    handler: async ({ params, body, caller }, reply) =>
      reply.code(202).send(await api().scan(params.name, body, principalLabel(caller))),
  })
  route('POST /api/backups/{name}/restore', {
    ...STARTS,
    operationId: 'restoreServiceBackup',
    summary: 'Replace one data directory with a backup',
    body: RESTORE_BACKUP,
    handler: async (request, reply) => {
      const { params, body, caller } = request
      const limit = restoreLimit(request.rights, body.into)
      request.actNote = `${body.id} into ${body.into ?? params.name}`
      return reply.code(202).send(await restores().restoreDirectory(params.name, body, principalLabel(caller), limit))
    },
  })
  route('PUT /api/backups', {
    operationId: 'changeServiceBackups',
    summary: 'Schedule backups or end their schedules, by the names of the data',
    body: CHANGE_BACKUPS,
    response: { 202: STARTED_BACKUPS },
    handler: async (request, reply) => {
      const { names, set } = request.body
      request.actNote = `${names.join(', ')} ${set ? destinationNote(set.settings) : 'no longer scheduled'}`
      return reply.code(202).send(await api().changeAll(request.body, principalLabel(request.caller)))
    },
  })
  route('POST /api/backups', {
    operationId: 'startServiceBackups',
    summary: 'Back up several data directories as one restore point, or test their backups',
    body: START_BACKUPS,
    response: { 202: STARTED_BACKUPS },
    handler: async (request, reply) => {
      request.actNote = `${request.body.action} ${request.body.names.join(', ')}`
      for (const name of request.body.names) request.rights.requireTarget('POST /api/backups/{name}/run', name)
      return reply.code(202).send(await api().startAll(request.body, principalLabel(request.caller)))
    },
  })
  route('GET /api/backups/{name}/restore-points', {
    operationId: 'listRestorePoints',
    summary: 'List the restore points of a project or service',
    params: PARAMS,
    response: { 200: RESTORE_POINTS },
    handler: async ({ params }) => ({ restore_points: restores().restorePoints(params.name) }),
  })
  route('POST /api/repairs/plan', {
    operationId: 'planRepair',
    summary: 'Say where the data of lost nodes comes back from',
    body: REPAIR_REQUEST,
    response: { 200: REPAIR_PLAN },
    handler: async ({ body }) => restores().planRepair(body),
  })
  route('POST /api/restores/plan', {
    operationId: 'planRestore',
    summary: 'Check a restore, and say what it would replace',
    body: RESTORE_REQUEST,
    response: { 200: RESTORE_PLAN },
    handler: async ({ body, rights }) => {
      const limit = restoreLimit(rights, body.name, body.into)
      return restores().planRestore(body, limit)
    },
  })
  route('POST /api/restores', {
    operationId: 'restore',
    summary: 'Replace all data of a project or service with its backups, or none of it',
    body: RESTORE_REQUEST,
    response: { 202: OPERATION },
    handler: async (request, reply) => {
      const { body, caller } = request
      const limit = restoreLimit(request.rights, body.name, body.into)
      request.actNote = `${body.id ?? 'the newest backup'} of ${body.name} into ${body.into ?? body.name}`
      return reply.code(202).send(toSnakeCase(await restores().restore(body, principalLabel(caller), limit)))
    },
  })
  route('POST /api/data/upgrades', {
    operationId: 'upgradeData',
    summary: 'Deploy another major version of PostgreSQL, and convert its data',
    body: DATA_UPGRADE,
    response: { 202: OPERATION },
    handler: async (request, reply) => {
      const { body, caller } = request
      request.actNote = `${body.service} to ${body.artifact}`
      const operation = await restores().upgradeData(body.service, body.artifact, principalLabel(caller))
      return reply.code(202).send(toSnakeCase(operation))
    },
  })
  route('POST /api/backups/{name}/key', {
    // Not GET, so that the audit log records who has seen the key.
    operationId: 'getServiceBackupKey',
    summary: 'Get the location and password of the restic repository',
    params: PARAMS,
    response: { 200: BACKUP_KEY },
    handler: async ({ params }) => api().key(params.name),
  })
}

function destinationNote({ to }: { to?: string | undefined }): string {
  return `to ${to ?? 'the current or default destination'}`
}
