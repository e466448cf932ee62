import {
  DATABASE_COPIES,
  DATABASE_KINDS,
  DATABASE_SECRETS,
  type DatabaseVersions,
  databaseTitle,
  SERVER_LABEL_PREFIX,
  serverLabel,
} from '../../base/services/databases.ts'
import { DeployError } from '../../base/errors.ts'
import { toCamelCase } from '../../base/json/field-names.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import { withDeadline } from '../../base/time.ts'
import type { ArtifactStore } from '../../bundles/index.ts'
import type { Manifest } from '../../service/index.ts'
import { DATABASE_FACTS, type DatabaseFacts, type DatabaseFormRequest } from '../contract/database-schemas.ts'
import type { Databases } from '../contract/database.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import { type OperationStatus, targetOf } from '../../deploy/contract/operation.ts'
import { settingsObstacle } from '../engines/possible-copies.ts'
import { databaseManifest } from '../engines/manifest.ts'
import { databaseUrl, serverOf } from '../engines/engines.ts'
import { withLibrary } from '../engines/library.ts'
import { deploymentOf, type PlanNode } from '../../deploy/plan/index.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { OperationRunner } from '../../deploy/coordinator/operations/operation-runner.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import type { StoredOrchestrator } from '../../deploy/coordinator/stored-orchestrator.ts'
import type { LimitChecks } from '../../deploy/coordinator/limits/limit-checks.ts'
import { singleCopyReason } from './auto-copies.ts'
import { ClusterActivities } from './cluster-activities.ts'
import { CollationWatch } from './collation-watch.ts'
import { callDatabase, callOnNode, runningWriter } from './database-calls.ts'
import { chooseForm } from './server-form.ts'
import { type RotationNeeds, rotationSteps } from './rotation.ts'
import { busyError } from '../../deploy/coordinator/operations/operation-text.ts'
import { RoleChanges } from './role-changes.ts'

/** A backup destination that does not respond must not prevent a switchover. */
const FLUSH_MS_MAX = 15_000

export interface ClusterDatabasesNeeds extends RotationNeeds {
  state: DesiredState
  artifacts: Pick<ArtifactStore, 'get'>
  reconciler: Reconciler
  orchestrator: StoredOrchestrator
  operations: OperationRunner
  limitChecks: Pick<LimitChecks, 'wouldFit'>
  /** Returns the size of a service's last full backup. */
  dataBytesOf: (service: string) => number | undefined
  /** Stores the rest of a database's log, if it has a continuous backup. */
  flushLog: (service: string, signal: AbortSignal) => Promise<void>
}

export class ClusterDatabases implements Databases {
  readonly activity: ClusterActivities
  readonly collations: Pick<CollationWatch, 'findings'>
  readonly #needs: ClusterDatabasesNeeds
  readonly #roles: RoleChanges
  /** Viewers who ask at the same time share one query. */
  readonly #queries = new Map<string, Promise<DatabaseFacts>>()

  constructor(needs: ClusterDatabasesNeeds) {
    this.#needs = needs
    this.#roles = new RoleChanges(needs)
    this.activity = new ClusterActivities(needs)
    this.collations = new CollationWatch({
      clock: needs.clock,
      deployed: () =>
        needs.state
          .plans()
          .flatMap((plan) => (deploymentOf(plan).database ? needs.orchestrator.get(plan.service) : [])),
      ask: (service, nodeId) => callOnNode(needs, nodeId, { service_name: service, call: 'collations' }),
    })
  }

  formOf(request: DatabaseFormRequest, project = ''): ReturnType<Databases['formOf']> {
    const { state, artifacts, reconciler, limitChecks } = this.#needs
    const { options, autoCopies } = request
    const chosen = chooseForm(this.#needs, request, {
      title: databaseTitle(request),
      label: serverLabel(request),
      otherVersions: (nodes) => installedMajors(request.kind, nodes),
    })
    if (!options) return chosen

    const plan = state.plan(request.service)
    const deployed = plan && artifacts.get(deploymentOf(plan).artifact)?.manifest
    const settings = { ...request, ...options, ...chosen }
    if (!autoCopies) return { ...chosen, manifest: databaseManifest(settings, deployed) }

    const fitsLimits = limitChecks.wouldFit(project, autoCopies.services)
    const dataBytes = this.#needs.dataBytesOf(request.service)
    const cluster = { plans: state.plans(), nodes: reconciler.planNodes(), fitsLimits, dataBytes }
    const reason = singleCopyReason({ ...request, ...chosen, autoCopies }, cluster)
    const values = Object.fromEntries(options.settings.map(({ name, value }) => [name, value]))
    const conflict = reason === undefined ? settingsObstacle(request, values) : undefined
    if (conflict !== undefined) {
      const message = `it has ${DATABASE_COPIES} copies, and ${conflict}. Remove that setting, or set "copies: 1"`
      throw new DeployError('P2P_DEPLOY_REFUSED', message, { service: request.service })
    }

    const copies = reason === undefined ? DATABASE_COPIES : undefined
    return { ...chosen, singleCopyReason: reason, manifest: databaseManifest({ ...settings, copies }, deployed) }
  }

  suggestedVersions(): DatabaseVersions {
    const labels = this.#needs.reconciler.planNodes().flatMap((node) => Object.keys(node.labels))
    const entries = DATABASE_KINDS.map((kind) => {
      const usual = serverOf(kind).image.usualVersion
      const prefix = `${SERVER_LABEL_PREFIX}${kind}:`
      const installed = labels
        .flatMap((label) => (label.startsWith(prefix) ? label.slice(prefix.length) : []))
        .filter((version) => version.split('.').length === usual.split('.').length)
        .map((version) => version.split('.').map(Number))
        .sort(([major = 0, minor = 0], [otherMajor = 0, otherMinor = 0]) => otherMajor - major || otherMinor - minor)
      const canRun = labels.includes(ENGINE_LABEL) || labels.includes(prefix + usual)
      return [kind, canRun ? usual : (installed[0]?.join('.') ?? usual)]
    })
    return Object.fromEntries(entries) as DatabaseVersions
  }

  facts(service: string): Promise<DatabaseFacts> {
    const query = this.#queries.get(service) ?? this.#query(service).finally(() => this.#queries.delete(service))
    this.#queries.set(service, query)
    return query
  }

  async #query(service: string): Promise<DatabaseFacts> {
    this.#known(service)
    const lines = (await callDatabase(this.#needs, service, 'facts')).matchAll(/^(\w+)=(.*)$/gm)
    const fields = [...lines].map(([, name, text = '']) => [
      name,
      name === 'version' ? text : name === 'is_empty' ? text === 'true' : Number(text),
    ])
    const { data } = DATABASE_FACTS.safeParse(Object.fromEntries(fields))
    if (data) return toCamelCase(data)
    throw new DeployError('P2P_DEPLOY_REFUSED', `${service} did not describe itself. See p2p logs ${service}`, {
      service,
    })
  }

  url(service: string, port: number): ReturnType<Databases['url']> {
    const { deployment, kind, name, port: portName } = this.#known(service)
    const valueOf = (local: string): string | undefined => {
      const secret = deployment.secrets[local] ?? ''
      const value = this.#needs.secrets.value(secret, deployment.secretVersions?.[secret] ?? 0)
      return value && encodeURIComponent(value)
    }
    const user = valueOf(DATABASE_SECRETS.user) ?? serverOf(kind).fixedUser ?? ''
    const password = valueOf(DATABASE_SECRETS.password) ?? ''
    return {
      url: databaseUrl(kind, { user, password, address: `127.0.0.1:${port}`, name }),
      target: `${service}:${portName}`,
    }
  }

  shellCommand(service: string, args: readonly string[], isAdmin: boolean): string[] {
    const line = `${isAdmin ? 'as_admin' : 'as_app'} shell "$@"`
    return ['sh', '-c', withLibrary(this.#known(service).manifest, line), 'sh', ...args]
  }

  reindexCommand(service: string): string[] {
    const known = this.#known(service)
    const { collations } = serverOf(known.kind)
    if (collations === undefined) {
      const message = `${service} needs no reindex, because the indexes of ${databaseTitle(known)} do not depend on the machine's collations`
      throw new DeployError('P2P_DEPLOY_INVALID', message, { service })
    }
    runningWriter(this.#needs, service)
    return ['sh', '-c', withLibrary(known.manifest, `${collations}as_admin reindex`)]
  }

  transferPlace(service: string): ReturnType<Databases['transferPlace']> {
    const isWithinServer = serverOf(this.#known(service).kind).staging !== undefined
    return { node: runningWriter(this.#needs, service), isWithinServer }
  }

  async rotate(service: string, by: string): Promise<OperationStatus> {
    const { operations, orchestrator } = this.#needs
    const target = targetOf(this.#known(service).deployment)
    return operations.enter(target, async () => {
      if (orchestrator.get(service).healthy === 0) {
        const message = `The password of ${service} was not changed, because it is not healthy. See p2p why ${service}`
        throw new DeployError('P2P_DEPLOY_REFUSED', message, { service })
      }
      const steps = rotationSteps(this.#known(service).deployment, (secret) => orchestrator.usersOf(secret))
      return operations.begin({ ...target, kind: 'rotate', by, steps })
    })
  }

  async switchover(service: string, to: NodeId | undefined): Promise<void> {
    const { clock, flushLog } = this.#needs
    this.#known(service)
    // The new primary continues the backup from the last stored part of the log. A recent clone lacks older parts.
    await withDeadline(clock, FLUSH_MS_MAX, { late }, (signal) => flushLog(service, signal)).catch(() => {})
    // A switchover would interrupt an import or a migration.
    const running = this.#needs.operations.workingOn(targetOf(this.#known(service).deployment))
    if (running) throw busyError(running)
    await this.#roles.switchover(service, to)
  }

  async failover(service: string, acceptsLoss: boolean): Promise<void> {
    this.#known(service)
    await this.#roles.failover(service, acceptsLoss)
  }

  async rebuild(service: string, nodeId: NodeId): Promise<void> {
    this.#known(service)
    await this.#roles.rebuild(service, nodeId)
  }

  #known(service: string): NonNullable<Manifest['managedDatabase']> & { deployment: Deployment; manifest: Manifest } {
    const { state, artifacts } = this.#needs
    const plan = state.plan(service)
    const deployment = plan && deploymentOf(plan)
    const manifest = deployment && artifacts.get(deployment.artifact)?.manifest
    if (deployment && manifest?.managedDatabase) return { ...manifest.managedDatabase, deployment, manifest }
    const names = state.plans().flatMap((each) => (deploymentOf(each).database ? each.service : []))
    const message = `${service} is not a service with the key "database". Databases: ${names.join(', ') || 'none'}`
    throw new DeployError(plan ? 'P2P_DEPLOY_INVALID' : 'P2P_DEPLOY_UNKNOWN_SERVICE', message, { service })
  }
}

function installedMajors(kind: string, nodes: readonly PlanNode[]): string[] {
  const prefix = `${SERVER_LABEL_PREFIX}${kind}:`
  const versions = nodes.flatMap((node) => Object.keys(node.labels).filter((label) => label.startsWith(prefix)))
  return [...new Set(versions.map((label) => `"${kind}:${Number.parseInt(label.slice(prefix.length), 10)}"`))]
}

function late(): Error {
  return new Error('the log was not stored in time')
}
