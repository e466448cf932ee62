import type { ArtifactFacts } from '../../bundles/store/artifact-facts.ts'
import type { ProjectRequest } from '../../deploy/contract/project.ts'
import type { ProjectStore } from '../../deploy/coordinator/projects/project-store.ts'

export interface SameCodeNeeds {
  records: Pick<ProjectStore, 'revisions'>
  artifacts: { get(digest: string): Pick<ArtifactFacts, 'contentsId' | 'image'> | undefined }
}

/**
 * Whether a preview's latest deploy had the files and images of a request. Commits would prove nothing, because the
 * client reports them, and an agent rarely commits its work.
 * @param preview the project that the preview runs as
 */
export function hasSameCode(needs: SameCodeNeeds, preview: string, request: ProjectRequest): boolean {
  const { deployments = [], builds = [] } = needs.records.revisions(preview)[0] ?? {}
  const uploaded = new Map(deployments.map(({ service, artifact }) => [service, artifact]))
  for (const { service, source } of builds) uploaded.set(service, source)

  function isProposed([service, bundle]: [string, string]): boolean {
    const code = codeOf(needs, bundle)
    const twin = request.services.find((each) => each.service === service.replace(preview, request.project))
    // In production, a service may have a name of its own.
    const candidates = twin ? [twin] : request.services
    return code !== undefined && candidates.some((each) => codeOf(needs, each.request.artifact) === code)
  }

  return uploaded.size > 0 && [...uploaded].every(isProposed)
}

/** A bundle's digest also covers the name of its service, which differs in a preview. */
function codeOf({ artifacts }: SameCodeNeeds, bundle = ''): string | undefined {
  const { contentsId, image } = artifacts.get(bundle) ?? {}
  return contentsId && [contentsId, ...(image?.layers.map(({ diffId }) => diffId) ?? [])].join()
}
