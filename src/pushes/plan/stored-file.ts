/* How a stored project file changes. Every change begins as a draft, which runs only once its push has been approved. */
import { hash } from 'node:crypto'
import { deployRefusal } from '../../base/errors.ts'
import { type FileReview, REMARKS_MAX, type Setup } from '../contract/setup.ts'
import type { FileEdit, ProjectFiles, ProposedFile, StoredFile } from '../contract/stored-file.ts'
import { isIdle, type Push } from './pushes.ts'

export interface FileRecord extends StoredFile {
  /** Set until the first approval if the cluster proposed the draft. */
  setup?: Setup | undefined
  /** Set if the project has no repository. */
  isStandalone?: boolean | undefined
  /** Set until a push has been queued for the draft. */
  isPending?: boolean | undefined
  /** Set if the latest edit is meant for the branch's head, instead of the running commit. */
  withHead?: boolean | undefined
  /** When an edit was last deployed, and its revision if it changed what runs. */
  changedIn?: { revision?: number | undefined; atMs: number } | undefined
}

export type FileContents = NonNullable<StoredFile['approved']>

/** Takes the place of a commit if there is no repository. */
export function fileDigest({ draft, approved }: FileRecord): string {
  return hash('sha256', JSON.stringify((draft ?? approved)?.files))
}

/** Whether it holds nobody's work, so that the next commit may replace it. */
export function isOnlyProposed(file: FileRecord | undefined): boolean {
  return !file?.approved && file?.draft?.by === undefined
}

/** Returns the files for a job whose commit has none. */
export function filesFor(file: FileRecord | undefined, { isDraft }: Push): ProjectFiles | undefined {
  return isOnlyProposed(file) ? undefined : ((isDraft ? file?.draft : undefined) ?? file?.approved)?.files
}

/** An edit that arrived during the job wins. An unchanged proposal keeps its version, so that a commit does not outdate an open editor. */
export function withProposal(file: FileRecord | undefined, { setup, ...draft }: ProposedFile): FileRecord {
  if (!file) return { version: 1, draft, setup }
  if (!isOnlyProposed(file)) return file
  return {
    version: file.version + (JSON.stringify(file.draft?.files) === JSON.stringify(draft.files) ? 0 : 1),
    draft,
    setup,
  }
}

/** Ignores the review if the draft has changed since. @param files those that were reviewed */
export function withReview(file: FileRecord, files: ProjectFiles | undefined, review: FileReview): FileRecord {
  if (!file.draft || file.draft.files[0]?.text !== files?.[0]?.text) return file
  return { ...file, draft: { ...file.draft, review } }
}

/**
 * Drops the questions that were answered outside the file. `warnings` and `variables` follow the review, because the API and 3.20's command show them.
 * @param known the names of the project's variables, and of the secrets that the file lists and the project lacks
 */
export function shownDraft(
  draft: FileContents,
  known: Record<'variables' | 'missingSecrets', readonly string[]>,
): FileContents {
  const { review } = draft
  if (!review) return draft

  const questions = review.questions.filter(({ variable, isListed }) =>
    isListed ? known.missingSecrets.includes(variable) : !known.variables.includes(variable),
  )
  const variables = questions.flatMap(({ variable, isListed }) => (isListed ? [] : variable))
  const warnings = review.warnings.map(({ text }) => text)
  return { ...draft, review: { ...review, questions }, warnings, variables: variables.slice(0, REMARKS_MAX) }
}

/** @throws {DeployError} P2P_DEPLOY_REFUSED if the version is outdated */
export function withEdit(file: FileRecord, { files, version, withHead }: FileEdit, by: string): FileRecord {
  requireVersion(file, version)
  return { ...file, version: version + 1, draft: { ...file.draft, files, by }, isPending: true, withHead }
}

/** @throws {DeployError} P2P_DEPLOY_REFUSED */
export function withoutDraft(file: FileRecord, version: number): FileRecord {
  requireVersion(file, version)
  if (!file.draft) throw deployRefusal('The file has no draft to discard')
  if (file.isStandalone && !file.approved)
    throw deployRefusal('The project has no earlier file to return to. To delete the project, use p2p repos remove')
  return { ...file, version: version + 1, draft: undefined, isPending: false }
}

/** @throws {DeployError} P2P_DEPLOY_REFUSED unless the draft is the one that was planned */
export function withApproval(file: FileRecord | undefined): FileRecord {
  if (!file?.draft || file.isPending)
    throw deployRefusal('Nothing was approved: the file has changed. Review its new plan')

  const { review: _review, ...approved } = file.draft
  return { ...file, approved, draft: undefined, setup: undefined }
}

/** Makes a file whose deploy has failed a draft again, so that no push applies it unseen. A newer draft wins. */
export function withoutApproval(file: FileRecord, previous: FileContents): FileRecord {
  return { ...file, approved: previous, draft: file.draft ?? file.approved }
}

/** Decides whether a new push to the main branch plans the draft. A new commit uses the approved file, so that a draft delays nothing. */
export function withDraftChoice(push: Push, earlier: Push | undefined, file: FileRecord | undefined): Push {
  const isRepeated = earlier?.commit === push.commit && ((file?.isPending && isIdle(earlier)) || earlier.isDraft)
  if (!file?.draft || !(isRepeated || !file.approved)) return push
  const displaced = earlier?.isDraft ? earlier.displaced : file.approved && (earlier?.displaced ?? earlier)
  return {
    ...push,
    isDraft: true,
    isRequested: true,
    withHead: file.withHead,
    approved: undefined,
    approvedBy: undefined,
    displaced,
  }
}

function requireVersion({ version, draft }: FileRecord, seen: number): void {
  if (seen === version) return
  const author = draft?.by === undefined ? '' : ` by ${draft.by.replace(/^person:/, '')}`
  throw deployRefusal(
    `The file was changed${author} after you read it, so nothing was saved. Read version ${version}, and repeat your change`,
  )
}
