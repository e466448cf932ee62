import { join } from 'node:path'
import { repackBundle } from '../../updates/coordinator/replace-images.ts'
import { isReservedName } from '../../base/services/service-name.ts'
import type { Component } from '../../base/component.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { VERSION } from '../../base/version.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { Projects } from '../../deploy/contract/project.ts'
import type { Orchestrator } from '../../deploy/contract/orchestrator.ts'
import type { ClusterRecovery } from '../../deploy/contract/recovery.ts'
import type { Secrets } from '../../deploy/contract/secrets.ts'
import type { ServiceBackups } from '../../backups/contract/service-backups.ts'
import { createDeployCoordinator, type DeployCoordinator } from '../coordinator/deploy-coordinator.ts'
import type { ArtifactRepository } from '../../bundles/index.ts'
import { systemClock as clock, systemRandom as random } from '../../platform/index.ts'
import type { ServiceDefinition } from '../../service/index.ts'
import { projectDeployers } from '../../access/accounts/project-deployers.ts'
import { ClusterTasks } from '../../tasks/index.ts'
import type { ControlPlaneNeeds } from '../control/coordinator-parts.ts'
import type { NodeOptions } from '../options.ts'

/** The leader's deployment components, which create the plans and run upgrades. */
const REPACK_MS_MAX = 60_000

export interface Orchestration {
  /** Built-in services. They load the stored state when they start. */
  definitions: ServiceDefinition[]
  /** Start these after services and gossip. */
  components: Component[]
  tasks: ClusterTasks
  scopes: DeployCoordinator['scopes']
  secretValue: (name: string) => string | undefined
  zoneSecrets: DeployCoordinator['zoneSecrets']
  isPreviewService: DeployCoordinator['isPreviewService']
  deployedBuckets: DeployCoordinator['deployedBuckets']
  limitUses: DeployCoordinator['limitUses']
  essentials: DeployCoordinator['essentials']
  pushVariables: DeployCoordinator['pushVariables']
  /** Returns the services whose bundle exists only on this coordinator. */
  servicesOnlyHere: () => string[]
  /** Returns the bundles that the cluster's state names. */
  bundles: () => Promise<ArtifactDigest[]>
  holdersOf: (digest: ArtifactDigest) => NodeId[]
  startOperations: DeployCoordinator['startOperations']
  /** Components used by the HTTP API. */
  admin: {
    deployments: Orchestrator
    projects: Projects
    deletions: DeployCoordinator['deletions']
    previews: DeployCoordinator['previews']
    proposals: DeployCoordinator['proposals']
    operations: DeployCoordinator['operations']
    sourceOrigin: DeployCoordinator['sourceOrigin']
    nodeCheck: DeployCoordinator['nodeCheck']
    copyGrowth: DeployCoordinator['copyGrowth']
    secrets: Secrets
    isClusterSecret: (name: string) => boolean
    bucketRepairs: DeployCoordinator['bucketRepairs']
    bucketFormOf: DeployCoordinator['bucketFormOf']
    databases: DeployCoordinator['databases']
    serviceBackups: ServiceBackups
    artifacts: ArtifactRepository
    recovery: ClusterRecovery
  }
}

/** Creates the leader's deployment components. */
export function createOrchestration(
  {
    node,
    coordinator: { artifacts: repository, metrics, checkouts },
    authority: { ca, recovery, people },
    term,
  }: ControlPlaneNeeds,
  { config, log, development }: NodeOptions,
): Orchestration {
  const { identity, signer, verifier, services } = node
  const { store, describe } = node.deployments
  const withRelease = (digests: ReadonlySet<ArtifactDigest>): ReadonlySet<ArtifactDigest> => {
    const release = coordinator.upgrades.artifactInUse()
    return release === undefined ? digests : new Set([...digests, release])
  }
  const tasks: ClusterTasks = new ClusterTasks(
    {
      clock,
      random,
      log: log.child('Tasks'),
      store: term.store,
      calls: services,
      membership: node.gossip,
      holdingsOf: (nodeId) => metrics.taskHoldingsOf(nodeId),
      drained: () => coordinator.orchestrator.drains(),
      isRevoked: (nodeId) => ca.holder(nodeId)?.revoked_at_ms !== undefined,
      isStopped: (service) => coordinator.scopes.isStopped(service),
      projectOf: (service) => coordinator.scopes.projectOf(service),
      scopeWithTasks: (project) => coordinator.scopes.withTasks(project),
    },
    identity,
  )
  const coordinator = createDeployCoordinator(
    {
      clock,
      random,
      log,
      membership: node.gossip,
      calls: services,
      store: term.store,
      signer,
      verifier,
      recovery,
      artifacts: {
        get: (digest) => store.get(digest),
        read: (digest, signal) => store.read(digest, 0, signal),
        describe,
        replicate: async (digest) => term.group?.replicate(digest),
        uploads: repository,
        discard: (digest) => store.discard(digest),
        keepOnly(keep, needed) {
          node.deployments.keepSpares((digest) => needed.has(digest))
          return repository.keepOnly(withRelease(keep), withRelease(needed))
        },
      },
      neededForControl: term.group?.neededForControl,
      prepareRestart: async (nodeId) => term.group?.prepareRestart(nodeId),
      members: () => people.admin.projectsByMember(),
      deployers: projectDeployers(people.users, Object.values(config.oidc?.roles ?? {})),
      tasks,
      freeDiskOf: (nodeId) => metrics.freeDiskOf(nodeId),
      repack: (bundle, change) =>
        repackBundle(
          // No repository can have this name.
          { bundles: store, uploads: repository, directory: join(checkouts, '.copies') },
          bundle,
          (metadata) => ({ ...metadata, manifest: change(metadata.manifest) }),
          AbortSignal.timeout(REPACK_MS_MAX),
        ),
      isUnlistedAccount: (name) => people.users.serviceAccounts('unlisted').some((account) => account.name === name),
      isReserved: isReservedName,
      configuredUseOf(name) {
        if (name === config.oidc?.clientSecretName) return 'the OpenID Connect client secret'
        return name === config.backup?.credentials.secretName
          ? "the credentials of the coordinator's backups"
          : undefined
      },
    },
    {
      identity,
      softwareVersion: VERSION,
      versionsKept: config.serviceVersionsKept,
      isProjectImplicit: development?.hasProjectFile === false,
    },
  )
  return {
    definitions: [coordinator.upgrades.service, ...coordinator.services],
    components: [coordinator, coordinator.upgrades, tasks],
    tasks,
    scopes: coordinator.scopes,
    secretValue: (name) => coordinator.secretValue(name),
    zoneSecrets: coordinator.zoneSecrets,
    isPreviewService: coordinator.isPreviewService,
    deployedBuckets: coordinator.deployedBuckets,
    limitUses: () => [...coordinator.limitUses(), ...store.limitUses()],
    essentials: () => coordinator.essentials(),
    pushVariables: (...target) => coordinator.pushVariables(...target),
    servicesOnlyHere: () => coordinator.servicesOnlyHere(),
    bundles: async () => [...withRelease(await coordinator.retainedBundles())],
    holdersOf: (digest) => coordinator.holdersOf(digest),
    startOperations: (router) => coordinator.startOperations(router),
    admin: {
      deployments: coordinator.orchestrator,
      projects: coordinator.projects,
      deletions: coordinator.deletions,
      previews: coordinator.previews,
      proposals: coordinator.proposals,
      operations: coordinator.operations,
      sourceOrigin: coordinator.sourceOrigin,
      nodeCheck: coordinator.nodeCheck,
      copyGrowth: coordinator.copyGrowth,
      secrets: coordinator.secrets,
      isClusterSecret: (name) => coordinator.clusterUseOf(name) !== undefined,
      bucketRepairs: coordinator.bucketRepairs,
      bucketFormOf: coordinator.bucketFormOf,
      databases: coordinator.databases,
      serviceBackups: coordinator.serviceBackups,
      artifacts: repository,
      recovery: coordinator.recovery,
    },
  }
}
