import type { WriteChunk } from '../../base/binary/bytes.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { ReplicaRoutes } from '../../base/services/uses.ts'
import type { BucketReport } from '../../buckets/contract/layout.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { ServiceData, StoredDirectory } from '../../data/index.ts'
import type { ReplicaReport } from '../../databases/contract/replication.ts'
import type { HostCommand, ServiceHost, ServiceSpec } from '../../runtime/index.ts'
import type { ServiceDefinition } from '../../service/index.ts'
import type { Assignment } from '../model.ts'
import type { AgentClientNeeds } from './agent-client.ts'
import type { AgentState } from './agent-state.ts'
import type { CurrentPlan } from './current-plan.ts'
import type { DataUsers } from './data-users.ts'
import type { SpecNeeds } from './deployment-spec.ts'

/** What features add to the deploy agent. `src/node/services/agent-features.ts` implements it. */
export interface AgentFeatures extends Pick<SpecNeeds, 'runnableManifest' | 'fromSource'> {
  /** Sums up what decides a replica's data and whether it runs. Returns undefined for other services. */
  replicaDuty(assignment: Assignment, nodeId: NodeId): string | undefined
  createReplicas(needs: ReplicasNeeds): AgentReplicas
  createBuckets(needs: ReplicasNeeds): AgentBuckets
  createTasks(needs: TasksNeeds): AgentTasks
}

export interface FeatureNeeds extends AgentClientNeeds {
  host: ServiceHost
  data: ServiceData
}

export interface ReplicasNeeds extends FeatureNeeds {
  nodeId: NodeId
  state: AgentState
  plan: CurrentPlan
  onChange(): void
  wake(service: string): void
}

/** Runs this node's primaries and standbys. */
export interface AgentReplicas {
  /** Is called as soon as a plan is stored, before it is acknowledged or reported. */
  applyPlan(): void
  /** Is called when the instances may have changed. */
  refresh(): void
  /** Prepares the data before a start. @returns undefined if the server must not run */
  prepare(spec: ServiceSpec, signal: AbortSignal): Promise<ServiceSpec | undefined>
  /** Returns the node's data, wrapped so that the replicas learn of every restore and import. */
  watchedData(): ServiceData
  /** Returns when set-aside data will be deleted, if that is certain. */
  expiresMs(unused: StoredDirectory): number | undefined
  report(service: string): ReplicaReport | undefined
  /** Returns undefined for a service that it does not run. */
  routesOf(service: string): ReplicaRoutes | undefined
  /** Moves the primaries to other nodes. Call this before the node shuts down. */
  handOver(): Promise<void>
  stop(): void
}

/** Runs this node's copies of buckets. */
export interface AgentBuckets extends Pick<AgentReplicas, 'applyPlan' | 'refresh' | 'prepare' | 'routesOf' | 'stop'> {
  /** Is called when the membership has changed. */
  peersChanged(): void
  report(service: string): BucketReport | undefined
}

export interface TasksNeeds extends FeatureNeeds {
  /** Returns a service as this node's plan has it. @throws {DeployError} if the plan lacks it */
  planned(service: string, signal: AbortSignal): Promise<{ isSelfContained: boolean; spec: ServiceSpec }>
  runCommand(service: string, command: HostCommand): ReturnType<ServiceHost['runCommand']>
  whileStopped: DataUsers['whileStopped']
  usersOf(directory: string): string[]
  isJobRunning(directory: string): boolean
  /** Runs work on the files of a data directory. Moves wait for it. @throws {DeployError} P2P_DEPLOY_BUSY */
  exclusively<T>(subject: { service: string; directory: string; is_live?: boolean }, work: () => Promise<T>): Promise<T>
}

/** The work that a node does on request, such as backups, builds and dumps. */
export interface AgentTasks {
  /** Methods of the built-in service `deploy_agent`. */
  methods: ServiceDefinition['methods']
  dumps: DatabaseDumps
  /** Is called before the agent reads its own state. */
  load(): Promise<void>
  stop(): Promise<void>
  bundlesInUse(): Iterable<ArtifactDigest>
}

export interface DatabaseDumps {
  export(service: string, database: string | undefined, output: WriteChunk, signal: AbortSignal): Promise<void>
  /** @throws {UnknownOutcome}, or any other error if nothing has changed */
  import(service: string, request: DumpImport): Promise<void>
}

export interface DumpImport {
  input: AsyncIterable<Uint8Array>
  /** Whether the user has agreed to replace existing data. */
  replaces: boolean
  say: (line: string) => void
  signal: AbortSignal
}
