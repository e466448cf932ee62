import { useQuery, useQueryClient } from '@tanstack/react-query'
import { useEffect, useRef } from 'react'
import type { ApiOperation } from '../../../src/api/types.ts'
import { call } from '../api/http.ts'
import { pollEvery } from '../api/polling.ts'

const EVERY_MS = { idle: 5_000, busy: 1_000 }

const hasRunning = (operations: ApiOperation[] = []): boolean => operations.some(({ state }) => state === 'running')

/** Polls the operations on a project, service or node, newest first, often enough to show their progress. */
export function useOperations(subject: string): ApiOperation[] {
  const { data = [] } = useQuery({
    queryKey: ['operations', subject],
    queryFn: async ({ signal }) => (await call('GET /api/operations', { query: { subject }, signal })).operations,
    refetchInterval: (query) => pollEvery(hasRunning(query.state.data) ? EVERY_MS.busy : EVERY_MS.idle)(query),
  })
  return data
}

/** Returns the operation that is running or has ended last, and refreshes the page when it ends. */
export function useLatestOperation(targetKind: ApiOperation['scope'], subject: string): ApiOperation | undefined {
  const own = useOperations(subject).filter((each) => each.scope === targetKind)
  const queries = useQueryClient()
  const isRunning = hasRunning(own)
  const wasRunning = useRef(false)
  useEffect(() => {
    // The rest of the page is polled less often, and would contradict the result.
    if (wasRunning.current && !isRunning) void queries.invalidateQueries()
    wasRunning.current = isRunning
  }, [isRunning, queries])
  // Later ones wait for the oldest that is running.
  return own.findLast(({ state }) => state === 'running') ?? own[0]
}
