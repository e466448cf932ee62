import { Textarea } from '@mantine/core'
import { looksLikeSecret, typedValue } from '../../../../src/base/text/variables.ts'
import { call } from '../../api/http.ts'
import { escapeInvisible } from '../visible-text.ts'
import type { StoredFile } from './use-stored-file.ts'

/** A value that a draft lacks. */
export interface Field {
  /** The name of a variable, or the full name of a secret that the file lists. */
  name: string
  kind: 'variable' | 'secret variable' | 'listed secret'
  label: string
  description: string | undefined
  /** What the user has typed, or else the suggestion. */
  text: string
}

/** @param secrets those that the plan lacks @param typed the user's input, by the name of its field */
export function fieldsOf(
  project: string,
  draft: StoredFile['draft'],
  secrets: readonly string[],
  typed: ReadonlyMap<string, string>,
): Field[] {
  const questions = draft?.review?.questions
  const variables = questions?.flatMap((each) => (each.is_listed ? [] : each.variable)) ?? draft?.variables ?? []

  return [...secrets, ...variables].map((name) => {
    const variable = name.replace(`${project}/`, '')
    const question = questions?.find((each) => each.variable === variable)
    const ofVariable = question?.is_secret ? 'secret variable' : 'variable'
    const kind = secrets.includes(name) ? 'listed secret' : ofVariable

    return {
      name,
      kind,
      label: `${kind === 'variable' ? 'Variable' : 'Secret'} ${variable}`,
      description: question && describe(question, kind),
      text: typed.get(name) ?? question?.suggestion ?? '',
    }
  })
}

function describe({ services, why }: { services: readonly string[]; why: string }, kind: Field['kind']): string {
  const users = services.join(' and ')
  if (kind === 'listed secret') return `Needed by ${users}, because ${why}.`
  return `${users} may need it, because ${why}. If not, leave it empty.`
}

export function isEmpty({ text }: Field): boolean {
  return typedValue(text) === ''
}

/** Stores the answers in the cluster, never in the file. @throws {Error} if a secret that the file lists is empty */
export async function saveAnswers(project: string, fields: readonly Field[]): Promise<void> {
  const secrets = fields.filter(({ kind }) => kind === 'listed secret')
  const empty = secrets.find(isEmpty)
  if (empty) throw new Error(`Enter the value of ${empty.name}, or remove it from the file.`)

  for (const { name, text } of secrets)
    await call('PUT /api/secrets/{name}', { params: { name }, body: { value: typedValue(text) } })

  const answered = fields.filter((field) => field.kind !== 'listed secret' && !isEmpty(field))
  const variables = answered.map(({ name, kind, text }) => ({
    name,
    value: typedValue(text),
    is_secret: kind === 'secret variable' || looksLikeSecret(name, text),
  }))
  if (variables.length > 0)
    await call('POST /api/projects/{project}/variables', { params: { project }, body: { variables } })
}

export function DraftQuestions(props: { fields: readonly Field[]; onChange: (name: string, text: string) => void }) {
  return props.fields.map(({ name, kind, label, description, text }) => (
    <Textarea
      key={name}
      label={escapeInvisible(label)}
      description={description && escapeInvisible(description)}
      classNames={{ input: kind === 'variable' ? '' : 'secret-input' }}
      rows={text.includes('\n') ? 4 : 1}
      spellCheck={false}
      autoCapitalize="none"
      autoComplete="off"
      value={text}
      onChange={(event) => props.onChange(name, event.currentTarget.value)}
    />
  ))
}
