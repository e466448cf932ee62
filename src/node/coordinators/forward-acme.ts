import { z } from 'zod'
import { coordinatorOnly } from '../../base/cluster/coordinator-only.ts'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { NodeIdentity } from '../../base/cluster/identity.ts'
import { leaderOf } from '../../base/cluster/leader.ts'
import type { Membership, NodeRecord } from '../../base/cluster/member.ts'
import type { AcmeCall, AcmeResult } from '../../pki/contract/acme.ts'
import { parseHostPort } from '../../transport/index.ts'
import type { SendAction } from './actions.ts'

const FORWARD_MS = 30_000

const TEXT = z.string().max(2_048)
const CALL = z.discriminatedUnion('kind', [
  z.object({ kind: z.enum(['directory', 'nonce']), base: TEXT }),
  z.object({ kind: z.literal('renewal-info'), base: TEXT, certificate: TEXT }),
  z.object({
    kind: z.literal('post'),
    base: TEXT,
    path: TEXT,
    from: TEXT,
    traceId: TEXT,
    isSameHost: z.boolean(),
    body: z.unknown(),
  }),
])

/**
 * Passes an ACME request to the leader. A redirect would not work: clients store the directory URL, and sign the URL of each request.
 * @throws {RpcError} P2P_CLUSTER_NO_LEADER
 */
export async function forwardAcme(membership: Membership, ask: SendAction, call: AcmeCall): Promise<AcmeResult> {
  const self = membership.self().record
  const leader = leaderOf(membership)?.record
  if (!leader || leader.nodeId === self.nodeId) throw coordinatorOnly(membership, 'issue certificates')

  // The leader validates challenges, so a loopback address means its machine.
  const forwarded = call.kind === 'post' && hostOf(leader) !== hostOf(self) ? { ...call, isSameHost: false } : call
  try {
    return await ask(leader.nodeId, 'acme', forwarded, FORWARD_MS)
  } catch (error) {
    const message = `The leader, ${leader.nodeId}, did not complete the request: ${messageOf(error)}. Try again`
    throw new RpcError('P2P_CLUSTER_NO_LEADER', message, { retry_after_s: 5 })
  }
}

/**
 * Checks a request that another node has forwarded. A worker is not trusted to say that the client is on the leader's machine.
 * @throws {RpcError} P2P_RPC_INVALID_PARAMS
 */
export function forwardedCall(params: unknown, caller: Pick<NodeIdentity, 'nodeId' | 'role'>): AcmeCall {
  const { data: call } = CALL.safeParse(params)
  if (!call) throw new RpcError('P2P_RPC_INVALID_PARAMS', 'The forwarded ACME request is malformed')
  if (call.kind !== 'post') return call
  const isSameHost = call.isSameHost && caller.role === 'coordinator'
  return { ...call, body: call.body, isSameHost, from: `${call.from} via ${caller.nodeId}` }
}

function hostOf({ addresses: [first = ''] }: NodeRecord): string | undefined {
  return parseHostPort(first)?.host
}
