import { Button } from '@mantine/core'
import { useQueryClient } from '@tanstack/react-query'
import { useEffect, useRef, useState } from 'react'
import { call, messageOf } from '../../api/http.ts'
import type { ShownProject } from '../../live/use-projects.ts'
import type { Repository } from '../../live/use-repositories.ts'
import { ErrorMessage } from '../empty.tsx'
import { Copyable } from '../repositories/forge-settings.tsx'
import { State } from '../state.tsx'
import { escapeInvisible } from '../visible-text.ts'
import type * as additions from './additions.ts'
import { DraftPlan } from './draft-plan.tsx'
import { type StoredFile, usesStoredFile } from './use-stored-file.ts'

interface AdditionProps {
  project: ShownProject
  /** What a user would add to the file. */
  lines: readonly string[]
  /** Adds that to a stored file. The tools are loaded on demand, because they include a YAML parser. */
  edit: (text: string, tools: typeof additions) => string
  onDone: () => void
  onCancel: () => void
}

export function isCompose({ file = 'p2p.yaml' }: ShownProject): boolean {
  return !/^p2p\./i.test(file)
}

/** Returns the key that a service has unless its file gives it a `name`. */
export function usualKey({ name }: ShownProject, service: string): string {
  return service.startsWith(`${name}-`) ? service.slice(name.length + 1) : service
}

/** Adds to a stored file and shows the plan. For any other file, shows the lines to add. */
export function FileAddition(props: AdditionProps) {
  const {
    project: { repository, file = 'p2p.yaml' },
    lines,
    onDone,
  } = props
  if (repository && usesStoredFile(repository))
    return (
      <div className="form">
        <details>
          <summary>Lines added to the file</summary>
          <Copyable name="Addition to the project file" text={lines.join('\n')} />
        </details>
        <StoredEdit {...props} repository={repository} />
      </div>
    )

  const next = repository ? `push to ${escapeInvisible(repository.branch)}` : 'run p2p deploy'
  return (
    <div className="form">
      <Copyable
        name={escapeInvisible(file)}
        hint={`Merge these lines into the file, and ${next}.`}
        text={lines.join('\n')}
      />
      <div className="form-row">
        <Button onClick={onDone}>Done</Button>
      </div>
    </div>
  )
}

/** Edits a stored file and shows the plan. The draft lasts as long as this component, unless the user approves it. */
export function StoredEdit(props: Pick<AdditionProps, 'edit' | 'onDone' | 'onCancel'> & { repository: Repository }) {
  const { repository, edit, onDone, onCancel } = props
  const { name, stored_file: state } = repository
  const queries = useQueryClient()
  const [{ stored, error }, setResult] = useState<{ stored?: StoredFile; error?: unknown }>({})
  const attempt = useRef({ edit, isApproved: false })
  useEffect(() => {
    const refresh = () => queries.invalidateQueries({ queryKey: ['repositories'] })
    const { current } = attempt
    const saved = saveDraft(name, current.edit).finally(refresh)
    saved.then(
      (stored) => setResult({ stored }),
      (error: unknown) => setResult({ error }),
    )
    return () => {
      if (current.isApproved) return
      // If this fails, the draft remains under Settings.
      saved
        .then(({ version }) => call('POST /api/repos/{name}/discard', { params: { name }, body: { version } }))
        .then(refresh, () => {})
    }
  }, [name, queries])
  const cancel = (
    <Button variant="default" onClick={onCancel}>
      Cancel
    </Button>
  )
  const isReplaced = stored && state && state.version > stored.version
  const problem = isReplaced ? 'The draft has changed. See it under Settings.' : error ? messageOf(error) : undefined
  const finish = (): void => {
    attempt.current.isApproved = true
    onDone()
  }
  return (
    <div className="form">
      {stored && !isReplaced ? (
        <DraftPlan repository={repository} stored={stored} onApproved={finish}>
          {cancel}
        </DraftPlan>
      ) : (
        <>
          {problem === undefined ? (
            <State word="planning" tone="busy" />
          ) : (
            <ErrorMessage>{escapeInvisible(problem)}</ErrorMessage>
          )}
          <div className="form-row">{cancel}</div>
        </>
      )}
    </div>
  )
}

async function saveDraft(name: string, edit: AdditionProps['edit']): Promise<StoredFile> {
  const params = { name }
  const [{ version, approved, draft }, tools] = await Promise.all([
    call('GET /api/repos/{name}/file', { params }),
    import('./additions.ts'),
  ])
  if (draft || !approved) throw new Error('The project file has a draft. First deploy or discard it under Settings.')
  const files = approved.files.map((file, index) => (index === 0 ? { ...file, text: edit(file.text, tools) } : file))
  await call('PUT /api/repos/{name}/file', { params, body: { version, files } })
  return { version: version + 1, draft: { files } }
}
