import { useMemo } from 'react'
import { shortTime } from '../components/format.ts'
import { useNow } from '../components/time.tsx'
import { problemOfService } from './problems.ts'
import type { ShownService } from './shown-service.ts'
import { useDeployments } from './use-deployments.ts'
import { useCluster } from './use-live.ts'
import { useProblems } from './use-problems.ts'

/** Returns all services in the cluster, sorted by name. */
export function useServices(): ShownService[] {
  const services = useCluster((view) => view.services)
  const troubles = useProblems()
  const deployments = useDeployments().data
  const nowMs = useNow()
  return useMemo(() => {
    const statuses = new Map(deployments?.map((status) => [status.deployment.service, status]))
    return services.map(({ status: state, ...service }) => {
      const { name, summary, summary_at: at } = service
      const word = at === undefined ? summary : `${summary} ${shortTime(at, nowMs)}`
      return { ...service, state, word, status: statuses.get(name), trouble: problemOfService(troubles, name) }
    })
  }, [services, deployments, troubles, nowMs])
}
