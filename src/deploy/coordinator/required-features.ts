import type { NodeFeature } from '../../base/cluster/member.ts'
import { DeployError } from '../../base/errors.ts'
import { usesMethods } from '../../base/services/uses.ts'
import { derivesKeyIds, encodesSecrets } from '../../runtime/index.ts'
import { CONTAINER_OPTIONS, type Manifest, programOf } from '../../service/index.ts'
import type { Deployment, DeployPlan } from '../contract/deployment.ts'
import { outdatedRemedy, outdatedText, type PlanNode, type ServicePlan, isEligible } from '../plan/index.ts'
import { secretBehind } from '../plan/secret-variables.ts'

/** Lists the features that a node needs to run a deployment. A node of an earlier release would silently ignore them. */
export function requiredFeatures(deployment: Deployment, manifest: Manifest = {}, isBuilt = false): NodeFeature[] {
  const isUsed: Record<NodeFeature, boolean> = {
    // The leader checks this for each backup.
    appProbes: false,
    backupResume: false,
    // The leader checks this for each backup.
    bucketHistory: false,
    buckets: manifest.managedBucket !== undefined || derivesKeyIds(manifest),
    // The leader checks this for each build.
    buildKit: false,
    builds: isBuilt,
    closedPorts: manifest.publish === false,
    containerOptions: usesContainerOptions(manifest),
    containers: manifest.kind === 'container',
    databaseCopies: manifest.managedDatabase?.copies !== undefined,
    databases: manifest.managedDatabase !== undefined,
    env: Object.keys({ ...manifest.env, ...deployment.env }).length > 0,
    hostname: (manifest.container?.hostname ?? manifest.container?.domainname) !== undefined,
    // The leader checks this for each build. Any node can run the image.
    imageBuilds: false,
    // The leader checks this for each backup.
    imageVariables: false,
    keptPaths: deployment.keep !== undefined,
    // The leader checks this after each change of primary.
    interimBackups: false,
    largePlans: false,
    logTimelines: false,
    // The leader checks this for each merge.
    mergedFiles: false,
    // A program does not know its own service name.
    name: manifest.renamedFrom !== undefined && !programOf(manifest),
    pageChecks: Boolean(deployment.check),
    // The leader checks this for each backup.
    physicalBackups: false,
    portVariables: manifest.container?.portVariables !== undefined,
    previews: deployment.callsOnly !== undefined,
    programCalls: usesMethods(deployment),
    programFolders: manifest.exec?.volumes !== undefined || Boolean(manifest.scratch?.length),
    // Only coordinators need this.
    projectLimits: false,
    projectVariables: deployment.inherited !== undefined,
    // This is a setting of gateways.
    proxyProtocol: false,
    pythonServices: manifest.pythonService === true,
    rateLimits: false,
    release: deployment.release !== undefined,
    // This depends on the project.
    scopes: false,
    secretVariables: Object.keys(deployment.env ?? {}).some((name) => secretBehind(deployment, name) !== undefined),
    separateBackups: false,
    servedVolumes: manifest.serve !== undefined,
    sharedCaches: false,
    singleton: deployment.isSingleton === true,
    // The leader checks this for each restore.
    stagedRestore: false,
    // The plan only warns, so that a service which already runs on such a node can still be updated.
    stopFirstOnVolume: false,
    stopFirstOnWrite: false,
    twoPasswords: false,
    updates: false,
    urlSecrets: encodesSecrets(manifest),
    uses: deployment.uses !== undefined,
    // Earlier releases know only a container's folders in its own data directory.
    volumes:
      manifest.container?.volumeOptions !== undefined ||
      Object.entries(deployment.volumes ?? {}).some(
        ([name, { directory, folder }]) => directory !== deployment.service || folder !== name,
      ),
    // As a requirement, the default would keep every new program off the nodes of an earlier release.
    writableFolder: manifest.readOnly === false,
    writableMounts: manifest.container?.writableMounts !== undefined,
    // The leader checks this for each build. As a requirement, it would stop every built service at a downgrade.
    zstdLayers: false,
  }
  return (Object.keys(isUsed) as NodeFeature[]).filter((feature) => isUsed[feature])
}

/** A coordinator of an earlier release could take over, and would ignore what the feature has stored. @throws {DeployError} P2P_DEPLOY_REFUSED */
export function requireUpgradedCoordinators(nodes: readonly PlanNode[], feature: NodeFeature): void {
  const outdated = nodes
    .filter(({ role, status }) => role === 'coordinator' && status === 'alive')
    .flatMap((node) => outdatedText(node, { requires: [feature] }) ?? [])
  if (outdated.length > 0) throw new DeployError('P2P_DEPLOY_REFUSED', `${outdated.join('; ')}. Run p2p upgrade`)
}

function usesContainerOptions({ container = {}, permissions }: Manifest): boolean {
  const { segments, sharedWith } = container.network ?? {}
  const hasOption = Object.keys(container).some((key) => key in CONTAINER_OPTIONS.shape)
  return hasOption || (segments ?? sharedWith ?? permissions?.privileges) !== undefined
}

/** Refuses a deployment that would have to leave or skip a node because that node's release is too old. */
export function outdatedRefusals(
  deployment: Deployment,
  plan: Partial<Pick<ServicePlan, 'data' | 'nodes'>> | undefined,
  nodes: readonly PlanNode[],
): DeployPlan['refusals'] {
  const { placement, count } = deployment
  const dataNodes = new Set(plan?.data?.map(({ nodeId }) => nodeId))
  const current = new Set(plan?.nodes?.map(({ nodeId }) => nodeId))
  // Gateways take part in serving a volume, and any node may be a gateway.
  const needsAll = deployment.requires?.includes('servedVolumes') === true
  const isNeeded = (node: PlanNode): boolean =>
    needsAll ||
    dataNodes.has(node.nodeId) ||
    (isEligible(node, { placement }) && (count === 'every' || current.has(node.nodeId)))
  const outdated = nodes
    .filter((node) => (node.status === 'alive' || dataNodes.has(node.nodeId)) && isNeeded(node))
    .filter((node) => outdatedText(node, deployment) !== undefined)
  if (outdated.length === 0) return []

  const texts = outdated.map((node) => outdatedText(node, deployment))
  const remedy = outdatedRemedy(outdated, deployment).replace(/^./, (first) => first.toLowerCase())
  return [{ code: 'P2P_DEPLOY_REFUSED', message: `${texts.join('; ')}: ${remedy}` }]
}
