import type { DeployRequest } from '../../contract/deployment.ts'
import { limitsOf } from '../../contract/rights.ts'

/** How the store holds the rights of a request. 3.20 reads only these fields, and would run any other request as an operator. */
interface StoredRequest extends DeployRequest {
  isAdmin?: boolean
  limitedTo?: readonly string[]
  projectLimit?: { project: string; secrets: readonly string[] }
}

export function toStoredRequest({ rights, ...request }: DeployRequest): StoredRequest {
  const { services, project, secrets = [] } = limitsOf(rights) ?? {}
  return {
    ...request,
    ...(rights === 'admin' && { isAdmin: true }),
    ...(services && { limitedTo: services }),
    ...(project !== undefined && { projectLimit: { project, secrets } }),
  }
}

export function fromStoredRequest({ isAdmin, limitedTo, projectLimit, ...request }: StoredRequest): DeployRequest {
  return { ...request, rights: limitedTo ? { services: limitedTo, ...projectLimit } : isAdmin ? 'admin' : 'operator' }
}
