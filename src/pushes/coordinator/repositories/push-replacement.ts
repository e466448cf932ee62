/* Finds out whether a change by hand has replaced a push. Variables, updates and the stored file keep the code. */
import type { Operations } from '../../../deploy/contract/operation.ts'
import type { Projects, RevisionStatus } from '../../../deploy/contract/project.ts'
import type { Push } from '../../plan/pushes.ts'

interface ReplacementNeeds {
  projects: Pick<Projects, 'get' | 'revisions' | 'servicesOf'>
  operations: Pick<Operations, 'list'>
}

/** Returns the latest revision that has succeeded since a push, or for an unchanged one, since the push that it repeats. */
export function revisionAfter(
  needs: ReplacementNeeds,
  { project, deployedAtMs, ...push }: Push,
): RevisionStatus | undefined {
  const sinceMs = deployedAtMs ?? push.atMs
  return needs.projects
    .revisions(project)
    .find(
      ({ state, atMs, basedOn, kind }) =>
        state === 'succeeded' && atMs > sinceMs && basedOn === undefined && kind !== 'file' && kind !== 'update',
    )
}

/** Says why the project does not run what its last push deployed, if that is so. */
export function replacementOf(needs: ReplacementNeeds, push: Push | undefined): string | undefined {
  if (!push || push.state === 'waiting' || push.state === 'running') return undefined
  if (push.state === 'failed' && !revisionAfter(needs, push)) return undefined
  const { projects, operations } = needs
  const { project } = push
  const fix = `until the next push that changes the project, or until you run: p2p repos deploy ${project}`
  if (push.isSkipped && push.digest === undefined)
    return `${push.commit.slice(0, 7)} was skipped, as its message asks. It is not deployed ${fix}`
  if (projects.servicesOf(project).length === 0) return `The project stays removed ${fix}`
  const revision = revisionAfter(needs, push)
  if (!revision) {
    const running = projects.get(project)?.revision
    // A rollback of one service creates no revision, but may restore an earlier one exactly.
    const latest = projects.revisions(project).find(({ state }) => state === 'succeeded')
    if (running?.differingServices.length === 0 && latest && running.number < latest.number)
      return `Revision ${running.number}, restored by hand, has replaced the last push. It stays ${fix}`
    // A revision ignores the count.
    const sinceMs = push.deployedAtMs ?? push.atMs
    const scaled = operations
      .list()
      .filter(
        ({ kind, subject, state, atMs }) =>
          kind === 'scale' && subject === project && state === 'succeeded' && atMs > sinceMs,
      )
    const changed = [
      ...new Set([...(running?.differingServices ?? []), ...scaled.flatMap(({ service }) => service ?? [])]),
    ]
    return changed.length > 0 ? `The change of ${changed.join(', ')} by hand stays ${fix}` : undefined
  }
  const { number, rollbackTo } = revision
  const kind = rollbackTo === undefined ? 'a deploy by hand' : `a rollback to revision ${rollbackTo}`
  return `Revision ${number}, ${kind}, has replaced the last push. It stays ${fix}`
}
