import { useQuery } from '@tanstack/react-query'
import { pollEvery } from '../api/polling.ts'
import { call } from '../api/http.ts'

const DEPLOYMENTS_EVERY_MS = 10_000

/** Polls the deployments. There are none unless the node is a coordinator. */
export function useDeployments(isNeeded = true) {
  return useQuery({
    queryKey: ['deployments'],
    queryFn: async ({ signal }) => (await call('GET /api/deployments', { signal })).deployments,
    enabled: isNeeded,
    refetchInterval: pollEvery(DEPLOYMENTS_EVERY_MS),
  })
}
