import { awaitsChecks, pushWord } from '../../../src/pushes/contract/push-text.ts'
import { formatCount } from '../components/format.ts'
import type { Tone } from '../components/tone.ts'
import { escapeInvisible } from '../components/visible-text.ts'
import { isQuiet, type Problem } from './problems.ts'
import { isUnhealthy, type ShownService } from './shown-service.ts'
import type { ShownProject } from './use-projects.ts'
import { isInProgress } from './use-repositories.ts'

export interface ProjectState {
  tone: Tone
  word: string
}

/** Sums up a project in a few words. A problem outranks everything else, even if it was acknowledged. */
export function projectState(project: ShownProject, own: readonly ShownService[], isKnown: boolean): ProjectState {
  const { services, operation, deploy, repository } = project
  const push = project.pushed?.push
  const unhealthy = own.filter(isUnhealthy)
  const count = formatCount(services.length, 'service')
  const problem = leadingProblem(project)
  if (problem) return { tone: problem.tone, word: escapeInvisible(problem.headline) }
  if (!isKnown) return { tone: 'off', word: 'status unknown' }
  if (operation?.state === 'running') return { tone: 'busy', word: `${operation.kind} in progress` }
  if (unhealthy.length > 0) {
    const tone = unhealthy.some((service) => service.tone === 'bad') ? 'bad' : 'warn'
    return { tone, word: `${unhealthy.length} of ${count} unhealthy` }
  }
  if (repository?.state === 'unreachable') return { tone: 'warn', word: 'repository unreachable' }
  if (push && awaitsChecks(push)) return { tone: isInProgress(push) ? 'busy' : 'warn', word: pushWord(push) }
  if (isInProgress(push)) return { tone: 'busy', word: 'deploy in progress' }
  if (push?.approval && push.at_ms > (deploy?.at_ms ?? 0)) return { tone: 'warn', word: 'push needs approval' }
  if (project.proposals.some(({ is_stale: isStale }) => !isStale))
    return { tone: 'warn', word: 'proposal needs approval' }
  if (deploy?.state === 'failed' && deploy.cancelled_by === undefined)
    return { tone: 'warn', word: 'last deploy failed' }
  if (push?.state === 'failed' && push.at_ms > (deploy?.at_ms ?? 0)) return { tone: 'warn', word: 'last push failed' }
  if (!repository && project.repositoryProblem) return { tone: 'warn', word: 'repository problem' }
  if (services.length === 0 && !deploy) return { tone: 'off', word: 'not deployed yet' }
  if (own.length > 0 && own.every(({ status }) => status?.deployment.is_stopped))
    return { tone: 'off', word: 'stopped' }
  return own.some(({ tone }) => tone === 'ok')
    ? { tone: 'ok', word: `healthy, ${count}` }
    : { tone: 'off', word: count }
}

/** Chooses as the banner does: a problem that still needs attention comes before a worse one that was acknowledged. */
function leadingProblem(project: ShownProject): Problem | undefined {
  const problems = project.problems.filter(({ cause }) => cause !== 'repository')
  return problems.find((problem) => !isQuiet(problem)) ?? problems[0]
}
