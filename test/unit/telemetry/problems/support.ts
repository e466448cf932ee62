import type { Member } from '../../../../src/base/cluster/member.ts'
import type { LogReader } from '../../../../src/telemetry/contract/log-line.ts'
import type { Finding, ProblemList } from '../../../../src/telemetry/contract/problem.ts'
import { ClusterProblems } from '../../../../src/telemetry/coordinator/index.ts'
import type { DeployedService } from '../../../../src/telemetry/timeline/deployment-events.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryStore } from '../../../support/memory-store.ts'

export function member(nodeId: string, status: Member['status'], services: string[] = [], sinceMs = 0): Member {
  return { status, sinceMs, record: { nodeId, services: services.map((name) => ({ name })) } } as unknown as Member
}

export function deployed(service: string, more: Partial<DeployedService> = {}): DeployedService {
  const deployment = { service, version: '1', by: 'person:ada', reason: '', isStopped: false }
  return { deployment, rollout: undefined, ...more }
}

export function clusterProblems(
  findings: Finding[],
  services: DeployedService[] = [],
  members: Member[] = [],
  logs?: Pick<LogReader, 'query'>,
) {
  const clock = new ManualClock()
  const problems = new ClusterProblems({
    clock,
    store: new MemoryStore(),
    membership: { members: () => members },
    deployments: { list: () => services, drains: () => new Map() },
    ...(logs && { logs }),
    isRevoked: () => false,
    findings: () => findings,
  })
  return { clock, problems }
}

/** Returns the cluster's list once its problems have lasted too long to be transient. */
export function listOf(...state: Parameters<typeof clusterProblems>): ProblemList {
  const { clock, problems } = clusterProblems(...state)
  problems.list()
  clock.advance(10_000)
  return problems.list()
}
