import { isProductionName } from '../../../base/services/environments.ts'
import type { ProjectRequest } from '../../contract/project.ts'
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
  // A request may say only whose environment it deploys, in its source.
  const production = environment ? environment.of : (source?.environmentOf ?? undefined)
  const name = environment?.name ?? (production && (usualKeyOf(production, project) ?? project))
  return { production, environment: name === undefined || isProductionName(name) ? undefined : name }
}
