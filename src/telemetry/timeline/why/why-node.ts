import { isBelowFloor, OLD_NODE_REMEDY, oldNodeCause } from '../../../base/version-floor.ts'
import type { LogLine } from '../../contract/log-line.ts'
import type { TimelineEvent } from '../../contract/timeline.ts'
import { causeOfOutput } from '../../../base/services/failure-cause.ts'
import type { Problem } from '../../contract/problem.ts'
import type { WhyAnswer } from '../../contract/why-schemas.ts'
import { categoryOf } from '../../problems/causes.ts'
import { spanText } from '../../problems/wording.ts'
import { answerOf, type WhyCause, causeOfProblem, type Diagnosis, titlesOf } from './why-answer.ts'
import type { NodeWhyFacts } from './why-facts.ts'

/** If a node logged an error at most this long before it stopped responding, that error is treated as a possible cause. */
const LAST_ERROR_MS = 60_000
const PAST_PROBLEM_MS = 24 * 3_600_000
/** If a node dies within this time after an upgrade, the upgrade is treated as a possible cause. */
const AFTER_UPGRADE_MS = 10 * 60_000
/** A node counts as new for this long after it starts. */
const JUST_STARTED_MS = 10 * 60_000

/** Presents a node's problems, with the events and log lines that led to them. */
export function whyNode(facts: NodeWhyFacts): WhyAnswer {
  const problems = facts.problems.filter(({ node_id: nodeId }) => nodeId === facts.name)
  const diagnosis = facts.status === 'alive' ? diagnoseAlive(facts, problems) : diagnoseAbsent(facts)
  const tasks = problems.filter(
    ({ cause, title }) => categoryOf(cause) === 'tasks' && !diagnosis.sentences.includes(title),
  )
  return answerOf('node', facts, { ...diagnosis, problems, sentences: [...diagnosis.sentences, ...titlesOf(tasks)] })
}

function diagnoseAbsent(facts: NodeWhyFacts): Diagnosis {
  const { name, status, sinceMs, nowMs } = facts
  const since = spanText(nowMs - sinceMs)
  if (isBelowFloor(facts.version)) {
    const cause = {
      code: 'node-down',
      text: oldNodeCause(name, facts.version),
      sinceMs,
      remedy: `${OLD_NODE_REMEDY}.`,
    } as const
    return { state: 'down', sentences: [`The other nodes refuse ${name}`], cause }
  }
  if (status === 'left') {
    const text = `${name} left the cluster cleanly: a user stopped it, or its machine was shut down`
    const remedy = `To start it again, run p2p --config FILE on ${name}, or start its system service.`
    const cause = { code: 'node-left', text, sinceMs, remedy } as const
    return { state: 'stopped', sentences: [`${name} shut down cleanly ${since} ago`], cause }
  }
  if (status === 'suspect') {
    const text = 'Its process is busy or has stopped, or its network is slow or down'
    const sentences = [`${name} has not responded for ${since}; other nodes are probing it`]
    return { state: 'degraded', sentences, cause: { code: 'node-suspect', text, sinceMs } }
  }
  const sentences = [`${name} has been unreachable for ${since}`]
  const change = recentUpgrade(facts)
  if (change) sentences.push(`The problem began ${spanText(sinceMs - change.timeMs)} after this event: ${change.title}`)
  return { state: 'down', sentences, cause: { code: 'node-down', ...deathCause(facts) }, background: change }
}

/** Finds an upgrade that took place shortly before the node stopped responding. */
function recentUpgrade({ events, sinceMs }: NodeWhyFacts): TimelineEvent | undefined {
  return events.find(
    ({ kind, service, timeMs }) =>
      kind === 'deploy' && service === undefined && timeMs <= sinceMs && sinceMs - timeMs < AFTER_UPGRADE_MS,
  )
}

function deathCause(facts: NodeWhyFacts): Omit<WhyCause, 'code'> {
  const { name, sinceMs, problems } = facts
  const revoked = facts.events.find(
    ({ type, timeMs }) => type === 'certificate-revoked' && sinceMs - timeMs < LAST_ERROR_MS && timeMs <= sinceMs,
  )
  if (revoked) return { likely: 'certificate', text: revoked.title, sinceMs: revoked.timeMs }
  const words = lastError(facts)
  if (words) {
    const printed = causeOfOutput(`${words.message} ${words.fieldsJson}`)
    return {
      likely: printed === 'dependency' ? 'exit' : (printed ?? 'exit'),
      text: `Last error, ${spanText(sinceMs - words.timeMs)} before it stopped responding: ${words.logger}: ${words.message}`,
      sinceMs: words.timeMs,
    }
  }
  const disk = problems.find(({ id, severity }) => id === `disk/${name}` && severity === 'error')
  if (disk) return { likely: 'disk', text: disk.title, sinceMs }
  return {
    text: `${name} stopped responding without logging an error: its process was killed, its machine lost power, or its network is down`,
    sinceMs,
  }
}

/** Finds the last error that the node logged shortly before it stopped responding. */
function lastError({ lines, sinceMs }: NodeWhyFacts): LogLine | undefined {
  return lines.find(
    ({ level, timeMs }) =>
      (level === 'CRITICAL' || level === 'ERROR') && timeMs <= sinceMs && sinceMs - timeMs < LAST_ERROR_MS,
  )
}

/** The causes of problems that leave a node healthy, but that its administrator has to act on. */
const REMINDERS = new Set<Problem['cause']>(['stale-installation', 'needs-reboot', 'docker-update'])

function diagnoseAlive(facts: NodeWhyFacts, problems: readonly Problem[]): Diagnosis {
  const { name, nowMs, failing, startedAtMs, events } = facts
  const sentences = [
    `${name} is alive and has been running for ${spanText(nowMs - startedAtMs)}`,
    ...titlesOf(problems.filter(({ cause }) => cause === 'indirect-path')),
    ...problems.flatMap(({ cause, severity, detail, remedy }) =>
      REMINDERS.has(cause) && severity === 'info' ? `${detail} ${remedy}` : [],
    ),
  ]
  if (failing.length > 0) sentences.push(`Unhealthy services: ${failing.map(({ service }) => service).join(', ')}`)
  // A missing path raises an alert on only one of its two nodes, but it is a problem for both.
  const own = problems.filter(
    ({ id, service, severity, cause }) => id !== `service/${service}` && (severity !== 'info' || cause === 'no-path'),
  )
  const [ill] = failing
  const main = own.find(({ severity }) => severity === 'error') ?? (ill ? undefined : own[0])
  if (main) return { state: 'degraded', sentences: [...sentences, main.title], cause: causeOfProblem(main) }
  if (ill) {
    const { service, reason = 'it reported a failure without a reason' } = ill
    const cause = {
      code: ill.cause ?? 'exit',
      text: `${service}: ${reason}`,
      sinceMs: events.find((event) => event.service === service && event.severity !== 'info')?.timeMs,
      remedy: `Diagnose the service: p2p why ${service}`,
    }
    return { state: 'degraded', sentences, cause }
  }
  const last = events.find(
    ({ kind, severity, service, timeMs }) =>
      (kind === 'member' || kind === 'certificate' || (kind === 'deploy' && service === undefined)) &&
      severity !== 'info' &&
      nowMs - timeMs < PAST_PROBLEM_MS,
  )
  if (!last) {
    const isNew = nowMs - startedAtMs < JUST_STARTED_MS
    return {
      state: 'well',
      sentences: [...sentences, isNew ? 'No problems found' : 'No problems in the last 24 hours'],
    }
  }
  sentences.push(`Its last problem was ${spanText(nowMs - last.timeMs)} ago`)
  const code = last.kind === 'certificate' || last.kind === 'deploy' ? last.kind : 'node-down'
  const text = last.detail === undefined || code !== 'deploy' ? last.title : `${last.title}: ${last.detail}`
  return { state: 'well', sentences, cause: { code, text, sinceMs: last.timeMs } }
}
