import type { HostFinding } from '../../../gateway/contract/gateway-admin.ts'
import type { HostStats } from '../../contract/dashboard-schemas.ts'
import type { WhyAnswer } from '../../contract/why-schemas.ts'
import type { Problem, ProblemCause } from '../../contract/problem.ts'
import { isDatabaseStrain } from '../../problems/causes.ts'
import { sentence } from '../../problems/wording.ts'
import { answerOf, causeOfProblem, type WhyCause } from './why-answer.ts'
import type { WhyContext } from './why-facts.ts'

export interface HostWhyFacts extends WhyContext {
  /** The host, formatted for display. */
  name: string
  figures: HostStats
  /** Results of probing the host from the coordinator; empty if no probe was run. */
  findings: readonly HostFinding[]
  /** Diagnosis of the host's service; absent if the host points to another address. */
  service?: WhyAnswer | undefined
  /** The problem of its records in a connected zone. */
  dns?: Problem | undefined
}

interface Obstacle {
  state: 'degraded' | 'down'
  cause: WhyCause
  /** Replaces the default summary for a host that still responds. */
  summary?: string
}

const PROBE_CAUSES: Readonly<Record<HostFinding['subject'], ProblemCause>> = {
  service: 'no-instance',
  gateways: 'no-gateway',
  dns: 'dns',
  port: 'no-gateway',
  certificate: 'certificate-pending',
}

/** Diagnoses a host by finding the first problem that a client's request would run into, and suggests a fix. */
export function whyHost(facts: HostWhyFacts): WhyAnswer {
  const { name, figures } = facts
  if (figures.state === 'paused') {
    const remedy = `To resume the site: p2p hosts resume ${name}`
    const cause = { code: 'stopped', text: 'A user paused the host', remedy } as const
    return answerOf('host', facts, { state: 'stopped', sentences: [`${name} is showing a maintenance page`], cause })
  }
  const obstacle =
    serviceObstacle(facts) ??
    databaseObstacle(facts) ??
    knownObstacle(facts) ??
    zoneObstacle(facts) ??
    probeObstacle(facts)
  if (!obstacle) {
    const sentences = [`${name} is responding`, ...facts.findings.map(({ text }) => text)]
    return answerOf('host', facts, { state: 'well', sentences })
  }
  const { state, cause, summary } = obstacle
  const sentences = [
    summary ?? (state === 'down' ? `${name} is not responding` : `${name} is responding, but has a problem`),
  ]
  const problems = facts.problems.filter(({ host }) => host === name).concat(facts.dns ?? [])
  return answerOf('host', facts, { state, sentences, cause, problems })
}

/** If the service is down or stopped, uses the service's own diagnosis. */
function serviceObstacle({ service }: HostWhyFacts): Obstacle | undefined {
  if (!service || service.state === 'well' || service.state === 'degraded') return undefined
  const { summary, cause, remedy, name } = service
  // This diagnosis only repeats the problem of a host, which may be another one.
  if (cause?.code === 'service-missing') return undefined
  const text = cause && !summary.includes(cause.text) ? `${sentence(summary)} ${cause.text}` : summary
  const sinceMs = cause?.since === undefined ? undefined : Date.parse(cause.since)
  const code = cause?.code ?? 'no-instance'
  return { state: 'down', cause: { code, text, sinceMs, remedy: remedy ?? `p2p why ${name}` } }
}

/** A blocked or full database explains slow and failing requests, but not a gateway that is down. */
function databaseObstacle({ name, service, figures }: HostWhyFacts): Obstacle | undefined {
  const problem = service?.problems?.find(({ cause }) => cause === service.cause?.code && isDatabaseStrain(cause))
  if (!problem || figures.trouble?.what === 'gateway') return undefined

  const state = figures.state === 'down' ? 'down' : 'degraded'
  return { state, summary: `${name} is held up by its database`, cause: causeOfProblem(problem) }
}

/**
 * Returns a problem that is known without probing the host. For a certificate problem, the result of a probe is preferred because it is more
 * detailed.
 */
function knownObstacle({ name, figures: { state, trouble }, findings }: HostWhyFacts): Obstacle | undefined {
  if (!trouble || (trouble.what === 'certificate' && findings.length > 0)) return undefined
  const { what, cause: code = 'unknown', text, remedy } = trouble
  const isDown = state === 'down'
  return {
    state: isDown ? 'down' : 'degraded',
    cause: { code, text, remedy },
    ...(what === 'crash' && { summary: `${name} is responding, but its gateway was restarted` }),
    ...(what === 'requests' && { summary: `${isDown ? 'Most' : 'Some'} requests to ${name} are failing` }),
    ...(code === 'slow' && { summary: `${name} is slow` }),
  }
}

function zoneObstacle({ dns }: HostWhyFacts): Obstacle | undefined {
  return dns && { state: 'degraded', summary: dns.title, cause: { code: 'dns', text: dns.detail, remedy: dns.remedy } }
}

/** Returns the first failed probe along the request path. */
function probeObstacle({ findings, figures }: HostWhyFacts): Obstacle | undefined {
  const found = findings.find(({ isFine }) => !isFine)
  // A probe from inside the network can fail just because the router does not support hairpin NAT. If requests are succeeding, clients
  // evidently can reach the host.
  const isReached = figures.requests_per_s > 0 && figures.error_ratio < 1
  if (!found || (isReached && (found.subject === 'dns' || found.subject === 'port'))) return undefined
  const { subject, text, remedy } = found
  const state = subject === 'certificate' || isReached ? 'degraded' : 'down'
  return { state, cause: { code: PROBE_CAUSES[subject], text, remedy } }
}
