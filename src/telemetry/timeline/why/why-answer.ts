import type { Problem, ProblemCause, ProblemParts } from '../../contract/problem.ts'
import { partsOf, stepsOf } from '../../contract/problem-parts.ts'
import type { LogLine } from '../../contract/log-line.ts'
import type { TimelineEvent } from '../../contract/timeline.ts'
import { timelineEventWire } from '../../contract/timeline-schemas.ts'
import { type WhyAnswer } from '../../contract/why-schemas.ts'
import { categoryOf, remedyOf } from '../../problems/causes.ts'
import { errorTextOf } from '../../problems/logged-errors.ts'
import { sentence } from '../../problems/wording.ts'
import type { WhyContext } from './why-facts.ts'

/** Maximum number of events and log lines shown with a cause. */
const EVENTS_MAX = 8
const LINES_MAX = 10
const OTHER_PROBLEMS_MAX = 5
/** An event is considered related to the cause if it occurred at most this long before the cause. */
const BEFORE_MS = 30 * 60_000

export interface WhyCause {
  code: ProblemCause
  /** A more specific cause that the timeline or the logs suggest. */
  likely?: ProblemCause | undefined
  text: string
  /** Set if the cause is a failed instance. */
  instance?: { node_id: string; reason: string } | undefined
  sinceMs?: number | undefined
  /** Replaces the cause's usual remedy. */
  remedy?: string | undefined
}

export interface Diagnosis {
  state: WhyAnswer['state']
  sentences: readonly string[]
  cause?: WhyCause | undefined
  /** The subject's current problems. */
  problems?: readonly Problem[]
  /** The problem for which the cause was sought. */
  main?: Problem | undefined
  /** An event to show even if it is long before the cause. */
  background?: TimelineEvent | undefined
}

export function causeOfProblem({ cause: code, title, detail, since, remedy }: Problem): WhyCause {
  return { code, text: code === 'dependency' ? detail : `${title}: ${detail}`, sinceMs: Date.parse(since), remedy }
}

/** Returns the titles of the problems that the answer does not mention otherwise. */
export function titlesOf(problems: readonly Problem[]): string[] {
  return problems
    .slice(0, OTHER_PROBLEMS_MAX)
    .map(({ cause, title, detail }) => (cause === 'dependency' ? detail : title))
}

export function answerOf(
  kind: WhyAnswer['kind'],
  { name, events, lines }: WhyContext & { name: string },
  { state, sentences, cause, problems = [], main, background }: Diagnosis,
): WhyAnswer {
  const subject = { [kind === 'node' ? 'node_id' : kind]: name }
  // A resolved problem needs no remedy.
  const remedy = cause && (state !== 'well' || cause.remedy !== undefined) ? remedyOfCause(subject, cause) : undefined
  const alike = problems.filter((problem) => problem.cause === cause?.code)
  const explained = alike.find(({ detail }) => cause?.text.includes(detail)) ?? main ?? alike[0]

  return {
    kind,
    name,
    state,
    summary: sentences.map(sentence).join(' '),
    ...(cause && {
      cause: {
        code: cause.code,
        what: categoryOf(cause.likely ?? cause.code),
        text: sentence(cause.text),
        ...(cause.instance && { instance: cause.instance }),
        ...(cause.sinceMs !== undefined && { since: new Date(cause.sinceMs).toISOString() }),
      },
    }),
    problems: problems.filter(({ severity }) => severity !== 'info'),
    before: eventsBefore(events, cause, background).map(timelineEventWire),
    logs: lines.slice(0, LINES_MAX).toReversed().map(lineWire),
    ...(remedy !== undefined && { remedy }),
    ...(cause && { parts: partsOfCause(cause, explained, remedy) }),
    ...(explained && { problem_id: explained.id }),
  }
}

function remedyOfCause(subject: object, { code, likely = code, text, remedy }: WhyCause): string {
  return remedyOf({ ...subject, cause: likely, reason: text, remedy }) || remedyOf({ ...subject, cause: 'log-errors' })
}

/** Uses the problem's parts if the cause quotes it, and it has more than one. */
function partsOfCause({ text }: WhyCause, problem: Problem | undefined, remedy = ''): ProblemParts {
  const { symptom, reason, evidence = [] } = problem && text.includes(problem.detail) ? partsOf(problem) : {}
  const traceId = problem?.parts?.trace_id
  const steps = { ...(traceId !== undefined && { trace_id: traceId }), ...stepsOf(remedy) }
  if (symptom === undefined || (reason === undefined && evidence.length === 0))
    return { reason: sentence(text), evidence: [], ...steps }

  return { symptom, ...(reason !== undefined && { reason }), evidence, ...steps }
}

/** Selects the events leading up to the cause, always including the `background` event. If there is no cause, selects the latest events. */
function eventsBefore(
  events: readonly TimelineEvent[],
  cause: WhyCause | undefined,
  background: TimelineEvent | undefined,
): TimelineEvent[] {
  const sinceMs = cause?.sinceMs
  const related =
    sinceMs === undefined
      ? events
      : events.filter(({ timeMs }) => timeMs <= sinceMs + 1_000 && timeMs >= sinceMs - BEFORE_MS)
  const shown = related.slice(0, EVENTS_MAX)
  if (!background || shown.includes(background)) return shown
  return [...shown.slice(0, EVENTS_MAX - 1), background]
}

function lineWire({ timeMs, nodeId, level, logger, message, fieldsJson }: LogLine): WhyAnswer['logs'][number] {
  const { reason } = JSON.parse(fieldsJson) as { reason?: unknown }
  return {
    timestamp: new Date(timeMs).toISOString(),
    node_id: nodeId,
    level,
    logger_name: logger,
    message:
      typeof reason === 'string' && !message.endsWith(reason)
        ? `${message}: ${reason}`
        : errorTextOf({ message, fieldsJson }),
  }
}
