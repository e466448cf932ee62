import { useDebouncedValue } from '@mantine/hooks'
import { useQuery } from '@tanstack/react-query'
import { useId } from 'react'
import { isBusy, messageOf } from '../api/http.ts'
import { Comparison, type Row } from './comparison.tsx'
import { escapeInvisible } from './visible-text.ts'

const TYPING_MS = 500
const RETRY_MS = 2_000

export interface Compared {
  comparison?: Row[] | undefined
  warnings?: string[]
}

interface LiveResult {
  isPending: boolean
  data?: Compared | undefined
  error?: Error | null
}

/**
 * Asks the coordinator what a form would change, whenever the user pauses. It never returns an earlier input's rows.
 * @param input undefined while the form is incomplete
 */
export function useLiveComparison<Input>(
  input: Input | undefined,
  compare: (input: Input, signal: AbortSignal) => Promise<Compared>,
): LiveResult {
  const typed = JSON.stringify(input)
  const [settled] = useDebouncedValue(typed, TYPING_MS)
  const { data, error, failureReason, isPending } = useQuery({
    queryKey: ['comparison', useId(), typed],
    queryFn: ({ signal }) => compare(input as Input, signal),
    enabled: input !== undefined && typed === settled,
    // Saving refreshes every query, but this one would then only collide with the change that it describes.
    staleTime: 'static',
    // The input may be a secret.
    gcTime: 0,
    // Another change is in progress, and this one can be planned once that has ended.
    retry: (_count, failure) => isBusy(failure),
    retryDelay: RETRY_MS,
  })

  const failure = error ?? (isPending ? failureReason : null)
  return input === undefined ? { isPending: false } : { data, error: failure, isPending }
}

export function LiveComparison({ result: { isPending, data, error } }: { result: LiveResult }) {
  if (error) return <p className="bad wrap">{escapeInvisible(messageOf(error))}</p>
  if (isPending) return <p className="muted">Computing changes…</p>
  if (!data) return null

  return (
    <div className="form change-inline">
      <Comparison rows={data.comparison} warnings={data.warnings} />
    </div>
  )
}
