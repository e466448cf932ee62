/* What a proposed project file leaves to the user: questions, and warnings whose fix is known. */
import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { describe } from '../../base/json/schema-docs.ts'
import { cutText } from '../../base/text/cut-text.ts'
import { VARIABLE_NAME } from '../../base/text/variables.ts'

export const REMARKS_MAX = 32
export const REMARK_CHARACTERS_MAX = 500
export const QUESTIONS_MAX = 64
/** A setup and its review share one value of the store with the draft. */
const SETUP_BYTES_MAX = 128 * 1_024
const EDITS_MAX = 8
const PATH_KEYS_MAX = 4

const TEXT = z.string().max(REMARK_CHARACTERS_MAX)
const KEY = z.string().min(1).max(128)

export const VARIABLE_QUESTION = z.strictObject({
  variable: z.string().regex(VARIABLE_NAME),
  services: describe(z.array(KEY).max(REMARKS_MAX), 'The keys of the services that need it'),
  why: describe(TEXT, 'A clause that follows "because"'),
  is_secret: z.boolean(),
  is_listed: describe(z.boolean().optional(), 'Set if the file lists the secret, so that no deploy works without it'),
  suggestion: describe(TEXT.optional(), 'A value that the user may accept. A secret has none'),
})

const PLACE = { service: KEY, path: describe(z.array(KEY).min(1).max(PATH_KEYS_MAX), 'The keys below the service') }

const SERVICE_EDIT = z.union([
  z.strictObject({ ...PLACE, set: z.union([TEXT, z.number(), z.boolean()]) }),
  z.strictObject({ ...PLACE, add: describe(TEXT, 'An item for a list') }),
])

export const REMEDY = z.strictObject({
  fix: describe(
    z.strictObject({ label: TEXT, edits: z.array(SERVICE_EDIT).min(1).max(EDITS_MAX) }).optional(),
    'The change of p2p.yaml that ends the warning',
  ),
  until: describe(z.strictObject(PLACE).optional(), 'The warning ends once the user has set or changed this key'),
  is_fatal: describe(z.boolean().optional(), 'Set if the app will fail or lose data'),
})

const TEXTS = z.array(TEXT).max(REMARKS_MAX)
const QUESTIONS = z.array(VARIABLE_QUESTION).max(QUESTIONS_MAX)

/** What a proposal has found. It stays with the draft, so that each edit can be compared with it. */
export const SETUP = z.strictObject({
  services: z.array(z.strictObject({ key: KEY, folder: TEXT.optional(), title: TEXT.optional() })).max(REMARKS_MAX),
  notes: TEXTS,
  questions: QUESTIONS,
  // `proposed` has a digest of each key that the remedy names, which shows whether the user has changed it.
  warnings: z.array(REMEDY.extend({ text: TEXT, proposed: TEXTS })).max(REMARKS_MAX),
})

const SERVICE_CARD = z.strictObject({
  key: TEXT,
  title: describe(TEXT, 'Its framework, image, database or command'),
  hosts: TEXTS,
  databases: describe(TEXTS, 'The keys of the databases that it connects to'),
  volumes: TEXTS,
  public_paths: describe(TEXTS, 'The paths at which its hosts serve the files of a volume'),
  release: TEXT.optional(),
})

export const FILE_REVIEW = z.strictObject({
  services: describe(z.array(SERVICE_CARD).max(REMARKS_MAX), 'Empty if the file is invalid'),
  notes: describe(TEXTS, 'What else the proposal has found'),
  questions: describe(QUESTIONS, 'The variables that have no value yet'),
  warnings: describe(
    z.array(REMEDY.omit({ until: true }).extend({ text: TEXT })).max(REMARKS_MAX),
    'The warnings that the file has not fixed',
  ),
})

export type Setup = Internal<typeof SETUP>
export type FileReview = Internal<typeof FILE_REVIEW>
export type VariableQuestion = Internal<typeof VARIABLE_QUESTION>
export type ServiceEdit = Internal<typeof SERVICE_EDIT>
export type Remedy = Internal<typeof REMEDY>

/** Shortens a text to what a setup or a review can hold. */
export function cutRemark(text: string): string {
  return cutText(text, REMARK_CHARACTERS_MAX)
}

export function isStorable(value: object): boolean {
  return new TextEncoder().encode(JSON.stringify(value)).length <= SETUP_BYTES_MAX
}

/** Words a question as a sentence without a final full stop. */
export function questionText({ services, variable, why, isListed }: VariableQuestion): string {
  const certain = services.length === 1 ? 'needs' : 'need'
  return `${services.join(' and ')} ${isListed ? certain : 'may need'} a value for ${variable}, because ${why}`
}

/** Words a question for a user who cannot be prompted. */
export function questionStep(project: string, question: VariableQuestion): string {
  return `${questionText(question)}. Run: ${answerCommand(project, question)}`
}

/** Returns the command that answers a question, even before the project's first deploy. It prompts for a secret. */
function answerCommand(project: string, question: VariableQuestion): string {
  const { variable, isSecret, isListed, suggestion = '' } = question
  if (isListed) return `p2p secrets set ${project}/${variable}`

  // A suggestion comes from the repository, and the user pastes this line into a shell.
  const value = /^[\w./:@+-]+$/.test(suggestion) ? suggestion : 'VALUE'
  return `p2p env set ${project} --create ${isSecret ? `--secret ${variable}` : `${variable}=${value}`}`
}
