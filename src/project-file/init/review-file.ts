/* Compares a proposed p2p.yaml, which the user may have edited since, with what its proposal left to the user. */
import { hash } from 'node:crypto'
import { posix } from 'node:path'
import { P2PError } from '../../base/errors.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { ownValue } from '../../base/json/own-value.ts'
import { DATABASE_TITLES } from '../../base/services/databases.ts'
import { cutText } from '../../base/text/cut-text.ts'
import {
  type FileReview,
  QUESTIONS_MAX,
  REMARK_CHARACTERS_MAX,
  REMARKS_MAX,
  REMEDY,
  type Remedy,
  type ServiceEdit,
  type Setup,
  VARIABLE_QUESTION,
  type VariableQuestion,
} from '../../pushes/contract/setup.ts'
import { parseProjectFile } from '../project/project-file.ts'
import type { ServiceKeys } from '../project/service-keys.ts'
import type { Proposal } from './proposal.ts'
import { s3Variables } from '../project/s3-variables.ts'

type Services = ReadonlyMap<string, ServiceKeys>
type Place = NonNullable<Remedy['until']>
/** Returns the present key of a proposed service, or undefined if the user has removed it. */
type KeyFinder = (proposed: string) => string | undefined

const NO_ADDRESS = 'The cluster has no default domain, so the app has an address only if the file sets "hosts"'

/** Records what later reviews need to know of a proposal. @param text its file */
export function setupOf(proposal: Proposal, questions: readonly VariableQuestion[], text: string): Setup {
  const { drafts, remedies, domain } = proposal
  const services = servicesIn(text) ?? new Map()

  const warnings = Array.from(proposal.warnings, (warning) => {
    const remedy = remedies.get(warning) ?? {}
    // A fix that quotes a very long command cannot be stored, and the warning's text names it anyway.
    const storable: Remedy = REMEDY.safeParse(toSnakeCase(remedy)).success ? remedy : { isFatal: remedy.isFatal }
    return { ...storable, text: cut(warning) }
  })
  const unrouted = domain === undefined ? drafts.find(({ hosts }) => hosts) : undefined
  if (unrouted) warnings.unshift({ text: NO_ADDRESS, until: { service: unrouted.key, path: ['hosts'] } })
  warnings.sort((a, b) => Number(b.isFatal === true) - Number(a.isFatal === true))

  return {
    services: drafts
      .slice(0, REMARKS_MAX)
      .map(({ key, keys, title }) => ({ key, folder: keys.path && cut(keys.path), title: title && cut(title) })),
    notes: [...proposal.summary].slice(0, REMARKS_MAX).map(cut),
    questions: questions
      .map((question) => ({ ...question, why: cut(question.why) }))
      .filter((question) => VARIABLE_QUESTION.safeParse(toSnakeCase(question)).success)
      .slice(0, QUESTIONS_MAX),
    warnings: warnings.slice(0, REMARKS_MAX).map((warning) => {
      const places = [...(warning.fix?.edits ?? []), ...(warning.until ? [warning.until] : [])]
      return { ...warning, proposed: places.map((place) => digestAt(services.get(place.service), place)) }
    }),
  }
}

/** Describes a file's services, and lists what it leaves open. An invalid file settles nothing. */
export function reviewFile(text: string, setup: Setup): FileReview {
  const services = servicesIn(text)
  if (!services) {
    const warnings = setup.warnings.map(({ text, isFatal }) => ({ text, isFatal }))
    return { services: [], notes: setup.notes, questions: setup.questions, warnings }
  }

  const keyOf = keyFinder(setup, services)
  const titles = new Map(setup.services.map(({ key, title }) => [keyOf(key), title]))
  return {
    services: [...services].slice(0, REMARKS_MAX).map(([key, keys]) => cardOf(key, keys, services, titles.get(key))),
    notes: setup.notes,
    questions: setup.questions.flatMap((question) => openQuestion(question, services, keyOf) ?? []),
    warnings: setup.warnings.flatMap((warning) => openWarning(warning, services, keyOf) ?? []),
  }
}

function servicesIn(text: string): Services | undefined {
  try {
    return new Map(Object.entries(parseProjectFile(text, 'p2p.yaml').services))
  } catch (error) {
    if (error instanceof P2PError) return undefined
    throw error
  }
}

/** A new service with the folder of a missing one is that service under another name. */
function keyFinder(setup: Setup, services: Services): KeyFinder {
  const folders = new Map(setup.services.map(({ key, folder }) => [key, folder]))
  const added = [...services].filter(([key, { path }]) => path !== undefined && !folders.has(key))
  return (key) => (services.has(key) ? key : added.find(([, { path }]) => path === folders.get(key))?.[0])
}

function openQuestion(question: VariableQuestion, services: Services, keyOf: KeyFinder): VariableQuestion | undefined {
  const present = question.services.flatMap((key) => keyOf(key) ?? [])
  const isUnset = (key: string): boolean => valueAt(services.get(key), ['env', question.variable]) === undefined

  // Only the plan knows whether a secret that the file lists is still missing.
  const lacking = question.isListed ? present : present.filter(isUnset)
  return lacking.length > 0 ? { ...question, services: lacking } : undefined
}

/** Keeps only the edits that remain, so that the fix never replaces what the user has written. */
function openWarning(
  { text, isFatal, fix, until, proposed }: Setup['warnings'][number],
  services: Services,
  keyOf: KeyFinder,
): FileReview['warnings'][number] | undefined {
  const isDone = (place: Place | ServiceEdit): boolean => {
    const keys = services.get(keyOf(place.service) ?? '')
    if (!keys) return true

    const value = valueAt(keys, place.path)
    if (value === undefined) return false
    if ('add' in place) return [value].flat().some((item) => typeof item === 'string' && covers(item, place))
    return !proposed.includes(digestAt(keys, place)) || ('set' in place && value === place.set)
  }

  if (until && isDone(until)) return undefined
  if (!fix) return { text, isFatal }

  const remaining = fix.edits.filter((edit) => !isDone(edit))
  const edits = remaining.map((edit) => ({ ...edit, service: keyOf(edit.service) ?? edit.service }))
  return edits.length > 0 ? { text, isFatal, fix: { label: fix.label, edits } } : undefined
}

/** Any volume at or above a folder keeps its files, whatever its name. */
function covers(item: string, { path, add }: Place & { add: string }): boolean {
  const [, mounted] = item.split(':')
  const [, wanted] = add.split(':')
  if (path[0] !== 'volumes' || mounted === undefined || wanted === undefined) return item === add
  return posix.normalize(`${wanted}/`).startsWith(posix.normalize(`${mounted}/`))
}

/** A variable counts wherever the service sets it. */
function valueAt(keys: ServiceKeys = {}, path: readonly string[]): unknown {
  const variables = { ...s3Variables(keys), ...keys.env, ...keys.secrets }
  let value: unknown = { ...keys, env: variables, secrets: variables }

  for (const key of path) {
    if (typeof value !== 'object' || value === null) return undefined
    value = ownValue(value as Record<string, unknown>, key)
  }
  return value
}

function digestAt(keys: ServiceKeys | undefined, { service, path }: Place): string {
  return hash('sha256', JSON.stringify([service, path, valueAt(keys, path)]), 'base64url')
}

function cardOf(key: string, keys: ServiceKeys, services: Services, title?: string): FileReview['services'][number] {
  const list = (items: string | string[] = []): string[] => [items].flat().slice(0, REMARKS_MAX).map(cut)
  const variables = JSON.stringify(keys.env ?? {})
  const used = Array.from(variables.matchAll(/\{url:([\w-]+)/g), ([, other = '']) => other)

  return {
    key: cut(key),
    title: cut(serverTitle(keys) ?? keys.image ?? title ?? keys.command ?? 'an app'),
    hosts: list(keys.hosts),
    databases: list([...new Set(used)].filter((other) => services.get(other)?.database)),
    volumes: list(keys.volumes),
    publicPaths: list(Object.keys(valueAt(keys, ['serve']) ?? {})),
    release: keys.release ? cut(keys.release) : undefined,
  }
}

function serverTitle({ database, bucket }: ServiceKeys): string | undefined {
  if (bucket) return `a ${bucket} bucket`
  if (database === undefined) return undefined
  const [kind = '', version = ''] = database.split(':')
  return `${ownValue(DATABASE_TITLES, kind) ?? kind} ${version}`
}

function cut(text: string): string {
  return cutText(text, REMARK_CHARACTERS_MAX)
}
