import { keepPreviousData, useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import type { ApiRevision } from '../../../../src/api/types.ts'
import type { BuildLog } from '../../../../src/builds/contract/build.ts'
import { call, messageOf } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { StyledButton } from '../confirm-button.tsx'
import { Dialog } from '../dialog.tsx'
import { ErrorMessage } from '../empty.tsx'
import { escapeInvisible } from '../visible-text.ts'

const EVERY_MS = 2_000

/** @param linesMax shows only that many of the last lines */
export function BuildLines({ log, linesMax = Infinity }: { log: BuildLog; linesMax?: number }) {
  const lines = log.lines.slice(-linesMax).map((line) => escapeInvisible(line.replaceAll('\t', '  ')))
  const omitted = log.total > lines.length ? [`(${log.total - lines.length} earlier lines)`] : []
  return (
    <pre className="build-log" tabIndex={0}>
      {[...omitted, ...lines].join('\n')}
    </pre>
  )
}

export function BuildLogButton({ project, revision }: { project: string; revision: ApiRevision }) {
  const [isOpen, setOpen] = useState(false)
  return (
    <>
      <StyledButton appearance="link" onClick={() => setOpen(true)}>
        Build log…
      </StyledButton>
      <Dialog title={`Builds of revision ${revision.number}`} isWide isOpen={isOpen} onClose={() => setOpen(false)}>
        <Builds project={project} revision={revision} />
      </Dialog>
    </>
  )
}

export function Builds({ project, revision }: { project: string; revision: ApiRevision }) {
  const params = { project, revision: String(revision.number) }
  const { data, error } = useQuery({
    queryKey: ['projects', project, 'builds', revision.number, revision.state],
    queryFn: ({ signal }) => call('GET /api/projects/{project}/revisions/{revision}/builds', { params, signal }),
    placeholderData: keepPreviousData,
    ...(revision.state === 'running' && { refetchInterval: pollEvery(EVERY_MS) }),
  })
  return (
    <div className="form">
      {error && <ErrorMessage>{messageOf(error)}</ErrorMessage>}
      {data?.builds.map(({ service, state, message = state, log }) => (
        <div key={service}>
          <p className={state === 'failed' ? 'bad wrap' : 'wrap'}>{escapeInvisible(`${service}: ${message}`)}</p>
          {log && <BuildLines log={log} />}
        </div>
      ))}
    </div>
  )
}
