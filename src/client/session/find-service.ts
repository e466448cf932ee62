import type { ApiClusterNode, ApiServiceDetails } from '../../api/types.ts'
import { didYouMean } from '../../base/text/did-you-mean.ts'
import { type CliError, codeOf, usageError } from '../../base/errors.ts'
import { formatAddress } from '../../config/address.ts'
import { findDeployment } from './all-services.ts'
import { callMethod } from './call-method.ts'
import type { Session } from './connect.ts'

/** A service description. It is complete if it comes from a node that runs the service, and partial if it was obtained through another node. */
export type DescribedService = Omit<ApiServiceDetails, 'health' | 'info'> & {
  health: string | null
  info: Omit<ApiServiceDetails['info'], 'exposed_methods'>
}

interface DetailsRequest {
  params: { name: string }
  query?: { private: 'true' }
}

/**
 * States in which a service accepts calls. The state must be checked because a node's gossip record also lists services that are stopped on
 * that node.
 */
const TAKES_CALLS: ReadonlySet<string | undefined> = new Set(['healthy', 'failing'])

/**
 * Describes a service and its methods. Queries the session's node if the service runs there, and another node otherwise.
 * @param target the node to prefer if the session's node does not run the service
 * @param withPrivate whether to include private methods
 * @throws {CliError} P2P_CLI_USAGE if no node has the service
 */
export async function findService(
  session: Session,
  name: string,
  target?: string,
  withPrivate = false,
): Promise<DescribedService> {
  const request: DetailsRequest = { params: { name }, ...(withPrivate && { query: { private: 'true' } }) }
  const local = await describeLocalService(session, request)
  if (local && local.status !== 'stopped') return local
  const { nodes } = await session.call('GET /cluster/nodes')
  const owners = nodes.filter((node) => node.status === 'alive' && Object.hasOwn(node.services, name))
  const running = owners.filter(({ services }) => TAKES_CALLS.has(services[name]?.status))
  if (local && running.length === 0) return local
  const owner = running.find((node) => node.node_id === target) ?? running[0] ?? owners[0]
  if (!owner) throw await runsNowhere(session, name, nodes)
  // A loopback-only node advertises no address.
  if (owner.address === '') return describeThrough(session, name, owner, withPrivate)
  try {
    const url = `https://${formatAddress(owner.address, owner.port)}`
    return await session.at(url).call('GET /services/{name}', request)
  } catch (error) {
    // Only the leader answers a member, and it may not run the service.
    const codes = ['P2P_CLI_UNREACHABLE', 'P2P_HTTP_COORDINATOR_ONLY', 'P2P_SERVICE_NOT_FOUND']
    if (!codes.includes(codeOf(error) ?? '')) throw error
    return describeThrough(session, name, owner, withPrivate)
  }
}

/** @returns undefined if the session's node does not have the service */
async function describeLocalService(session: Session, request: DetailsRequest): Promise<DescribedService | undefined> {
  try {
    return await session.call('GET /services/{name}', request)
  } catch (error) {
    if (codeOf(error) !== 'P2P_SERVICE_NOT_FOUND') throw error
    return undefined
  }
}

/**
 * Asks the session's node to describe a service that runs on another node. Used when that other node cannot be reached directly. The result
 * has no instance details.
 */
async function describeThrough(
  session: Session,
  name: string,
  owner: ApiClusterNode,
  withPrivate: boolean,
): Promise<DescribedService> {
  const params = { name, private: withPrivate }
  const answer = await callMethod(session, { method: 'system/describe_service', params, node: owner.node_id })

  const response = answer as Pick<ApiServiceDetails, 'method_details' | 'private_method_details'>
  const { version, description, status: health } = owner.services[name] ?? { version: '', description: '', status: '' }
  const methods = response.method_details
  return {
    status: 'running',
    health,
    info: { name, version, description, metadata: { builtin: false, started_at: null, failure: null } },
    methods: methods.map((method) => `${name}/${method.name}`),
    method_details: methods,
    private_method_details: response.private_method_details,
  }
}

async function runsNowhere(session: Session, name: string, nodes: readonly ApiClusterNode[]): Promise<CliError> {
  const deployed = await findDeployment(session, name)
  if (deployed) {
    const why = deployed.deployment.is_stopped
      ? `It is stopped. Start it with: p2p start ${name}`
      : `For the cause, run: p2p why ${name}`
    return usageError(`Service "${name}" is not running on any node. ${why}`)
  }
  const known = new Set(nodes.flatMap((node) => Object.keys(node.services)))
  const suggestion = didYouMean(name, known)
  const more = suggestion === undefined ? 'list services with "p2p services"' : `did you mean ${suggestion}?`
  return usageError(`Service "${name}" not found; ${more}`)
}
