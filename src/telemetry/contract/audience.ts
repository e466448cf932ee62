import type { Effect, Problem } from './problem.ts'
import { partsOf, stepsOf } from './problem-parts.ts'

const DETAILS_MAX = 6

/** The members of some projects, as the readers of problems and alerts. */
export interface Audience {
  hasService: (service: string) => boolean
  hasProject: (project: string) => boolean
  hasHost: (host: string) => boolean
  /** Hides the names of other projects in a value's explanations. */
  hide: <Value>(value: Value) => Value
}

type Subject = Pick<Problem, 'id' | 'service' | 'host'>

/** Whether a problem or an alert is about a service, host, repository or notification target of the audience. */
export function isOwn(audience: Audience, { id, service, host }: Subject): boolean {
  if (service !== undefined) return audience.hasService(service)
  if (host !== undefined) return audience.hasHost(host)
  const [, project] = /^repository\/([^/]+)/.exec(id) ?? /^target\/([^/]+)\//.exec(id) ?? []
  return project !== undefined && audience.hasProject(project)
}

export function effectsOn(audience: Audience, effects: readonly Effect[]): Effect[] {
  return effects.filter(
    ({ services, projects }) => services.some(audience.hasService) || projects?.some(audience.hasProject),
  )
}

/**
 * Returns a problem or an alert as an audience reads it, or undefined if it does not affect them. A problem of a machine, a gateway or a DNS
 * zone is worded by its effects on their services. The caller must still hide foreign names.
 */
export function seenBy<
  One extends Subject & Pick<Problem, 'title' | 'detail' | 'parts'> & { remedy?: string | undefined },
>(audience: Audience, problem: One, effects: readonly Effect[] = []): One | undefined {
  if (isOwn(audience, problem)) return problem
  const own = effectsOn(audience, effects)
  if (own.length === 0) return undefined
  const details = [...new Set(own.flatMap(({ detail }) => detail ?? []))].slice(0, DETAILS_MAX)
  const { title = problem.title } = own.find((effect) => effect.title !== undefined) ?? {}
  const { remedy = problem.remedy } = own.find((effect) => effect.remedy !== undefined) ?? {}
  const detail = details.join(' ') || problem.detail

  // The problem's own cause and evidence may describe another project.
  const {
    next_step: _step,
    advice: _advice,
    trace_id: _trace,
    ...facts
  } = partsOf(details.length > 0 ? { detail } : problem)
  return { ...problem, title, detail, remedy, parts: { ...facts, ...stepsOf(remedy ?? '') } }
}
