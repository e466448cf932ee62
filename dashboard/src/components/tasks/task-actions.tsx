import { Textarea, TextInput } from '@mantine/core'
import { useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import { tryParseJson } from '../../../../src/base/json/parse-json.ts'
import type { TaskDetails, TaskCriteria } from '../../../../src/tasks/contract/task-schemas.ts'
import { call } from '../../api/http.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { formatCount } from '../format.ts'
import { escapeInvisible } from '../visible-text.ts'

const DROP_EFFECT = 'A dropped task never runs and cannot be restored. Its id no longer prevents a duplicate.'

/** Retries or drops all dead-lettered tasks that match the filters, and shows the result. */
export function DeadLetterActions(props: { selection: TaskCriteria; count: number; methods: readonly string[] }) {
  const { selection, count, methods } = props
  const queries = useQueryClient()
  const [result, setResult] = useState<string>()
  const what = formatCount(count, 'dead-lettered task')
  const { project, method = project } = selection
  const owner = method === undefined ? 'all projects and services' : escapeInvisible(method)
  const scope = (
    <p>
      This applies to <b>{owner}</b>
      {methods.length > 0 && `, including ${escapeInvisible(methods.join(', '))}`}.
    </p>
  )

  const change = (action: 'retry' | 'drop', done: string) => async (): Promise<void> => {
    const { changed, unknown } = await call(`POST /api/tasks/${action}`, { body: selection })
    const missed = unknown.map(({ node_id: node, database }) => database ?? node).join(', ')
    setResult(`${formatCount(changed, 'task')} ${done}.${missed && ` Not included, without a response: ${missed}.`}`)
    void queries.invalidateQueries({ queryKey: ['tasks'] })
  }

  if (count === 0 && result === undefined) return null
  return (
    <div className="filters">
      {count > 0 && (
        <>
          <ConfirmButton
            text="Retry all dead-lettered"
            title={`Retry ${what}`}
            appearance="main"
            perform={change('retry', 'retried')}
          >
            {scope}
            They run now, with all their attempts again. Saved steps are not repeated.
          </ConfirmButton>
          <ConfirmButton
            text="Drop all dead-lettered…"
            title={`Drop ${what}`}
            appearance="harm"
            isDangerous
            perform={change('drop', 'dropped')}
          >
            {scope}
            {DROP_EFFECT}
          </ConfirmButton>
        </>
      )}
      <span role="status">{result}</span>
    </div>
  )
}

/** The buttons for what the user can do with a task now. */
export function TaskActions({ task, onDropped }: { task: TaskDetails; onDropped: () => void }) {
  const queries = useQueryClient()
  const [result, setResult] = useState<string>()
  const { actions, state } = task
  const params = { task: task.task }

  const refresh = async (done: string): Promise<void> => {
    await queries.invalidateQueries({ queryKey: ['task', task.task] })
    setResult(done)
  }
  const change = (action: 'retry' | 'cancel', done: string) => async (): Promise<void> => {
    await call(`POST /api/tasks/{task}/${action}`, { params })
    await refresh(done)
  }

  return (
    <>
      {actions.includes('retry') && (
        <ConfirmButton
          text={state === 'waiting' ? 'Run now' : 'Retry'}
          title="Run this task now"
          appearance="main"
          perform={change('retry', 'You have retried it.')}
        >
          It gets all its attempts again. Saved steps are not repeated.
        </ConfirmButton>
      )}
      {actions.includes('signal') && (
        <SignalButton key={task.waits_for?.join()} task={task} onSent={() => refresh('Signal sent.')} />
      )}
      {actions.includes('cancel') && (
        <ConfirmButton
          text="Cancel task…"
          title="Cancel this task"
          dismiss="Keep task"
          isDangerous
          perform={change('cancel', state === 'running' ? 'Asked to stop.' : 'Cancelled.')}
        >
          {state === 'running' ? 'Its handler is asked to stop, and runs no further step.' : 'It runs no further step.'}{' '}
          What it has done is not undone. You can retry it later.
        </ConfirmButton>
      )}
      {actions.includes('drop') && (
        <ConfirmButton
          text="Drop…"
          title="Drop this task"
          appearance="harm"
          isDangerous
          perform={() => call('POST /api/tasks/{task}/drop', { params })}
          onDone={onDropped}
        >
          {DROP_EFFECT}
        </ConfirmButton>
      )}
      <span role="status">{result}</span>
    </>
  )
}

function SignalButton({ task, onSent }: { task: TaskDetails; onSent: () => Promise<void> }) {
  const awaited = task.waits_for ?? []
  const [name, setName] = useState(awaited[0] ?? '')
  const [json, setJson] = useState('')
  const data = tryParseJson(json)
  const isInvalid = json.trim() !== '' && data === undefined

  const send = async (): Promise<void> => {
    await call('POST /api/tasks/{task}/signal', { params: { task: task.task }, body: { name, data } })
    await onSent()
  }
  return (
    <ConfirmButton
      text="Send signal…"
      title="Send a signal"
      appearance={awaited.length > 0 ? 'main' : 'plain'}
      isIncomplete={name === '' || isInvalid}
      perform={send}
    >
      <div className="form">
        <TextInput
          label="Name"
          description={
            awaited.includes(name) ? 'The task is waiting for it.' : 'It is kept until the task waits for it.'
          }
          value={name}
          onChange={(event) => setName(event.currentTarget.value)}
        />
        <Textarea
          label="Data"
          description="Optional, as JSON. Without data, the task receives true."
          placeholder='{"by": "finance"}'
          rows={4}
          error={isInvalid && 'This is not valid JSON. Put names and strings in double quotes.'}
          value={json}
          onChange={(event) => setJson(event.currentTarget.value)}
        />
      </div>
    </ConfirmButton>
  )
}
