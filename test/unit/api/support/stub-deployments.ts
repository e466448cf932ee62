import type { ProjectDeletions } from '../../../../src/deploy/contract/project-deletion.ts'
import type { RouteNeeds } from '../../../../src/api/http-needs.ts'
import { createHash } from 'node:crypto'
import { DeployError } from '../../../../src/base/errors.ts'
import { SecretMask } from '../../../../src/base/secrets/secret-mask.ts'
import type { Databases } from '../../../../src/databases/contract/database.ts'
import type { RollbackPreview } from '../../../../src/deploy/contract/rollback.ts'
import type {
  ArtifactUploads,
  StoredArtifact,
  UploadStatus,
} from '../../../../src/bundles/contract/artifact-uploads.ts'
import type {
  Deployment,
  DeployPlan,
  RolloutStatus,
  DeploymentStatus,
} from '../../../../src/deploy/contract/deployment.ts'
import type { DrainState, Orchestrator } from '../../../../src/deploy/contract/orchestrator.ts'
import type { Previews, PreviewStatus } from '../../../../src/pushes/contract/previews.ts'
import type { Projects } from '../../../../src/deploy/contract/project.ts'
import type { ClusterRecovery, RecoveryDifferences } from '../../../../src/deploy/contract/recovery.ts'
import type { SecretFacts, Secrets } from '../../../../src/deploy/contract/secrets.ts'

export const DIGEST = 'a1'.repeat(32)

export const DEPLOYMENT: Deployment = {
  service: 'shop',
  generation: 3,
  processGeneration: 3,
  artifact: DIGEST,
  version: '1.3.0',
  count: 2,
  placement: { labels: { rack_name: 'a' }, spreadBy: 'rack', perNodeMax: 1 },
  update: { kind: 'canary', nodes: 1, watchMs: 60_000, batch: 2 },
  healthyMs: 5_000,
  deadlineMs: 30_000,
  config: { pageSize: 10, deep_key: { innerKey: 1 } },
  secrets: { dbPassword: 'shop/db' },
  granted: { net: true, childProcess: false, read: ['/srv'], write: [] },
  dependsOn: [{ service: 'stock', healthy: true }],
  reserve: { memoryMb: 64, cpus: 0.5 },
  job: { kind: 'cron', schedule: '0 3 * * *', timeZone: 'Europe/Berlin', retries: 1 },
  isStopped: false,
  by: 'person:admin',
  atMs: 1_000,
  reason: 'first',
}

export const ROLLOUT: RolloutStatus = {
  service: 'shop',
  generation: 3,
  fromVersion: '1.2.0',
  toVersion: '1.3.0',
  state: 'running',
  reason: undefined,
  done: 1,
  wanted: 2,
  nodes: [
    { nodeId: 'worker-1', state: 'done' },
    { nodeId: 'worker-2', state: 'failed', reason: 'no disk' },
  ],
  startedAtMs: 1_000,
  endedAtMs: undefined,
}

export const PLAN: DeployPlan = {
  service: 'shop',
  fromVersion: '1.2.0',
  toVersion: '1.3.0',
  changes: [
    { path: 'version', from: '1.2.0', to: '1.3.0' },
    { path: 'config.page', from: undefined, to: '10' },
  ],
  nodes: [{ nodeId: 'worker-1', from: 1, to: 1, replaces: true }],
  incompatible: [{ method: 'shop/buy', what: 'vanishes', callers: ['cart'] }],
  refusals: [],
  warnings: ['it has one instance only'],
}

const STATUS: DeploymentStatus = {
  deployment: DEPLOYMENT,
  healthy: 1,
  running: 2,
  wanted: 2,
  instances: [
    {
      nodeId: 'worker-1',
      id: 'shop#1',
      version: '1.3.0',
      generation: 3,
      state: 'running',
      health: 'healthy',
      restarts: 0,
    },
  ],
  rollout: ROLLOUT,
  problems: ['worker-2 has no room'],
  job: { nextRunMs: 5_000, runs: [{ atMs: 1, nodeId: 'worker-1', state: 'failed', exit: '1' }] },
}

const COPY = {
  id: 'worker-1-3fa9c2d1',
  service: 'shop',
  node_id: 'worker-1',
  kind: 'replaced',
  path: '/state/services/shop/data-replaced',
  size_bytes: 2_048,
  modified_ms: 1_000,
} as const

/** An orchestrator with one service, shop. It records the calls it receives. */
export class StubDeployments implements Orchestrator {
  readonly done: unknown[] = []
  readonly unusedData: Orchestrator['unusedData'] = {
    list: async () => ({ copies: [COPY], silent_nodes: [{ node_id: 'worker-2', reason: 'Node worker-2 is offline' }] }),
    listFor: (name) => this.unusedData.list(name),
    listAll: async () => ({
      directories: ['shop', 'wiki'].map((directory) => ({
        directory,
        volumes: [],
        services: [directory],
        node_id: 'worker-2',
        state: 'in-use',
        size_bytes: null,
      })),
      silent_nodes: [{ node_id: 'worker-2', reason: 'Node worker-2 is offline' }],
    }),
    restore: async (...all) => void this.done.push(['restoreUnused', ...all]),
    delete: async (...all) => void this.done.push(['deleteUnused', ...all]),
  }
  readonly listeners = new Set<() => void>()
  readonly drained = new Map<string, DrainState>()
  status: DeploymentStatus = STATUS
  /** The statuses that `follow` yields before it finishes. */
  readonly followed: RolloutStatus[] = []
  /** Later statuses are held back until this resolves. */
  more: Promise<void> = Promise.resolve()

  list(services?: readonly string[]): DeploymentStatus[] {
    return (services?.includes(this.status.deployment.service) ?? true) ? [this.status] : []
  }

  wanted(): ReadonlyMap<string, number> {
    return new Map(this.list().map(({ deployment, wanted }) => [deployment.service, wanted]))
  }

  get(service: string): DeploymentStatus {
    if (service === 'shop') return this.status
    throw new DeployError('P2P_DEPLOY_UNKNOWN_SERVICE', `No service ${service} was deployed`)
  }

  variables(): Record<string, string> {
    return { LOG_LEVEL: 'debug', camelCase: 'kept' }
  }

  async plan(request: object): Promise<DeployPlan> {
    this.done.push(['plan', request])
    return PLAN
  }

  async deploy(request: object, by: string): Promise<RolloutStatus> {
    this.done.push(['deploy', request, by])
    return ROLLOUT
  }

  async scale(...all: unknown[]): Promise<RolloutStatus> {
    this.done.push(['scale', ...all])
    return ROLLOUT
  }

  async move(...all: unknown[]): Promise<DeploymentStatus> {
    this.done.push(['move', ...all])
    return this.status
  }

  async prepareCommand(...all: unknown[]): Promise<{ nodeId: string; release(): Promise<void> }> {
    this.done.push(['prepareCommand', ...all])
    return { nodeId: 'worker-1', release: async () => void this.done.push(['release']) }
  }

  async prepareImport(service: string, { node }: { node: string | undefined }) {
    return { ...(await this.prepareCommand(service, node)), signal: new AbortController().signal }
  }

  requireStableData(): void {}

  async previewRollback(service: string): Promise<RollbackPreview> {
    const lists = { changes: [], restored: [], notes: [], refusals: [] }
    return { service, current: { generation: 2, version: '1.0.0' }, summary: 'Roll back', fingerprint: 'f', ...lists }
  }

  async rollback(...all: unknown[]): Promise<RolloutStatus> {
    this.done.push(['rollback', ...all])
    return ROLLOUT
  }

  async start(...all: unknown[]): Promise<RolloutStatus> {
    this.done.push(['start', ...all])
    return ROLLOUT
  }

  async stop(...all: unknown[]): Promise<void> {
    this.done.push(['stop', ...all])
  }

  async restart(...all: unknown[]): Promise<RolloutStatus> {
    this.done.push(['restart', ...all])
    return ROLLOUT
  }

  async remove(...all: unknown[]): Promise<void> {
    this.done.push(['remove', ...all])
  }

  async drain(...all: unknown[]): Promise<void> {
    this.done.push(['drain', ...all])
  }

  async undrain(...all: unknown[]): Promise<void> {
    this.done.push(['undrain', ...all])
  }

  drains(): ReadonlyMap<string, DrainState> {
    return new Map(this.drained)
  }

  async history() {
    return [{ deployment: DEPLOYMENT, state: 'succeeded' as const, reason: undefined, endedAtMs: 2_000 }]
  }

  async *follow(_service: string, signal: AbortSignal): AsyncGenerator<RolloutStatus> {
    for (const status of this.followed) yield status
    const aborted = new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve(), { once: true }))
    await Promise.race([this.more, aborted])
  }

  onChange(listener: () => void): () => void {
    this.listeners.add(listener)
    return () => this.listeners.delete(listener)
  }

  change(): void {
    for (const listener of this.listeners) listener()
  }
}

const STORED: StoredArtifact = {
  digest: DIGEST,
  sizeBytes: 10,
  service: 'shop',
  version: '1.3.0',
  asks: ['net'],
  storedAtMs: 1,
}

/** In-memory uploads. The bundle with {@link DIGEST} exists from the start. */
export class StubUploads implements ArtifactUploads {
  readonly #parts = new Map<string, { sizeBytes: number; bytes: Buffer; artifact?: StoredArtifact }>()

  constructor() {
    this.#parts.set(DIGEST, { sizeBytes: 10, bytes: Buffer.alloc(10), artifact: STORED })
  }

  async list(): Promise<StoredArtifact[]> {
    return [STORED]
  }

  async findImages(): Promise<[]> {
    return []
  }

  async findBase(): Promise<undefined> {
    return undefined
  }

  findLayers(): [] {
    return []
  }

  async status(digest: string): Promise<UploadStatus | undefined> {
    const part = this.#parts.get(digest)
    return part && { digest, sizeBytes: part.sizeBytes, offset: part.bytes.length, ...pickArtifact(part) }
  }

  async begin({ digest, sizeBytes }: { digest: string; sizeBytes: number }): Promise<UploadStatus> {
    if (!this.#parts.has(digest)) this.#parts.set(digest, { sizeBytes, bytes: Buffer.alloc(0) })
    return (await this.status(digest)) as UploadStatus
  }

  async append(digest: string, offset: number, source: AsyncIterable<Uint8Array>): Promise<UploadStatus> {
    const part = this.#parts.get(digest)
    if (!part) throw new DeployError('P2P_ARTIFACT_UNKNOWN', 'No such upload')
    if (offset !== part.bytes.length) {
      throw new DeployError('P2P_ARTIFACT_OFFSET_MISMATCH', `The upload is at ${part.bytes.length}, not ${offset}`, {
        offset: part.bytes.length,
      })
    }
    for await (const chunk of source) {
      if (part.bytes.length + chunk.length > part.sizeBytes) {
        throw new DeployError('P2P_ARTIFACT_TOO_LARGE', `More than the announced ${part.sizeBytes} bytes`)
      }
      part.bytes = Buffer.concat([part.bytes, chunk])
    }
    return (await this.status(digest)) as UploadStatus
  }

  async commit(digest: string): Promise<UploadStatus> {
    const part = this.#parts.get(digest)
    if (!part) throw new DeployError('P2P_ARTIFACT_UNKNOWN', 'No such upload')
    if (createHash('sha256').update(part.bytes).digest('hex') !== digest) {
      this.#parts.delete(digest)
      throw new DeployError('P2P_ARTIFACT_DIGEST_MISMATCH', 'The bytes have another digest')
    }
    part.artifact = { ...STORED, digest, sizeBytes: part.sizeBytes }
    return (await this.status(digest)) as UploadStatus
  }
}

function pickArtifact(part: { artifact?: StoredArtifact }): { artifact?: StoredArtifact } {
  return part.artifact ? { artifact: part.artifact } : {}
}

export class StubSecrets implements Secrets {
  readonly maskOf = (services: readonly string[]): SecretMask =>
    new SecretMask(services.map((service) => `secret-of-${service}`))
  readonly values = new Map<string, string>([['shop/db', 'hunter2']])

  list(): SecretFacts[] {
    return [...this.values.keys()].map((name) => this.#facts(name, 'person:admin'))
  }

  async set(name: string, value: string, by: string): Promise<SecretFacts> {
    this.values.set(name, value)
    return this.#facts(name, by)
  }

  setAll(values: Parameters<Secrets['setAll']>[0], by: string): Promise<SecretFacts[]> {
    return Promise.all(values.map(({ name, value }) => this.set(name, value, by)))
  }

  async delete(name: string): Promise<void> {
    if (!this.values.delete(name)) throw new DeployError('P2P_DEPLOY_SECRET_UNKNOWN', `There is no secret ${name}`)
  }

  #facts(name: string, by: string): SecretFacts {
    return { name, version: 1, updatedAtMs: 1, by, usedBy: ['shop'] }
  }
}

/** A pending recovery that records how it was confirmed. */
export class StubRecovery implements ClusterRecovery {
  readonly done: unknown[] = []
  pendingSinceMs: number | undefined = 1_770_000_000_000

  async differences(): Promise<RecoveryDifferences> {
    const services = [{ service: 'shop', in_backup: null, on_nodes: { generation: 3, version: '1.3.0' } }]
    return { services, missing_secrets: ['shop/db'], silent_nodes: [{ node_id: 'worker-2', reason: 'it is busy' }] }
  }

  async confirm(...all: unknown[]): Promise<void> {
    this.done.push(all)
    this.pendingSinceMs = undefined
  }
}

const PROJECT = { name: 'shop', services: ['shop-web'], volumes: [], hosts: [] }

const REVISION = {
  number: 1,
  state: 'succeeded',
  isRunning: true,
  services: [],
  changedServices: [],
  by: 'ada',
  atMs: 0,
} as const
const OPERATION = {
  id: 1,
  kind: 'stop',
  scope: 'project',
  subject: 'shop',
  state: 'succeeded',
  by: 'ada',
  atMs: 0,
  steps: [],
} as const

export const stubDatabases: Databases = {
  suggestedVersions: () => ({}),
  formOf: () => ({ form: 'container' }),
  facts: async () => ({ version: '17.2', sizeBytes: 0, connections: 0, isEmpty: true }),
  url: () => ({ url: 'redis://127.0.0.1', target: 'db:redis' }),
  switchover: async () => {},
  failover: async () => {},
  rebuild: async () => {},
  shellCommand: () => ['psql'],
  reindexCommand: () => ['psql'],
  activity: {
    supports: () => true,
    read: async () => ({
      version: '17.5',
      database: 'app',
      connections: { used: 0, allowed: 97, holders: [] },
      sessions: [],
      locks: [],
    }),
    writes: async () => ({ epoch: '', schema: '', hasStatements: false, counters: [] }),
    endSession: async () => true,
  },
  transferPlace: () => ({ node: 'worker-1', isWithinServer: true }),
  rotate: async () => OPERATION,
}

const PREVIEW: PreviewStatus = {
  project: 'shop',
  name: 'cart',
  runsAs: 'shop-preview-cart',
  state: 'ready',
  hosts: ['cart.shop.example'],
  by: 'person:ada',
  deployedAtMs: 1,
  expiresAtMs: 2,
}

export const stubPreviews: Previews = {
  rehearsals: {
    attend: () => ({ hosts: [], [Symbol.dispose]: () => {} }),
    examine: async () => ({ outsideVolumes: [] }),
    restart: async () => OPERATION,
  },
  settings: () => [],
  allow: async () => {},
  disallow: async () => {},
  list: () => [PREVIEW],
  isOfAgent: () => false,
  reserve: async () => PREVIEW,
  remove: async () => ({ ...PREVIEW, state: 'removing' }),
  confine: (request) => request,
}

const LIMITS = {
  project: 'shop',
  limits: {},
  use: { memoryMb: 0, cpus: 0, instances: 0 },
  services: [],
  over: [],
  notes: [],
}

const ACCESS = {
  project: 'shop',
  isConfined: false,
  isInherited: false,
  grants: [],
  outsideCalls: [],
  subscriptions: [],
  hasOutsideSubscribers: false,
}

export const stubProjects: Projects = {
  access: { status: () => ACCESS, change: async () => ACCESS },
  limits: { has: () => true, status: async () => LIMITS, change: async () => LIMITS, excesses: () => [] },
  variables: { list: () => ({ variables: [], forPreviews: [] }), change: async () => ({ changed: [], warnings: [] }) },
  list: () => [PROJECT],
  get: () => PROJECT,
  owners: () => new Map(),
  servicesOf: () => PROJECT.services,
  definitions: () => [],
  rehearsalStart: () => ({}),
  stickyHosts: () => [],
  strippingHosts: () => [],
  builds: () => [],
  sources: () => [],
  plan: async ({ project }) => ({ project, services: [], unlisted: [], warnings: [], refusals: [] }),
  deploy: async () => PROJECT,
  revisions: () => [REVISION],
  undoRequest: (choice) => ({ ...stubProjects.rollbackRequest(choice), undoes: choice.revision }),
  sourceOf: () => undefined,
  updateRequest: (choice) => ({ ...choice, kind: 'update', services: [] }),
  releaseCommandRequest: (choice) => ({ ...choice, kind: 'release', services: [] }),
  compareHost: () => [],
  rollbackRequest: (choice) => ({ ...choice, services: [], rollback: { to: 1, ownSecrets: [], services: {} } }),
  trials: { revisions: () => [], record: async () => {}, recordSiteFailure: async () => {} },
  control: async () => OPERATION,
  move: async () => OPERATION,
  remove: async () => OPERATION,
}

const DELETION = { project: 'shop', data: [], deleted: [], warnings: [], problems: [] }

export const stubDeletions: ProjectDeletions = {
  hasRecord: () => false,
  plan: async () => DELETION,
  delete: async () => DELETION,
  deletedAtMs: () => undefined,
  whySecretIsNeeded: () => undefined,
}

export function stubOperations(
  deployments: Pick<Orchestrator, 'drain' | 'undrain'>,
): NonNullable<RouteNeeds['operations']> {
  return {
    list: () => [OPERATION],
    get: () => OPERATION,
    ended: async () => OPERATION,
    cancel: async () => OPERATION,
    moveProblem: async () => undefined,
    routeAfter: async () => OPERATION,
    restorePoints: () => [],
    planRepair: () => ({ directories: [], lost_backups: [] }),
    planRestore: () => ({ backups: {}, services: [], consequences: [], summary: '', warnings: [] }),
    restore: async () => OPERATION,
    previewKeep: async () => ({ notes: [], warnings: [] }),
    keepData: async () => OPERATION,
    importVolume: async () => OPERATION,
    upgradeData: async () => OPERATION,
    restoreDirectory: async () => ({
      id: '1',
      kind: 'restore',
      state: 'running',
      phase: 'waiting',
      bytes: 0,
      notes: [],
    }),
    drain: (nodeId, by) => deployments.drain(nodeId, by).then(() => OPERATION),
    undrain: (nodeId, by) => deployments.undrain(nodeId, by),
  }
}
