import type { ApiProject } from '../../api/types.ts'
import { codeOf, P2PError } from '../../base/errors.ts'
import { findDeployment } from './all-services.ts'
import type { Session } from './connect.ts'

/** Returns the project of this name, unless a deployed service has the same name. */
export async function findProject(session: Session, name: string): Promise<ApiProject | undefined> {
  const project = await projectNamed(session, name)
  return project && !(await findDeployment(session, name)) ? project : undefined
}

/** Runs a command for the service of this name, or for the project if there is no such service. */
export async function forServiceOrProject<Result>(
  session: Session,
  name: string,
  run: { service: () => Promise<Result>; project: (project: ApiProject) => Promise<Result> },
): Promise<Result> {
  try {
    return await run.service()
  } catch (error) {
    const project = codeOf(error) === 'P2P_DEPLOY_UNKNOWN_SERVICE' ? await findProject(session, name) : undefined
    if (!project) throw error
    return run.project(project)
  }
}

/** A worker knows no projects. */
async function projectNamed(session: Session, project: string): Promise<ApiProject | undefined> {
  try {
    return await session.call('GET /api/projects/{project}', { params: { project } })
  } catch (error) {
    if (error instanceof P2PError && !error.facts.retryable) return undefined
    throw error
  }
}
