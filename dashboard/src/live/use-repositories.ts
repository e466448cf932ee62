import { useQuery } from '@tanstack/react-query'
import type { ApiResult } from '../../../src/api/types.ts'
import { awaitsChecks } from '../../../src/pushes/contract/push-text.ts'
import { call } from '../api/http.ts'
import { pollEvery } from '../api/polling.ts'
import { hasRole } from '../api/session.ts'
import { useLive } from './use-live.ts'

export type Repository = ApiResult<'GET /api/repos'>['repositories'][number]
export type Push = Repository['preview_pushes'][number]

/** A push with the name of its repository. */
export interface RepositoryPush {
  name: string
  push: Push
}

const EVERY_MS = { idle: 10_000, busy: 1_500 }

export function isInProgress(push: Push | undefined): boolean {
  return push?.state === 'waiting' || push?.state === 'running'
}

/** Returns the last push to each branch of a repository. */
export function pushesOf({ name, last_push: last, preview_pushes: others }: Repository): RepositoryPush[] {
  return (last ? [last, ...others] : others).map((push) => ({ name, push }))
}

/** Polls the connected repositories, which viewers may not read. */
export function useRepositories() {
  return useQuery({
    queryKey: ['repositories'],
    queryFn: async ({ signal }) => (await call('GET /api/repos', { signal })).repositories,
    enabled: hasRole(useLive().session.me, 'operator'),
    refetchInterval(query) {
      const isBusy = query.state.data?.flatMap(pushesOf).some(({ push }) => isInProgress(push) && !awaitsChecks(push))
      return pollEvery(isBusy ? EVERY_MS.busy : EVERY_MS.idle)(query)
    },
  })
}
