import { hash } from 'node:crypto'
import { assert } from '../../base/assert.ts'
import type { ControlStore } from '../../base/store/control-store.ts'
import type { NodeSigner, NodeVerifier } from '../../base/secrets/credentials.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Membership } from '../../base/cluster/member.ts'
import { ProjectIndex, type ProjectMembers } from '../../base/services/project-index.ts'
import type { Random } from '../../base/random.ts'
import type { Recovery } from '../../base/cluster/recovery.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { PartialChanges } from '../../deploy/coordinator/projects/partial-changes.ts'
import type { Caller } from '../../service/index.ts'
import { type ClusterBackups, createClusterBackups } from '../../backups/coordinator/cluster-backups.ts'
import { lastOwnBackup } from '../../backups/coordinator/backup-records.ts'
import type { DefaultBackups } from '../../backups/coordinator/default-backups.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { OperationStatus } from '../../deploy/contract/operation.ts'
import type { HostRouter } from '../../deploy/contract/host-steps.ts'
import { type ClusterUseOf, SecretStore } from '../../deploy/secrets/secret-store.ts'
import { CallerLedger } from '../../deploy/coordinator/caller-ledger.ts'
import { ClusterUnusedData, type ClusterUnusedDataNeeds } from '../../deploy/coordinator/cluster-unused-data.ts'
import { PlanRecovery } from '../../deploy/coordinator/cluster-recovery.ts'
import { ClusterDatabases } from '../../databases/coordinator/cluster-databases.ts'
import { probeOf } from '../../databases/coordinator/database-probes.ts'
import { RolloutWatch } from '../../databases/coordinator/rollout-watch.ts'
import { accountsStep } from '../../databases/coordinator/rotation.ts'
import { DeletedProjects } from '../../deploy/coordinator/deletion/deleted-projects.ts'
import { reusedNames } from '../../deploy/coordinator/deletion/reused-names.ts'
import { StoredDeletions } from '../../deploy/coordinator/deletion/stored-deletions.ts'
import { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import { engineCheck } from '../../deploy/coordinator/engine-check.ts'
import { LimitChecks } from '../../deploy/coordinator/limits/limit-checks.ts'
import { LimitStore } from '../../deploy/coordinator/limits/limit-store.ts'
import { StoredLimits } from '../../deploy/coordinator/limits/stored-limits.ts'
import { UsageMeter } from '../../deploy/coordinator/limits/usage-meter.ts'
import { ManagedSecrets } from '../../deploy/coordinator/managed-secrets.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import { createOrchestratorService } from '../../deploy/coordinator/orchestrator-service.ts'
import { ClusterCheck } from '../../machines/coordinator/cluster-check.ts'
import { FileProtection, type FileProtectionNeeds } from '../../machines/coordinator/file-protection.ts'
import type { BucketStatus } from '../../buckets/contract/bucket-schemas.ts'
import { createOperations, withOperations } from './create-operations.ts'
import type { OperationRunner } from '../../deploy/coordinator/operations/operation-runner.ts'
import { OperationStore } from '../../deploy/coordinator/operations/operation-store.ts'
import { PreviewStore } from '../../pushes/coordinator/previews/preview-store.ts'
import { StoredPreviews } from '../../pushes/coordinator/previews/stored-previews.ts'
import { StoredProposals } from '../../pushes/coordinator/stored-proposals.ts'
import { ProjectStore } from '../../deploy/coordinator/projects/project-store.ts'
import { StoredProjects } from '../../deploy/coordinator/projects/stored-projects.ts'
import { backupTimes } from '../../backups/plan/backup-cover.ts'
import { REPLICATION_PLANNER } from '../../databases/plan/replicated-plan.ts'
import { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import { RetainedBundles } from '../../deploy/coordinator/retained-versions.ts'
import { secretsForNode } from '../../deploy/coordinator/secrets-for-node.ts'
import { ServiceMover } from '../../deploy/coordinator/service-mover.ts'
import { SiteVisits } from '../../deploy/coordinator/pages/site-visits.ts'
import { planSites, statelessSites, type HostLayout } from '../../deploy/coordinator/plan-sites.ts'
import { StoredOrchestrator } from '../../deploy/coordinator/stored-orchestrator.ts'
import { createUpdateManagerService } from '../../deploy/coordinator/update-manager-service.ts'
import { buildStep } from '../../builds/coordinator/build-step.ts'
import { pushVariables } from '../../pushes/coordinator/jobs/push-variables.ts'
import { deploymentBackups, projectBackups } from '../../backups/coordinator/backups-in-deploys.ts'
import { builtBundles } from '../../builds/coordinator/build-results.ts'
import { originOf } from '../../builds/coordinator/repository-inputs.ts'
import { projectBuilds } from '../../builds/coordinator/plan-build.ts'
import { CopyChanges } from '../../buckets/coordinator/copy-changes.ts'
import { bucketCopies } from '../../buckets/coordinator/copy-checks.ts'
import { withBuckets } from '../../buckets/plan/step-layout.ts'
import { databaseDeployments } from '../../databases/coordinator/database-deployments.ts'
import { serverOf } from '../../databases/engines/engines.ts'
import { ClusterUpgrades, type ClusterUpgradesNeeds } from '../../upgrades/coordinator/cluster-upgrades.ts'
import { variableSetOf } from '../../deploy/coordinator/variables/stored-variables.ts'
import { isDatabase } from '../../databases/engines/recognition.ts'
import type { BucketFormOf } from '../../buckets/contract/bucket-form.ts'
import { chooseBucketForm } from '../../buckets/coordinator/choose-bucket-form.ts'
import { bucketDeployments, deployedBuckets } from '../../buckets/coordinator/bucket-deployments.ts'
import { serviceLimitUses } from '../../deploy/coordinator/limits/service-limits.ts'
import { PlanSizeLimit } from '../../deploy/coordinator/plan-size-limit.ts'
import { ProjectConfinement, type Deployers } from '../../deploy/coordinator/scopes/confinement.ts'
import { ProjectScopes } from '../../deploy/coordinator/scopes/project-scopes.ts'
import { ProjectGrants } from '../../deploy/coordinator/scopes/project-grants.ts'
import { noteEventMethods } from '../../deploy/coordinator/scopes/reported-messaging.ts'
import { inheritedAccess } from '../migrations/cluster/0001-inherited-access.ts'
import { SEPARATE_PROJECTS, separateProjects } from '../migrations/cluster/0002-separate-projects.ts'
import { pushesWithoutSandbox } from '../migrations/cluster/0003-pushes-without-sandbox.ts'
import { networksInHistory, portsAndNetworks } from '../migrations/cluster/0010-0011-ports-and-networks.ts'
import { firstRevisions } from '../migrations/cluster/0012-first-revisions.ts'
import { removedSecrets } from '../migrations/cluster/0013-removed-secrets.ts'
import { projectScopes } from '../migrations/cluster/0014-project-scopes.ts'
import { Migrations } from '../migrations/migrations.ts'
import type { HeldTasks, TaskHoldings } from '../../tasks/contract/task-holdings.ts'
import { ClusterMessagingStore } from '../../deploy/coordinator/scopes/cluster-messaging.ts'
import { TaskPlaces } from '../../deploy/coordinator/scopes/task-places.ts'
import { TaskPlaceRecorder } from '../../deploy/coordinator/scopes/task-place-recorder.ts'
import { SharedTaskDatabase, type SharedTaskDatabaseNeeds } from '../../databases/coordinator/shared-task-database.ts'
import type { TaskCounts } from '../../deploy/coordinator/scopes/waiting-tasks.ts'
import { LastResult } from '../../base/last-result.ts'

export interface DeployCoordinatorNeeds extends Pick<ClusterUpgradesNeeds, 'prepareRestart'> {
  clock: Clock
  random: Random
  log: Logger
  store: ControlStore
  /** Signs with the key of this coordinator's certificate. */
  signer: NodeSigner
  /** Verifies the plans that this coordinator signed before its state was restored. */
  verifier: NodeVerifier
  recovery: Recovery
  membership: Membership
  calls: Caller
  artifacts: OrchestratorArtifacts
  /** Returns the nodes without which there would be no leader. Omitted for a single coordinator. */
  neededForControl?: (() => NodeId[]) | undefined
  /** Whether the name is reserved for a built-in service. */
  isReserved: (service: string) => boolean
  /** Lists the secrets that the configuration file names. */
  configuredUseOf?: ClusterUseOf
  members?: ProjectMembers
  deployers?: Deployers
  /** Absent if the nodes have no tasks. */
  tasks?: TaskCounts & { held(): HeldTasks[]; knowsHoldings(): boolean }
  /** Returns the tasks in a node's latest report. */
  holdingsOf?: (nodeId: NodeId) => TaskHoldings | undefined
  /** Whether a node was revoked or removed, so that it will not return. */
  isRevoked?: (nodeId: NodeId) => boolean
  repack?: FileProtectionNeeds['repack']
  packManifest?: SharedTaskDatabaseNeeds['packManifest']
  /** Returns the free space on the disk of a node's state directory, if the node has reported it. */
  freeDiskOf?: (nodeId: NodeId) => number | undefined
  /** Whether a service account has this name, although gossip does not list it. */
  isUnlistedAccount?: (name: string) => boolean
}

export interface DeployCoordinatorOptions {
  identity: NodeIdentity
  softwareVersion: string
  /** Number of versions of each service for which the bundle is retained. */
  versionsKept: number
  /** Set if `p2p dev` runs folders without a `p2p.yaml`. Their project then has the rules of services outside projects. */
  isProjectImplicit?: boolean
}

/**
 * Delay between startup and the first removal of old bundles. That removal is needed in case the store is full or the retention setting has
 * changed.
 */
const OLD_VERSIONS_AFTER_MS = 10 * 60_000

export type DeployCoordinator = ReturnType<typeof createDeployCoordinator>

/** Creates the component that stores the desired state and sends each node its signed plan. */
export function createDeployCoordinator(
  needs: DeployCoordinatorNeeds,
  { identity, softwareVersion, versionsKept, isProjectImplicit }: DeployCoordinatorOptions,
) {
  const { clock, random, store, verifier, membership, calls, artifacts, isReserved, recovery, members } = needs
  const log = needs.log.child('Orchestrator')
  const state = new DesiredState(store)
  const callers = new CallerLedger(store, clock)
  const secretStore = new SecretStore({
    store,
    clock,
    log,
    projects: (): ProjectIndex =>
      new ProjectIndex([...projects.owners(), ...records.all().map(({ name }) => [name, name] as const)], members),
    zoneUsing: (name) => hosts?.zones?.zoneUsing(name),
    isBackupCredential: (name): boolean => serviceBackups.usesSecret(name),
    configuredUseOf: needs.configuredUseOf,
  })
  const records = new ProjectStore(store)
  const previewStore = new PreviewStore(store)
  const operationStore = new OperationStore(store)
  let hosts: HostRouter | undefined
  const hostLayout = new LastResult<HostLayout>()
  const isPreview = (project: string): boolean => previewStore.previews.get(project) !== undefined
  const onChange = (): void => reconciler.requestPass()
  const migrations = new Migrations({ clock, log, store, onChange })
  const isMigrated = (): boolean => migrations.has(SEPARATE_PROJECTS) && !isProjectImplicit
  const confinement = new ProjectConfinement({ ...needs, log, records, isMigrated, onChange })
  const runningOperations = (): ReturnType<OperationStore['running']> => operationStore.running()
  const messaging = new ClusterMessagingStore(store)
  const reports = (): ReturnType<Reconciler['reports']> => reconciler.reports()
  const messagingNeeds = { state, records, messaging, reports }
  const expectsSharedDatabase = (): boolean => sharedDatabase.isExpected()
  const places = new TaskPlaces({ ...messagingNeeds, membership, expectsSharedDatabase })
  const scopes = new ProjectScopes({ ...needs, ...messagingNeeds, places, confinement, runningOperations })
  const accessNeeds = { ...needs, log, state, records, callers, scopes, confinement, isPreview, onChange }
  const grants = new ProjectGrants(accessNeeds)
  const reconciler = new Reconciler({
    ...needs,
    log,
    identity,
    state,
    backupNodes: (): Map<NodeId, string[]> => serviceBackups.byNode(),
    backupTimes: (nodes): ReturnType<typeof backupTimes> => backupTimes(() => serviceBackups.backedUpData(), nodes),
    replication: withBuckets(REPLICATION_PLANNER),
    advice: {
      bestSourceText: (...question): string | undefined => serviceBackups.advice.bestSourceText(...question),
      remedy: (...question): string | undefined => serviceBackups.advice.remedy(...question),
    },
    databaseEvidence: (service): ReturnType<RolloutWatch['evidenceOf']> => rolloutWatch.evidenceOf(service),
    scopes: () => scopes.forPlans(),
    beforePlans: (): Promise<void> => placeRecorder.record(),
    upcomingBundles: () => operationStore.upcomingBundles(),
    statelessSites: () => statelessSites({ routed: hosts?.list() ?? [], artifacts }),
    sites: (): ReturnType<typeof planSites> =>
      planSites(
        {
          routed: hosts?.list() ?? [],
          redirects: hosts?.redirects?.() ?? [],
          running: operationStore.running(),
          artifacts,
          state,
          reports: reconciler.reports(),
        },
        hostLayout,
      ),
  })
  const placeNeeds = { ...needs, ...messagingNeeds, log, places, scopes, reconciler }
  const placeRecorder = new TaskPlaceRecorder(placeNeeds)
  const sharedDatabase: SharedTaskDatabase = new SharedTaskDatabase({
    ...placeNeeds,
    secrets: secretStore,
    deploy: (request, by): Promise<unknown> => changes.deploy(request, by),
  })
  const retained: RetainedBundles = new RetainedBundles(state, versionsKept, () => {
    const needed = [
      ...builtBundles(operationStore.running()),
      ...operationStore.waitingBundles(),
      ...proposals.bundles(),
    ]
    // A rollback that is about to run a bundle again also keeps its source.
    const sources = operationStore
      .running()
      .flatMap(({ subject }) => records.revisions(subject).flatMap(({ builds = [] }) => builds))
      .flatMap(({ artifact = '', source }) => (needed.includes(artifact) ? source : []))
    const ofProjects = records.all().map(({ name }) => retained.ofRevisions(records.revisions(name)))
    return [{ needed, kept: [...needed, ...sources] }, ...ofProjects]
  })
  const moverNeeds = { clock, random, log, calls, identity, state, reconciler }
  const mover = new ServiceMover(moverNeeds)
  const lastBackupOf = (directory: string): string | undefined => lastOwnBackup(serviceBackups.record(directory))?.time
  const replace: ClusterUnusedDataNeeds['replace'] = async (replacement, by): Promise<OperationStatus> =>
    runner.ended((await replacements.begin(() => [replacement], by)).id)
  const requireStableData = (service: string): void => imports.requireStableData(service)
  const unusedData = new ClusterUnusedData({ ...moverNeeds, mover, lastBackupOf, replace, requireStableData })
  const originalOf = (project: string): string | undefined => previewStore.previews.get(project)?.project
  const limitStore = new LimitStore(store)
  const limitChecks = new LimitChecks({ state, records, reconciler, store: limitStore, originalOf, members })
  const { repack = () => Promise.reject(new Error('This coordinator cannot change bundles')) } = needs
  const dataBytesOf = (service: string): number | undefined =>
    serviceBackups.record(service)?.backups.find(({ parent }) => parent === undefined)?.size_bytes
  const fileProtection = new FileProtection({
    state,
    records,
    reconciler,
    artifacts,
    limitChecks,
    scopes,
    repack,
    dataBytesOf,
  })
  const nodeCheck: ClusterCheck = new ClusterCheck({
    ...moverNeeds,
    artifacts,
    backups: (): ClusterBackups => serviceBackups,
    router: () => hosts,
    scopes,
    settings: fileProtection,
    sharedDatabase,
    tasks: needs.tasks,
    bucketStatusOf: (service): BucketStatus => orchestrator.get(service).bucket ?? { copies: [] },
    neededForControl: needs.neededForControl ?? (() => [identity.nodeId]),
  })
  const reviewPlan: ClusterCheck['withNote'] = (previews, plans) => nodeCheck.withNote(previews, plans)
  const variableNeeds = { records, secrets: secretStore, originalOf }
  const meter = new UsageMeter({ ...moverNeeds, unusedData })
  const limits = new StoredLimits({ clock, log, meter, store: limitStore, checks: limitChecks })
  const orchestrator = new StoredOrchestrator({
    members,
    isUnlistedAccount: needs.isUnlistedAccount,
    releaseCommandLog: records.releaseCommandLog,
    limitChecks,
    variablesOf: (project) => (project === undefined ? undefined : variableSetOf(variableNeeds, project)),
    features: [
      databaseDeployments,
      sharedDatabase.feature,
      bucketDeployments,
      bucketCopies,
      deploymentBackups((): DefaultBackups => serviceBackups.defaults),
    ],
    reviewPlan,
    tasks: needs.tasks,
    clock,
    log,
    membership,
    state,
    reconciler,
    secrets: secretStore,
    artifacts,
    callers,
    retained,
    mover,
    unusedData,
    checkEngines: engineCheck(moverNeeds),
    isReserved,
    backupWarnings: (service): string[] => serviceBackups.moveWarnings(service),
    isRestoredByDeploy: (service): boolean => serviceBackups.isRestoredByDeploy(service),
    lastBackupOf,
    releaseBackups: (service, isPruned): Promise<void> => serviceBackups.release(service, isPruned),
    versionsKept,
    revisionsOf: (project) => records.revisions(project),
  })
  const secretValue = (name: string): string | undefined => {
    const version = secretStore.version(name)
    return version === undefined ? undefined : secretStore.value(name, version)
  }
  const serviceBackups = createClusterBackups({
    ...needs,
    ...moverNeeds,
    operations: operationStore,
    runner: (): OperationRunner => runner,
    secretValue,
    allowsBackups: (service) => fileProtection.allowsBackups(service),
  })
  const router = (): HostRouter => {
    assert(hosts, 'the hosts must be provided before an operation changes them')
    return hosts
  }
  const visits = new SiteVisits({ ...moverNeeds, router })
  const shared = { visits, clock, log, state, reconciler, recovery, orchestrator, records, router }
  const deleted = new DeletedProjects(store)
  const hasBackups = (directory: string): boolean => serviceBackups.record(directory)?.backups[0] !== undefined
  const deletionNeeds = { ...shared, deleted, hasBackups, secrets: secretStore }
  const features = [
    projectBuilds({ ...shared, artifacts }),
    projectBackups({ ...shared, backups: serviceBackups }),
    reusedNames({ ...deletionNeeds, hasLimits: (project) => limits.has(project) }),
  ]
  const databaseNeeds = { ...moverNeeds, membership, artifacts, orchestrator, secrets: secretStore }
  const upgrades = new ClusterUpgrades(
    {
      ...needs,
      identity,
      deployments: () => orchestrator.list(),
      beginOperation: (...operation): Promise<OperationStatus> => runner.begin(...operation),
    },
    { softwareVersion },
  )
  const partialChanges = new PartialChanges({ ...shared, ...variableNeeds, artifacts, scopes })
  const { runner, replacements, changes, imports, operations } = createOperations({
    ...shared,
    random: needs.random,
    calls: needs.calls,
    identity,
    partialChanges,
    releaseCommandLog: records.releaseCommandLog,
    activity: (): ClusterDatabases['activity'] => databases.activity,
    features,
    mover,
    unusedData,
    artifacts,
    isPreview,
    secrets: secretStore,
    store: operationStore,
    backups: serviceBackups,
    upgrades: upgrades.handlers,
    beforeRollout: (request, context) => sharedDatabase.beforeRollout(request, context),
    accounts: accountsStep(databaseNeeds),
    build: buildStep({ ...moverNeeds, artifacts, isPreview, secrets: secretStore }),
  })
  const databases = new ClusterDatabases({
    ...databaseNeeds,
    dataBytesOf,
    limitChecks,
    operations: runner,
    flushLog: serviceBackups.flushLog,
  })
  const rolloutWatch = new RolloutWatch({ ...moverNeeds, probeOf: (name) => probeOf(databaseNeeds, databases, name) })
  const projects = new StoredProjects({
    ...shared,
    partialChanges,
    limits,
    callers,
    scopes,
    confinement,
    access: grants,
    sharedDatabaseNotes: () => sharedDatabase.notes(),
    tasks: needs.tasks,
    limitChecks,
    features,
    reviewPlan,
    unusedData,
    reports: () => reconciler.reports(),
    random,
    secrets: secretStore,
    artifacts,
    operations: runner,
    admit: (request, by): Promise<void> => previews.admit(request, by),
    hasBackups: (directory) => lastBackupOf(directory) !== undefined,
    serverOf,
    originalOf,
    isDatabase: (artifact) => isDatabase(artifact) || artifact.manifest.managedBucket !== undefined,
    isEmptyDatabase: async (service) => (await databases.facts(service).catch(() => undefined))?.isEmpty ?? true,
    restoreCommands: (project, atMs) => serviceBackups.restoreCommands(project, atMs),
  })
  const previews = new StoredPreviews({
    ...shared,
    ...moverNeeds,
    projects,
    runner,
    changes,
    artifacts,
    unusedData,
    store: previewStore,
    secrets: secretStore,
    restores: operations,
  })
  const proposals: StoredProposals = new StoredProposals({
    clock,
    random,
    store,
    projects,
    previews,
    orchestrator,
    records,
    artifacts,
  })
  const deletions = new StoredDeletions({
    ...deletionNeeds,
    ...moverNeeds,
    projects,
    runner,
    unusedData,
    artifacts,
    retained,
    disownBackups: serviceBackups.disown,
  })
  const entrance = withOperations(orchestrator, changes, imports)
  let removal: Timer | undefined
  return {
    name: 'orchestrator',
    orchestrator: entrance,
    projects,
    deletions,
    previews,
    proposals,
    operations,
    /** For the features that are created elsewhere. They register their steps before {@link startOperations}. */
    runner,
    upgrades,
    sourceOrigin: (project: string, source: string) => originOf({ records, artifacts }, project, source),
    nodeCheck,
    copyGrowth: fileProtection,
    scopes,
    grants,
    /** Resumes the stored operations and accepts new ones. They need the hosts, which are loaded after this component has started. */
    startOperations(provided: HostRouter) {
      hosts = provided
      hosts.onChange(() => reconciler.requestPass())
      reconciler.requestPass()
      runner.start()
      previews.start()
      limits.start()
      sharedDatabase.start()
    },
    recovery: new PlanRecovery({ ...moverNeeds, verifier, recovery, artifacts, secrets: secretStore }),
    secrets: new ManagedSecrets({
      store: secretStore,
      orchestrator,
      reconciler,
      state,
      artifacts,
      renew: (names, by) => changes.renewSecrets(names, by),
    }),
    databases,
    bucketRepairs: new CopyChanges({ state, reconciler }),
    /** Returns a secret's current value for the coordinator's own use, or undefined if it does not exist. */
    secretValue,
    deployedBuckets: () => deployedBuckets(state.plans()),
    bucketFormOf: (...request: Parameters<BucketFormOf>) =>
      chooseBucketForm({ ...databaseNeeds, limitChecks, dataBytesOf }, ...request),
    clusterUseOf: secretStore.clusterUseOf,
    /** The only access to the credentials of DNS zones. */
    zoneSecrets: {
      value: (name: string) => secretStore.zoneCredential(name),
      usersOf: (name: string) => [
        ...orchestrator.usersOf(name),
        ...(serviceBackups.usesSecret(name) ? ['backups'] : []),
      ],
    },
    /** Also true before the service is deployed. */
    isPreviewService: (service: string) =>
      [...service.matchAll(/-|$/g)].some(({ index }) => isPreview(service.slice(0, index))),
    /** @param project for a preview, the original */
    pushVariables: (...target: [project: string, isPreview: boolean]) =>
      pushVariables({ ...variableNeeds, previews }, ...target),
    serviceBackups,
    /**
     * The built-in services `orchestrator` and `update_manager`. Register them before the node starts its services, because the stored state is
     * loaded when these two services start.
     */
    services: [
      createOrchestratorService(
        {
          orchestrator: { ...entrance, confirmLost: (nodeId, by) => reconciler.confirmLost(nodeId, by) },
          load: async () => {
            await migrations.load()
            await migrations.run([portsAndNetworks(needs), networksInHistory(needs)])
            await state.load()
            await secretStore.load()
            await records.load()
            await messaging.load()
            confinement.load()
            await previewStore.load()
            await proposals.load()
            await deleted.load()
            await limitStore.load()
            await operationStore.load()
            await callers.load()
            await serviceBackups.load()
            await migrations.run([
              firstRevisions(accessNeeds),
              removedSecrets(variableNeeds),
              projectScopes(accessNeeds),
              inheritedAccess(accessNeeds),
              separateProjects(accessNeeds),
              pushesWithoutSandbox(needs),
            ])
          },
          async takeReport(report, startedAtMs) {
            await reconciler.takeReport(report, startedAtMs)
            await callers.note(report)
            if (await noteEventMethods(messagingNeeds, report)) reconciler.requestPass()
          },
          secretsFor: (nodeId, requested) => secretsForNode({ reconciler, secrets: secretStore }, nodeId, requested),
        },
        { softwareVersion },
      ),
      createUpdateManagerService({ orchestrator: entrance }, { softwareVersion }),
    ],
    /** Returns the nodes that reported having the artifact. */
    holdersOf: (digest: ArtifactDigest) => reconciler.holdersOf(digest),
    /** Returns the services whose bundle exists only on this node. */
    servicesOnlyHere: () => reconciler.servicesOnlyOn(identity.nodeId),
    limitUses: () => [
      ...serviceLimitUses(state),
      ...secretStore.limitUses(),
      ...new PlanSizeLimit({ state, reconciler }).limitUses(),
    ],
    /** Returns a hash of what a restore of the cluster cannot do without: secrets, projects, and the places of data and its backups. */
    essentials: () =>
      hash(
        'sha256',
        JSON.stringify([
          secretStore.digest,
          records.all().map(({ name, deploy }) => [name, deploy?.number]),
          state
            .plans()
            .map(({ service, data = [] }) => [service, data.map((at) => [at.nodeId, at.installation, at.hasOwnData])]),
          serviceBackups.destinations(),
        ]),
      ),
    /** Returns the bundles of all running and retained versions. */
    retainedBundles: async () => (await retained.all()).kept,
    async start(_signal: AbortSignal) {
      rolloutWatch.start()
      confinement.start()
      migrations.start()
      reconciler.start()
      placeRecorder.start()
      serviceBackups.start()
      // Wait for the nodes' reports, which reveal whether this coordinator's state is stale. With stale state, the coordinator might remove
      // bundles that the nodes are still running.
      removal = clock.after(OLD_VERSIONS_AFTER_MS, () => void orchestrator.removeOldVersions())
    },
    async stop() {
      removal?.cancel()
      deletions.stop()
      rolloutWatch.stop()
      confinement.stop()
      placeRecorder.stop()
      await Promise.all([migrations.stop(), previews.stop(), limits.stop(), runner.stop(), serviceBackups.stop()])
      await Promise.all([reconciler.stop(), sharedDatabase.stop()])
    },
  }
}
