import { z } from 'zod'
import { DeployError } from '../../base/errors.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { GARAGE_LABEL } from '../../base/services/buckets.ts'
import { DATABASE_COPIES, fileObstacleToCopies } from '../../base/services/databases.ts'
import { clusterObstacle, singleCopyReason } from '../../databases/coordinator/auto-copies.ts'
import { canHaveCopies, settingsObstacle } from '../../databases/engines/possible-copies.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import type { ProjectRequest, RequestedService } from '../../deploy/contract/project.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { LimitChecks } from '../../deploy/coordinator/limits/limit-checks.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import { plansOf } from '../../deploy/coordinator/projects/project-services.ts'
import type { ProjectStore } from '../../deploy/coordinator/projects/project-store.ts'
import { requestFor } from '../../deploy/coordinator/projects/rollback-request.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import type { ProjectScopes } from '../../deploy/coordinator/scopes/project-scopes.ts'
import { deploymentOf, type PlanNode } from '../../deploy/plan/index.ts'
import type { Manifest } from '../../service/index.ts'
import type { CopyGrowth } from '../contract/data-safety.ts'

/** The keys of a service's last deploy that decide on its protection. */
const DEFINITION = z.object({
  database: z.unknown().optional(),
  bucket: z.unknown().optional(),
  copies: z.unknown().optional(),
  settings: z.record(z.string(), z.union([z.string(), z.number(), z.boolean()])).optional(),
  container: z.unknown().optional(),
  backup: z.unknown().optional(),
  volumes: z.union([z.string(), z.array(z.string())]).optional(),
  ports: z.record(z.string(), z.unknown()).optional(),
})

export interface FileProtectionNeeds {
  state: Pick<DesiredState, 'plan' | 'plans'>
  records: Pick<ProjectStore, 'get' | 'revisions'>
  reconciler: Pick<Reconciler, 'planNodes'>
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  limitChecks: Pick<LimitChecks, 'wouldFit'>
  scopes: Pick<ProjectScopes, 'ruleScopeOf'>
  /** Returns the size of a service's last full backup. */
  dataBytesOf: (service: string) => number | undefined
  /** Stores a duplicate of a bundle with another manifest. @returns its digest */
  repack: (bundle: string, change: (manifest: Manifest) => Manifest) => Promise<string>
}

/** Reads which protection the file of a project has asked for, and adds the copies that its next deploy would add. */
export class FileProtection implements CopyGrowth {
  readonly #needs: FileProtectionNeeds

  constructor(needs: FileProtectionNeeds) {
    this.#needs = needs
  }

  declinesBackups(service: string): boolean {
    const plan = this.#needs.state.plan(service)
    if (!plan) return false

    const deployment = deploymentOf(plan)
    const { withoutBackups = [] } = deployment.project === undefined ? {} : this.#needs.records.get(deployment.project)
    return withoutBackups.includes(service) || this.#definitionOf(deployment).backup === false
  }

  /** False also if that is unknown: a project's definitions are stored when its deploy ends, and a Compose file has none. */
  allowsBackups(service: string): boolean {
    const plan = this.#needs.state.plan(service)
    if (!plan) return false

    const { project } = deploymentOf(plan)
    if (project === undefined) return true

    const { definitions = [] } = this.#needs.records.get(project)
    return definitions.some((each) => each.service === service) && !this.declinesBackups(service)
  }

  /** See `SafetyFacts.growthOf`. */
  growthOf(service: string, nodes: readonly PlanNode[]): { obstacle: string | undefined } | undefined {
    const plan = this.#needs.state.plan(service)
    const deployment = plan && deploymentOf(plan)
    if (!deployment || !this.#awaitsCopies(deployment)) return undefined

    if (nodes.length < DATABASE_COPIES) return { obstacle: `the cluster has fewer than ${DATABASE_COPIES} nodes` }
    if (deployment.isStopped) return { obstacle: 'it is stopped' }
    if (plan.rollout.state === 'running') return { obstacle: 'it is being changed' }
    return { obstacle: this.#clusterObstacle(deployment, nodes) }
  }

  async requestFor(project: string, rights: ProjectRequest['rights']): Promise<ProjectRequest> {
    const { records, reconciler, repack } = this.#needs
    const nodes = reconciler.planNodes()
    const growing = this.#deploymentsOf(project).filter(({ service }) => {
      const growth = this.growthOf(service, nodes)
      return growth !== undefined && growth.obstacle === undefined
    })
    if (growing.length === 0) {
      const message = `${project} has no database or bucket that can get more copies now. See: p2p data check ${project}`
      throw new DeployError('P2P_DEPLOY_REFUSED', message, { project })
    }

    // The request repeats each service's settings, so a change in between would be lost.
    const afterRevision = records.revisions(project)[0]?.number
    const services: RequestedService[] = []
    for (const deployment of growing) {
      const artifact = await repack(deployment.artifact, withCopies)
      services.push({ service: deployment.service, request: { ...requestFor(deployment), artifact } })
    }
    return { kind: 'service', project, rights, services, afterRevision, reason: 'added copies' }
  }

  /** Whether it has one copy, and its file lets the cluster add more. */
  #awaitsCopies(deployment: Deployment): boolean {
    const { database, bucket, project = '' } = deployment
    const server = database ?? bucket
    if (!server || server.copies || (database && !canHaveCopies(database))) return false

    // A project that was deployed through the API may have no definitions.
    const definition = this.#definitionOf(deployment)
    const isDefined = (definition.database ?? definition.bucket ?? definition.copies) !== undefined
    const { copies = 'auto', settings } = definition
    if (!isDefined || copies !== 'auto' || (database && settingsObstacle(database, settings))) return false

    // Before 3.20, only the name of an environment's project was stored.
    const { environment, production, isPreview } = this.#needs.scopes.ruleScopeOf(project)
    const name = environment ?? (production && project.slice(production.length + 1))
    return !isPreview && fileObstacleToCopies(definition, name) === undefined
  }

  #clusterObstacle(deployment: Deployment, nodes: readonly PlanNode[]): string | undefined {
    const { state, artifacts, limitChecks } = this.#needs
    const { service, project = '', database, placement, artifact } = deployment
    const services = this.#deploymentsOf(project).map((each) => {
      const hasCopies = (each.database ?? each.bucket)?.copies !== undefined || this.#awaitsCopies(each)
      return { ...each.reserve, service: each.service, count: hasCopies ? DATABASE_COPIES : each.count }
    })

    const fitsLimits = limitChecks.wouldFit(project, services)
    const cluster = { plans: state.plans(), nodes, fitsLimits, dataBytes: this.#needs.dataBytesOf(service) }
    const request = { service, labels: placement.labels, autoCopies: { services } }
    if (database) return singleCopyReason({ ...request, ...database }, cluster)

    const form = artifacts.get(artifact)?.manifest.container ? 'container' : 'program'
    return clusterObstacle({ ...request, form, installedLabel: GARAGE_LABEL }, cluster)
  }

  #deploymentsOf(project: string): Deployment[] {
    return plansOf(project, this.#needs.state.plans()).map((plan) => deploymentOf(plan))
  }

  #definitionOf({ project, service }: Deployment): z.infer<typeof DEFINITION> {
    const { definitions = [] } = project === undefined ? {} : this.#needs.records.get(project)
    const { definition = '' } = definitions.find((each) => each.service === service) ?? {}
    return DEFINITION.safeParse(tryParseJson(definition)).data ?? {}
  }
}

/** The keys keep the order of a deploy's, so that the next deploy finds nothing to change. */
function withCopies(manifest: Manifest): Manifest {
  const { managedDatabase: database, managedBucket: bucket } = manifest
  if (database) return { ...manifest, managedDatabase: { ...database, copies: DATABASE_COPIES } }

  const { access, ...rest } = bucket as NonNullable<typeof bucket>
  return { ...manifest, managedBucket: { access, copies: DATABASE_COPIES, ...rest } }
}
