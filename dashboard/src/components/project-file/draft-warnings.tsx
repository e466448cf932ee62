import { Button } from '@mantine/core'
import { call, messageOf } from '../../api/http.ts'
import { ErrorMessage } from '../empty.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { type Review, type StoredFile, useRepositoryChange } from './use-stored-file.ts'

type Warning = Review['warnings'][number]

/** Lists a draft's warnings. A button stores the fix as an edit, and the next plan decides whether the warning stays. */
export function DraftWarnings(props: {
  name: string
  stored: StoredFile
  warnings: readonly Warning[]
  isBusy: boolean
}) {
  const { name, stored, warnings, isBusy } = props
  const fixing = useRepositoryChange(async ({ edits }: NonNullable<Warning['fix']>) => {
    const { applyEdits } = await import('./additions.ts')
    const current = stored.draft?.files ?? []
    const files = current.map((file, index) => (index === 0 ? { ...file, text: applyEdits(file.text, edits) } : file))
    await call('PUT /api/repos/{name}/file', { params: { name }, body: { version: stored.version, files } })
  })

  return (
    <>
      {warnings.map(({ text, fix, is_fatal: isFatal }) => (
        <div key={text} className={`note draft-warning ${isFatal ? 'note-bad' : 'note-warn'}`}>
          <p>
            {isFatal && <b>Fix this first: </b>}
            {escapeInvisible(text)}
          </p>
          {fix && (
            <Button variant="default" disabled={isBusy || fixing.isPending} onClick={() => fixing.mutate(fix)}>
              {escapeInvisible(fix.label)}
            </Button>
          )}
        </div>
      ))}
      {fixing.error && <ErrorMessage>{escapeInvisible(messageOf(fixing.error))}</ErrorMessage>}
    </>
  )
}
