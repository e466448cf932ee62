/* Which code a change of the stored file is deployed with. Revisions are given newest first. */
import type { ProjectStatus, RevisionStatus } from '../../deploy/contract/project.ts'
import type { Push } from './pushes.ts'
import type { FileRecord } from './stored-file.ts'

export type CodeChoice =
  /** The branch's head is deployed as new code. */
  | { kind: 'head' }
  /** The code stays as it is, and this commit has it. */
  | { kind: 'running'; commit: string }
  /** The code should stay, but no commit has it. */
  | { kind: 'uncommitted' }

/** Returns the revision whose code the project runs, or undefined if it has never worked or was removed. */
export function codeRevision(
  running: ProjectStatus['revision'],
  revisions: readonly RevisionStatus[],
): RevisionStatus | undefined {
  const lastGood = revisions.find(({ state }) => state === 'succeeded')
  if (!running || !lastGood) return undefined

  // A deploy that failed halfway has left some services on code that should not spread to the others.
  const closest = revisions.find(({ number }) => number === running.number)
  return closest?.state === 'succeeded' || running.differingServices.length === 0 ? closest : lastGood
}

/** A push deploys the head. A change of the stored file keeps the running code, unless there is none. */
export function chooseCode(push: Push, running: RevisionStatus | undefined): CodeChoice {
  if (!push.displaced || !running) return { kind: 'head' }

  const commit = running.source?.isModified ? undefined : running.source?.commit
  if (commit !== undefined && hasCodeOfHead(commit, push.displaced)) return { kind: 'running', commit: push.commit }
  if (push.withHead) return { kind: 'head' }

  return commit === undefined ? { kind: 'uncommitted' } : { kind: 'running', commit }
}

/** A head that changed no service has no revision, but the new file may need a folder that only the head has. */
function hasCodeOfHead(commit: string, head: Push): boolean {
  if (head.commit.startsWith(commit)) return true

  const wasApplied = head.state === 'succeeded' && head.digest !== undefined
  return wasApplied && commit === (head.resultingCommit ?? head.deployed?.commit)
}

/** Returns the revision that deployed the stored file, if the project has since been rolled back to before it. */
export function withdrawnFileRevision(
  file: FileRecord | undefined,
  running: RevisionStatus | undefined,
  revisions: readonly RevisionStatus[],
): number | undefined {
  const { revision, atMs = 0 } = file?.changedIn ?? {}
  if (revision === undefined || !running) return undefined

  // A project that was removed may number its revisions from 1 again.
  if (revisions.some((each) => each.number < revision && each.atMs > atMs)) return undefined

  let origin = running.number
  for (const { number, kind, rollbackTo, basedOn } of revisions) {
    if (number !== origin || kind === 'file') continue

    // An update keeps the file of the revision before it.
    const updated =
      kind === 'update' ? revisions.find((each) => each.number < number && each.state === 'succeeded') : undefined
    origin = rollbackTo ?? basedOn ?? updated?.number ?? origin
  }
  return origin < revision ? revision : undefined
}
