import { cutText } from '../../base/text/cut-text.ts'
import { killCommand, sessionText } from '../../databases/contract/activity-text.ts'
import type { DatabaseActivity } from '../../databases/contract/activity.ts'
import { isDeliberateWait } from './database-problems.ts'
import {
  type CpuUse,
  FLOOD,
  longRunning,
  MACHINE_PERCENT_MIN,
  QUERY_CHARACTERS_MAX,
  repeatedQuery,
  type SlowEvidence,
  type SlowSubject,
} from './slow-causes.ts'
import { waitText } from './wording.ts'

/* Reports what was measured about a slow route that has no known cause. It draws no conclusions, because a sample proves little. */

export interface SlowCheck {
  text: string
  /** Set if the measurement is suspicious. */
  remedy?: string
}

export function describeChecks(subject: SlowSubject, { databases, client, cpu }: SlowEvidence): SlowCheck[] {
  const checks: SlowCheck[] = []
  const unchecked: string[] = []

  for (const { service: database, activity } of databases) {
    if (!activity) {
      unchecked.push(`${database}, which did not respond`)
      continue
    }

    const queries = queryCheck(database, activity, subject)
    if (queries) checks.push(queries)
    else unchecked.push(`the queries of ${database}`)
    checks.push(sessionCheck(database, activity))
  }

  const [busiest] = cpu.filter(({ service }) => service === subject.service).sort((a, b) => b.percent - a.percent)
  if (busiest) checks.push({ text: `${subject.service} uses ${Math.round(busiest.percent)} % of a core` })
  else unchecked.push(`the CPU use of ${subject.service}`)
  checks.push(...machineCheck(cpu))

  if (client && client.concurrency >= FLOOD.concurrencyMin)
    checks.push({ text: `Most requests come from ${client.client}, but traffic is not much higher than usual` })
  if (unchecked.length > 0) checks.push({ text: `Not checked: ${unchecked.join('; ')}` })
  return checks
}

function sessionCheck(database: string, { locks, connections }: DatabaseActivity): SlowCheck {
  const waitsMs = locks.filter((lock) => !isDeliberateWait(lock)).map(({ waitingMs }) => waitingMs)
  const waits = waitsMs.length === 0 ? 'no lock waits' : `lock waits of up to ${waitText(Math.max(...waitsMs))}`
  return { text: `${database} has ${waits}, and uses ${connections.used} of ${connections.allowed} connections` }
}

/** @returns undefined if the queries were not measured */
function queryCheck(database: string, activity: DatabaseActivity, subject: SlowSubject): SlowCheck | undefined {
  // One long query stalls an app that has one worker, but it may also be a report that holds up nobody.
  const [session] = longRunning(activity, subject)
  if (session) {
    const query = cutText(session.query ?? 'unknown statement', QUERY_CHARACTERS_MAX)
    return {
      text: `A long query may occupy a worker: ${sessionText(session)} (${query})`,
      remedy: `If the long query is not needed, end it: ${killCommand(database, [session.id])}`,
    }
  }

  const { queries, recentSpanMs: spanMs } = activity
  if (!queries || spanMs === undefined) return undefined

  const repeated = repeatedQuery(database, activity, subject.route)
  if (repeated) return { text: repeated.text }

  const totalMs = Math.max(0, ...queries.map(({ recentMs = 0 }) => recentMs))
  return {
    text: `No finished query in ${database} took more than ${waitText(totalMs)} in total during ${waitText(spanMs)}`,
  }
}

/** A service that waits for a CPU uses little of it, so its own use says nothing about its machine. */
function machineCheck(cpu: readonly CpuUse[]): SlowCheck[] {
  const [busiest] = cpu.toSorted((a, b) => b.machine.cpu_percent - a.machine.cpu_percent)
  if (!busiest) return []

  const { nodeId, service, machine } = busiest
  const text = `${nodeId} is at ${Math.round(machine.cpu_percent)} % CPU`
  if (machine.cpu_percent < MACHINE_PERCENT_MIN) return [{ text }]
  return [{ text: `${text}, which may delay ${service}`, remedy: `See what keeps ${nodeId} busy: p2p top` }]
}
