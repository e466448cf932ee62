/* Decides whether an earlier build still holds, although the rest of its repository has changed. */
import type { OuterHashes } from '../../bundles/contract/outer-files.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import type { ProjectStore, StoredBuild } from '../../deploy/coordinator/projects/project-store.ts'

export interface OuterInputsNeeds {
  records: Pick<ProjectStore, 'revisions'>
  artifacts: Pick<OrchestratorArtifacts, 'get'>
}

/** Returns the project's builds, newest first. */
export function recordedBuilds({ records }: Pick<OuterInputsNeeds, 'records'>, project: string): StoredBuild[] {
  return records
    .revisions(project)
    .toSorted((a, b) => b.number - a.number)
    .flatMap(({ builds = [] }) => builds.toReversed())
}

/** Returns the hashes of the parts that a build has used. If its node has not listed them, it may have used all. */
export function usedHashes({ parts }: OuterHashes, used: readonly string[] | undefined): Record<string, string> {
  return Object.fromEntries(Object.entries(parts).filter(([part]) => used?.includes(part) ?? true))
}

/** Whether a source has the same outer files wherever a finished build has used them. */
export function hasSameOuterInputs({ outer }: StoredBuild, hashes: OuterHashes): boolean {
  if (outer?.ownId !== hashes.ownId || !outer.used) return false
  return Object.entries(outer.used).every(([part, id]) => hashes.parts[part] === id)
}

/** Returns the first of the project's sources that differ from this one only in files that their build does not use. */
export function originOf(needs: OuterInputsNeeds, project: string, source: string): string {
  const hashes = needs.artifacts.get(source)?.outer
  if (!hashes) return source

  const builds = recordedBuilds(needs, project).filter(({ outer }) => outer?.used && outer.ownId === hashes.ownId)
  // With other variables, a build may have used other files.
  const current = builds.filter(({ key }) => key === builds[0]?.key)
  return current.find((build) => hasSameOuterInputs(build, hashes))?.outer?.origin ?? source
}
