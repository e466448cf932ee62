import type { ReactNode } from 'react'
import { messageOf } from '../api/http.ts'

/** The state of the request for a list. */
export interface ListQuery {
  isPending: boolean
  error: unknown
}

/**
 * Placeholder for an empty list, with an optional hint.
 * @param query the request for the list, which is only known to be empty once that has succeeded
 */
export function Empty({ title, query, children }: { title: string; query?: ListQuery; children?: ReactNode }) {
  if (query?.error) return <ErrorMessage>Failed to load: {messageOf(query.error)}</ErrorMessage>
  if (query?.isPending) return <div className="empty">Loading…</div>
  return (
    <div className="empty">
      <b>{title}</b>
      {children}
    </div>
  )
}

/** An error message, usually from the node. */
export function ErrorMessage({ children }: { children: ReactNode }) {
  return (
    <div className="note note-bad" role="alert">
      {children}
    </div>
  )
}
