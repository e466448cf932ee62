import { useQuery } from '@tanstack/react-query'
import { call } from '../api/http.ts'
import { pollEvery } from '../api/polling.ts'

const EVERY_MS = 10_000

/** Polls the rows of `p2p data check`. */
export function useDataSafety() {
  return useQuery({
    // Whatever changes backups refreshes this too.
    queryKey: ['backups', { view: 'safety' }],
    queryFn: async ({ signal }) => (await call('GET /api/data-safety', { signal })).data,
    refetchInterval: pollEvery(EVERY_MS),
  })
}
