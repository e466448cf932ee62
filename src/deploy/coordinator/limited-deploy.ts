import { DeployError } from '../../base/errors.ts'
import { isLoopback } from '../../base/net/is-loopback.ts'
import { ownValue } from '../../base/json/own-value.ts'
import { parseUse } from '../../base/services/uses.ts'
import type { ContainerProgram, Manifest, NetworkSegment } from '../../service/index.ts'
import type { Deployment, DeployPlan, DeployRequest } from '../contract/deployment.ts'
import { previewPrefixOf } from '../../pushes/contract/previews.ts'
import { missingGrants, missingPrivileges, NO_PERMISSIONS } from '../../bundles/index.ts'
import { deploymentOf, lastGood, type ServicePlan } from '../plan/index.ts'
import { type DeployRights, limitsOf } from '../contract/rights.ts'

export interface LimitContext {
  rights: DeployRights | undefined
  preview?: DeployRequest['preview']
  /** Set for a push, whose approver must see every refusal at once. */
  isPush?: boolean
  /** The service's plan before the change. */
  plan: ServicePlan | undefined
  manifestOf: (deployment: Deployment) => Manifest | undefined
}

/**
 * Authorises the deployment that results from a deploy or a rollback. A limited token may keep whatever the service has now, but may not gain
 * access to another service's secrets or data. That includes the version to which a failed rollout would return. Only an admin may add a
 * privilege. A preview has no such exceptions.
 */
export function limitRefusals(next: Deployment, context: LimitContext): DeployPlan['refusals'] {
  const { rights, plan } = context
  if (context.preview) return previewRefusals(next, { ...context, plan: undefined })
  const fallback = plan && lastGood(plan)
  const held = plan ? deploymentOf(plan).granted : NO_PERMISSIONS
  const gained = new Set(
    [next, ...(fallback ? [fallback] : [])].flatMap(({ granted }) => missingPrivileges(granted, held)),
  )
  const refusals: DeployPlan['refusals'][number][] = []
  if (gained.size > 0 && rights !== 'admin') {
    const message = `only an admin can grant ${[...gained].join(', ')}, which gives power over the node: ask an admin to make this change once`
    if (!context.isPush) return [{ code: 'P2P_RPC_ACCESS_DENIED', message }]
    refusals.push({ code: 'P2P_RPC_ACCESS_DENIED', message, approver: 'admin' })
  }
  const limits = limitsOf(rights)
  if (!limits) return refusals
  const limit = limits.project === undefined ? limits.services.join(', ') : `the project ${limits.project}`
  const actions = new Set([next, ...(fallback ? [fallback] : [])].flatMap((result) => gainedAccess(result, context)))
  for (const action of actions)
    refusals.push({
      code: 'P2P_RPC_ACCESS_DENIED',
      message: limits.isMember
        ? `a member of ${limit} cannot ${action}: ask an admin to make this change once`
        : `a token that is limited to ${limit} cannot ${action}: ask an operator to make this change once`,
      ...(context.isPush && { approver: 'operator' }),
    })
  return refusals
}

/** A preview's own deploy lowers the count, but a change of one service would not. @throws {DeployError} P2P_DEPLOY_REFUSED */
export function requirePreviewLimit({ service, count, previewLimits }: Deployment): void {
  if (!previewLimits || (count !== 'every' && count <= previewLimits.instances)) return
  const message = `${service} belongs to a preview, whose limit of instances is ${previewLimits.instances}. An admin can raise it with p2p previews allow --instances, before the preview's next deploy`
  throw new DeployError('P2P_DEPLOY_REFUSED', message, { service })
}

function previewRefusals(next: Deployment, context: LimitContext): DeployPlan['refusals'] {
  const outside = next.dependsOn.filter(({ service }) => !limitsOf(context.rights)?.services.includes(service))
  return [...gainedAccess(next, context), ...outside.map(({ service }) => `depend on ${service}`)].map((action) => ({
    code: 'P2P_RPC_ACCESS_DENIED',
    message: `a preview cannot ${action}: change that for previews`,
  }))
}

function gainedAccess(result: Deployment, { rights, preview, plan, manifestOf }: LimitContext): string[] {
  const { services = [], project, secrets: allowed = [] } = limitsOf(rights) ?? {}
  const current = plan && deploymentOf(plan)
  const knownSecrets = [...Object.values(current?.secrets ?? {}), ...allowed]
  const prefix = `${project ?? result.service}/`
  const secrets = Object.values(result.secrets).filter(
    (name) => !knownSecrets.includes(name) && !name.startsWith(prefix),
  )
  const replaced = Object.entries(result.secretVersions ?? {}).filter(
    ([name, version]) => version < (ownValue(current?.secretVersions ?? {}, name) ?? 0) && !allowed.includes(name),
  )
  const knownUses = Object.values(current?.uses ?? {})
  const uses = Object.values(result.uses ?? {}).filter(
    (target) => !knownUses.includes(target) && !services.includes(parseUse(target).service),
  )
  const grants = missingGrants(result.granted, {
    ...(current?.granted ?? NO_PERMISSIONS),
    net: true,
    childProcess: true,
  })
  const hasProject = project !== undefined && project === result.project
  // A container may be in its project's network without naming the project.
  const joins = !hasProject && result.project !== undefined && result.project !== (current?.project ?? current?.network)
  const mounted = Object.values(current?.volumes ?? {}).map(({ name }) => name)
  const volumes = Object.values(hasProject ? {} : (result.volumes ?? {})).filter(
    ({ name, directory }) => !mounted.includes(name) && directory !== result.service,
  )
  return [
    ...(joins ? [`add a service to the project ${result.project}`] : []),
    ...volumes.map(({ name }) => `mount the volume ${name}`),
    ...secrets.map((name) =>
      preview
        ? `use the secret ${name}, but only generated ones and those under ${previewPrefixOf(preview.project)}/ that nothing else uses`
        : `use the secret ${name}, whose name does not start with ${prefix}`,
    ),
    ...replaced.map(([name]) => `restore an earlier value of the secret ${name}`),
    ...uses.map((target) => `use ${target}`),
    ...grants.map((grant) => `grant ${grant}`),
    ...(result.artifact === current?.artifact
      ? []
      : bundleGains(result.service, manifestOf(result), current && manifestOf(current), project)),
  ]
}

function publicAddresses(manifest: Manifest | undefined): Set<string> {
  const { publishOn = [], portAddresses = {} } = manifest?.container ?? {}
  return new Set([publishOn, ...Object.values(portAddresses)].flat().filter((address) => !isLoopback(address)))
}

/** Describes what a container can reach in its network, and whose traffic it could receive. */
function networkAccess(service: string, network: ContainerProgram['network']): Set<string> {
  const { aliases = [], segments = { default: {} }, sharedWith } = network ?? {}
  return new Set([
    // Compose's own name for the container is no gain.
    ...aliases.filter((alias) => alias !== `${service}-1`).map((alias) => `take the name ${alias}`),
    ...Object.entries<NetworkSegment>(segments).flatMap(([name, { address }]) => [
      `join the segment ${name}`,
      ...(address === undefined ? [] : [`take the address ${address}`]),
    ]),
    // Databases often trust connections from their own loopback address.
    ...(sharedWith === undefined ? [] : [`share the interfaces of ${sharedWith}`]),
  ])
}

function bundleGains(
  service: string,
  manifest: Manifest | undefined,
  before: Manifest | undefined,
  project: string | undefined,
): string[] {
  if (!manifest) return ['use a bundle that the coordinator does not have']
  const { kind, container: { network: requested } = {} } = manifest
  const network = requested?.name === project ? undefined : requested
  const known = before?.container
  const entersNode = (kind === 'inline' || kind === 'thread') && kind !== before?.kind
  const joinsNetwork = network !== undefined && network.name !== known?.network?.name
  const inNetwork =
    network && !joinsNetwork ? networkAccess(service, network).difference(networkAccess(service, known?.network)) : []
  const published = publicAddresses(manifest).difference(publicAddresses(before))
  return [
    ...(joinsNetwork ? [`join the container network ${network.name}`] : []),
    ...[...inNetwork].map((action) => `${action} in the container network ${network?.name}`),
    ...[...published].map((address) => `publish ports on ${address}`),
    ...(entersNode ? [`deploy a service of kind ${kind}, which runs inside the node`] : []),
  ]
}
