import { totalmem, uptime } from 'node:os'
import { join } from 'node:path'
import type { Component } from '../../base/component.ts'
import { silentLogger } from '../../base/logging/log.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { ReplicaRoutes, UsePermit } from '../../base/services/uses.ts'
import { VERSION } from '../../base/version.ts'
import {
  ArtifactFetcher,
  type ArtifactInstaller,
  ArtifactStore,
  BundleFolders,
  createArtifactInstaller,
  EarlyInstalls,
  newestFolderOf,
  imageFailure,
  layersOf,
} from '../../bundles/index.ts'
import { createArtifactExchange, DeployAgent, deploymentsIn } from '../../deploy/index.ts'
import { UpgradeAgent } from '../../upgrades/agent/upgrade-agent.ts'
import { EngineBuilds } from '../../builds/agent/engine/engine-builds.ts'
import { NodeBuilds } from '../../builds/agent/node-builds.ts'
import { createServiceData, installationId } from '../../data/index.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import {
  bootId,
  diskFacts,
  systemClock as clock,
  systemFiles as files,
  systemRandom as random,
} from '../../platform/index.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/index.ts'
import {
  dataDirectoryOf,
  engineFiles,
  installationFileOf,
  type ServiceHost,
  type ServiceManager,
  recordSharedHomes,
  servicesStateOf,
} from '../../runtime/index.ts'
import type { ServiceDefinition } from '../../service/index.ts'
import { createRecovery } from '../../storage/index.ts'
import { inSourceFolder } from '../development.ts'
import type { ComponentStack } from '../lifecycle.ts'
import { buildTool, folderThreadUrl } from '../../platform/release-files.ts'
import { releasesDirectory } from '../../upgrades/agent/selected-release.ts'
import { agentFeatures } from './agent-features.ts'
import { BundleMirror } from './bundle-mirror.ts'
import type { CheckedSite } from '../../base/services/pages.ts'
import type { ClusterAccess } from '../join-cluster.ts'
import type { NodeOptions } from '../options.ts'

export interface DeploymentsNeeds extends ClusterAccess {
  /** Closes the connections to and between the copies of databases that the plan no longer allows. */
  enforceRoutes: () => void
  /** Returns the local address at which a service reaches a target of its `uses`. */
  useAddress: (service: string, target: string) => Promise<string | undefined>
  /** This node's service runtime, which runs the deployed services and makes calls to other nodes. */
  services: ServiceManager
}

/** The deployment components that every node has. They apply the node's plan. */
export interface DeploymentComponents {
  /** Built-in services, to be registered before the services start. */
  definitions: ServiceDefinition[]
  /** Start these after services and gossip. */
  components: Component[]
  /** Returns the permits for `uses` in this node's plan. */
  permits: () => readonly UsePermit[]
  routesOf: (service: string) => ReplicaRoutes | undefined
  /** Moves the primaries of databases with copies to other nodes, before this one shuts down. */
  handOver: () => Promise<void>
  /** Returns a service's hosts in this node's plan. */
  siteOf: (service: string) => CheckedSite | undefined
  specOf: DeployAgent['specOf']
  /** Call this when the node is ready. */
  ready: () => void
  /** The bundles on this node's disk. */
  store: ArtifactStore
  describe: OrchestratorArtifacts['describe']
  keepSpares: BundleFolders['keepSpares']
  clearBuildCaches: NodeBuilds['clearCaches']
  mirror: BundleMirror
  /** Copies a bundle and its layers from other nodes into `store`, without unpacking it. The digest must come from the cluster's state. */
  fetchBundle: (digest: ArtifactDigest, signal: AbortSignal) => Promise<void>
}

/** Creates the deployment components. File stores are started here, because they must scan their directories before the first request. */
export async function createDeployments(
  stack: ComponentStack,
  needs: DeploymentsNeeds,
  { config: { stateDirectory, artifactStoreBytesMax }, log, program, projects, development }: NodeOptions,
): Promise<DeploymentComponents> {
  const { identity, vault, control, verifier, gossip: membership, engine, writes } = needs
  const { services, enforceRoutes, useAddress } = needs
  const { cluster } = identity
  const common = { clock, random, log, membership, calls: services }
  const options = { identity, softwareVersion: VERSION }

  const store = await stack.start(
    new ArtifactStore(
      {
        files,
        clock,
        log,
        projects: projects.known,
        freeBytes: async () => (await diskFacts(join(stateDirectory, 'artifacts'))).freeBytes,
      },
      { directory: join(stateDirectory, 'artifacts'), bytesMax: artifactStoreBytesMax },
    ),
  )
  const folders = await stack.start(
    new BundleFolders(
      { files, verifier, log },
      { directory: join(stateDirectory, 'bundles'), cluster, threadUrl: folderThreadUrl() },
    ),
  )
  const releaseFolders = await stack.start(
    new BundleFolders({ files, verifier, log }, { directory: releasesDirectory(stateDirectory), cluster }),
  )
  const exchange = createArtifactExchange(
    {
      ...common,
      store,
      get sign() {
        const repository = control.coordinator?.artifacts
        return repository && ((digest: ArtifactDigest) => repository.sign(digest))
      },
      get holdersOf() {
        return control.plane?.deployments.holdersOf
      },
    },
    options,
  )
  const tool = buildTool()
  const installerNeeds = {
    store,
    buildTool: tool.command,
    fetcher: new ArtifactFetcher({ store, verifier, clock, random, log }, { cluster }),
    sourcesOf: (digest: ArtifactDigest) => exchange.sourcesOf(digest),
    signatureOf: (digest: ArtifactDigest, signal: AbortSignal) => exchange.signatureOf(digest, signal),
    log,
  }
  const early = new EarlyInstalls(
    {
      clock,
      files,
      log,
      fetcher: installerNeeds.fetcher,
      tool: tool.command,
      earlierOf: (service) => newestFolderOf({ store, folders }, service),
      ownsStore: () => identity.role === 'worker',
    },
    folders.directory,
  )
  const artifacts = createArtifactInstaller(
    { ...installerNeeds, folders, early, isVouchedFor: (digest): boolean => agent.vouchesFor(digest) },
    {
      get ownsStore() {
        return identity.role === 'worker'
      },
    },
  )
  const programs = createArtifactInstaller({ ...installerNeeds, folders: releaseFolders }, { ownsStore: false })
  await recordSharedHomes(stateDirectory)
  const data = createServiceData(
    { files, engineFiles: engine && engineFiles(engine) },
    { directoryOf: (service) => dataDirectoryOf(stateDirectory, service), root: servicesStateOf(stateDirectory) },
  )
  const recovery = createRecovery({ store: vault.store, clock, log: silentLogger })
  if (identity.role === 'coordinator') await stack.start(recovery)
  const builds = new NodeBuilds({
    ...common,
    log: log.child('DeployAgent'),
    host: services.host,
    engine: engine && new EngineBuilds(clock, engine, engine.installation),
    store,
    tool,
    stateDirectory,
    fetchBundle: (digest, signal) => fetchBundle(digest, signal),
    install: async (build, signal) => (folders.has(build.digest) ? undefined : early.begin(build, signal)),
    disk: diskFacts,
    bootId: await bootId(),
    memoryBytes: Math.min(totalmem(), process.constrainedMemory() || Infinity),
  })
  const loading = new Set<ArtifactDigest>()
  const fromSource = development && inSourceFolder.bind(undefined, development)
  const agent = new DeployAgent(
    {
      ...common,
      features: agentFeatures({ stateDirectory, buildMethods: builds.methods, enforceRoutes, useAddress, fromSource }),
      removeBuildCaches: (project) => builds.removeCaches(project),
      store: vault.store,
      host: services.host,
      messaging: services,
      artifacts: {
        has: (digest) => artifacts.has(digest),
        // Loading a large image takes minutes, which must count as part of the download and not towards the rollout's deadline.
        async ensure(digest, signal, onProgress) {
          const artifact = await artifacts.ensure(digest, signal, onProgress)
          if (artifact.image)
            await engine?.images.ensure(artifact.image, signal).catch((error: unknown) => {
              throw imageFailure(error)
            })
          return artifact
        },
        async keepOnly(required) {
          await artifacts.keepOnly(() => (loading.size === 0 ? required() : loading.union(required())))
          await engine?.keepOnly(required)
        },
      },
      verifier,
      data,
      engine,
      writes,
      uptimeMs: () => uptime() * 1_000,
      recoveryNumber: () => recovery.number,
      installation: () => installationId({ files, random }, installationFileOf(stateDirectory)),
    },
    options,
  )
  const isPlanned = (digest: ArtifactDigest): boolean =>
    agent
      .plan()
      ?.assignments.flatMap(deploymentsIn)
      .some(({ artifact }) => artifact === digest) ?? false
  const describe = contractReader({ artifacts, folders, host: services.host, isPlanned, loading })
  const upgradeAgent = new UpgradeAgent(
    {
      ...common,
      control: program,
      programs,
      store: vault.store,
      services: () => ({ states: services.host.states(), assignments: agent.plan()?.assignments ?? [] }),
    },
    options,
  )
  const fetchBundle: DeploymentComponents['fetchBundle'] = async (digest, signal) => {
    const { fetcher } = installerNeeds
    // Coordinators come first, because a new bundle is on no worker yet.
    const sources = () => exchange.sourcesOf(digest).toReversed()
    const facts =
      store.get(digest) ??
      (await fetcher.fetch(await exchange.signatureOf(digest, signal), sources(), { signal, trustedDigest: digest }))
    await fetcher.fetchLayers(layersOf(facts), sources, { signal })
  }
  const mirror = new BundleMirror({
    clock,
    log,
    store,
    fetchBundle,
    isLeading: () => control.term !== undefined,
    namedBundles: () => control.serving?.deployments.bundles(),
  })
  // Only the leader knows the services of other nodes.
  projects.readFrom(
    () =>
      control.plane?.deployments.admin.projects.owners() ??
      (agent.plan()?.assignments ?? []).map(({ deployment }) => [deployment.service, deployment.project] as const),
    () => control.authority?.people.admin.projectsByMember() ?? new Map(),
  )
  return {
    definitions: [agent.service, upgradeAgent.service, exchange.service],
    components: [agent, builds, upgradeAgent, mirror],
    permits: () => agent.plan()?.permits ?? [],
    handOver: () => agent.handOver(),
    routesOf: (service) => agent.routesOf(service),
    siteOf(service) {
      const { sites, assignments } = agent.plan() ?? {}
      const site = sites?.find((each) => each.service === service)
      const { check, generation } = assignments?.find((each) => each.service === service)?.deployment ?? {}
      return site && { ...site, check, generation }
    },
    specOf: (service, signal) => agent.specOf(service, signal),
    ready: () => upgradeAgent.ready(),
    store,
    describe,
    keepSpares: (isNeeded) => folders.keepSpares(isNeeded),
    clearBuildCaches: () => builds.clearCaches(),
    mirror,
    fetchBundle,
  }
}

interface ContractReaderNeeds {
  artifacts: ArtifactInstaller
  folders: BundleFolders
  host: ServiceHost
  /** Whether the node's plan includes the bundle. */
  isPlanned: (digest: ArtifactDigest) => boolean
  /** The bundles that are being read. No plan has them yet, so another deploy's cleanup would remove their folders. */
  loading: Set<ArtifactDigest>
}

/**
 * Returns a function that loads bundles, one at a time, to read their contracts (method schemas). If a bundle was unpacked only for this
 * purpose, the unpacked files are removed afterwards.
 */
function contractReader({
  artifacts,
  folders,
  host,
  isPlanned,
  loading,
}: ContractReaderNeeds): OrchestratorArtifacts['describe'] {
  const turns = new SerialQueue()
  const read: OrchestratorArtifacts['describe'] = async ({ digest, service, version }, config) => {
    const wasHere = artifacts.has(digest)
    loading.add(digest)
    try {
      const { folder, manifest, kind } = await artifacts.ensure(digest, AbortSignal.timeout(UNPACK_MS_MAX))
      const permissions = { net: false, childProcess: false, read: [], write: [] }
      const name = { name: service, version, folder, kind, manifest }
      const settings = { config: { ...manifest.config, ...config }, secrets: {} }
      return await host.describe({ ...name, instances: 1, permissions, ...settings })
    } finally {
      loading.delete(digest)
      if (!wasHere && !isPlanned(digest)) await folders.remove(digest)
    }
  }
  return (facts, config) => turns.run(() => read(facts, config))
}

/** Time limit for unpacking a bundle that is already on this disk. */
const UNPACK_MS_MAX = 30_000
