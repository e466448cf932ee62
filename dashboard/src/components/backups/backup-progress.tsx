import { useState } from 'react'
import { BACKUP_PHASES, hasKnownTotal } from '../../../../src/backups/contract/backup-progress.ts'
import type { BackupOperation } from '../../../../src/backups/contract/service-backups.ts'
import { ErrorMessage } from '../empty.tsx'
import { bytes } from '../format.ts'
import { escapeInvisible } from '../visible-text.ts'

const KINDS: Record<BackupOperation['kind'], string> = {
  set: 'Setup',
  scan: 'Scan',
  backup: 'Backup',
  verify: 'Test restore',
  restore: 'Restore',
}

/** Shows the operations in progress, or else the result of the last one. @param operations newest first */
export function BackupProgress({ operations }: { operations: readonly BackupOperation[] }) {
  const [newest] = operations
  // Operations exist only in the leader's memory, so one that disappears while it is running was interrupted.
  const [seen, setSeen] = useState(newest)
  if (newest && newest !== seen) setSeen(newest)
  const running = operations.filter(({ state }) => state === 'running').reverse()
  if (running.length > 0) return running.map((operation) => <Running key={operation.id} operation={operation} />)
  if (newest) return <Result operation={newest} />
  if (seen?.state !== 'running') return null
  return (
    <ErrorMessage>
      {KINDS[seen.kind]} interrupted, because the leader changed or restarted.
      {seen.kind === 'restore' && ' The service has either all of its previous data or all of the restored data.'} Start
      it again.
    </ErrorMessage>
  )
}

function Running({ operation }: { operation: BackupOperation }) {
  const { kind, phase, bytes: done, total_bytes: total } = operation
  const hasTotal = hasKnownTotal(operation)
  return (
    <div className="rollout">
      <div className="rollout-head">
        <b role="status">
          {KINDS[kind]}: {BACKUP_PHASES[phase]}
        </b>
        {done > 0 && phase !== 'pruning' && (
          <span className="push">
            {bytes(done)}
            {hasTotal && ` of about ${bytes(total)}`}
          </span>
        )}
      </div>
      <progress aria-label={KINDS[kind]} {...(hasTotal && { value: done, max: total })} />
    </div>
  )
}

function Result({ operation: { kind, state, data, message = '', notes } }: { operation: BackupOperation }) {
  // "Restore failed" would suggest that the data is unchanged. The message then begins with what happened to it.
  const result = state === 'failed' && data ? message : `${KINDS[kind]} ${state}. ${message}`
  const lines = [result, ...notes].map((line) => <p key={line}>{escapeInvisible(line)}</p>)
  return state === 'failed' ? (
    <ErrorMessage>{lines}</ErrorMessage>
  ) : (
    <div className="note" role="status">
      {lines}
    </div>
  )
}
