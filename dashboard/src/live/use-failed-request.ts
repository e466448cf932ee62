import { notifyManager, useQueryClient } from '@tanstack/react-query'
import { useCallback, useSyncExternalStore } from 'react'
import { ApiError } from '../api/http.ts'
import { isRejected } from '../api/polling.ts'

/** Returns the error message of a request that the page needs, and that fails for now. */
export function useFailedRequest(): string | undefined {
  const cache = useQueryClient().getQueryCache()
  return useSyncExternalStore(
    useCallback((onChange) => cache.subscribe(notifyManager.batchCalls(onChange)), [cache]),
    () =>
      cache
        .findAll({ type: 'active' })
        // A query without data forgets its error while it tries again.
        .map(({ state }) => state.errorUpdatedAt > state.dataUpdatedAt && (state.error ?? state.fetchFailureReason))
        .find((error): error is ApiError => error instanceof ApiError && !isRejected(error))?.message,
  )
}
