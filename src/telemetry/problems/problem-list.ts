import { isoTime } from '../../base/time.ts'
import {
  type Effect,
  type Finding,
  IMPACTS,
  type Problem,
  type ProblemGroup,
  type ProblemList,
} from '../contract/problem.ts'
import { textsOf } from './finding-text.ts'
import { ProblemHistory, type ProblemPeriod } from './problem-history.ts'

/** A transient problem is informational until it has lasted this long. */
const TRANSIENT_MS = 10_000
const SEVERITIES: readonly Problem['severity'][] = ['error', 'warning', 'info']

/** Returns the ID of a trace that shows a problem. */
export type ExampleFinder = (finding: Finding) => string | undefined

/** Turns findings into the ranked and grouped list, and remembers when each problem began. */
export class ProblemTracker {
  readonly history = new ProblemHistory()
  readonly #exampleOf: ExampleFinder
  #since = new Map<string, number>()

  constructor(exampleOf: ExampleFinder = () => undefined) {
    this.#exampleOf = exampleOf
  }

  /** @param findings all current problems; of several with the same ID, the first counts. Any other problem is considered resolved. */
  update(findings: readonly Finding[], nowMs: number, isRunning = (_service: string) => true): ProblemList {
    const found = new Map(findings.toReversed().map((finding) => [finding.id, finding]))
    this.#since = new Map([...found].map(([id, finding]) => [id, this.#startOf(finding, nowMs)]))
    const sinceOf = (id: string): number => this.#since.get(id) as number
    const severityOf = ({ id, severity, isTransient }: Finding): Problem['severity'] =>
      isTransient && nowMs - sinceOf(id) < TRANSIENT_MS ? 'info' : severity
    const isListed = (id: string): boolean => found.has(id) && severityOf(found.get(id) as Finding) !== 'info'
    const all = [...found.values()].map((finding): Problem => {
      const {
        sinceMs: _sinceMs,
        isTransient: _isTransient,
        nodes: _nodes,
        effects: _effects,
        reason: _reason,
        route: _route,
        seenThrough: _seenThrough,
        evidence: _evidence,
        causedBy,
        ...facts
      } = finding
      const explanation = causedBy?.find(isListed)
      const { parts, ...texts } = textsOf(finding)
      const traceId = this.#exampleOf(finding)
      return {
        impact: 'indirect',
        ...facts,
        subject: subjectOf(finding),
        severity: severityOf(finding),
        ...texts,
        parts: traceId === undefined ? parts : { ...parts, trace_id: traceId },
        since: isoTime(sinceOf(finding.id)),
        ...(explanation !== undefined && { caused_by: explanation }),
      }
    })
    all.sort(worstFirst)

    const periods = all.filter(isRemembered).map(({ id, title, severity, service, node_id: nodeId }): ProblemPeriod => {
      const { seenThrough } = found.get(id) as Finding
      return { id, title, severity, service, node_id: nodeId, seenThrough, sinceMs: sinceOf(id) }
    })
    this.history.update(periods, nowMs, isRunning)
    return { all, groups: groupsOf(all, found), effects: effectsOf(all, found) }
  }

  #startOf({ id, sinceMs, service }: Finding, nowMs: number): number {
    // Membership knows exactly when a node was lost. What is counted for a service begins again with a restart.
    if (sinceMs !== undefined && service === undefined) return sinceMs
    return Math.min(sinceMs ?? this.#since.get(id) ?? nowMs, this.history.startOf(id, nowMs) ?? Infinity)
  }
}

/** A suspect node either recovers or is declared dead within seconds. */
function isRemembered({ severity, cause, is_of_preview: isOfPreview }: Problem): boolean {
  return severity !== 'info' && cause !== 'node-suspect' && !isOfPreview
}

/** A shared problem also affects the services whose problems it explains, directly or not. */
function effectsOf(all: readonly Problem[], findings: ReadonlyMap<string, Finding>): Map<string, Effect[]> {
  const byId = new Map(all.map((problem) => [problem.id, problem]))
  const effects = new Map<string, Effect[]>()
  const add = (id: string, ...more: readonly Effect[]): void =>
    void effects.set(id, [...(effects.get(id) ?? []), ...more])
  for (const { id, service, caused_by: first } of all) {
    const own = findings.get(id)?.effects ?? []
    if (own.length > 0) add(id, ...own)
    const services = service === undefined ? own.flatMap((effect) => effect.services) : [service]
    for (let cause = byId.get(first ?? ''); cause && services.length > 0; cause = byId.get(cause.caused_by ?? ''))
      if (cause.service === undefined && cause.host === undefined) add(cause.id, { services })
  }
  return effects
}

function subjectOf({ host, service, node_id: nodeId }: Finding): Problem['subject'] {
  if (host !== undefined) return { kind: 'host', name: host }
  if (service !== undefined) return { kind: 'service', name: service }
  return nodeId === undefined ? { kind: 'cluster', name: 'cluster' } : { kind: 'node', name: nodeId }
}

function worstFirst(a: Problem, b: Problem): number {
  return (
    Number(a.severity === 'info') - Number(b.severity === 'info') ||
    IMPACTS.indexOf(a.impact) - IMPACTS.indexOf(b.impact) ||
    SEVERITIES.indexOf(a.severity) - SEVERITIES.indexOf(b.severity) ||
    Number(a.service === undefined) - Number(b.service === undefined) ||
    Date.parse(a.since) - Date.parse(b.since) ||
    (a.id < b.id ? -1 : 1)
  )
}

/** Returns the worst of the problems that none of the others explains. @param ranked worst first */
export function mainProblem(ranked: readonly Problem[]): Problem | undefined {
  const ids = new Set<string | undefined>(ranked.map(({ id }) => id))
  return ranked.find(({ caused_by: id }) => !ids.has(id))
}

function groupsOf(ranked: readonly Problem[], findings: ReadonlyMap<string, Finding>): ProblemGroup[] {
  const listed = new Map(ranked.filter(({ severity }) => severity !== 'info').map((one) => [one.id, one]))
  // Explanations only lead from logs and hosts to services and gateways, and from those to nodes, so there are no cycles.
  const keyOf = ({ id, service, cause, caused_by: explanation }: Problem): string => {
    if (explanation !== undefined) return keyOf(listed.get(explanation) as Problem)
    // Dead letters need a step of their own, even once the service's other problems are solved.
    return service === undefined ? id : `${cause === 'tasks-dead-lettered' ? 'tasks' : 'service'}/${service}`
  }
  return [...Map.groupBy(listed.values(), keyOf).values()]
    .map((members): ProblemGroup => {
      const main = mainProblem(members) as Problem
      const isRestarting = members.some(({ id }) => id === `service/${main.service}/ends`)
      const names = (of: (member: Problem) => string | undefined): string[] => [
        ...new Set(members.flatMap((member) => of(member) ?? [])),
      ]
      return {
        ...main,
        ...wordsOf(main, isRestarting),
        impact: (members[0] as Problem).impact,
        severity: members.some(({ severity }) => severity === 'error') ? 'error' : 'warning',
        since: names(({ since }) => since).sort()[0] as string,
        is_restarting: isRestarting,
        ids: names(({ id }) => id),
        services: names(({ service }) => service),
        hosts: names(({ host }) => host),
        nodes: [...(findings.get(main.id)?.nodes ?? (main.node_id === undefined ? [] : [main.node_id]))],
      }
    })
    .sort(worstFirst)
}

/** Causes whose `brief` starts with a part of the node, such as its disk. */
const NODE_PARTS = new Set<Problem['cause']>(['disk', 'clock', 'node-certificate'])

function wordsOf(main: Problem, isRestarting: boolean): Pick<ProblemGroup, 'headline' | 'note'> {
  const { subject, impact, cause, brief, title } = main
  const note = impact === 'service-down' ? 'is down' : isRestarting ? 'keeps restarting' : brief
  if (note === undefined) return { headline: title, note: title }
  return { headline: `${subject.name}${subject.kind === 'node' && NODE_PARTS.has(cause) ? '’s' : ''} ${note}`, note }
}
