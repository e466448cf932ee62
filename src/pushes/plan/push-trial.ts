import type { Projects } from '../../deploy/contract/project.ts'
import type { FailedTrial } from '../../deploy/contract/trial.ts'
import type { PushStatus } from '../contract/repository.ts'

type History = Pick<Projects, 'revisions'>

/** Returns the failed trial of the revision that a push has created. A later variable's failure is not the commit's. */
export function failedTrialOf(
  { project, state, revision, atMs }: PushStatus,
  projects: History,
): FailedTrial | undefined {
  if (state !== 'succeeded' || revision === undefined) return undefined

  // A project that was removed and deployed again reuses the numbers.
  return projects.revisions(project).find((each) => each.number === revision && each.atMs <= atMs)?.failedTrial
}

/** Adds a failed trial to the status of a push. Clients of every release show its message. */
export function withTrial(push: PushStatus, projects: History): PushStatus {
  const failure = failedTrialOf(push, projects)
  return failure ? { ...push, hasFailedTrial: true, message: `${failure.title}. ${failure.remedy}` } : push
}
