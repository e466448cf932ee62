import { Link } from '@tanstack/react-router'
import type { ApiLogLine } from '../../../../src/api/types.ts'
import { StyledButton } from '../confirm-button.tsx'
import { CopyButton } from '../copy-button.tsx'
import { dateTime } from '../format.ts'
import { escapeInvisible } from '../visible-text.ts'

/** A full log line with its fields. */
export function LogDetail(props: { line: ApiLogLine; onClose: () => void; onTrace: (traceId: string) => void }) {
  const { line, onClose, onTrace } = props
  const { message, fields, trace_id: traceId } = line
  return (
    <div className="log-detail" role="region" aria-label="Log line details" tabIndex={0}>
      <div className="form-row">
        <span className="muted wrap">
          {dateTime(line.timestamp)} · {escapeInvisible(line.node_id)} · {escapeInvisible(line.logger_name)} ·{' '}
          {line.level}
          {traceId !== undefined && ` · trace ${escapeInvisible(traceId)}`}
        </span>
        <span className="push buttons">
          {traceId !== undefined && (
            <StyledButton appearance="link" onClick={() => onTrace(traceId)}>
              Show all lines of this trace
            </StyledButton>
          )}
          {traceId !== undefined && (
            <Link className="link" to="/traces/$traceId" params={{ traceId }}>
              View trace
            </Link>
          )}
          <CopyButton text={JSON.stringify(line)} />
          <StyledButton appearance="link" onClick={onClose}>
            Close
          </StyledButton>
        </span>
      </div>
      <pre>{message}</pre>
      {fields && Object.keys(fields).length > 0 && <pre className="muted">{JSON.stringify(fields, null, 2)}</pre>}
    </div>
  )
}

/** Downloads the displayed lines as JSON Lines. The file is generated in the browser. */
export function saveLines(lines: readonly ApiLogLine[]): void {
  const blob = new Blob(
    lines.map((line) => `${JSON.stringify(line)}\n`),
    { type: 'application/x-ndjson' },
  )
  const link = document.createElement('a')
  link.href = URL.createObjectURL(blob)
  link.download = `p2p-logs-${new Date().toISOString().replaceAll(/[:.]/g, '-')}.jsonl`
  link.click()
  URL.revokeObjectURL(link.href)
}
