import { useQuery } from '@tanstack/react-query'
import type { ApiAlerts } from '../../../src/api/types.ts'
import { pollEvery } from '../api/polling.ts'
import { call } from '../api/http.ts'
import { useCluster } from './use-live.ts'

const EVERY_MS = 4_000

/** Returns the node's alerts, pushed or polled. Undefined before the first response, and on a node that does not store alerts. */
export function useAlerts(): ApiAlerts | undefined {
  const pushed = useCluster((view) => view.alerts)
  const alerts = useQuery({
    queryKey: ['alerts'],
    queryFn: ({ signal }) => call('GET /api/alerts', { signal }),
    refetchInterval: pollEvery(EVERY_MS),
    enabled: pushed === undefined,
  })
  return pushed ?? alerts.data
}
