import { Button, Checkbox, NativeSelect, Textarea, TextInput } from '@mantine/core'
import { useMutation } from '@tanstack/react-query'
import { type FormEvent, useMemo, useState } from 'react'
import type { ApiMethodDetails } from '../../../../src/api/types.ts'
import { callMethod, messageOf } from '../../api/http.ts'
import { CopyButton } from '../copy-button.tsx'
import { ErrorMessage } from '../empty.tsx'
import { type CallField, callFields, paramsOf, parseJsonField } from './call-fields.ts'

/** The method details that are needed to make a call. */
export type CallableMethod = Pick<ApiMethodDetails, 'name' | 'description' | 'params' | 'required_role'>

/** Form for calling a service method, with a field for each parameter in its schema and the response below. */
export function CallForm(props: {
  service: string
  method: CallableMethod
  /** Node to call the method on. */
  target: string | undefined
}) {
  const { service, method, target } = props
  const fields = callFields(method.params)
  // Empty `properties` means no parameters. A schema without `properties` accepts any parameters.
  const takesAnything = method.params !== null && method.params.properties === undefined
  const [texts, setTexts] = useState<ReadonlyMap<string, string>>(new Map())
  const [raw, setRaw] = useState('{}')
  const call = useMutation({
    mutationFn: async () => {
      const params = takesAnything ? parseJsonField('Parameters', raw) : paramsOf(fields, texts)
      const startedAt = performance.now()
      const answer = await callMethod(target, `${service}/${method.name}`, params)
      return { answer, tookMs: performance.now() - startedAt }
    },
  })
  const result = useMemo(() => {
    const response = call.data?.answer
    return response && !response.error ? (JSON.stringify(response.result, null, 2) ?? 'no result') : undefined
  }, [call.data])
  const submit = (event: FormEvent): void => {
    event.preventDefault()
    call.mutate()
  }
  return (
    <form className="form" onSubmit={submit}>
      {method.description !== '' && <p className="muted">{method.description}</p>}
      {fields.map((field) => (
        <Field
          key={field.name}
          field={field}
          text={texts.get(field.name) ?? field.initialText}
          onChange={(text) => setTexts((before) => new Map(before).set(field.name, text))}
        />
      ))}
      {fields.length === 0 && !takesAnything && <p className="muted">This method has no parameters.</p>}
      {takesAnything && (
        <Textarea
          label="Parameters (JSON)"
          value={raw}
          onChange={(event) => setRaw(event.currentTarget.value)}
          classNames={{ input: 'mono' }}
          rows={4}
        />
      )}
      <div className="form-row">
        <Button type="submit" loading={call.isPending}>
          Call {method.name}
        </Button>
        {call.data && <span className="muted small">took {call.data.tookMs.toFixed(0)} ms</span>}
        {result !== undefined && <CopyButton text={result} />}
      </div>
      {call.error && <ErrorMessage>{messageOf(call.error)}</ErrorMessage>}
      {call.data?.answer.error && <ErrorMessage>{call.data.answer.error.message}</ErrorMessage>}
      {result !== undefined && (
        <pre className="result" tabIndex={0} aria-label="Result">
          {result}
        </pre>
      )}
    </form>
  )
}

function Field({ field, text, onChange }: { field: CallField; text: string; onChange: (text: string) => void }) {
  const { name, description, kind, choices, whenEmpty, initialText } = field
  const labels = { label: name, ...(description !== undefined && { description }) }
  const common = {
    ...labels,
    withAsterisk: whenEmpty !== 'left-out' && initialText === '',
    value: text,
    onChange: (event: { currentTarget: { value: string } }) => onChange(event.currentTarget.value),
  }

  if (kind === 'checkbox')
    return (
      <Checkbox
        {...labels}
        checked={text === 'true'}
        onChange={(event) => onChange(String(event.currentTarget.checked))}
      />
    )
  if (kind === 'choice') {
    const options = choices.map((choice, index) => ({
      value: String(index),
      label: typeof choice === 'string' && choice !== '' ? choice : JSON.stringify(choice),
    }))
    return <NativeSelect {...common} data={[{ value: '', label: '' }, ...options]} />
  }
  if (kind === 'json') return <Textarea {...common} label={`${name} (JSON)`} classNames={{ input: 'mono' }} rows={3} />

  // An input for numbers would drop keystrokes, and a phone's keypad for them has no minus.
  return <TextInput {...common} autoCapitalize="off" autoCorrect="off" />
}
