import { Button, Checkbox, NativeSelect, NumberInput, Textarea, TextInput } from '@mantine/core'
import { useMutation } from '@tanstack/react-query'
import { type FormEvent, useMemo, useState } from 'react'
import type { ApiJsonSchema, ApiMethodDetails } from '../../../../src/api/types.ts'
import { callMethod, messageOf } from '../../api/http.ts'
import { CopyButton } from '../copy-button.tsx'
import { ErrorMessage } from '../empty.tsx'

/** Value of a form field. JSON fields hold the unparsed string. */
type FieldValue = string | number | boolean | undefined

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
  const fields = Object.entries(method.params?.properties ?? {})
  // Empty `properties` means no parameters. A schema without `properties` accepts any parameters.
  const takesAnything = method.params !== null && method.params.properties === undefined
  const [values, setValues] = useState<Record<string, FieldValue>>(() => defaultsOf(fields))
  const [raw, setRaw] = useState('{}')
  const call = useMutation({
    mutationFn: async () => {
      const params = takesAnything ? parsed('Parameters', raw) : paramsOf(fields, values)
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
      {fields.map(([name, schema]) => (
        <Field
          key={name}
          name={name}
          schema={schema}
          isRequired={method.params?.required?.includes(name) ?? false}
          value={values[name]}
          onChange={(value) => setValues({ ...values, [name]: value })}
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

function Field(props: {
  name: string
  schema: ApiJsonSchema
  isRequired: boolean
  value: FieldValue
  onChange: (value: FieldValue) => void
}) {
  const { name, schema, value, onChange } = props
  const common = {
    label: name,
    required: props.isRequired,
    ...(schema.description !== undefined && { description: schema.description }),
  }
  if (schema.enum) {
    return (
      <NativeSelect
        {...common}
        data={['', ...schema.enum.map(String)]}
        value={String(value ?? '')}
        onChange={(event) => onChange(event.currentTarget.value || undefined)}
      />
    )
  }
  const kind = kindOf(schema) ?? 'any'
  switch (kind) {
    case 'boolean':
      return (
        <Checkbox
          label={name}
          {...(schema.description !== undefined && { description: schema.description })}
          checked={value === true}
          onChange={(event) => onChange(event.currentTarget.checked)}
        />
      )
    case 'number':
    case 'integer':
      return (
        <NumberInput
          {...common}
          value={typeof value === 'number' ? value : ''}
          onChange={(entered) => onChange(entered === '' ? undefined : Number(entered))}
          allowDecimal={kind === 'number'}
          hideControls
        />
      )
    case 'string':
      return (
        <TextInput
          {...common}
          value={String(value ?? '')}
          onChange={(event) => onChange(event.currentTarget.value || undefined)}
        />
      )
    default:
      return (
        <Textarea
          {...common}
          label={`${name} (JSON)`}
          value={String(value ?? '')}
          onChange={(event) => onChange(event.currentTarget.value || undefined)}
          classNames={{ input: 'mono' }}
          rows={3}
        />
      )
  }
}

/** Returns the schema's first non-null type, or undefined if it has none. */
function kindOf({ type }: ApiJsonSchema): string | undefined {
  return Array.isArray(type) ? type.find((kind) => kind !== 'null') : type
}

function isJsonField(schema: ApiJsonSchema): boolean {
  return !schema.enum && !['boolean', 'number', 'integer', 'string'].includes(kindOf(schema) ?? '')
}

function defaultsOf(fields: [string, ApiJsonSchema][]): Record<string, FieldValue> {
  return Object.fromEntries(fields.map(([name, schema]) => [name, defaultOf(schema)]))
}

function defaultOf(schema: ApiJsonSchema): FieldValue {
  const value = schema.default
  if (value === undefined) return undefined
  return isJsonField(schema) ? JSON.stringify(value) : (value as FieldValue)
}

/** @throws {Error} if a JSON field contains invalid JSON */
function paramsOf(fields: [string, ApiJsonSchema][], values: Record<string, FieldValue>): Record<string, unknown> {
  const params: Record<string, unknown> = {}
  for (const [name, schema] of fields) {
    const value = values[name]
    if (value === undefined) continue
    if (schema.enum) params[name] = schema.enum.find((choice) => String(choice) === String(value))
    else if (isJsonField(schema)) params[name] = parsed(name, String(value))
    else params[name] = value
  }
  return params
}

function parsed(name: string, text: string): unknown {
  try {
    return JSON.parse(text)
  } catch (error) {
    throw new Error(`${name} is not valid JSON: ${messageOf(error)}`, { cause: error })
  }
}
