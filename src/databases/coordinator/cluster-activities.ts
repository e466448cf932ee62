import { DeployError, messageOf } from '../../base/errors.ts'
import { toCamelCase } from '../../base/json/field-names.ts'
import type { ArtifactStore } from '../../bundles/index.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { contextOfNode } from '../../service/index.ts'
import {
  ACTIVITY_CALL_MS_MAX,
  type ActivityParts,
  DATABASE_ACTIVITY,
  type DatabaseActivities,
  type DatabaseActivity,
  type EndTarget,
} from '../contract/activity.ts'
import { hasActivity } from '../engines/recognition.ts'
import { type DatabaseCallNeeds, runningWriter } from './database-calls.ts'
import { DATABASE_WRITES, type DatabaseWrites } from '../contract/writes.ts'

interface ClusterActivitiesNeeds extends DatabaseCallNeeds {
  state: Pick<DesiredState, 'plan' | 'plans'>
  artifacts: Pick<ArtifactStore, 'get'>
}

/** Passes each question about a database's activity to the node of its primary. */
export class ClusterActivities implements DatabaseActivities {
  readonly #needs: ClusterActivitiesNeeds
  readonly #readings = new Map<string, Promise<DatabaseActivity>>()

  constructor(needs: ClusterActivitiesNeeds) {
    this.#needs = needs
  }

  supports(service: string): boolean {
    const plan = this.#needs.state.plan(service)
    return hasActivity(plan && this.#needs.artifacts.get(deploymentOf(plan).artifact))
  }

  read(service: string, parts: ActivityParts = {}): Promise<DatabaseActivity> {
    const { queries = false, tables = false, values = false } = parts
    const key = [service, queries, tables, values].join()
    const shared = this.#readings.get(key)
    if (shared) return shared

    const params = { queries, tables, values, clients: this.#servicesBeside(service) }
    const reading = this.#call(service, 'read_activity', params)
      .then((result) => toCamelCase(DATABASE_ACTIVITY.parse(result)))
      .finally(() => this.#readings.delete(key))
    this.#readings.set(key, reading)
    return reading
  }

  async writes(service: string): Promise<DatabaseWrites> {
    return toCamelCase(DATABASE_WRITES.parse(await this.#call(service, 'read_writes', {})))
  }

  async endSession(service: string, id: string, target: EndTarget = 'session'): Promise<boolean> {
    const result = (await this.#call(service, 'end_session', { id, scope: target })) as { was_open: boolean }
    return result.was_open
  }

  /** A project's members must not learn the names of another project's services. */
  #servicesBeside(database: string): string[] {
    const deployments = this.#needs.state.plans().map((plan) => deploymentOf(plan))
    const { project } = deployments.find(({ service }) => service === database) ?? {}
    return deployments.filter((each) => each.project === project).map(({ service }) => service)
  }

  async #call(service: string, method: string, params: object): Promise<unknown> {
    const needs = this.#needs
    const { deployment, instances } = needs.orchestrator.get(service)
    if (!needs.artifacts.get(deployment.artifact)) {
      const message = `Cannot read the sessions of ${service}, because its bundle is missing. Deploy it again`
      throw new DeployError('P2P_DEPLOY_INVALID', message, { service })
    }
    if (!this.supports(service)) {
      const advice = deployment.database ? `. Use its own client: p2p db shell ${service} --admin` : ''
      const message = `Sessions and queries are available only for PostgreSQL, which ${service} does not run${advice}`
      throw new DeployError('P2P_DEPLOY_INVALID', message, { service })
    }

    // A server without a volume has no writer.
    const only = !deployment.database && instances.length === 1 ? instances[0] : undefined
    const nodeId = only?.state === 'running' ? only.nodeId : runningWriter(needs, service)
    const { signal } = new AbortController()
    const context = contextOfNode(needs, needs.identity, 'orchestrator', ACTIVITY_CALL_MS_MAX, signal)

    try {
      return await needs.calls.call(`deploy_agent/${method}`, { service_name: service, ...params }, context, nodeId)
    } catch (error) {
      throw new DeployError(
        'P2P_DEPLOY_REFUSED',
        `${service} on ${nodeId}: ${messageOf(error)}`,
        { service },
        { cause: error },
      )
    }
  }
}
