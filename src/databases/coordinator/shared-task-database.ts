import type { NodeId } from '../../base/cluster/identity.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import {
  DATABASE_COPIES,
  DATABASE_LOGINS,
  DATABASE_SECRETS,
  databaseTitle,
  SHARED_TASK_DATABASE as SERVICE,
  SHARED_TASK_SECRETS,
  serverLabel,
} from '../../base/services/databases.ts'
import { parseUse, usesMethods } from '../../base/services/uses.ts'
import { type Clock, MINUTE_MS, type Timer } from '../../base/time.ts'
import type { ArtifactStore } from '../../bundles/index.ts'
import { UNVERSIONED } from '../../bundles/contract/artifact.ts'
import type { Deployment, DeployRequest } from '../../deploy/contract/deployment.ts'
import { databaseOfData } from '../../deploy/coordinator/data-directories.ts'
import type { DeploymentChange, DeploymentFeature } from '../../deploy/coordinator/deployment-features.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { StepContext } from '../../deploy/coordinator/operations/operation.ts'
import { randomSecret } from '../../deploy/coordinator/projects/generated-secrets.ts'
import type { ProjectStore } from '../../deploy/coordinator/projects/project-store.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import type { ClusterMessagingStore } from '../../deploy/coordinator/scopes/cluster-messaging.ts'
import type { ProjectScopes } from '../../deploy/coordinator/scopes/project-scopes.ts'
import type { TaskPlaces } from '../../deploy/coordinator/scopes/task-places.ts'
import type { SecretStore } from '../../deploy/secrets/secret-store.ts'
import type { Manifest } from '../../service/index.ts'
import { serverOf } from '../engines/engines.ts'
import { DATABASE_START_MS, databaseManifest } from '../engines/manifest.ts'
import { singleCopyReason } from './auto-copies.ts'

const KIND = 'postgres'
const ACTOR = 'the cluster'
const PASSWORD_CHARACTERS = 40
const PERMISSIONS = { net: true, childProcess: false, read: [], write: [] }
const REVIEW_MS = 5_000
/** Delay before the database is created again, after a failure or a removal. */
const RETRY_MS = MINUTE_MS
/** Deploys wait for the database until this long after its creation began. */
const WAIT_MS_MAX = MINUTE_MS

export interface SharedTaskDatabaseNeeds {
  clock: Clock
  random: Random
  log: Logger
  state: DesiredState
  records: ProjectStore
  secrets: SecretStore
  messaging: ClusterMessagingStore
  places: TaskPlaces
  scopes: Pick<ProjectScopes, 'canQueueTasks' | 'hasOwnCode'>
  artifacts: Pick<ArtifactStore, 'get'>
  reconciler: Pick<Reconciler, 'planNodes' | 'hasHeardFromNodes' | 'inTurn'>
  /** Returns the nodes without which there would be no leader. Omitted for a single coordinator. */
  neededForControl?: (() => NodeId[]) | undefined
  /** Stores a bundle that has only a manifest. @returns its digest */
  packManifest?: ((manifest: Manifest) => Promise<string>) | undefined
  /** Resolves once the rollout has begun. */
  deploy(request: DeployRequest, by: string): Promise<unknown>
}

/** The version of PostgreSQL that the database would get, or why the cluster cannot run it, as a clause. */
type Prospect = { version: string } | { obstacle: string }

/**
 * Creates the cluster's own PostgreSQL once a service needs it for its tasks. It is an ordinary database with copies, so failover, backups and
 * repairs need nothing from here. It runs as the installed server, because the leader pulls no images.
 */
export class SharedTaskDatabase {
  /** Keeps users' deploys away from the database, and announces it in the plan of a service outside projects. */
  readonly feature: DeploymentFeature = {
    check: (change) => ({
      refusals: this.#refusals(change).map((message) => ({ code: 'P2P_DEPLOY_REFUSED', message })),
    }),
    notes: ({ deployment }) => (deployment.project === undefined && this.#canQueue(deployment) ? this.notes() : []),
  }

  readonly #needs: SharedTaskDatabaseNeeds
  #bundle: string | undefined
  #creating: Promise<void> | undefined
  #failure: string | undefined
  #notBeforeMs = 0
  #timer: Timer | undefined

  constructor(needs: SharedTaskDatabaseNeeds) {
    this.#needs = needs
  }

  start(): void {
    const { clock, neededForControl } = this.#needs
    if (neededForControl) this.#timer = clock.every(REVIEW_MS, () => this.#review(), { coalesce: true })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    await this.#creating
  }

  /** Says why the cluster's database takes no tasks, as a clause. Returns undefined if it does. */
  obstacle(): string | undefined {
    const { state, messaging, places } = this.#needs
    const plan = state.plan(SERVICE)
    if (plan && places.isShared(SERVICE)) {
      if (messaging.get().sharedDatabase === 'ready') return undefined
      return `${SERVICE} ${plan.rollout.state === 'running' ? 'is still starting' : 'is not ready'}. See: p2p why ${SERVICE}`
    }

    const prospect = this.#prospect()
    if ('obstacle' in prospect) return prospect.obstacle
    return this.#failure ?? `${SERVICE} has yet to be created`
  }

  /** Whether the database is starting, or can be created now. */
  isExpected(): boolean {
    const { state, places } = this.#needs
    const plan = state.plan(SERVICE)
    if (plan) return places.isShared(SERVICE) && plan.rollout.state !== 'failed'
    return this.#failure === undefined && 'version' in this.#prospect()
  }

  /** Says that a deploy which needs the database will create it. */
  notes(): string[] {
    const prospect = this.#needs.state.plan(SERVICE) ? undefined : this.#prospect()
    if (!prospect || 'obstacle' in prospect) return []

    const title = databaseTitle({ kind: KIND, ...prospect })
    return [
      `The cluster starts ${SERVICE}, a ${title} with ${DATABASE_COPIES} copies, so that tasks and events survive the loss of a machine`,
    ]
  }

  /** Creates the database if a service that is about to start needs it, and waits for a while. The deploy goes on whatever happens. */
  async beforeRollout(
    request: DeployRequest,
    context: Pick<StepContext, 'until' | 'waitFor' | 'report'>,
  ): Promise<void> {
    const { state, places } = this.#needs
    const current = state.deployment(request.service)
    const uses = Object.fromEntries(Object.entries(request.uses ?? {}).map(([name, target]) => [name, target ?? '']))
    const next = { artifact: request.artifact ?? current?.artifact ?? '', uses }
    if (request.rollback || request.preview || !this.#canQueue(next)) return
    if (!places.wantsSharedDatabase(request.project ?? current?.project)) return

    this.#createIfPossible()
    if (!this.#creating && !this.#isAwaited()) return

    context.report(`Waiting for ${SERVICE}, the cluster's database for tasks`)
    if (this.#creating) await context.waitFor(this.#creating)
    await context.until(() => !this.#isAwaited())
  }

  #isAwaited(): boolean {
    const { clock, state, messaging } = this.#needs
    const plan = state.plan(SERVICE)
    if (!plan || plan.rollout.state === 'failed' || messaging.get().sharedDatabase !== 'starting') return false
    return Math.abs(clock.wallMs() - (state.deployment(SERVICE)?.atMs ?? 0)) < WAIT_MS_MAX
  }

  #canQueue(deployment: Pick<Deployment, 'artifact' | 'uses'>): boolean {
    const { artifacts, scopes } = this.#needs
    return (
      usesMethods(deployment) || (artifacts.get(deployment.artifact) !== undefined && scopes.hasOwnCode(deployment))
    )
  }

  #review(): void {
    const { clock, state, records, places, scopes, reconciler } = this.#needs
    if (state.plan(SERVICE)) this.#notBeforeMs = clock.nowMs() + RETRY_MS
    if (state.plan(SERVICE) || !reconciler.hasHeardFromNodes()) return

    const projects = [undefined, ...records.all().map(({ name }) => name)]
    if (projects.some((each) => scopes.canQueueTasks(each) && places.wantsSharedDatabase(each)))
      this.#createIfPossible()
  }

  #createIfPossible(): void {
    const { clock, state, log } = this.#needs
    if (this.#creating || state.plan(SERVICE) || clock.nowMs() < this.#notBeforeMs) return

    const prospect = this.#prospect()
    if ('obstacle' in prospect) return

    this.#failure = undefined
    this.#creating = this.#create(prospect.version)
      .catch((error: unknown) => {
        this.#failure = `${SERVICE} could not be created: ${messageOf(error)}`
        this.#notBeforeMs = clock.nowMs() + RETRY_MS
        log.warning("Failed to create the cluster's database for tasks; will retry", { reason: messageOf(error) })
      })
      .finally(() => (this.#creating = undefined))
  }

  /** The next leader can repeat this from the start. */
  async #create(version: string): Promise<void> {
    const { random, secrets, messaging, reconciler, packManifest, log } = this.#needs
    const roles = Object.keys(DATABASE_SECRETS) as (keyof typeof DATABASE_SECRETS)[]
    await reconciler.inTurn(async () => {
      // The data of a removed database still needs its passwords.
      const missing = roles.filter((role) => secrets.version(SHARED_TASK_SECRETS[role]) === undefined)
      const values = missing.map((role) => ({
        name: SHARED_TASK_SECRETS[role],
        value: role === 'user' ? DATABASE_LOGINS[0] : randomSecret(random, PASSWORD_CHARACTERS),
      }))
      await secrets.setAll(values, ACTOR)
      await messaging.update(() => ({ sharedDatabase: 'starting' }))
    })

    this.#bundle = await packManifest?.(manifestOf(version))
    const request: DeployRequest = {
      service: SERVICE,
      artifact: this.#bundle,
      secrets: Object.fromEntries(roles.map((role) => [DATABASE_SECRETS[role], SHARED_TASK_SECRETS[role]])),
      granted: PERMISSIONS,
      healthyMs: 1_000,
      deadlineMs: DATABASE_START_MS,
      reason: 'stores the tasks of services that have no PostgreSQL with copies',
    }
    await this.#needs.deploy(request, ACTOR)
    log.info("Creating the cluster's database for tasks", { service: SERVICE, version })
  }

  #prospect(): Prospect {
    const { state, places, reconciler, neededForControl, packManifest } = this.#needs
    if (!packManifest || neededForControl?.().length !== 0)
      return { obstacle: 'a failover needs three coordinators that are online' }
    if (!places.isClusterUpgraded()) return { obstacle: 'some nodes run an earlier release. Run: p2p upgrade' }
    if (!places.isShared(SERVICE) && state.plan(SERVICE)) return { obstacle: `another service is named ${SERVICE}` }

    const nodes = reconciler.planNodes()
    const cluster = { plans: state.plans(), nodes, fitsLimits: true }
    const request = { service: SERVICE, kind: KIND, form: 'program', labels: {}, autoCopies: { services: [] } } as const
    const prospects = this.#candidateVersions().map((version): Prospect => {
      const reason = singleCopyReason({ ...request, version }, cluster)
      return reason === undefined ? { version } : { obstacle: `${SERVICE} would have one copy: ${reason}` }
    })

    const fix = 'Install it and restart those nodes, or run this again: p2p setup'
    const missing = { obstacle: `fewer than ${DATABASE_COPIES} nodes have the same version of PostgreSQL. ${fix}` }
    return prospects.find((each) => 'version' in each) ?? prospects[0] ?? missing
  }

  /** Returns the version of the data that a removal has left, or else the major versions that enough nodes have, newest first. */
  #candidateVersions(): string[] {
    const { state, reconciler } = this.#needs
    const left = databaseOfData(SERVICE, { plan: undefined, directories: state.directories() })
    if (left) return [left.version]

    const prefix = serverLabel({ kind: KIND, version: '' })
    const labels = reconciler.planNodes().flatMap((node) => Object.keys(node.labels))
    const versions = labels.flatMap((label) => (label.startsWith(prefix) ? label.slice(prefix.length) : []))
    return [...new Set(versions)]
      .filter((version) => !version.includes('.'))
      .filter((version) => versions.filter((each) => each === version).length >= DATABASE_COPIES)
      .sort((a, b) => Number(b) - Number(a))
  }

  #refusals({ deployment, plan }: DeploymentChange): string[] {
    const { state, places } = this.#needs
    const isReserved = places.isShared(SERVICE) || !state.plan(SERVICE)
    const what = `${SERVICE} is the cluster's database for tasks`
    if (!isReserved) return []

    if (deployment.service === SERVICE) {
      const ownBundle = plan ? state.deployment(SERVICE)?.artifact : this.#bundle
      const isOwn = deployment.project === undefined && deployment.artifact === ownBundle
      return isOwn ? [] : [`${what}. Choose another name`]
    }

    const used = Object.values(deployment.uses ?? {}).map((target) => parseUse(target).service)
    const needed = [...used, ...deployment.dependsOn.map(({ service }) => service)]
    return needed.includes(SERVICE) ? [`${what}, which no service may use. Add a database to the project`] : []
  }
}

function manifestOf(version: string): Manifest {
  const { database, url } = serverOf(KIND)
  const server = databaseManifest({
    kind: KIND,
    version,
    form: 'program',
    name: database.usual,
    portName: url.portName,
    isAdopted: false,
    hasOwnImage: false,
    memoryMb: 0,
    copies: DATABASE_COPIES,
    settings: [],
  })
  const description = "The cluster's database for tasks"
  return { name: SERVICE, version: UNVERSIONED, kind: 'exec', description, ...server, permissions: PERMISSIONS }
}
