import { Button, Checkbox, Textarea, TextInput } from '@mantine/core'
import { useMutation } from '@tanstack/react-query'
import { type ReactNode, useState } from 'react'
import type { ApiResult } from '../../../../src/api/types.ts'
import { ENV_FILE_BYTES_MAX, type FileVariable, parseEnvFile } from '../../../../src/base/text/env-file.ts'
import { looksLikeSecret, typedValue } from '../../../../src/base/text/variables.ts'
import { isBusy, messageOf } from '../../api/http.ts'
import { Dialog } from '../dialog.tsx'
import { ErrorMessage } from '../empty.tsx'
import { type Compared, LiveComparison, useLiveComparison } from '../live-comparison.tsx'

export type Variable = ApiResult<'GET /api/projects/{project}/variables'>['variables'][number]
type Edit = { name: string; value: string | null; is_secret?: boolean }
type Change = { edits: Edit[]; isIntended: boolean }

export interface Editing {
  /** The variables that these forms can change. */
  own: Variable[]
  others: Variable[]
  restarts: boolean
  /** Whether the project has `undo: auto`. */
  mayBeUndone: boolean
  compare: (change: Change, signal: AbortSignal) => Promise<Compared>
  save: (change: Change) => Promise<void>
  close: () => void
}

const WAS_BUSY = 'Nothing was saved, because another change of the project was in progress. Try again.'
const VERBATIM = { spellCheck: false, autoComplete: 'off', autoCapitalize: 'none', autoCorrect: 'off' } as const

/** The fields for a variable, which is new if there is no `row`. */
function useFields(editing: Editing, row?: Variable) {
  const [typed, setTyped] = useState<{ name?: string; value?: string; isSecret?: boolean }>({})
  const name = row?.name ?? typed.name?.trim() ?? ''
  const value = typed.value === undefined ? (row?.value ?? '') : typedValue(typed.value)
  const staysSecret = isKnownSecret(editing, name)
  const isSecret = staysSecret || (typed.isSecret ?? row?.is_secret ?? looksLikeSecret(name, value))
  return {
    edits: name === '' || (isSecret && value === '') ? [] : [{ name, value, is_secret: isSecret }],
    clear: () => setTyped({}),
    fields: (
      <>
        {!row && (
          <TextInput
            label="Name"
            value={typed.name ?? ''}
            onChange={(event) => setTyped({ ...typed, name: event.currentTarget.value })}
            {...VERBATIM}
          />
        )}
        <Textarea
          label={row?.is_secret ? 'New value' : 'Value'}
          classNames={{ input: isSecret ? 'secret-input' : '' }}
          rows={row || value.includes('\n') ? 4 : 1}
          value={typed.value ?? value}
          onChange={(event) => setTyped({ ...typed, value: event.currentTarget.value })}
          {...VERBATIM}
          data-autofocus
        />
        <Checkbox
          label="Secret"
          checked={isSecret}
          disabled={staysSecret}
          onChange={() => setTyped({ ...typed, isSecret: !isSecret })}
        />
      </>
    ),
    notes: (
      <>
        {isSecret && (
          <p className="muted">A secret is never shown again, and is masked in logs. Builds do not get it.</p>
        )}
        {value !== value.trim() && (
          <p className="note note-warn">The app also gets the white space at the start or end.</p>
        )}
      </>
    ),
  }
}

/** Saves edits. Until then, `outcome` shows what they would change. */
function useChange(editing: Editing, edits: Edit[], onSuccess: () => void) {
  const [isIntended, setIntended] = useState(false)
  const change = { edits, isIntended }
  const mutation = useMutation({
    mutationFn: editing.save,
    onSuccess() {
      setIntended(false)
      onSuccess()
    },
    gcTime: 0,
  })
  const result = useLiveComparison(edits.length > 0 ? change : undefined, editing.compare)
  const hasFailed = mutation.isError && JSON.stringify(mutation.variables) === JSON.stringify(change)
  // The reason stops being true when the other change ends, but it must stay clear that nothing was saved.
  const failure = isBusy(mutation.error) ? WAS_BUSY : messageOf(mutation.error)

  return {
    save: () => mutation.mutate(change),
    isSaving: mutation.isPending,
    intent: editing.mayBeUndone && edits.length > 0 && (
      <Checkbox
        my="xs"
        label="Intended: never undo this automatically"
        checked={isIntended}
        onChange={() => setIntended(!isIntended)}
      />
    ),
    isComparing: result.isPending,
    outcome: hasFailed ? <ErrorMessage>{failure}</ErrorMessage> : <LiveComparison result={result} />,
  }
}

export function AddForm({ editing }: { editing: Editing }) {
  const { edits, fields, notes, clear } = useFields(editing)
  const { save, isSaving, intent, outcome } = useChange(editing, edits, clear)
  return (
    <>
      <form
        className="variables-add"
        onSubmit={(event) => {
          event.preventDefault()
          save()
        }}
      >
        {fields}
        <Button type="submit" loading={isSaving} disabled={edits.length === 0}>
          {editing.restarts ? 'Add and redeploy' : 'Add'}
        </Button>
      </form>
      {notes}
      {intent}
      {outcome}
    </>
  )
}

export function EditDialog({ editing, row }: { editing: Editing; row: Variable }) {
  const { edits, fields, notes } = useFields(editing, row)
  return (
    <ChangeDialog title={`Edit ${row.name}`} editing={editing} edits={edits}>
      {fields}
      {notes}
    </ChangeDialog>
  )
}

export function RemoveDialog({ editing, row: { name } }: { editing: Editing; row: Variable }) {
  return (
    <ChangeDialog title={`Remove ${name}`} verb="Remove" editing={editing} edits={[{ name, value: null }]}>
      <p>A rollback does not bring it back.</p>
    </ChangeDialog>
  )
}

/** Sets the variables of an env file, which it reads with the CLI's parser. */
export function PasteDialog({ editing }: { editing: Editing }) {
  const [text, setText] = useState('')
  const [{ found = [], problem }, setParsed] = useState<{ found?: FileVariable[]; problem?: string }>({})
  const [choices, setChoices] = useState(new Map<string, boolean>())
  const read = (bytes: Uint8Array, file: string): void => {
    try {
      if (bytes.length > ENV_FILE_BYTES_MAX)
        throw new Error(`${file} is larger than 1 MiB, so it is probably not an env file`)
      setParsed({ found: parseEnvFile(bytes, file) })
    } catch (error) {
      setParsed({ problem: messageOf(error) })
    }
  }
  const choose = async (file: File | undefined): Promise<void> => {
    if (!file) return
    setText('')
    read(new Uint8Array(await file.slice(0, ENV_FILE_BYTES_MAX + 1).arrayBuffer()), file.name)
  }

  const edits: Required<Edit>[] = []
  const remarks: string[] = []
  for (const [name, all] of Map.groupBy(found, (each) => each.name)) {
    if (name === 'PORT' || name === 'HOST') {
      remarks.push(`${name} is skipped: the node chooses where the app listens.`)
      continue
    }

    const { value, line } = all.at(-1) as FileVariable
    if (value === '') remarks.push(`${name} is empty.`)
    if (all.length > 1) remarks.push(`${name} on line ${line} overrides an earlier line.`)

    const isSecret = isKnownSecret(editing, name) || (choices.get(name) ?? looksLikeSecret(name, value))
    edits.push({ name, value, is_secret: isSecret })
  }

  return (
    <ChangeDialog title="Paste a .env file" editing={editing} edits={edits}>
      <Textarea
        label="Contents"
        description="One NAME=value on each line. Other variables stay."
        rows={6}
        value={text}
        onChange={({ currentTarget: { value } }) => {
          setText(value)
          read(new TextEncoder().encode(value), '.env')
        }}
        {...VERBATIM}
        data-autofocus
      />
      <input
        type="file"
        aria-label="Or choose a file"
        onChange={(event) => void choose(event.currentTarget.files?.[0])}
      />
      {problem !== undefined && <ErrorMessage>{problem}</ErrorMessage>}
      {remarks.length > 0 && <p className="muted wrap">{remarks.join(' ')}</p>}
      {edits.length > 0 && (
        <fieldset className="variables-pasted">
          <legend>
            Store as secret <span className="muted">(never shown again, and withheld from builds)</span>
          </legend>
          {edits.map(({ name, is_secret: isSecret }) => (
            <Checkbox
              key={name}
              label={name}
              aria-label={`${name} is secret`}
              checked={isSecret}
              disabled={isKnownSecret(editing, name)}
              onChange={() => setChoices(new Map(choices).set(name, !isSecret))}
            />
          ))}
        </fieldset>
      )}
    </ChangeDialog>
  )
}

function isKnownSecret({ own, others }: Editing, name: string): boolean {
  return [...own, ...others].some((row) => row.name === name && row.secret !== undefined)
}

function ChangeDialog(props: { title: string; verb?: string; editing: Editing; edits: Edit[]; children: ReactNode }) {
  const { title, verb = 'Save', editing, edits } = props
  const { save, isSaving, intent, isComparing, outcome } = useChange(editing, edits, editing.close)
  return (
    <Dialog title={title} isWide isOpen onClose={editing.close}>
      <div className="form">
        {props.children}
        {intent}
        {outcome}
        {editing.restarts && <p className="muted">Each service restarts once. If one fails, the change is undone.</p>}
        <div className="form-row">
          <Button loading={isSaving} disabled={edits.length === 0 || isComparing} onClick={save}>
            {editing.restarts ? `${verb} and redeploy` : verb}
          </Button>
          <Button variant="default" onClick={editing.close}>
            Cancel
          </Button>
        </div>
      </div>
    </Dialog>
  )
}
