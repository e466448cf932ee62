import { isProductionName } from '../../../base/services/environments.ts'
import type { ProjectRequest } from '../../contract/project.ts'
import type { ProjectRecord } from '../projects/project-store.ts'
import type { StoredScope } from './stored-scope.ts'

type Environment = Pick<StoredScope, 'production' | 'environment'>

/** Returns KEY for a service named PROJECT-KEY. */
export function usualKeyOf(project: string, service: string): string | undefined {
  return service.startsWith(`${project}-`) ? service.slice(project.length + 1) : undefined
}

export function environmentOf({
  project,
  environment,
  source,
}: Pick<ProjectRequest, 'project' | 'environment' | 'source'>): Environment {
  // A client before 3.20 says only whose environment it deploys.
  const production = environment ? environment.of : (source?.environmentOf ?? undefined)
  const name = environment?.name ?? (production && (usualKeyOf(production, project) ?? project))
  return { production, environment: name === undefined || isProductionName(name) ? undefined : name }
}

export function environmentOfRecord({ name, scope, source }: ProjectRecord): Environment {
  return scope ?? environmentOf({ project: name, ...(source && { source }) })
}
