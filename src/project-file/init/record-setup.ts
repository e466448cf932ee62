/* Records what a proposed p2p.yaml leaves to the user. `review-file.ts` compares each edit of the file with this record. */
import { toSnakeCase } from '../../base/json/field-names.ts'
import {
  cutRemark,
  QUESTIONS_MAX,
  REMARKS_MAX,
  REMEDY,
  type Remedy,
  type Setup,
  VARIABLE_QUESTION,
  type VariableQuestion,
} from '../../pushes/contract/setup.ts'
import { digestAt, type FilePlace, type FileServices, parseServices } from './file-values.ts'
import type { Draft, Proposal } from './proposal.ts'

type Warning = Remedy & { text: string }

const NO_ADDRESS = 'The cluster has no default domain, so the app has an address only if the file sets "hosts"'

/** Returns a proposal's services, notes, questions and warnings, cut to the limits of a stored draft. */
export function setupOf(proposal: Proposal, questions: readonly VariableQuestion[], fileText: string): Setup {
  const services: FileServices = parseServices(fileText) ?? new Map()
  const drafts = proposal.drafts.slice(0, REMARKS_MAX)
  const notes = [...proposal.summary].slice(0, REMARKS_MAX)
  const warnings = warningsOf(proposal).slice(0, REMARKS_MAX)

  return {
    services: drafts.map(storedService),
    notes: notes.map(cutRemark),
    questions: storableQuestions(questions),
    warnings: warnings.map((warning) => ({ ...warning, proposed: proposedDigests(warning, services) })),
  }
}

function storedService({ key, keys, title }: Draft): Setup['services'][number] {
  return {
    key,
    folder: keys.path && cutRemark(keys.path),
    title: title && cutRemark(title),
  }
}

function storableQuestions(questions: readonly VariableQuestion[]): VariableQuestion[] {
  const shortened = questions.map((question) => ({ ...question, why: cutRemark(question.why) }))
  const valid = shortened.filter((question) => VARIABLE_QUESTION.safeParse(toSnakeCase(question)).success)
  return valid.slice(0, QUESTIONS_MAX)
}

/** Lists the fatal warnings first, so that the limit drops them last. */
function warningsOf(proposal: Proposal): Warning[] {
  const warnings: Warning[] = []

  const routed = proposal.drafts.find(({ hosts }) => hosts)
  if (routed && proposal.domain === undefined)
    warnings.push({ text: NO_ADDRESS, until: { service: routed.key, path: ['hosts'] } })

  for (const text of proposal.warnings) {
    const remedy = storableRemedy(proposal.remedies.get(text) ?? {})
    warnings.push({ ...remedy, text: cutRemark(text) })
  }

  const fatal = warnings.filter(({ isFatal }) => isFatal)
  const others = warnings.filter(({ isFatal }) => !isFatal)
  return [...fatal, ...others]
}

/** Drops a fix that cannot be stored, such as one with a very long command. The warning's text describes the fix anyway. */
function storableRemedy(remedy: Remedy): Remedy {
  const isValid = REMEDY.safeParse(toSnakeCase(remedy)).success
  return isValid ? remedy : { isFatal: remedy.isFatal }
}

/** Returns a digest for each place that a remedy names, so that a review can tell whether the user has changed its value. */
function proposedDigests({ fix, until }: Remedy, services: FileServices): string[] {
  const places: FilePlace[] = [...(fix?.edits ?? [])]
  if (until) places.push(until)

  return places.map((place) => digestAt(services.get(place.service), place))
}
