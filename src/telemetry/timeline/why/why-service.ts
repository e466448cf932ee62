import { strayCopyText } from '../../../base/stray-copy.ts'
import { splitData } from '../../alerts/split-data.ts'
import type { TimelineEvent } from '../../contract/timeline.ts'
import type { WhyAnswer } from '../../contract/why-schemas.ts'
import { displayName } from '../deployment-events.ts'
import { type Cause, kindOfReason, spanText, mentionsDependency } from './cause.ts'
import { answerOf, taskProblems } from './why-answer.ts'
import type { ServiceWhyFacts } from './why-facts.ts'

/** A resolved problem is still mentioned for this long. */
const PAST_PROBLEM_MS = 24 * 3_600_000
/** Exits within this time of each other belong to the same incident. */
const SAME_INCIDENT_MS = 10 * 60_000
/** A service counts as degraded if it exits this many times within {@link SAME_INCIDENT_MS}. */
const EXITS_MIN = 2
/** Events within this time of each other describe the same failure. */
const SAME_FAILURE_MS = 60_000
/** A failure that occurs within this time after a deployment is considered related to that deployment. */
const AFTER_DEPLOY_MS = 10 * 60_000

/** An event on another service or node may explain a failure that follows it within this time. */
const ELSEWHERE_MS = 60_000
const ELSEWHERE = new Set<TimelineEvent['type']>([
  'service-stopped',
  'service-given-up',
  'service-failing',
  'service-ended',
  'node-dead',
  'node-left',
])
/** A service counts as degraded if it logs this many errors within {@link SAME_INCIDENT_MS}, even if its instances are healthy. */
const ERRORS = 3
/**
 * Remedies for problems that follow a restore from backup. The planner reports them as placement problems, but adding capacity does not fix
 * them.
 */
const RESTORE_REMEDIES: readonly [problem: RegExp, remedy: string][] = [
  [/: p2p recovery\b|until the restored state is confirmed/, 'Check the restored state and confirm it: p2p recovery'],
  [/Bundle \w+ is missing on the coordinator/, 'Upload its files again: p2p deploy FOLDER'],
]

/** Diagnoses the state of a service. */
export function whyService(facts: ServiceWhyFacts): WhyAnswer {
  const subject = { kind: 'service', name: facts.name } as const
  const { name, deployment } = facts
  const { strays = [], unusedDataOn = [] } = deployment ?? {}
  const [split] = splitData([{ deployment: { service: name }, strays, unusedDataOn }])
  const copies = [...strays.map((stray) => strayCopyText(name, stray)), ...(split ? [split.title] : [])]
  if (deployment?.isStopped) {
    const stop = facts.events.find(({ type, service }) => type === 'service-stopped' && service === name)
    const text = stop?.title ?? `${displayName(deployment.by)} stopped ${name}`
    return answerOf(
      subject,
      { state: 'stopped', sentences: [`${name} is not running because it was stopped`, ...copies] },
      { what: 'stopped', text, sinceMs: stop?.timeMs },
      facts,
    )
  }
  const ends = recentExits(facts)
  const state = stateOf(facts, ends)
  const sentences = [currentState(facts), ...copies]
  if (deployment?.change) {
    const { waitsBecause: why } = deployment.change
    sentences.push(`A rollout of version ${deployment.version} is in progress${why === undefined ? '' : `; ${why}`}`)
  }
  const { dataProblem, move } = deployment ?? {}
  if (move && state !== 'well') {
    return answerOf(subject, { state, sentences }, { what: 'data', text: move.text }, facts, { remedy: move.remedy })
  }
  if (deployment?.leaseProblem !== undefined) {
    const remedy = 'Wait for the lease, or restore the connection to the nodes that are not responding: p2p nodes'
    const cause = { what: 'placement', text: `On ${deployment.leaseProblem}` } as const
    return answerOf(subject, { state: state === 'well' ? 'degraded' : state, sentences }, cause, facts, { remedy })
  }
  const cause = state === 'well' ? undefined : currentCause(facts)
  // Do not repeat the data problem if it is already the cause.
  if (dataProblem && cause?.what !== 'data') sentences.push(`${dataProblem.text}: ${dataProblem.remedy}`)
  if (ends >= EXITS_MIN) sentences.push(`It exited ${ends} times in the last ${spanText(SAME_INCIDENT_MS)}`)
  const [unreachable, ...alsoUnreachable] = deployment?.unreachableUses ?? []
  if (unreachable !== undefined && state === 'well') {
    const remedy = 'Check the used service with p2p why, and the connection to its node with p2p nodes'
    const about = { state: 'degraded' as const, sentences: [...sentences, ...alsoUnreachable.slice(0, 2)] }
    return answerOf(subject, about, { what: 'errors', text: unreachable }, facts, { remedy })
  }
  if (unreachable !== undefined && unreachable !== cause?.text) sentences.push(unreachable)
  if (state !== 'well') {
    const before = cause && findTrigger(facts, cause)
    if (before) {
      sentences.push(
        `The problem began ${spanText(before.beganMs - before.event.timeMs)} after this event: ${before.event.title}`,
      )
    }
    const other = before?.event.service === name ? undefined : (before?.event.service ?? before?.event.nodeId)
    const afterRestore = RESTORE_REMEDIES.find(([pattern]) => pattern.test(cause?.text ?? ''))?.[1]
    const remedy = afterRestore ?? dataProblem?.remedy ?? (other && `Check what happened to ${other}: p2p why ${other}`)
    return answerOf(subject, { state, sentences }, cause, facts, { background: before?.event, remedy })
  }
  if (split) {
    const cause = { what: 'data', text: split.detail ?? split.title } as const
    return answerOf(subject, { state: 'degraded', sentences }, cause, facts, { remedy: split.remedy })
  }
  const [tasks] = taskProblems(subject, facts.attention)
  if (tasks) {
    const text = `${tasks.title}: ${tasks.detail}`
    const { remedy, since } = tasks
    return answerOf(
      subject,
      { state: 'degraded', sentences },
      { what: 'tasks', text, sinceMs: Date.parse(since) },
      facts,
      { remedy },
    )
  }
  const logged = recentErrors(facts)
  const failing = facts.attention.find(
    ({ id, service }) => service === name && (id === `service/${name}/calls` || id.startsWith('host/')),
  )
  if (failing) {
    const { title, detail, remedy, since } = failing
    const text = `${title}: ${detail}`
    if (logged) sentences.push(text.replace(/\.$/, ''))
    const found = logged ?? { what: 'errors', text, sinceMs: Date.parse(since) }
    return answerOf(subject, { state: 'degraded', sentences }, found, facts, { remedy })
  }
  if (logged) {
    sentences.push('However, it is logging errors')
    return answerOf(subject, { state: 'degraded', sentences }, logged, facts)
  }
  if (copies.length > 0) return answerOf(subject, { state, sentences }, undefined, facts)
  const last = latestFailure(facts.events, name)
  if (!last || facts.nowMs - last.timeMs >= PAST_PROBLEM_MS) {
    return answerOf(subject, { state, sentences: [...sentences, 'No problems in the last 24 hours'] }, undefined, facts)
  }
  sentences.push(`Its last problem was ${spanText(facts.nowMs - last.timeMs)} ago`)
  return answerOf(subject, { state, sentences }, causeOfEvent(last), facts)
}

function stateOf(facts: ServiceWhyFacts, ends: number): 'well' | 'degraded' | 'down' {
  const { wanted, running, healthy, failing } = facts
  if (wanted === 0 && failing.length === 0) return firstDeployFailure(facts) === undefined ? 'well' : 'down'
  if (healthy === 0) return 'down'
  return ends >= EXITS_MIN || running < wanted || healthy < running || failing.length > 0 ? 'degraded' : 'well'
}

/** Returns the reason if the service is stopped because its first deployment failed, rather than because a user stopped it. */
function firstDeployFailure({ wanted, running, deployment }: ServiceWhyFacts): string | undefined {
  return wanted === 0 && running === 0 ? deployment?.problems[0] : undefined
}

function currentState(facts: ServiceWhyFacts): string {
  const { name, wanted, running, healthy, nodes, failing } = facts
  const problem = firstDeployFailure(facts)
  if (problem !== undefined) return `${name} is not running: ${problem}`
  const counts =
    wanted === 0 && running === 0 ? 'no instances are desired' : `${healthy} of ${wanted} instances are healthy`
  const ill = running > healthy ? `, ${running - healthy} ${running - healthy === 1 ? 'is' : 'are'} not healthy` : ''
  const places = [...new Set(failing.map(({ nodeId }) => nodeId))]
  const where = places.length > 0 ? ` (on ${places.join(', ')})` : ''
  const dead = nodes.filter(({ status }) => status === 'dead').map(({ nodeId }) => nodeId)
  const lost =
    dead.length === 0
      ? ''
      : `; it was running on ${dead.join(', ')}, which ${dead.length === 1 ? 'is' : 'are'} not responding`
  return `${name}: ${counts}${ill}${where}${lost}`
}

/** Finds the cause of the current problem. Checks the instances first, then the timeline, and finally the problems that the planner reports. */
function currentCause(facts: ServiceWhyFacts): Cause | undefined {
  const { failing, events, name, nodes, deployment, lines } = facts
  const trouble = latestFailure(events, name)
  const [first] = failing.filter(({ reason }) => reason !== undefined)
  if (first?.reason !== undefined) {
    const told = events.find((event) => isFailure(event, name) && event.nodeId === first.nodeId)
    // The reason reported for the instance may say only that the instance is no longer being restarted. In that case, the earlier exit event
    // is more informative.
    const what = kindOfReason(first.reason) ?? told?.cause ?? kindOfReason(told?.detail ?? '')
    const { nodeId, reason } = first
    return {
      what: what ?? 'exit',
      text: `On ${nodeId}: ${reason}`,
      instance: { nodeId, reason },
      sinceMs: told?.timeMs,
    }
  }
  const isLost = nodes.some(({ status }) => status === 'dead')
  const death = isLost ? events.find(isDeath) : undefined
  if (death && (!trouble || death.timeMs >= trouble.timeMs)) return causeOfEvent(death)
  // If there are no instances at all, use the planner's reason rather than an event. The planner's reason is current, whereas the event may be
  // outdated.
  const isUnplaced = facts.wanted > 0 && facts.running === 0 && failing.length === 0 && !!deployment?.problems.length
  if (trouble && !isUnplaced) return causeOfEvent(trouble)
  if (death) return causeOfEvent(death)
  if (deployment?.dataProblem) return { what: 'data', text: deployment.dataProblem.text }
  const [problem] = deployment?.problems ?? []
  if (problem !== undefined) return { what: kindOfReason(problem) ?? 'placement', text: problem }
  const error = lines.find(({ level }) => level === 'ERROR' || level === 'CRITICAL')
  return (
    error && {
      what: kindOfReason(error.message) ?? 'errors',
      text: `${error.nodeId} logged: ${error.message}`,
      sinceMs: error.timeMs,
    }
  )
}

/**
 * Finds an event that occurred shortly before the failures began and may have triggered them. If the service cannot reach a dependency, this
 * function looks for an event on another service or node. Otherwise it looks for a deployment of the service itself.
 */
function findTrigger(
  facts: ServiceWhyFacts,
  { sinceMs, what, text }: Cause,
): { event: TimelineEvent; beganMs: number } | undefined {
  if (sinceMs === undefined || what === 'deploy' || what === 'node') return undefined
  const { events, elsewhere = [], name } = facts
  const beganMs = beginningOf(events, name, sinceMs)
  const isBefore = ({ timeMs }: TimelineEvent, withinMs: number): boolean =>
    timeMs <= beganMs && beganMs - timeMs < withinMs
  const other = mentionsDependency(text)
    ? elsewhere.find((event) => ELSEWHERE.has(event.type) && isBefore(event, ELSEWHERE_MS))
    : undefined
  const event =
    other ??
    events.find(
      (event) =>
        (event.type === 'deploy-started' || event.type === 'service-started' || event.type === 'service-stopped') &&
        event.service === name &&
        isBefore(event, AFTER_DEPLOY_MS),
    )
  return event && { event, beganMs }
}

/** Returns the time of the first failure since the service was last healthy. */
function beginningOf(events: readonly TimelineEvent[], name: string, sinceMs: number): number {
  let beganMs = sinceMs
  for (const event of events) {
    if (event.timeMs >= beganMs || event.service !== name) continue
    if (beganMs - event.timeMs >= SAME_INCIDENT_MS || event.type === 'service-healthy' || event.type === 'deployed')
      break
    if (isFailure(event, name)) beganMs = event.timeMs
  }
  return beganMs
}

/**
 * Finds errors that the service logs while its instances are healthy. If the node's disk is full, the full disk is reported as the cause
 * instead.
 */
function recentErrors({ lines, nowMs, attention }: ServiceWhyFacts): Cause | undefined {
  const errors = lines.filter(
    ({ level, logger, timeMs }) =>
      (level === 'ERROR' || level === 'CRITICAL') && logger !== 'Services' && nowMs - timeMs < SAME_INCIDENT_MS,
  )
  const [last] = errors
  if (!last || errors.length < ERRORS) return undefined
  const disk = attention.find(({ id, severity }) => id === `disk/${last.nodeId}` && severity === 'error')
  const { error } = JSON.parse(last.fieldsJson) as { error?: { message?: string } | string | null }
  const detail = typeof error === 'string' ? error : error?.message
  const text = detail === undefined ? last.message : `${last.message}: ${detail}`
  if (disk) return { what: 'disk', text: disk.title, sinceMs: Date.parse(disk.since) }
  return { what: kindOfReason(text) ?? 'errors', text: `${last.nodeId} logged: ${text}`, sinceMs: last.timeMs }
}

/** Returns the latest failure event. If several events describe the same failure, prefers one that gives a reason. */
function latestFailure(events: readonly TimelineEvent[], name: string): TimelineEvent | undefined {
  const [last, ...others] = events.filter((event) => isFailure(event, name))
  if (!last || last.detail !== undefined) return last
  return others.find(({ timeMs, detail }) => detail !== undefined && last.timeMs - timeMs < SAME_FAILURE_MS) ?? last
}

/** Counts unexpected instance exits in the last few minutes. */
function recentExits({ events, name, nowMs }: ServiceWhyFacts): number {
  return events.filter(
    ({ type, service, timeMs }) => type === 'service-ended' && service === name && nowMs - timeMs < SAME_INCIDENT_MS,
  ).length
}

function isFailure({ kind, service, severity }: TimelineEvent, name: string): boolean {
  return service === name && severity !== 'info' && (kind === 'health' || kind === 'deploy')
}

function isDeath({ type }: TimelineEvent): boolean {
  return type === 'node-dead'
}

function causeOfEvent(event: TimelineEvent): Cause {
  const { kind, type, title, detail, timeMs, cause, nodeId } = event
  const text = detail === undefined ? title : `${title}: ${detail}`
  if (isDeath(event)) return { what: 'node', text, sinceMs: timeMs }
  const told = cause ?? (detail === undefined ? undefined : kindOfReason(detail))
  const isExit = type === 'service-ended' || type === 'service-given-up' || type === 'service-ending'
  const instance = isExit && nodeId !== undefined && detail ? { nodeId, reason: detail } : undefined
  return { what: told ?? (kind === 'deploy' ? 'deploy' : 'exit'), text, instance, sinceMs: timeMs }
}
