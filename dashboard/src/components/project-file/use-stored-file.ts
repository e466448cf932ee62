import { keepPreviousData, useMutation, useQuery, useQueryClient } from '@tanstack/react-query'
import type { ApiResult } from '../../../../src/api/types.ts'
import { call } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import type { Repository } from '../../live/use-repositories.ts'

export type StoredFile = ApiResult<'GET /api/repos/{name}/file'>
export type Files = NonNullable<StoredFile['draft']>['files']
export type Review = NonNullable<NonNullable<StoredFile['draft']>['review']>

const REVIEW_EVERY_MS = 5_000

/** Reads a project's stored file again whenever the list of repositories says that it has changed. */
export function useStoredFile({ name, stored_file: state, last_push: push }: Repository) {
  // The review of a first draft also changes with each plan, and when someone sets a variable.
  const isFirstDraft = state?.is_approved === false
  return useQuery({
    queryKey: ['stored-file', name, state?.version, state?.has_draft, isFirstDraft && push?.at_ms],
    queryFn: ({ signal }) => call('GET /api/repos/{name}/file', { params: { name }, signal }),
    placeholderData: keepPreviousData,
    gcTime: 0,
    ...(isFirstDraft && { refetchInterval: pollEvery(REVIEW_EVERY_MS) }),
  })
}

/** A change that is pending until the list of repositories shows its result. */
export function useRepositoryChange<Result, Input = void>(change: (input: Input) => Promise<Result>) {
  const queries = useQueryClient()
  return useMutation({
    mutationFn: change,
    onSettled: () => queries.invalidateQueries({ queryKey: ['repositories'] }),
    gcTime: 0,
  })
}

/** Whether the cluster's project file is the one that pushes deploy. */
export function usesStoredFile(repository: Repository | undefined): boolean {
  return repository?.stored_file !== undefined && !repository.last_push?.has_own_file
}
