import { isOnline } from '../../base/cluster/member.ts'
import {
  BANNED_NODES,
  CA,
  CA_ROTATION,
  CREATED_JOIN_TOKEN,
  JOIN_TOKENS,
  LATEST_CA_ROTATION,
  NODE_BAN,
  PENDING_NODE,
  PENDING_NODES,
  REVOKED_CERTIFICATES,
} from '../../pki/contract/api-schemas.ts'
import { z } from 'zod'
import type { CaRotationAdmin, RevokeOptions, TrustAdmin } from '../../pki/contract/enrolment.ts'
import { NetworkError, PkiError } from '../../base/errors.ts'
import { isNodeId, principalLabel } from '../../base/cluster/identity.ts'
import type { App } from '../server/fastify-app.ts'
import { coordinatorAddresses } from '../../base/cluster/coordinator-addresses.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import {
  APPROVE_NODE_BODY,
  BAN_NODE_BODY,
  CREATE_JOIN_TOKEN_BODY,
  FINISH_CA_ROTATION_BODY,
  ROTATE_CA_BODY,
} from './requests.ts'

const NODE_ID = z.object({ id: z.string().refine(isNodeId, 'is not a valid node ID') })

const ID = z.object({ id: z.string().min(1).max(128) })

/** Routes for nodes, join tokens and the CA. Coordinator only. */
export function registerTrustRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'trust')
  const { trustAdmin, caRotation, membership } = needs
  const admin = coordinatorPart(trustAdmin, membership, 'manage the certificate authority')

  registerRotationRoutes(app, coordinatorPart(caRotation, membership, 'manage the certificate authority'))
  registerNodeRoutes(app, admin, needs)
  registerTokenRoutes(app, admin, needs)

  route('GET /api/ca', {
    operationId: 'getCa',
    summary: 'Get the certificate authority and the certificates it has issued',
    response: {
      200: CA,
    },
    handler: async () => admin().describeCa(),
  })
}

/** Routes for rotating the CA without downtime (docs/reference/certificates.md). */
function registerRotationRoutes(app: App, rotation: () => CaRotationAdmin): void {
  const route = routesOf(app, 'trust')

  route('GET /api/ca/rotation', {
    operationId: 'getCaRotation',
    summary: 'Get the progress of the latest CA rotation, including the nodes that have not caught up yet',
    response: { 200: LATEST_CA_ROTATION },
    handler: async () => ({ rotation: rotation().status() ?? null }),
  })

  route('POST /api/ca/rotation', {
    operationId: 'rotateCa',
    summary: 'Start rotating the root CA or the issuing CA',
    body: ROTATE_CA_BODY,
    response: { 202: CA_ROTATION },
    handler: async (request, reply) => reply.code(202).send(await rotation().begin(request.body.kind)),
  })

  route('POST /api/ca/rotation/finish', {
    operationId: 'finishCaRotation',
    summary: 'Finish the rotation without waiting for the remaining nodes',
    body: FINISH_CA_ROTATION_BODY,
    response: { 202: CA_ROTATION },
    handler: async (request, reply) =>
      reply.code(202).send(await rotation().finish({ force: request.body?.force ?? false })),
  })
}

function registerNodeRoutes(
  app: App,
  admin: () => TrustAdmin,
  { membership, deployments, isCoordinator, coordinators }: RouteNeeds,
): void {
  const route = routesOf(app, 'trust')
  const inUse = (nodeId: string): RevokeOptions => {
    const serialInUse = membership.get(nodeId)?.record.certificateSerial
    return serialInUse === undefined ? {} : { serialInUse }
  }
  const refuseLeader = (id: string): void => {
    if (!isCoordinator?.(id) || id !== membership.self().record.nodeId) return
    const message = `${id} is the leader, and would issue itself a new certificate. First run: p2p coordinators remove ${id}`
    throw new NetworkError('P2P_CLUSTER_REFUSED', message, { node: id })
  }

  route('DELETE /api/nodes/{id}', {
    operationId: 'removeNode',
    summary: 'Remove a decommissioned node and revoke its certificates',
    params: ID,
    response: { 200: REVOKED_CERTIFICATES },
    handler: async ({ params: { id }, caller }) => {
      if (isCoordinator?.(id) && isOnline(membership.get(id))) {
        const message = `${id} is a coordinator or voter, and still counts towards the quorum. First run: p2p coordinators remove ${id}`
        throw new NetworkError('P2P_CLUSTER_REFUSED', message, { node: id })
      }
      if (isOnline(membership.get(id))) {
        throw new NetworkError(
          'P2P_NETWORK_NODE_ALIVE',
          `${id} is still running. Stop it on its machine first. If the machine is compromised, revoke the node: p2p nodes revoke ${id}`,
          { node: id },
        )
      }
      const options = { ...inUse(id), isRemoved: true }
      if (isCoordinator?.(id)) await coordinators?.remove({ nodes: [id] })
      const revoked = await admin().revokeNode(id, options)
      if (deployments?.drains().has(id)) await deployments.undrain(id, principalLabel(caller))
      return { revoked }
    },
  })

  route('GET /api/nodes/pending', {
    operationId: 'listPendingNodes',
    summary: 'List nodes that are waiting for approval',
    response: { 200: PENDING_NODES },
    handler: async () => ({ pending: admin().pending() }),
  })

  route('POST /api/nodes/{id}/approve', {
    operationId: 'approveNode',
    summary: 'Approve a pending node by node ID or request ID',
    params: ID,
    body: APPROVE_NODE_BODY,
    response: { 200: PENDING_NODE },
    handler: async (request) => admin().approve(request.params.id, request.body?.fingerprint),
  })

  route('POST /api/nodes/{id}/reject', {
    operationId: 'rejectNode',
    summary: 'Reject a pending node',
    params: ID,
    response: { 200: PENDING_NODE },
    handler: async (request) => admin().reject(request.params.id),
  })

  route('DELETE /api/nodes/{id}/certificates', {
    operationId: 'revokeNode',
    summary: 'Revoke all certificates of a node',
    params: ID,
    response: { 200: REVOKED_CERTIFICATES },
    handler: async ({ params: { id } }) => {
      refuseLeader(id)
      return { revoked: await admin().revokeNode(id, inUse(id)) }
    },
  })

  route('GET /api/nodes/banned', {
    operationId: 'listBannedNodes',
    summary: 'List banned nodes',
    response: { 200: BANNED_NODES },
    handler: async () => ({ banned: admin().bans() }),
  })

  route('POST /api/nodes/{id}/ban', {
    operationId: 'banNode',
    summary: 'Revoke all certificates of a node and ban its name and keys',
    params: NODE_ID,
    body: BAN_NODE_BODY,
    response: { 200: NODE_BAN },
    handler: async (request) => {
      refuseLeader(request.params.id)
      const { fingerprint, reason } = request.body ?? {}
      return admin().banNode(request.params.id, {
        ...(fingerprint !== undefined && { fingerprint }),
        ...(reason !== undefined && { reason }),
      })
    },
  })

  route('DELETE /api/nodes/{id}/ban', {
    operationId: 'unbanNode',
    summary: 'Lift a ban. The node can then rejoin in the same way as a revoked node',
    params: NODE_ID,
    response: { 200: NODE_BAN },
    handler: async (request) => admin().unbanNode(request.params.id),
  })
}

function registerTokenRoutes(app: App, admin: () => TrustAdmin, { membership, machineInstaller }: RouteNeeds): void {
  const route = routesOf(app, 'trust')

  route('GET /api/tokens', {
    operationId: 'listJoinTokens',
    summary: 'List join tokens that are still valid',
    response: { 200: JOIN_TOKENS },
    handler: async () => ({ tokens: await admin().listTokens() }),
  })

  route('POST /api/tokens', {
    operationId: 'createJoinToken',
    summary: 'Create a join token. The token is shown only in this response',
    body: CREATE_JOIN_TOKEN_BODY,
    response: {
      201: CREATED_JOIN_TOKEN,
    },
    handler: async (request, reply) => {
      const { role, uses, ttl_s: ttlS } = request.body
      if (role === 'coordinator') {
        throw new PkiError(
          'P2P_RPC_INVALID_PARAMS',
          'Cannot create a join token for a coordinator: a coordinator has its own certificate authority and never joins another. Create a token with the worker role (the default)',
          { role },
        )
      }
      const created = await admin().createToken({ role, uses, ttlMs: ttlS * 1000 })
      const blocker = await machineInstaller?.obstacle()
      const keyPins = blocker === undefined ? await machineInstaller?.keyPins() : undefined
      const { addresses, publicAddresses } = membership.self().record
      const standbys = coordinatorAddresses(membership, false).filter((address) => !addresses.includes(address))
      return reply.code(201).send({
        ...created,
        addresses,
        ...(standbys.length > 0 && { standby_addresses: standbys }),
        ...(publicAddresses && { public_addresses: publicAddresses }),
        ...(keyPins && { key_pins: keyPins }),
        ...(blocker !== undefined && { install_obstacle: blocker }),
      })
    },
  })

  route('DELETE /api/tokens/{id}', {
    operationId: 'revokeJoinToken',
    summary: 'Revoke a join token',
    params: ID,
    response: { 204: noBody('Revoked') },
    handler: async (request, reply) => {
      await admin().revokeToken(request.params.id)
      return reply.code(204).send(undefined)
    },
  })
}
