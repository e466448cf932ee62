import { Button } from '@mantine/core'
import { call, messageOf } from '../../api/http.ts'
import type { Push, Repository } from '../../live/use-repositories.ts'
import { ErrorMessage } from '../empty.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { type StoredFile, useRepositoryChange } from './use-stored-file.ts'

/** Says that a draft keeps the running code, and offers the branch's head, which the draft may be meant to repair. */
export function CodeChoice({ repository, stored, push }: { repository: Repository; stored: StoredFile; push?: Push }) {
  const { name, branch, head = '' } = repository
  const replan = useRepositoryChange(async ({ version, draft }: StoredFile) => {
    const body = { version, files: draft?.files ?? [], with_head: true }
    await call('PUT /api/repos/{name}/file', { params: { name }, body })
  })
  if (!push?.omits_head) return null

  return (
    <div className="note">
      <p>
        This plan does not deploy {head.slice(0, 7)}, the newest commit of {escapeInvisible(branch)}.
      </p>
      {replan.error && <ErrorMessage>{escapeInvisible(messageOf(replan.error))}</ErrorMessage>}
      <Button variant="default" loading={replan.isPending} onClick={() => replan.mutate(stored)}>
        Plan with the newest commit
      </Button>
    </div>
  )
}
