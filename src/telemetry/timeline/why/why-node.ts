import type { LogLine } from '../../contract/log-line.ts'
import type { TimelineEvent } from '../../contract/timeline.ts'
import type { AttentionItem } from '../../contract/dashboard-schemas.ts'
import type { WhyAnswer } from '../../contract/why-schemas.ts'
import { type Cause, kindOfReason, spanText } from './cause.ts'
import { answerOf, isAboutTasks } from './why-answer.ts'
import type { NodeWhyFacts } from './why-facts.ts'

/** If a node logged an error at most this long before it stopped responding, that error is treated as a possible cause. */
const LAST_ERROR_MS = 60_000
const PAST_PROBLEM_MS = 24 * 3_600_000
/** If a node dies within this time after an upgrade, the upgrade is treated as a possible cause. */
const AFTER_UPGRADE_MS = 10 * 60_000
/** A node counts as new for this long after it starts. */
const JUST_STARTED_MS = 10 * 60_000

/** Diagnoses the state of a node. */
export function whyNode(facts: NodeWhyFacts): WhyAnswer {
  const { name, status, sinceMs, nowMs } = facts
  const subject = { kind: 'node', name } as const
  const since = spanText(nowMs - sinceMs)
  switch (status) {
    case 'left':
      return answerOf(
        subject,
        { state: 'stopped', sentences: [`${name} shut down cleanly ${since} ago`] },
        {
          what: 'stopped',
          text: `${name} left the cluster cleanly: a user stopped it, or its machine was shut down`,
          sinceMs,
        },
        facts,
        { remedy: `To start it again, run p2p --config FILE on ${name}, or start its system service.` },
      )
    case 'dead': {
      const sentences = [`${name} has been unreachable for ${since}`]
      const change = recentUpgrade(facts)
      if (change)
        sentences.push(`The problem began ${spanText(sinceMs - change.timeMs)} after this event: ${change.title}`)
      return answerOf(subject, { state: 'down', sentences }, deathCause(facts), facts, { background: change })
    }
    case 'suspect':
      return answerOf(
        subject,
        {
          state: 'degraded',
          sentences: [`${name} has not responded for ${since}; other nodes are probing it`],
        },
        { what: 'node', text: 'Its process is busy or has stopped, or its network is slow or down', sinceMs },
        facts,
      )
    case 'alive':
      return aliveAnswer(facts)
  }
}

/** Finds an upgrade that took place shortly before the node stopped responding. */
function recentUpgrade({ events, sinceMs }: NodeWhyFacts): TimelineEvent | undefined {
  return events.find(
    ({ kind, service, timeMs }) =>
      kind === 'deploy' && service === undefined && timeMs <= sinceMs && sinceMs - timeMs < AFTER_UPGRADE_MS,
  )
}

function deathCause(facts: NodeWhyFacts): Cause {
  const { name, sinceMs, attention } = facts
  const revoked = facts.events.find(
    ({ type, timeMs }) => type === 'certificate-revoked' && sinceMs - timeMs < LAST_ERROR_MS && timeMs <= sinceMs,
  )
  if (revoked) return { what: 'certificate', text: revoked.title, sinceMs: revoked.timeMs }
  const words = lastError(facts)
  if (words) {
    const what = kindOfReason(`${words.message} ${words.fieldsJson}`) ?? 'exit'
    return {
      what,
      text: `Last error, ${spanText(sinceMs - words.timeMs)} before it stopped responding: ${words.logger}: ${words.message}`,
      sinceMs: words.timeMs,
    }
  }
  const disk = attention.find(({ id, severity }) => id.startsWith('disk/') && severity === 'error')
  if (disk) return { what: 'disk', text: disk.title, sinceMs }
  return {
    what: 'node',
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

function aliveAnswer(facts: NodeWhyFacts): WhyAnswer {
  const { name, nowMs, failing, attention, startedAtMs, events } = facts
  const subject = { kind: 'node', name } as const
  const sentences = [`${name} is alive and has been running for ${spanText(nowMs - startedAtMs)}`]
  // A missing path raises an alert on only one of its two nodes, but it is a problem for both.
  const isProblem = ({ id, severity }: AttentionItem): boolean =>
    severity !== 'info' || id === `path/${name}/unreachable`
  const own = attention.filter((item) => isProblem(item) && !item.id.startsWith('service/'))
  sentences.push(
    ...attention.filter((item) => item.id.startsWith('path/') && !isProblem(item)).map(({ title }) => title),
  )
  if (failing.length > 0) sentences.push(`Unhealthy services: ${failing.map(({ service }) => service).join(', ')}`)
  const [first] = own
  const [ill] = failing
  const [item] = own.filter(({ severity }) => severity === 'error')
  const chosen = item ?? (ill ? undefined : first)
  if (chosen) {
    return answerOf(
      subject,
      { state: 'degraded', sentences: [...sentences, chosen.title] },
      attentionCause(chosen),
      facts,
      { remedy: chosen.remedy },
    )
  }
  if (ill) {
    const text = `${ill.service}: ${ill.reason ?? 'it reported a failure without a reason'}`
    const told = events.find(({ service, severity }) => service === ill.service && severity !== 'info')
    return answerOf(
      subject,
      { state: 'degraded', sentences },
      { what: kindOfReason(text) ?? 'exit', text, sinceMs: told?.timeMs },
      facts,
      { remedy: `Diagnose the service: p2p why ${ill.service}` },
    )
  }
  const last = events.find(
    ({ kind, severity, service, timeMs }) =>
      (kind === 'member' || kind === 'certificate' || (kind === 'deploy' && service === undefined)) &&
      severity !== 'info' &&
      nowMs - timeMs < PAST_PROBLEM_MS,
  )
  if (!last) {
    const isNew = nowMs - startedAtMs < JUST_STARTED_MS
    return answerOf(
      subject,
      {
        state: 'well',
        sentences: [...sentences, isNew ? 'No problems found' : 'No problems in the last 24 hours'],
      },
      undefined,
      facts,
    )
  }
  sentences.push(`Its last problem was ${spanText(nowMs - last.timeMs)} ago`)
  const what = last.kind === 'certificate' || last.kind === 'deploy' ? last.kind : 'node'
  const text = last.detail === undefined || what !== 'deploy' ? last.title : `${last.title}: ${last.detail}`
  return answerOf(subject, { state: 'well', sentences }, { what, text, sinceMs: last.timeMs }, facts)
}

function attentionCause(item: AttentionItem): Cause {
  const { id, title, detail, since } = item
  const what = isAboutTasks(item)
    ? 'tasks'
    : id.startsWith('disk/')
      ? 'disk'
      : id.startsWith('certificate/')
        ? 'certificate'
        : 'node'
  return { what, text: `${title}: ${detail}`, sinceMs: Date.parse(since) }
}
