import { isLoopback } from '../../base/is-loopback.ts'
import { ownValue } from '../../base/own-value.ts'
import { parseUse } from '../../base/uses.ts'
import type { Manifest } from '../../service/index.ts'
import type { Deployment, DeployPlan } from '../contract/deployment.ts'
import { missingGrants, NO_PERMISSIONS } from '../permissions.ts'
import { deploymentOf, lastGood, type ServicePlan } from '../plan/index.ts'

export interface LimitContext {
  /** The services that the caller may deploy; undefined if the caller is not limited. */
  limitedTo: readonly string[] | undefined
  /** The service's plan before the change. */
  plan: ServicePlan | undefined
  manifestOf: (deployment: Deployment) => Manifest | undefined
}

/**
 * Authorises the deployment that results from a deploy or a rollback. A limited token may keep whatever the service has now, but may not gain
 * access to another service's secrets or data. That includes the version to which a failed rollout would return.
 */
export function limitRefusals(next: Deployment, context: LimitContext): DeployPlan['refusals'] {
  const { limitedTo, plan } = context
  if (!limitedTo) return []
  const fallback = plan && lastGood(plan)
  const actions = new Set([next, ...(fallback ? [fallback] : [])].flatMap((result) => gainedAccess(result, context)))
  return [...actions].map((action) => ({
    code: 'P2P_RPC_ACCESS_DENIED',
    message: `a token that is limited to ${limitedTo.join(', ')} cannot ${action}: ask an operator to make this change once`,
  }))
}

function gainedAccess(result: Deployment, { limitedTo = [], plan, manifestOf }: LimitContext): string[] {
  const current = plan && deploymentOf(plan)
  const knownSecrets = Object.values(current?.secrets ?? {})
  const secrets = Object.values(result.secrets).filter(
    (name) => !knownSecrets.includes(name) && !name.startsWith(`${result.service}/`),
  )
  const replaced = Object.entries(result.secretVersions ?? {}).filter(
    ([name, version]) => version < (ownValue(current?.secretVersions ?? {}, name) ?? 0),
  )
  const knownUses = Object.values(current?.uses ?? {})
  const uses = Object.values(result.uses ?? {}).filter(
    (target) => !knownUses.includes(target) && !limitedTo.includes(parseUse(target).service),
  )
  const grants = missingGrants(result.granted, {
    ...(current?.granted ?? NO_PERMISSIONS),
    net: true,
    childProcess: true,
  })
  return [
    ...secrets.map((name) => `use the secret ${name}, whose name does not start with ${result.service}/`),
    ...replaced.map(([name]) => `restore an earlier value of the secret ${name}`),
    ...uses.map((target) => `use ${target}`),
    ...grants.map((grant) => `grant ${grant}`),
    ...(result.artifact === current?.artifact ? [] : bundleGains(manifestOf(result), current && manifestOf(current))),
  ]
}

function bundleGains(manifest: Manifest | undefined, before: Manifest | undefined): string[] {
  if (!manifest) return ['use a bundle that the coordinator does not have']
  const { kind, container: { network, publishOn } = {} } = manifest
  const known = before?.container
  const entersNode = (kind === 'inline' || kind === 'thread') && kind !== before?.kind
  const joinsNetwork = network !== undefined && network.name !== known?.network?.name
  const aliases = joinsNetwork
    ? []
    : (network?.aliases ?? []).filter((alias) => !known?.network?.aliases?.includes(alias))
  const publishes = publishOn !== undefined && !isLoopback(publishOn) && publishOn !== known?.publishOn
  return [
    ...(joinsNetwork ? [`join the container network ${network.name}`] : []),
    ...aliases.map((alias) => `take the name ${alias} in the container network ${network?.name}`),
    ...(publishes ? [`publish ports on ${publishOn}`] : []),
    ...(entersNode ? [`deploy a service of kind ${kind}, which runs inside the node`] : []),
  ]
}
