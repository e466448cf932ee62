import { useQuery } from '@tanstack/react-query'
import type { ServiceBackupStatus } from '../../../src/backups/contract/service-backups.ts'
import { call } from '../api/http.ts'
import { pollEvery } from '../api/polling.ts'

const EVERY_MS = { idle: 10_000, busy: 1_000 }

export function isBusy({ operations }: ServiceBackupStatus): boolean {
  return operations.some(({ state }) => state === 'running')
}

/** Polls the data directories that hold data, or whose backups were scheduled individually, like the list of `p2p backups`. */
export function useBackups() {
  return useQuery({
    queryKey: ['backups'],
    queryFn: async ({ signal }) =>
      (await call('GET /api/backups', { signal })).directories.filter(
        ({ has_data: hasData, settings, project }) => hasData || (settings && project === undefined),
      ),
    refetchInterval: pollEvery(EVERY_MS.idle),
  })
}

/** Polls the backups of one data directory, often enough to show the progress of an operation. */
export function useBackupDetails(name: string) {
  return useQuery({
    queryKey: ['backups', name],
    queryFn: ({ signal }) => call('GET /api/backups/{name}', { params: { name }, signal }),
    refetchInterval: (query) =>
      pollEvery(query.state.data && isBusy(query.state.data) ? EVERY_MS.busy : EVERY_MS.idle)(query),
  })
}
