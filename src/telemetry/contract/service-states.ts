import type { z } from 'zod'
import type { MemberStatus } from '../../base/cluster/member.ts'
import { toCamelCase, toSnakeCase } from '../../base/json/field-names.ts'
import { pageFailure } from '../../base/services/pages.ts'
import { isBuiltInService } from '../../base/services/service-name.ts'
import type { DeploymentStatus } from '../../deploy/contract/deployment.ts'
import type { DEPLOYMENT_STATUS } from '../../deploy/contract/deployment-schemas.ts'
import type { ClusterInstance, ClusterServiceState } from './cluster-service.ts'
import type { ProblemGroup } from './problem.ts'
import { deployedInstances, localInstances, type ServiceOnNode } from './service-instances.ts'
import { summaryOf } from './service-summary.ts'

export interface StateSources {
  /** Every service of every member, including those that are dead or have left. */
  places: readonly ServiceOnNode[]
  deployments: readonly DeploymentStatus[]
  /** Worst first. */
  problems?: readonly ProblemGroup[] | undefined
}

type Counts = Pick<ClusterServiceState, 'status' | 'wanted' | 'running' | 'healthy'>

/** Works out the state of every service, whatever its origin, sorted by name. Nothing else may count instances or name a service's status. */
export function serviceStates({ places, deployments, problems = [] }: StateSources): ClusterServiceState[] {
  const placesOf = Map.groupBy(places, ({ record }) => record.name)
  const deployed = new Map(deployments.map((status) => [status.deployment.service, status]))
  const problemOf = new Map(problems.toReversed().flatMap((group) => group.services.map((name) => [name, group])))

  const names = [...new Set([...placesOf.keys(), ...deployed.keys()])].sort()
  return names.flatMap((name) => stateOf(name, placesOf.get(name) ?? [], deployed.get(name), problemOf.get(name)) ?? [])
}

/** A node as `GET /cluster/nodes` lists it. */
interface ListedNode {
  node_id: string
  status: 'alive' | 'suspected' | 'dead' | 'left'
  services: Record<
    string,
    { version: string; description: string; status: ServiceOnNode['record']['health'] | 'stopped' }
  >
}

/** Does the leader's work for a client that has no leader to ask, or one of 3.20. The result lacks what only the nodes' reports say. */
export function serviceStatesWithoutLeader(
  nodes: readonly ListedNode[],
  deployments: readonly z.output<typeof DEPLOYMENT_STATUS>[],
  problems?: readonly ProblemGroup[],
): ClusterServiceState[] {
  // The list does not say which services of a node that has left were deployed.
  const members = nodes.filter(({ status }) => status !== 'left')
  const places = members.flatMap(({ node_id: nodeId, status, services }) => {
    const nodeStatus: MemberStatus = status === 'suspected' ? 'suspect' : status
    return Object.entries(services).map(([name, { status: health, ...service }]): ServiceOnNode => {
      const state = health === 'stopped' ? ({ health: 'stopping', isStopped: true } as const) : { health }
      return { nodeId, nodeStatus, record: { name, ...service, ...state } }
    })
  })
  return serviceStates({ places, deployments: toCamelCase(deployments) as unknown as DeploymentStatus[], problems })
}

function stateOf(
  name: string,
  places: readonly ServiceOnNode[],
  deployed: DeploymentStatus | undefined,
  problem: ProblemGroup | undefined,
): ClusterServiceState | undefined {
  const origin = originOf(name, places, deployed)
  const instances = deployed ? deployedInstances(deployed, places) : localInstances(origin, places)
  if (!deployed && instances.length === 0) return undefined

  const counts = deployed ? deployedCounts(deployed, instances) : localCounts(instances)
  const summary = summaryOf({ ...counts, instances }, deployed, problem)
  const isUnwell = summary.tone === 'bad' || summary.tone === 'warn'
  // Built-in services lose an instance with every node. That is a problem of the node.
  const isNodesProblem =
    origin === 'builtin' &&
    problem?.service === undefined &&
    instances.every(({ state }) => state === 'healthy' || state === 'lost')

  const own = problem?.service === name ? problem : undefined
  const problems = problemsOf(instances, counts, deployed)
  const reason = isUnwell ? (reasonOf(deployed, own) ?? problems[0]) : undefined
  if (own && problems.length === 0) problems.push(own.title)

  // A deployed service moves away from a dead node.
  const current = deployed ? instances.filter((each) => each.state !== 'lost' && !each.is_standby) : instances
  const versions = distinct(current.flatMap(({ version }) => version || []))
  return {
    name,
    origin,
    description: places.find(({ record }) => record.description)?.record.description ?? '',
    ...counts,
    ...summary,
    needs_attention: isUnwell && !isNodesProblem,
    ...(reason !== undefined && { reason }),
    problems,
    restarts: current.reduce((sum, { restarts }) => sum + restarts, 0),
    versions: deployed && versions.length === 0 ? [deployed.deployment.version] : versions,
    nodes: distinct(current.map(({ node_id: nodeId }) => nodeId)),
    instances,
    ...(deployed?.finishing && { finishing: toSnakeCase(deployed.finishing) }),
  }
}

function originOf(name: string, places: readonly ServiceOnNode[], deployed: DeploymentStatus | undefined) {
  if (deployed || places.every(({ record }) => record.isDeployed)) return 'deployed'
  return isBuiltInService(name) ? 'builtin' : 'folder'
}

function deployedCounts(deployed: DeploymentStatus, instances: readonly ClusterInstance[]): Counts {
  const { wanted, running, healthy } = deployed
  return { status: deployedStatus(deployed, instances), wanted, running, healthy }
}

function deployedStatus(deployed: DeploymentStatus, instances: readonly ClusterInstance[]): Counts['status'] {
  const { deployment, rollout, healthy, running, wanted, job, hold, pages } = deployed
  if (deployment.isStopped || hold) return 'stopped'
  if (rollout?.state === 'running') return 'updating'
  if (job) return 'job'
  if (rollout?.state === 'failed' && running === 0) return 'failed'
  if (pageFailure(pages)) return 'failing'

  const isLost = instances.length > 0 && instances.every(({ state }) => state === 'lost')
  if (isLost && deployment.count !== 0) return 'lost'
  if (healthy >= wanted) return 'healthy'
  return healthy > 0 ? 'degraded' : 'failing'
}

function localCounts(instances: readonly ClusterInstance[]): Counts {
  const count = (...states: ClusterInstance['state'][]): number =>
    instances.filter(({ state }) => states.includes(state)).length
  const all = instances.length
  const healthy = count('healthy')
  const stopped = count('stopping', 'stopped')
  const counts = { wanted: all, running: count('healthy', 'failing'), healthy }

  if (stopped === all) return { ...counts, status: 'stopped', wanted: 0 }
  if (healthy === all) return { ...counts, status: 'healthy' }
  if (healthy + stopped === all) return { ...counts, status: 'partly stopped' }
  if (healthy + stopped + count('starting') === all) return { ...counts, status: 'starting' }
  if (healthy > 0) return { ...counts, status: 'degraded' }
  return { ...counts, status: stopped + count('lost') === all ? 'lost' : 'failing' }
}

function problemsOf(instances: readonly ClusterInstance[], counts: Counts, deployed?: DeploymentStatus): string[] {
  const isShort = counts.healthy < counts.wanted || counts.status === 'lost'
  const lost = instances.flatMap(({ state, reason }) => (isShort && state === 'lost' ? (reason ?? []) : []))
  if (deployed) return [...deployed.problems, ...lost].concat(pageFailure(deployed.pages) ?? [])

  const failing = instances.filter(({ state }) => state === 'failing' || state === 'restarting' || state === 'failed')
  return [...failing.map(({ node_id: nodeId, state, reason }) => `${nodeId}: ${reason ?? state}`), ...lost]
}

function reasonOf(deployed: DeploymentStatus | undefined, problem: ProblemGroup | undefined): string | undefined {
  const [run] = deployed?.job?.runs ?? []
  const exit = run?.state === 'failed' ? run.exit : undefined
  return deployed?.replication?.problem?.text ?? problem?.detail ?? exit ?? deployed?.rollout?.reason
}

function distinct(values: readonly string[]): string[] {
  return [...new Set(values)].sort()
}
