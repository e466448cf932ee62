import { principalLabel } from '../../base/cluster/identity.ts'
import { RpcError } from '../../base/errors.ts'
import type { OperationKind, OperationStatus, OperationCancellation } from '../../deploy/contract/operation.ts'
import type { Rights } from '../rights/rights.ts'
import type { Permit } from '../rights/permit.ts'

/** An operator may neither begin nor cancel these. */
const ADMIN_KINDS: readonly OperationKind[] = ['restore', 'upgrade', 'import', 'remove', 'cluster-upgrade']

/** Returns the operations that the caller may view. Those of a deleted project do not pass to the next with its name. */
export function visibleOperations(rights: Rights, all: readonly OperationStatus[]): OperationStatus[] {
  const permit = rights.visible()
  return all.filter((each) => hasOperation(permit, each) && each.atMs >= rights.historyStartMs(each.subject))
}

/** Whether an operation's subject is within a permit. */
function hasOperation(permit: Permit, operation: OperationStatus): boolean {
  if (operation.scope === 'project') return permit.hasProject(operation.subject)
  if (operation.scope === 'service') return permit.hasService(operation.subject)
  return !permit.limits
}

/**
 * Checks that the caller may cancel an operation, and returns the rights with which it is undone.
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED
 */
export function permittedCancellation(
  rights: Rights,
  operation: OperationStatus,
): Omit<OperationCancellation, 'isForced'> {
  const { id, kind, subject, service = subject, by: author } = operation
  if (rights.isMember && !hasOperation(rights.own(), operation)) throw rights.own().denial(`cannot change ${subject}`)

  const denial = (message: string): RpcError => new RpcError('P2P_RPC_ACCESS_DENIED', message, { operation: id })
  if (!rights.isAdmin && ADMIN_KINDS.includes(kind)) {
    const job = `cancel operation ${id} (${kind} ${service})`
    const isOpenToOwners = kind === 'restore' || kind === 'import'
    if (!isOpenToOwners) throw denial(`Only an admin may ${job}`)
    if (!hasOperation(rights.owned(), operation)) throw denial(`Only the project's owner or an admin may ${job}`)
  }

  const { caller } = rights
  const by = principalLabel(caller)
  const isToken = caller.kind === 'person' && caller.rights === 'deploy'
  if (isToken && author !== by)
    throw denial(`A deploy token may cancel only its own operations. Ask an operator to cancel operation ${id}`)

  // A deploy has already checked that its own author may return to the previous version.
  return { by, mayRestorePrivileges: rights.isAdmin || author === by }
}
