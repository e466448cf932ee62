import type { Problem, ProblemParts } from './problem.ts'
import type { WhyAnswer } from './why-schemas.ts'

/* The terminal, the notifications and the dashboard all show a problem as these parts. */

/** The end of the first sentence that has a command. */
const FIRST_COMMAND = /\bp2p [a-z].*?\.(?= [A-Z])/s

interface Described {
  detail: string
  remedy?: string | undefined
  parts?: ProblemParts | undefined
}

export interface LabelledPart {
  label: 'Cause' | 'Evidence' | 'Example' | 'What to do' | 'More'
  lines: string[]
}

/** Text that was not written in parts, such as that of a test alert, is split here. */
export function partsOf({ detail, remedy = '', parts }: Described): ProblemParts {
  return parts ?? { symptom: detail, evidence: [], ...stepsOf(remedy) }
}

/** Splits a remedy after its first command. */
export function stepsOf(remedy: string): Pick<ProblemParts, 'next_step' | 'advice'> {
  const match = FIRST_COMMAND.exec(remedy)
  if (!match) return { next_step: remedy }

  // A full stop would be copied with the command.
  const end = match.index + match[0].length
  return { next_step: remedy.slice(0, end - 1), advice: remedy.slice(end + 1) }
}

/** Returns the parts as plain text for a notification, one on each line. */
export function partLines(parts: ProblemParts): string[] {
  const labelled = labelledParts(parts).flatMap(({ label, lines }) => lines.map((line) => `${label}: ${line}`))
  return parts.symptom ? [parts.symptom, ...labelled] : labelled
}

/** Returns the parts that follow the symptom, in the order in which they are shown. Empty parts are left out. */
export function labelledParts(parts: ProblemParts): LabelledPart[] {
  const { reason, evidence, trace_id: traceId, next_step: step, advice } = parts
  const all: LabelledPart[] = [
    { label: 'Cause', lines: reason ? [reason] : [] },
    { label: 'Evidence', lines: evidence },
    { label: 'Example', lines: traceId ? [`p2p trace ${traceId}`] : [] },
    { label: 'What to do', lines: step ? [step] : [] },
    { label: 'More', lines: advice ? [advice] : [] },
  ]
  return all.filter(({ lines }) => lines.length > 0)
}

export function partsOfAnswer({ parts, remedy = '' }: WhyAnswer): ProblemParts {
  return parts ?? { evidence: [], ...stepsOf(remedy) }
}

/** Returns the problems that neither the answers' causes nor another problem explain. */
export function otherProblems(answers: readonly WhyAnswer[]): Problem[] {
  const explained = new Set(answers.map((answer) => answer.problem_id))
  const all = new Map(answers.flatMap(({ problems }) => problems).map((problem) => [problem.id, problem]))
  return [...all.values()].filter((problem) => problem.caused_by === undefined && !explained.has(problem.id))
}
