import type { DeployPlan } from '../../../../src/deploy/contract/deployment.ts'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import type { PlannedPush } from '../../../../src/pushes/contract/push-account.ts'
import type { FileReport } from '../../../../src/pushes/contract/stored-file.ts'
import type { PushJobResult } from '../../../../src/pushes/coordinator/jobs/push-job.ts'
import type { PushSummary } from '../../../../src/pushes/coordinator/repositories/watcher-needs.ts'

export const NO_SUMMARY: PushSummary = { ofOperation: async () => '', ofProject: () => '' }
export const NO_HOST_STEPS = { first: [], last: [], removed: [], owned: [] }

const checkout: PushJobResult['checkout'] = { kind: 'checkout', subject: '', hasSkipMarker: false, lacksCommits: [] }

/** The result of a job whose project has only the service `web`. */
export function packed(
  commit: string,
  web: ProjectRequest['services'][number]['request'],
  file: FileReport,
): PushJobResult {
  const request = { services: [{ service: 'web', request: web }], source: { commit } }
  return { checkout, result: { kind: 'request', file, request, warnings: [], places: [] } }
}

export function invalid(file: FileReport): PushJobResult {
  return { checkout, result: { kind: 'failure', file, message: 'invalid', isTemporary: false } }
}

export function planned(request: ProjectRequest, own: Partial<DeployPlan>): PlannedPush {
  const remarks = { warnings: [], refusals: [] }
  const web = { service: 'web', toVersion: '', changes: [], nodes: [], incompatible: [], ...remarks, ...own }
  return {
    request,
    steps: NO_HOST_STEPS,
    plan: { project: request.project, services: [web], unlisted: [], ...remarks },
  }
}
