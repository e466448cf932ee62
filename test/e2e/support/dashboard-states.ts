import type { ProblemGroup } from '../../../src/telemetry/contract/problem.ts'
import { serviceStatesWithoutLeader } from '../../../src/telemetry/contract/service-states.ts'

type Facts = Parameters<typeof serviceStatesWithoutLeader>

/** The stub's short description of a service. Its call statistics are passed on. */
interface StubService {
  name: string
  wanted: number
  healthy: number
  versions: string[]
  nodes: string[]
  calls_per_s?: number
}

export interface StubCluster {
  nodes: Facts[0]
  services: StubService[]
  problems: ProblemGroup[]
}

/** Turns the stub's descriptions into the states that a coordinator sends, with the coordinator's own function. */
export function stubStates(cluster: StubCluster, changes: Partial<StubCluster>, deployments: object[]): object[] {
  const services = new Map([...cluster.services, ...(changes.services ?? [])].map((each) => [each.name, each]))
  const members = new Map([...cluster.nodes, ...(changes.nodes ?? [])].map((each) => [each.node_id, each]))

  const nodes = [...members.values()].map((node) => {
    // A service that should run nowhere is stopped on the coordinator.
    const isHere = ({ nodes: own }: StubService): boolean => (own[0] ? own : ['coordinator-1']).includes(node.node_id)
    const records = [...services.values()].filter(isHere).map(({ name, wanted, healthy, versions: [version = ''] }) => {
      const status = wanted === 0 ? 'stopped' : healthy === 0 ? 'failing' : 'healthy'
      return [name, { version, description: '', status }] as const
    })
    return { ...node, services: Object.fromEntries(records) }
  })

  // The nodes of a real cluster's deployments report no instances once they are dead.
  const statuses = (deployments as Facts[1]).map((status) => ({
    ...status,
    instances: status.instances.filter(({ node_id: nodeId }) => members.get(nodeId)?.status !== 'dead'),
  }))
  const states = serviceStatesWithoutLeader(nodes, statuses, changes.problems ?? cluster.problems)
  return states.map((state) => ({ ...services.get(state.name), ...state }))
}
