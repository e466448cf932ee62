import { join } from 'node:path'
import { packManifest, repackBundle } from '../../updates/coordinator/replace-images.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isReservedName } from '../../base/services/service-name.ts'
import { VERSION } from '../../base/version.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import { createDeployCoordinator } from '../coordinator/deploy-coordinator.ts'
import { systemClock as clock, systemRandom as random } from '../../platform/index.ts'
import { projectDeployers } from '../../access/accounts/project-deployers.ts'
import { ClusterTaskAdmin, ClusterTasks } from '../../tasks/index.ts'
import type { ControlPlaneNeeds } from '../control/coordinator-parts.ts'
import type { NodeOptions } from '../options.ts'

const REPACK_MS_MAX = 60_000

export type Orchestration = ReturnType<typeof createOrchestration>

/** Creates the leader's deployment components, which create the plans and run upgrades. */
export function createOrchestration(
  {
    node,
    coordinator: { artifacts: repository, metrics, checkouts },
    authority: { ca, recovery, people },
    term,
  }: ControlPlaneNeeds,
  { config, log, development }: NodeOptions,
) {
  const { identity, signer, verifier, services } = node
  const { store, describe } = node.deployments
  const withRelease = (digests: ReadonlySet<ArtifactDigest>): ReadonlySet<ArtifactDigest> => {
    const release = coordinator.upgrades.artifactInUse()
    return release === undefined ? digests : new Set([...digests, release])
  }
  // No repository can have this name.
  const packing = { bundles: store, uploads: repository, directory: join(checkouts, '.copies') }
  const taskFacts = {
    holdingsOf: (nodeId: NodeId) => metrics.taskHoldingsOf(nodeId),
    isRevoked: (nodeId: NodeId) => ca.holder(nodeId)?.revoked_at_ms !== undefined,
  }
  const tasks: ClusterTasks = new ClusterTasks(
    {
      clock,
      random,
      log: log.child('Tasks'),
      store: term.store,
      calls: services,
      membership: node.gossip,
      ...taskFacts,
      drained: () => coordinator.orchestrator.drains(),
      isIdle: (service) => coordinator.scopes.isStopped(service) || !coordinator.scopes.places.holdsTasks(service),
      projectOf: (service) => coordinator.scopes.projectOf(service),
      ownerOf: (project) => coordinator.scopes.taskOwnerOf(project),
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
      ...taskFacts,
      packManifest: (manifest) => packManifest(packing, manifest, AbortSignal.timeout(REPACK_MS_MAX)),
      freeDiskOf: (nodeId) => metrics.freeDiskOf(nodeId),
      repack: (bundle, change) =>
        repackBundle(
          packing,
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
  const unplacedDatabases = (): string[] => {
    const { projects, scopes } = coordinator
    const owners = [undefined, ...projects.list().map(({ name }) => name)]
    const databases = owners.flatMap((project) => scopes.taskOwnerOf(project).taskDatabases ?? [])
    const unplaced = databases.filter(
      ({ service, nodeId }) => nodeId === undefined && scopes.places.holdsTasks(service),
    )
    return [...new Set(unplaced.map(({ service }) => service))]
  }
  const taskAdmin = new ClusterTaskAdmin(
    { clock, random, calls: services, membership: node.gossip, unplacedDatabases },
    identity,
  )
  return {
    ...coordinator,
    /** Built-in services. They load the stored state when they start. */
    definitions: [coordinator.upgrades.service, ...coordinator.services],
    /** Start these after services and gossip. */
    components: [coordinator, coordinator.upgrades, tasks],
    tasks,
    limitUses: () => [...coordinator.limitUses(), ...store.limitUses()],
    /** Returns the bundles that the cluster's state names. */
    bundles: async () => [...withRelease(await coordinator.retainedBundles())],
    /** Components used by the HTTP API. */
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
      isClusterSecret: (name: string) => coordinator.clusterUseOf(name) !== undefined,
      bucketRepairs: coordinator.bucketRepairs,
      bucketFormOf: coordinator.bucketFormOf,
      databases: coordinator.databases,
      serviceBackups: coordinator.serviceBackups,
      taskAdmin,
      artifacts: repository,
      recovery: coordinator.recovery,
    },
  }
}
