import type { ApiProject } from '../../../src/api/types.ts'
import { formatCount } from '../components/format.ts'
import type { Tone } from '../components/tone.ts'
import { isUnhealthy, type ShownService } from './shown-service.ts'
import type { ShownProject } from './use-projects.ts'
import { isInProgress } from './use-repositories.ts'

export interface ProjectState {
  tone: Tone
  word: string
}

/** Sums up a project in a few words. @param all the services of the cluster */
export function projectState(project: ShownProject, all: readonly ShownService[]): ProjectState {
  const { services, operation, deploy, repository } = project
  const push = project.pushed?.push
  const own = all.filter(({ name }) => services.includes(name))
  const unhealthy = own.filter(isUnhealthy)
  const count = formatCount(services.length, 'service')
  if (operation?.state === 'running') return { tone: 'busy', word: `${operation.kind} in progress` }
  if (unhealthy.length > 0) {
    const tone = unhealthy.some((service) => service.tone === 'bad') ? 'bad' : 'warn'
    return { tone, word: `${unhealthy.length} of ${count} unhealthy` }
  }
  if (repository?.state === 'unreachable') return { tone: 'warn', word: 'repository unreachable' }
  if (isInProgress(push)) return { tone: 'busy', word: 'deploy in progress' }
  if (push?.approval && push.at_ms > (deploy?.at_ms ?? 0)) return { tone: 'warn', word: 'push needs approval' }
  if (deploy?.state === 'failed' && deploy.cancelled_by === undefined)
    return { tone: 'warn', word: 'last deploy failed' }
  if (push?.state === 'failed' && push.at_ms > (deploy?.at_ms ?? 0)) return { tone: 'warn', word: 'last push failed' }
  if (!repository && project.repositoryProblem) return { tone: 'warn', word: 'repository problem' }
  if (services.length === 0 && !deploy) return { tone: 'off', word: 'not deployed yet' }
  if (own.length > 0 && own.every(({ status }) => status?.deployment.is_stopped))
    return { tone: 'off', word: 'stopped' }
  return { tone: own.some(({ tone }) => tone === 'ok') ? 'ok' : 'off', word: count }
}

/** Lists the other environments of a project. Each is a project from the same file, whose name extends that of the main one. */
export function environmentsOf(name: string, projects: readonly ShownProject[]): string[] {
  const all = projects.filter(({ preview, services }) => !preview && services.length > 0)
  if (!all.some((project) => project.name === name)) return []
  const placeOf = (project?: ApiProject): string =>
    [project?.source?.remote, project?.source?.path, project?.file].join('/')
  const place = placeOf(all.find((project) => project.name === name))
  const names = all.flatMap((other) => (placeOf(other) === place ? other.name : []))
  const isOf = (main: string, other: string): boolean => other === main || other.startsWith(`${main}-`)
  const [main = name] = names.filter((other) => isOf(other, name)).sort()
  return names.filter((other) => other !== name && isOf(main, other))
}
