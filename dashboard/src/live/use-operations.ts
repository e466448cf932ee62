import { useQuery, useQueryClient } from '@tanstack/react-query'
import { useEffect, useRef } from 'react'
import type { ApiOperation } from '../../../src/api/types.ts'
import { call } from '../api/http.ts'
import { pollEvery } from '../api/polling.ts'

const EVERY_MS = { idle: 5_000, busy: 1_000 }

/** Polls the latest operation on a project, service or node, often enough to show its progress. */
export function useLatestOperation(scope: ApiOperation['scope'], subject: string): ApiOperation | undefined {
  const latestOf = (data?: { operations: ApiOperation[] }): ApiOperation | undefined => {
    const own = data?.operations.filter((each) => each.scope === scope) ?? []
    // Later ones wait for the oldest that is running.
    return own.findLast(({ state }) => state === 'running') ?? own[0]
  }
  const { data } = useQuery({
    queryKey: ['operations', subject],
    queryFn: ({ signal }) => call('GET /api/operations', { query: { subject }, signal }),
    refetchInterval: (query) =>
      pollEvery(latestOf(query.state.data)?.state === 'running' ? EVERY_MS.busy : EVERY_MS.idle)(query),
  })
  const queries = useQueryClient()
  const isRunning = latestOf(data)?.state === 'running'
  const wasRunning = useRef(false)
  useEffect(() => {
    // The rest of the page is polled less often, and would contradict the result.
    if (wasRunning.current && !isRunning) void queries.invalidateQueries()
    wasRunning.current = isRunning
  }, [isRunning, queries])
  return latestOf(data)
}
