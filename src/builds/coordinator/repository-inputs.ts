/* Decides whether an earlier build still holds, although the rest of its repository has changed. */
import type { RepositoryHashes } from '../../bundles/contract/repository-files.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import type { ProjectStore, StoredBuild } from '../../deploy/coordinator/projects/project-store.ts'

export interface RepositoryInputsNeeds {
  records: Pick<ProjectStore, 'revisions'>
  artifacts: Pick<OrchestratorArtifacts, 'get'>
}

/** Returns the project's builds, newest first. */
export function recordedBuilds({ records }: Pick<RepositoryInputsNeeds, 'records'>, project: string): StoredBuild[] {
  return records
    .revisions(project)
    .toSorted((a, b) => b.number - a.number)
    .flatMap(({ builds = [] }) => builds.toReversed())
}

/** Returns the hashes of the inputs that a build has used. If its node has not listed them, it may have used all. */
export function usedHashes({ parts }: RepositoryHashes, used: readonly string[] | undefined): Record<string, string> {
  return Object.fromEntries(Object.entries(parts).filter(([input]) => used?.includes(input) ?? true))
}

/** Whether a source has the same repository files wherever a finished build has used them. */
export function hasSameRepositoryInputs({ outer }: StoredBuild, hashes: RepositoryHashes): boolean {
  if (outer?.ownId !== hashes.ownId || !outer.used) return false
  return Object.entries(outer.used).every(([input, id]) => hashes.parts[input] === id)
}

/** Returns the first of the project's sources that differ from this one only in files that their build does not use. */
export function originOf(needs: RepositoryInputsNeeds, project: string, source: string): string {
  const hashes = needs.artifacts.get(source)?.outer
  if (!hashes) return source

  const builds = recordedBuilds(needs, project).filter(({ outer }) => outer?.used && outer.ownId === hashes.ownId)
  // With other variables, a build may have used other files.
  const current = builds.filter(({ key }) => key === builds[0]?.key)
  return current.find((build) => hasSameRepositoryInputs(build, hashes))?.outer?.origin ?? source
}
