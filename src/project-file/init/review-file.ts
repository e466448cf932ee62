/* Finds the questions and warnings of a proposal that are still open in its p2p.yaml, which the user may have edited. */
import { posix } from 'node:path'
import {
  type FileReview,
  REMARKS_MAX,
  type ServiceEdit,
  type Setup,
  type VariableQuestion,
} from '../../pushes/contract/setup.ts'
import type { ServiceKeys } from '../project/service-keys.ts'
import { digestAt, type FilePlace, type FileServices, parseServices, valueAt } from './file-values.ts'
import { serviceCard } from './service-card.ts'

interface EditedFile {
  services: FileServices
  /** Returns the key that a proposed service has now, or undefined if the user has removed it. */
  currentKey: (proposedKey: string) => string | undefined
}

/**
 * Describes a file's services, and lists what it leaves open. If the file is invalid, everything stays open, and no fix is offered.
 * @param setup what `setupOf` has recorded of the proposal
 */
export function reviewFile(fileText: string, setup: Setup): FileReview {
  const services = parseServices(fileText)
  if (!services) {
    const warnings = setup.warnings.map(({ text, isFatal }) => ({ text, isFatal }))
    return { services: [], notes: setup.notes, questions: setup.questions, warnings }
  }

  const file: EditedFile = { services, currentKey: (key) => findCurrentKey(key, setup, services) }
  return {
    services: serviceCards(setup, file),
    notes: setup.notes,
    questions: setup.questions.flatMap((question) => openQuestion(question, file) ?? []),
    warnings: setup.warnings.flatMap((warning) => openWarning(warning, file) ?? []),
  }
}

/** A proposed service that is missing counts as renamed if a new service has its folder. */
function findCurrentKey(proposedKey: string, setup: Setup, services: FileServices): string | undefined {
  if (services.has(proposedKey)) return proposedKey

  const proposedFolders = new Map(setup.services.map(({ key, folder }) => [key, folder]))
  const folder = proposedFolders.get(proposedKey)
  if (folder === undefined) return undefined

  for (const [key, { path }] of services) {
    const isNew = !proposedFolders.has(key)
    if (isNew && path === folder) return key
  }
  return undefined
}

function serviceCards(setup: Setup, { services, currentKey }: EditedFile): FileReview['services'] {
  const proposedTitles = new Map(setup.services.map(({ key, title }) => [currentKey(key), title]))
  const shown = [...services].slice(0, REMARKS_MAX)
  return shown.map(([key, keys]) => serviceCard(key, keys, services, proposedTitles.get(key)))
}

/** Narrows a question to the services that still lack its variable. Returns undefined if there are none. */
function openQuestion(question: VariableQuestion, { services, currentKey }: EditedFile): VariableQuestion | undefined {
  const lacksValue = (key: string): boolean => {
    // A secret that the file lists stays open here, because only the plan knows whether the cluster has its value.
    if (question.isListed) return true
    return valueAt(services.get(key), ['env', question.variable]) === undefined
  }

  const remaining = question.services.flatMap((key) => currentKey(key) ?? [])
  const lacking = remaining.filter(lacksValue)
  if (lacking.length === 0) return undefined

  return { ...question, services: lacking }
}

/** Returns undefined if the user has dealt with a warning. Its fix keeps only the open edits, so that it never replaces what the user has written. */
function openWarning(warning: Setup['warnings'][number], file: EditedFile): FileReview['warnings'][number] | undefined {
  const { text, isFatal, fix, until, proposed } = warning
  if (until && isSettled(until, proposed, file)) return undefined
  if (!fix) return { text, isFatal }

  const open = fix.edits.filter((edit) => !isSettled(edit, proposed, file))
  if (open.length === 0) return undefined

  const edits = open.map((edit) => ({ ...edit, service: file.currentKey(edit.service) ?? edit.service }))
  return { text, isFatal, fix: { label: fix.label, edits } }
}

/**
 * Whether nothing is left to do at a place: its service is gone, the edit has been made, or the user has chosen another value.
 * @param proposedDigests the digests of the values that the proposed file had
 */
function isSettled(place: FilePlace | ServiceEdit, proposedDigests: readonly string[], file: EditedFile): boolean {
  const keys = currentService(place.service, file)
  if (!keys) return true

  const value = valueAt(keys, place.path)
  if (value === undefined) return false
  if ('add' in place) return hasItem(value, place)
  if ('set' in place && value === place.set) return true

  const isAsProposed = proposedDigests.includes(digestAt(keys, place))
  return !isAsProposed
}

function currentService(proposedKey: string, { services, currentKey }: EditedFile): ServiceKeys | undefined {
  const key = currentKey(proposedKey)
  return key === undefined ? undefined : services.get(key)
}

/** Whether a list, or a single item, already has what an edit would add. */
function hasItem(value: unknown, { path, add }: FilePlace & { add: string }): boolean {
  const items = [value].flat().filter((item) => typeof item === 'string')
  if (path[0] === 'volumes') return items.some((volume) => coversVolume(volume, add))
  return items.includes(add)
}

/** A volume (`NAME:FOLDER`) covers another if it is mounted at or above that one's folder. Its name does not matter, because it keeps the same files. */
function coversVolume(volume: string, wanted: string): boolean {
  const folder = mountFolder(volume)
  const wantedFolder = mountFolder(wanted)
  if (folder === undefined || wantedFolder === undefined) return volume === wanted

  return wantedFolder.startsWith(folder)
}

/** Ends with a slash, so that `var/dat` is not a prefix of `var/data`. */
function mountFolder(volume: string): string | undefined {
  const [, folder] = volume.split(':')
  return folder === undefined ? undefined : posix.normalize(`${folder}/`)
}
