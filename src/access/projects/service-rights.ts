import { withoutPreview } from '../../base/services/project-index.ts'
import type { DeployRequest } from '../../deploy/contract/deployment.ts'
import type { Orchestrator } from '../../deploy/contract/orchestrator.ts'
import type { Rights } from '../rights/rights.ts'
import type { Permit } from '../rights/permit.ts'

/** @throws {RpcError} P2P_RPC_ACCESS_DENIED if a member would create a service outside a project */
export function rightsOver(
  service: string,
  caller: Rights,
  needs: { deployments?: Pick<Orchestrator, 'list'> },
): Pick<DeployRequest, 'rights'> {
  const project = needs.deployments?.list([service])[0]?.deployment.project
  if (caller.isMember && project === undefined)
    throw caller.own().denial(`can add ${service} only by deploying its project`)
  const rights = caller.toDeploy(project)
  return rights === 'operator' ? {} : { rights }
}

/** An upload names no service until it is complete. Until then it counts for the caller's project, or for all of them together. */
export function uploaderOf(rights: Rights): { project?: string } {
  const { limits } = rights.own()
  if (!limits) return {}
  const projects = new Set([...limits.projects.map(withoutPreview), ...limits.previewsOf, ...(limits.rehearses ?? [])])
  return { project: [...(projects.size > 0 ? projects : limits.services)].join(', ') }
}

/** Returns an owner's limit. A name outside it gets the same response whether it exists or not. */
export function restoreLimit(rights: Rights, ...names: (string | undefined)[]): Permit | undefined {
  for (const name of names) if (name !== undefined) rights.requireTarget('POST /api/backups/{name}/restore', name)
  return rights.isAdmin ? undefined : rights.owned()
}
