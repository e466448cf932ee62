import { INVITED_USER, USERS } from './schemas.ts'
import { USER } from '../../access/contract/user-schemas.ts'
import { z } from 'zod'
import { grantText, principalLabel } from '../../base/cluster/identity.ts'
import type { AddedUser } from '../../access/accounts/user-admin.ts'
import type { App } from '../server/fastify-app.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import { ADD_USER_BODY, RESET_USER_BODY, SET_USER_ROLE_BODY } from './requests.ts'
import { coversSilence } from '../../access/rights/visible-sources.ts'
import { changedGrant, requestedGrant, requireKnownProjects } from '../../access/accounts/requested-grant.ts'
import { OwnedMembers } from '../../access/accounts/owned-members.ts'

const NAME = z.object({ name: z.string().min(1).max(63) })

/** Routes for managing users. An owner manages only the members of their projects. Coordinator only. */
export function registerUserRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'access')
  const admin = coordinatorPart(needs.people?.admin, needs.membership, 'manage users')
  const invitationView = ({ user, invitation, token }: AddedUser) => ({
    user: toSnakeCase(user),
    ...(invitation && { invitation: toSnakeCase(invitation) }),
    ...(token !== undefined && { token }),
  })

  route('GET /api/users', {
    operationId: 'listUsers',
    summary: 'List users and service accounts',
    response: { 200: USERS },
    handler: async ({ rights }) => {
      const users = admin().list()
      const signedIn = admin().signedInByProvider()
      const members = OwnedMembers.of(rights)
      return {
        users: toSnakeCase(members?.among(users) ?? users),
        signed_in_by_provider: toSnakeCase(members?.among(signedIn) ?? signedIn),
      }
    },
  })

  route('POST /api/users', {
    operationId: 'addUser',
    summary: 'Add a user or a service account. A user who is added without a password gets an invitation to set one',
    body: ADD_USER_BODY,
    response: { 201: INVITED_USER },
    handler: async (request, reply) => {
      const { body, caller, rights } = request
      OwnedMembers.of(rights)?.requireInvitable(body, admin().list())
      const by = principalLabel(caller)
      const services = 'services' in body ? body.services : undefined
      const projects = 'projects' in body ? body.projects : undefined
      if ('role' in body) requireKnownProjects(needs, admin().list(), body)
      const created =
        'program' in body
          ? await admin().addServiceAccount({ name: body.name, rights: body.program, services, projects }, by)
          : await admin().add({ name: body.name, password: body.password, ...requestedGrant(body) }, by)
      const { name, program } = created.user
      request.actNote =
        program === undefined
          ? `${name}, ${grantText(created.user)}`
          : `${name}, service account for ${[program, ...(services ?? []), ...(projects ?? []).map((project) => `project ${project}`)].join(' ')}`
      return reply.code(201).send(invitationView(created))
    },
  })

  route('PUT /api/users/{name}/role', {
    operationId: 'setUserRole',
    summary: "Change a user's role or projects, and sign them out of all sessions",
    params: NAME,
    body: SET_USER_ROLE_BODY,
    response: { 200: USER },
    handler: async (request) => {
      const { params, body, rights } = request
      const members = OwnedMembers.of(rights)
      members?.requireChangeable(params.name, admin().list(), body)
      requireKnownProjects(needs, admin().list(), body)
      const user = await admin().changeGrant(params.name, (current) =>
        members ? members.changed(current, body) : changedGrant(current, body),
      )
      request.actNote = grantText(user)
      return toSnakeCase(members?.shown(user) ?? user)
    },
  })

  route('POST /api/users/{name}/reset', {
    operationId: 'resetUser',
    summary:
      "Reset a user's password, second factor and sessions, or replace a service account's token. If no new password is given, the user gets an invitation",
    params: NAME,
    body: RESET_USER_BODY,
    response: { 200: INVITED_USER },
    handler: async ({ params, body }) => invitationView(await admin().reset(params.name, body?.password)),
  })

  route('DELETE /api/users/{name}', {
    operationId: 'removeUser',
    summary: 'Remove a user or service account and revoke its sessions; the last admin cannot be removed',
    description:
      'Their silences end. An owner removes a user only from their own projects, and the account goes with its last project.',
    params: NAME,
    response: { 204: noBody('Removed') },
    handler: async ({ params: { name }, rights }, reply) => {
      const members = OwnedMembers.of(rights)
      members?.requireChangeable(name, admin().list())
      await admin().remove(name, members && ((user) => members.without(user)))
      const { alerts } = needs
      const by = principalLabel({ kind: 'person', name, role: 'viewer' })
      // Nobody else may know why these alerts are silent.
      for (const silence of alerts?.list().silences ?? [])
        if (silence.by === by && coversSilence(needs, rights, rights.owned(), silence))
          await alerts?.endSilence(silence.id)
      return reply.code(204).send(undefined)
    },
  })
}
