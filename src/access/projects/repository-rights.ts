import type { RepositoryStatus, RepositoryRequest } from '../../pushes/contract/repository.ts'
import type { Rights } from '../rights/rights.ts'
import type { Permit } from '../rights/permit.ts'

/**
 * Checks that an owner owns every project that the repository can affect. For an environment, that includes the original: the repository may
 * deploy its previews, and the environment's branch loses its preview.
 * @returns the original project
 */
export function ownersProject(
  rights: Rights,
  { project, environment, name }: Pick<RepositoryRequest, 'project' | 'environment' | 'name'>,
): string {
  const job = environment === undefined ? 'connect a repository' : "connect an environment's repository"
  const original = rights.ownedProject(project, job)
  const defaultName = environment === undefined ? original : `${original}-${environment}`
  rights.ownedProject(name ?? defaultName, job)
  return original
}

/** An environment's repository may deploy the previews of the original project, which its members do not have. */
export function visibleRepository(permit: Permit, repository: RepositoryStatus): RepositoryStatus {
  return permit.hasPreviewsOf(repository.project) ? repository : { ...repository, previewPushes: [] }
}

/** Checks access to a branch. Every branch other than the repository's own is a preview. */
export function requireBranch(
  permit: Permit,
  repository: RepositoryStatus | undefined,
  branch: string | undefined,
): void {
  if (repository && branch !== undefined && branch !== repository.branch) permit.requirePreviews(repository.project)
}

/** Checks a change that also affects the previews that a repository deploys. */
export function requireItsPreviews(permit: Permit, repository: RepositoryStatus | undefined, job: string): void {
  if (repository?.previews === undefined || permit.hasPreviewsOf(repository.project)) return
  throw permit.denial(
    `cannot ${job} of ${repository.name}, which also deploys another project's previews. Ask an admin`,
  )
}
