/* Which previews a repository may remove. */
import { isCreatedBy, type PreviewStatus } from '../../contract/previews.ts'
import type { Heads, Push } from '../../plan/pushes.ts'
import type { RepositoryRecord } from './repository-record.ts'

/** Returns the preview of a push, unless a user or another repository has created it. */
export function ownPreview(previews: readonly PreviewStatus[], url: string, push: Push): PreviewStatus | undefined {
  const preview = previews.find(({ runsAs }) => runsAs === push.project)
  if (preview?.branch !== push.branch) return undefined

  // Its creator is unknown, so the branch must do.
  if (preview.repository === undefined) return preview
  return isCreatedBy(preview, url) ? preview : undefined
}

/** These have no push: their branch was deleted while the repository was disconnected, or has become the main one. */
export function orphanedPreviews(
  previews: readonly PreviewStatus[],
  record: RepositoryRecord,
  heads: Heads,
  pushes: ReadonlyMap<string, Push>,
): PreviewStatus[] {
  if (record.previews === undefined) return []

  return previews.filter((preview) => {
    const { project, branch, state } = preview
    if (project !== record.project || !isCreatedBy(preview, record.url)) return false
    if (branch === undefined || state === 'removing') return false

    return branch === record.branch || !(heads.commits.has(branch) || pushes.has(branch))
  })
}
