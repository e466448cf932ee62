import type { FastifyRequest } from 'fastify'
import { ANONYMOUS, type Principal } from '../../base/cluster/identity.ts'
import { hashOfCredential, matchesCredential } from '../../access/tokens/operator-credential.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorAddresses } from '../../base/cluster/coordinator-addresses.ts'
import type { ProblemResponse } from './problem.ts'

/**
 * Adds what this node knows about a missing leader to an error. Only authenticated callers may see the coordinators' names and addresses.
 * Nobody can sign in without a leader, so the credential with which a caller would have done so counts too.
 */
export async function addLeaderlessDetails(
  needs: RouteNeeds,
  problem: ProblemResponse,
  request: FastifyRequest,
): Promise<void> {
  const { code } = problem
  const needsLeader = code === 'P2P_CLUSTER_NO_LEADER' || code === 'P2P_HTTP_COORDINATOR_ONLY'
  const isExpired = code === 'P2P_AUTH_TOKEN_EXPIRED' && request.routeOptions.url === '/api/coordinators'
  if (!needsLeader && !isExpired) return
  const state = needs.leaderlessView?.()
  if (!state && code !== 'P2P_CLUSTER_NO_LEADER') return
  // `caller` is unset if the request was rejected.
  const isSignedIn = ((request.caller as Principal | undefined) ?? ANONYMOUS).kind !== 'anonymous'
  if (!isSignedIn && !(await (isExpired ? hasExpiredLogin : isLocalOperator)(needs, request))) return
  if (state) problem.details = { ...problem.details, state }
  if (code !== 'P2P_CLUSTER_NO_LEADER') return
  problem.details = { ...problem.details, coordinators: coordinatorAddresses(needs.membership) }
  const missing = needs.membership
    .members()
    .filter(({ record, status }) => record.term !== undefined && status !== 'alive')
    .map(({ record }) => record.nodeId)
  if (missing.length > 0) problem.detail += `. Unreachable coordinators: ${missing.join(', ')}`
  const blocker = needs.leaderBlocker?.()
  if (blocker && !problem.detail.includes(blocker)) problem.detail += `. Cause: ${blocker}`
}

/** Whether the request's token is genuine and has not been revoked. */
function hasExpiredLogin({ authenticator, transport }: RouteNeeds, { headers, raw }: FastifyRequest): Promise<boolean> {
  return authenticator.authenticate({ headers, connection: transport.facts(raw) }, { ignoresExpiry: true }).then(
    ({ kind }) => kind !== 'anonymous',
    () => false,
  )
}

async function isLocalOperator(needs: RouteNeeds, { body }: FastifyRequest): Promise<boolean> {
  const credential = (body as { credential?: unknown } | null | undefined)?.credential
  if (typeof credential !== 'string') return false
  const own = await needs.ownOperatorCredential?.()
  return typeof own === 'string' && matchesCredential(credential, hashOfCredential(own))
}
