import type { RehearsalChoice } from '../../pushes/contract/rehearsals.ts'
import type { Rights } from '../rights/rights.ts'

/** @throws {RpcError} P2P_RPC_ACCESS_DENIED unless the caller may change that preview */
export function rehearsalOf({ project, name }: { project: string; name: string }, rights: Rights): RehearsalChoice {
  rights.own().requirePreview({ project, name })
  return { project, name, isAgent: rights.isAgent }
}
