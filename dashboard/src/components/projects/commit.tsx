import type { ApiRevision } from '../../../../src/api/types.ts'
import { commitText } from '../../../../src/deploy/contract/source.ts'
import { escapeInvisible } from '../visible-text.ts'

/** A commit's short hash and its subject. Renders nothing if neither is known. */
export function Commit({ source }: { source: ApiRevision['source'] }) {
  return (
    <>
      <span className="mono muted" title={source?.commit}>
        {commitText(source)}
      </span>{' '}
      {escapeInvisible(source?.subject ?? '')}
    </>
  )
}
