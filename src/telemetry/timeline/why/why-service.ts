import { nodeList } from '../../../base/cluster/peer-paths.ts'
import { finishingText } from '../../../base/services/running-work.ts'
import { causeOfOutput, WORKER_TIMEOUT, WORKER_TIMEOUT_ADVICE } from '../../../base/services/failure-cause.ts'
import { strayInstanceText } from '../../../base/services/stray-instance.ts'
import type { LogLine } from '../../contract/log-line.ts'
import type { Problem } from '../../contract/problem.ts'
import type { TimelineEvent } from '../../contract/timeline.ts'
import type { WhyAnswer } from '../../contract/why-schemas.ts'
import { folderRemedy, isDatabaseStrain, remedyOf } from '../../problems/causes.ts'
import { errorTextOf, haveStopped, isErrorLine } from '../../problems/logged-errors.ts'
import { mainProblem } from '../../problems/problem-list.ts'
import { spanText } from '../../problems/wording.ts'
import { displayName } from '../deployment-events.ts'
import { answerOf, type WhyCause, causeOfProblem, titlesOf } from './why-answer.ts'
import type { ServiceWhyFacts } from './why-facts.ts'

/** A resolved problem is still mentioned for this long. */
const PAST_PROBLEM_MS = 24 * 3_600_000
/** Exits within this time of each other belong to the same incident. */
const SAME_INCIDENT_MS = 10 * 60_000
/** Exits are mentioned if there are this many within {@link SAME_INCIDENT_MS}. */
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
/** Logged errors are mentioned if there are this many within {@link SAME_INCIDENT_MS}. */
const ERRORS = 3
/** Errors within this time after a worker's timeout are its consequences. */
const AFTER_TIMEOUT_MS = 5_000
/** By then, the standbys follow the new primary. */
const AFTER_SWITCHOVER_MS = 10_000

/** Instances that return errors to visitors, or keep them waiting, are not called healthy. */
const SITE_CAUSES = new Set<Problem['cause']>(['page-failing', 'route-failing', 'route-regressed', 'slow'])

/** Presents a service's problems, with the events and log lines that led to them. */
export function whyService(facts: ServiceWhyFacts): WhyAnswer {
  const { deployment, healthy } = facts
  if (deployment?.hold) return whyHeld(facts, deployment.hold)
  if (deployment?.isStopped) return whyStopped(facts, deployment.by)
  const stop = facts.origin === 'folder' ? stopOnNodes(facts) : undefined
  if (stop && facts.wanted === 0) return answerOfStop(facts, stop)

  // A failed trial explains the crashes, and names the change to undo.
  const problems = ownProblems(facts)
  const main = problems.find(({ id }) => id === `trial/${facts.name}`) ?? mainProblem(problems)
  // Instances that are still starting are not a problem, but the service is not healthy yet either.
  if (main || healthy < desiredInstances(facts)) return whyUnhealthy(facts, main)
  return whyHealthy(facts)
}

function whyHeld(facts: ServiceWhyFacts, hold: { operation: number; by: string; reason: string }): WhyAnswer {
  const text = `${facts.name} is held by an operation of ${displayName(hold.by)}, because ${hold.reason}`
  const advice = `The hold ends with that operation. To see what it waits for: p2p operations ${hold.operation}`

  const problems = ownProblems(facts)
  const sentences = [text, advice, ...describeStrays(facts), ...titlesOf(problems)]
  return answerOf('service', facts, { state: 'stopped', sentences, cause: { code: 'stopped', text }, problems })
}

function whyStopped(facts: ServiceWhyFacts, stoppedBy: string): WhyAnswer {
  const { name, events } = facts
  const stop = events.find(({ type, service }) => type === 'service-stopped' && service === name)
  const text = stop?.title ?? `${displayName(stoppedBy)} stopped ${name}`
  return answerOfStop(facts, { code: 'stopped', text, sinceMs: stop?.timeMs })
}

function answerOfStop(facts: ServiceWhyFacts, cause: WhyCause): WhyAnswer {
  const { name } = facts
  const problems = ownProblems(facts)
  const sentences = [`${name} is not running because it was stopped`, ...describeStrays(facts), ...titlesOf(problems)]
  return answerOf('service', facts, { state: 'stopped', sentences, cause, problems })
}

/** Names the nodes on which a service has stopped, if no other instance is in trouble. */
function stopOnNodes({ name, instances = [] }: ServiceWhyFacts): WhyCause | undefined {
  const others = instances.filter(({ state }) => state !== 'healthy')
  if (others.length === 0 || others.some(({ state }) => state !== 'stopped' && state !== 'stopping')) return undefined

  const text = [...Map.groupBy(others, ({ state, reason }) => reason ?? state).values()]
    .map((same) => same[0]?.reason ?? `${name} is ${same[0]?.state} on ${nodeList(same.map((each) => each.node_id))}`)
    .join('; ')
  const startable = others.find(({ actions }) => actions.includes('start'))
  const remedy = startable
    ? `To start it again: p2p start ${name} --node ${startable.node_id}`
    : 'Check that its nodes are running: p2p nodes'
  return { code: 'stopped', text, remedy }
}

/** Explains a service that is down or degraded: its cause, its other problems, and what may have triggered them. */
function whyUnhealthy(facts: ServiceWhyFacts, main: Problem | undefined): WhyAnswer {
  const { name, healthy } = facts
  const problems = ownProblems(facts)
  const isFolder = facts.origin === 'folder'
  const stop = isFolder && !main ? stopOnNodes(facts) : undefined
  const cause = stop ?? findCause(facts, main)
  if (cause && isFolder) cause.remedy ??= folderRemedy(cause.likely ?? cause.code, name, cause.instance?.node_id)

  // The description of the state, or the cause, already covers these problems.
  const coveredIds = [`service/${name}`, `deploy/${name}`]
  if (main && (SITE_CAUSES.has(main.cause) || main.cause === 'trial-failed')) coveredIds.push(main.id)

  // A trial reports the same errors, with the change that they began with.
  const logged = `logs/service/${name}`
  if (problems.some(({ id, cause: code }) => code === 'log-errors' && id !== logged)) coveredIds.push(logged)

  const others = problems.filter(({ id, title }) => !coveredIds.includes(id) && title !== cause?.text)
  const sentences = [...describeState(facts, main), ...titlesOf(others)]

  const trigger = cause && findTrigger(facts, cause)
  if (trigger) {
    const { event, beganMs } = trigger
    sentences.push(`The problem began ${spanText(beganMs - event.timeMs)} after this event: ${event.title}`)
    const other = event.service ?? event.nodeId
    if (other !== name) cause.remedy = `Check what happened to ${other}: p2p why ${other}`
  }

  const hasDirectProblem = problems.some(({ impact }) => impact !== 'indirect')
  const isDown = healthy === 0 && (desiredInstances(facts) > 0 || hasDirectProblem)
  const state = isDown ? 'down' : 'degraded'
  return answerOf('service', facts, { state, sentences, cause, problems, main, background: trigger?.event })
}

/** Describes a healthy service, with the errors that it is logging, or else its last problem. */
function whyHealthy(facts: ServiceWhyFacts): WhyAnswer {
  const { nowMs } = facts
  const logged = recentErrors(facts)
  const past = findPastCause(facts)

  const sentences = describeState(facts)
  const hasStopped = logged !== undefined && haveStopped(errorTimes(facts), nowMs)
  if (hasStopped)
    sentences.push(
      `It logged errors until ${spanText(nowMs - (errorTimes(facts).at(-1) ?? nowMs))} ago, and none since`,
    )
  else if (logged) sentences.push('However, it is logging errors')
  else if (past) sentences.push(`Its last problem was ${spanText(nowMs - (past.sinceMs ?? nowMs))} ago`)
  else if (describeStrays(facts).length === 0) sentences.push('No problems in the last 24 hours')

  return answerOf('service', facts, { state: 'well', sentences, cause: logged ?? past })
}

function ownProblems({ name, problems, databaseProblems = [] }: ServiceWhyFacts): Problem[] {
  return problems.filter((problem) => problem.service === name || databaseProblems.includes(problem))
}

function desiredInstances(facts: ServiceWhyFacts): number {
  // A job has no instances between its runs.
  return jobState(facts) === undefined ? facts.wanted : 0
}

/** Returns the opening sentences about a service that is neither held nor stopped. */
function describeState(facts: ServiceWhyFacts, main?: Problem): string[] {
  const { deployment } = facts
  const sentences = [jobState(facts) ?? currentState(facts, main), ...describeStrays(facts)]

  if (deployment?.change) {
    const { waitsBecause: why } = deployment.change
    sentences.push(`A rollout of version ${deployment.version} is in progress${why === undefined ? '' : `; ${why}`}`)
  }
  for (const instance of deployment?.finishing ?? []) sentences.push(finishingText(instance, instance.nodeId))
  sentences.push(...titlesOf(failedEngines(facts)))

  const exits = recentExits(facts)
  if (exits >= EXITS_MIN) sentences.push(`It exited ${exits} times in the last ${spanText(SAME_INCIDENT_MS)}`)
  return sentences
}

function describeStrays(facts: ServiceWhyFacts): string[] {
  const strays = facts.deployment?.strays ?? []
  // One more instance is not worth mentioning for a service that runs several, unless it has data.
  const runsSeveral = desiredInstances(facts) > 1
  return strays.filter(({ hasData }) => !runsSeveral || hasData).map((stray) => strayInstanceText(facts.name, stray))
}

/** Finds why a service is unhealthy. A failed container engine is blamed unless the main problem has another cause. */
function findCause(facts: ServiceWhyFacts, main: Problem | undefined): WhyCause | undefined {
  const [engine] = failedEngines(facts)
  const mayBeEngine = !main || main.cause === 'unknown' || main.cause === 'engine-down'
  if (engine && mayBeEngine) return causeOfProblem(engine)

  return main ? explain(main, facts) : causeFromHistory(facts)
}

/** Finds the last problem of a healthy service: a container engine that is still down, or else a recent failure. */
function findPastCause(facts: ServiceWhyFacts): WhyCause | undefined {
  const [engine] = failedEngines(facts)
  if (engine) return causeOfProblem(engine)

  const failure = latestFailure(facts.events, facts.name)
  if (failure && facts.nowMs - failure.timeMs < PAST_PROBLEM_MS) return causeOfEvent(failure)
  return undefined
}

/** Finds the engines that are down on the nodes where a container runs or has failed. */
function failedEngines({ name, deployment, problems, nodes, events }: ServiceWhyFacts): Problem[] {
  if (!deployment?.requires?.includes('containers')) return []
  const own = new Set([...nodes, ...events.filter((event) => isFailure(event, name))].map(({ nodeId }) => nodeId))
  return problems.filter(({ id, node_id: nodeId }) => id === `engine/${nodeId}` && own.has(nodeId))
}

/** Describes a job by its runs. Returns undefined for a service, and for a job that cannot start. */
function jobState({ name, deployment }: ServiceWhyFacts): string | undefined {
  if (!deployment?.job) return undefined
  const { runs = [] } = deployment.job
  const last = runs.find(({ state }) => state === 'running') ?? runs[0]
  // A failed run is one of the problems, which the answer names anyway.
  if (last?.state === 'failed') return `${name} is not running`
  if (deployment.problems.length > 0) return undefined
  if (!last) return `${name} is a job that has not run yet`
  if (last.state === 'running') return `${name} is a job that is running on ${last.nodeId}`
  return `${name} is a job whose last run succeeded on ${last.nodeId}`
}

function currentState({ name, wanted, running, healthy, nodes, deployment }: ServiceWhyFacts, main?: Problem): string {
  if (main?.id === `deploy/${name}`) return `${name} is not running: ${deployment?.problems[0] ?? main.detail}`
  if (main?.cause === 'service-missing' && !deployment && wanted === 0) return `${name} is not deployed`
  if (main && SITE_CAUSES.has(main.cause)) return `${name} is running, but ${main.title}`
  if (main?.cause === 'trial-failed') return main.title
  const { copies = [] } = deployment?.replication ?? {}
  if (copies.length > 1)
    return `${name}: ${copies.map(({ role, nodeId, state }) => `the ${role} on ${nodeId} is ${state}`).join(', ')}`
  const counts =
    wanted === 0 && running === 0 ? 'no instances are desired' : `${healthy} of ${wanted} instances are healthy`
  const ill = running > healthy ? `, ${running - healthy} ${running - healthy === 1 ? 'is' : 'are'} not healthy` : ''
  const where = main?.id === `service/${name}` && main.node_id !== undefined ? ` (on ${main.node_id})` : ''
  const dead = nodes.filter(({ status }) => status === 'dead').map(({ nodeId }) => nodeId)
  const lost =
    dead.length === 0
      ? ''
      : `; it was running on ${dead.join(', ')}, which ${dead.length === 1 ? 'is' : 'are'} not responding`
  return `${name}: ${counts}${ill}${where}${lost}`
}

/** Presents a problem as the cause. If its code describes only a symptom, the timeline or the logs may tell more. */
function explain(problem: Problem, facts: ServiceWhyFacts): WhyCause {
  const { id, cause: code, detail, node_id: nodeId, remedy } = problem
  const isAboutErrors = code === 'requests-failing' || code === 'calls-failing'
  const isVague = code === 'unknown' || code === 'deploy' || id === `service/${facts.name}/ends`
  const evidence = isAboutErrors ? recentErrors(facts) : isVague ? causeFromHistory(facts) : undefined
  if (evidence) return { ...evidence, code, likely: evidence.code, ...(code !== 'unknown' && { remedy }) }
  const cause = causeOfProblem(problem)
  if (code === 'log-errors') {
    const logged = recentErrors(facts)
    const knowsMore = logged && (logged.code !== code || logged.remedy === WORKER_TIMEOUT_ADVICE)
    return knowsMore ? logged : { ...cause, text: detail }
  }
  if (SITE_CAUSES.has(code) || code === 'trial-failed' || isDatabaseStrain(code)) return { ...cause, text: detail }
  if (id !== `service/${facts.name}`) return cause
  if (nodeId === undefined) return { ...cause, text: detail }
  const event = facts.events.find((one) => isFailure(one, facts.name) && one.nodeId === nodeId)
  const instance = { node_id: nodeId, reason: detail }
  const sinceMs = event?.timeMs ?? cause.sinceMs
  return {
    code,
    text: `On ${nodeId}: ${detail}`,
    instance,
    sinceMs,
    ...((code === 'exit' || code === 'disk') && { remedy }),
  }
}

/** Looks for a cause in the timeline, and then in the logs. */
function causeFromHistory({ events, name, nodes, lines }: ServiceWhyFacts): WhyCause | undefined {
  // A deploy that failed before the last successful one explains nothing.
  const deployedMs = events.find(({ type, service }) => type === 'deployed' && service === name)?.timeMs ?? 0
  const relevant = events.filter(({ kind, timeMs }) => kind !== 'deploy' || timeMs >= deployedMs)
  const failure = latestFailure(relevant, name)
  const hasLeft = ({ type, nodeId }: TimelineEvent): boolean =>
    type === 'node-left' && nodes.some((node) => node.nodeId === nodeId && node.status === 'left')
  const isAnyDead = nodes.some(({ status }) => status === 'dead')
  const death = events.find((one) => (isAnyDead && one.type === 'node-dead') || hasLeft(one))
  const event = death && death.timeMs >= (failure?.timeMs ?? 0) ? death : failure
  // A deployment that failed because its instance exited has the cause of that exit.
  const exit = events.find(
    (one) => one.cause && one.service === name && Math.abs(one.timeMs - (event?.timeMs ?? 0)) < SAME_FAILURE_MS,
  )
  if (event) return { ...causeOfEvent(event), ...(event.kind === 'deploy' && exit?.cause && { code: exit.cause }) }
  const error = lines.find(({ level }) => level === 'ERROR' || level === 'CRITICAL')
  if (!error) return undefined
  const { message, nodeId, timeMs } = error
  return (
    workerTimeout(lines, timeMs) ?? {
      code: causeOfOutput(message) ?? 'log-errors',
      text: `${nodeId} logged: ${message}`,
      sinceMs: timeMs,
    }
  )
}

/**
 * Finds an event that occurred shortly before the failures began and may have triggered them. If the service cannot reach a dependency, this
 * function looks for an event on another service or node. Otherwise it looks for a deployment of the service itself.
 */
function findTrigger(
  facts: ServiceWhyFacts,
  { sinceMs, code, likely = code }: WhyCause,
): { event: TimelineEvent; beganMs: number } | undefined {
  if (isDatabaseStrain(likely) || likely === 'disk') return undefined
  // The counts of a route show better than the time alone whether a deploy is to blame.
  if (likely === 'engine-down' || likely === 'trial-failed' || SITE_CAUSES.has(likely)) return undefined
  if (sinceMs === undefined || likely === 'deploy' || likely === 'node-down' || likely === 'service-missing')
    return undefined
  const { events, elsewhere = [], name, nodes } = facts
  if (nodes.length > 0 && nodes.every(({ status }) => status === 'dead')) return undefined
  const beganMs = beginningOf(events, name, sinceMs)
  const isBefore = ({ timeMs }: TimelineEvent, withinMs: number): boolean =>
    timeMs <= beganMs && beganMs - timeMs < withinMs
  const other =
    code === 'dependency' || likely === 'dependency'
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
  return event && !wasWithdrawn(event, events, beganMs) ? { event, beganMs } : undefined
}

/** Whether an event began a deploy that had failed for another reason by that time. */
function wasWithdrawn(start: TimelineEvent, events: readonly TimelineEvent[], atMs: number): boolean {
  if (start.type !== 'deploy-started') return false

  return events.some(
    ({ type, service, timeMs }) =>
      type === 'deploy-failed' && service === start.service && timeMs > start.timeMs && timeMs < atMs,
  )
}

/** Returns the time of an instance's first failure since the service was last healthy. */
function beginningOf(events: readonly TimelineEvent[], name: string, sinceMs: number): number {
  let beganMs = sinceMs
  for (const event of events) {
    if (event.timeMs >= beganMs || event.service !== name) continue
    if (beganMs - event.timeMs >= SAME_INCIDENT_MS || event.type === 'service-healthy' || event.type === 'deployed')
      break
    if (isFailure(event, name) && event.kind === 'health') beganMs = event.timeMs
  }
  return beganMs
}

/**
 * Finds errors that the service logs while its instances are healthy. If the node's disk is full, the full disk is reported as the cause
 * instead.
 */
function recentErrors(facts: ServiceWhyFacts): WhyCause | undefined {
  const { name, problems } = facts
  const errors = errorLinesOf(facts)
  const [last] = errors
  const timeout = last && workerTimeout(errors, last.timeMs)
  if (timeout) return timeout
  if (!last || errors.length < ERRORS) return undefined
  const disk = problems.find(({ id, severity }) => id === `disk/${last.nodeId}` && severity === 'error')
  const text = errorTextOf(last)
  if (disk) return { ...causeOfProblem(disk), text: disk.title }
  const code = causeOfOutput(text) ?? 'log-errors'
  return {
    code,
    text: `${last.nodeId} logged: ${text}`,
    sinceMs: last.timeMs,
    remedy: remedyOf({ cause: code, reason: text, service: name }),
  }
}

function errorTimes(facts: ServiceWhyFacts): number[] {
  return errorLinesOf(facts)
    .map(({ timeMs }) => timeMs)
    .sort((a, b) => a - b)
}

/** Returns the errors of the last few minutes that say something about the running version, newest first. */
function errorLinesOf({ name, lines, events, nowMs, deployment }: ServiceWhyFacts): LogLine[] {
  // A database logs errors about every connection that a switchover closes.
  const { kind, atMs = 0 } = deployment?.replication?.lastChange ?? {}
  // Errors before a failed deploy ended may come from the refused version, which no longer runs.
  const failedMs = events.find(({ type, service }) => type === 'deploy-failed' && service === name)?.timeMs ?? 0
  const sinceMs = Math.max(nowMs - SAME_INCIDENT_MS, failedMs, kind === 'switchover' ? atMs + AFTER_SWITCHOVER_MS : 0)
  return lines.filter((line) => isErrorLine(line) && line.logger !== 'Services' && line.timeMs > sinceMs)
}

/** After it has killed a worker for a timeout, gunicorn logs a traceback and "Perhaps out of memory?", which mislead. */
function workerTimeout(lines: ServiceWhyFacts['lines'], lastErrorMs: number): WhyCause | undefined {
  const line = lines.find(
    ({ message, timeMs }) => WORKER_TIMEOUT.test(message) && lastErrorMs - timeMs < AFTER_TIMEOUT_MS,
  )
  if (!line) return undefined

  const text = `${line.nodeId} logged: ${line.message}`
  return { code: 'log-errors', text, sinceMs: line.timeMs, remedy: WORKER_TIMEOUT_ADVICE }
}

/** Returns the latest failure event. If several events describe the same failure, prefers one that gives a reason. */
function latestFailure(events: readonly TimelineEvent[], name: string): TimelineEvent | undefined {
  const [last, ...others] = events.filter((event) => isFailure(event, name))
  if (!last) return undefined
  if (last.detail !== undefined) return last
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

function causeOfEvent({ kind, type, title, detail, timeMs, cause, nodeId }: TimelineEvent): WhyCause {
  const about = { text: detail === undefined ? title : `${title}: ${detail}`, sinceMs: timeMs }
  if (type === 'node-dead' || type === 'node-left') return { ...about, code: 'node-down' }
  if (type === 'lease-lost') return { ...about, code: 'lease' }
  if (kind === 'deploy') return { ...about, code: 'deploy' }
  const instance = nodeId !== undefined && detail ? { node_id: nodeId, reason: detail } : undefined
  return { ...about, code: cause ?? 'exit', instance }
}
