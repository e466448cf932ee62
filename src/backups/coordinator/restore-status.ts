import type { BackupOperation } from '../contract/service-backups.ts'
import { hasEnded, stepsOf, type StoredOperation } from '../../deploy/coordinator/operations/operation.ts'

/**
 * Describes a restore in the form of a directory's other backup operations.
 * @param staging the task that reads the directory's backup, while it runs
 */
export function restoreStatus(operation: StoredOperation, staging: BackupOperation | undefined): BackupOperation {
  const { id, state, message, steps, isUndoing } = operation
  const swaps = stepsOf(operation, 'swap')
  const isStarting = swaps.every(hasEnded) && !isUndoing
  const isUndone = stepsOf(operation, 'unswap').filter((step) => step.state === 'succeeded').length
  const begun = swaps.filter(({ hasBegun }) => hasBegun)
  const effect = begun.every((step) => step.state === 'succeeded') && isUndone === 0 ? 'restored' : 'unknown'
  return {
    id: String(id),
    kind: 'restore',
    state,
    phase: staging?.phase ?? (isStarting ? 'starting' : 'restoring'),
    bytes: staging?.bytes ?? 0,
    total_bytes: staging?.total_bytes,
    ...(begun.length > isUndone && { data: effect }),
    message,
    notes: [...new Set(steps.flatMap(({ notes = [] }) => notes))],
  }
}
