import type { RehearsalChoice } from '../../pushes/contract/rehearsals.ts'
import type { Rights } from '../rights/rights.ts'

/** @throws {RpcError} P2P_RPC_ACCESS_DENIED unless the caller may change the project's previews */
export function rehearsalOf({ project, name }: { project: string; name: string }, rights: Rights): RehearsalChoice {
  rights.own().requirePreviews(project)
  return { project, name, isAgent: rights.isAgent }
}
