import { parseUse } from '../../base/uses.ts'
import type { DeployPlan, DeployRequest } from '../contract/deployment.ts'
import { missingGrants, NO_PERMISSIONS } from '../permissions.ts'
import type { Described } from './check-variables.ts'

/**
 * Refuses every change by which a limited deploy token could reach another service's secrets or data. Whatever an operator has already given
 * to the service stays allowed.
 */
export function limitRefusals(
  { service, limitedTo }: DeployRequest,
  before: Described | undefined,
  { deployment, manifest }: Described,
): DeployPlan['refusals'] {
  if (!limitedTo) return []
  const known = Object.values(before?.deployment.secrets ?? {})
  const secrets = Object.values(deployment.secrets).filter(
    (name) => !known.includes(name) && !name.startsWith(`${service}/`),
  )
  const grants = missingGrants(deployment.granted, {
    ...(before?.deployment.granted ?? NO_PERMISSIONS),
    net: true,
    childProcess: true,
  })
  const knownUses = Object.values(before?.deployment.uses ?? {})
  const uses = Object.values(deployment.uses ?? {}).filter(
    (target) => !knownUses.includes(target) && !limitedTo.includes(parseUse(target).service),
  )
  const { kind } = manifest
  const entersNode = (kind === 'inline' || kind === 'thread') && kind !== before?.manifest.kind
  const network = manifest.container?.network?.name
  const joinsNetwork = network !== undefined && network !== before?.manifest.container?.network?.name
  return [
    ...(joinsNetwork ? [`join the container network ${network}`] : []),
    ...secrets.map((name) => `use the secret ${name}, whose name does not start with ${service}/`),
    ...uses.map((target) => `use ${target}`),
    ...grants.map((grant) => `grant ${grant}`),
    ...(entersNode ? [`deploy a service of kind ${kind}, which runs inside the node`] : []),
  ].map((action) => ({
    code: 'P2P_RPC_ACCESS_DENIED',
    message: `a token that is limited to ${limitedTo.join(', ')} cannot ${action}: ask an operator to deploy this change once`,
  }))
}
