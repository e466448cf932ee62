import type { ProjectPlan, ProjectRequest } from '../../contract/project.ts'
import { type ChangeEffect, undoVerdict } from '../../contract/undo-verdict.ts'
import { codeOf } from '../../plan/data-history.ts'
import type { ProjectNeeds } from '../projects/project-needs.ts'
import { dataAgeIn, deploymentIn, type ProjectState } from '../projects/project-state.ts'
import { hasFailedCode } from '../projects/revisions.ts'
import { effectsOfChange } from './change-effects.ts'
import { effectsToUndo } from './revision-effects.ts'
import { restoredAccess } from './service-access.ts'

/** Adds the verdict to the plan of a rollback or an undo. A user is asked, and any other actor is refused. */
export function withUndoVerdict(
  needs: ProjectNeeds,
  request: ProjectRequest,
  plan: ProjectPlan,
  { current, next }: Record<'current' | 'next', ProjectState>,
): ProjectPlan {
  const { actor } = request
  if (actor === undefined) return plan

  const restored = request.rollback && restoredByRollback(needs, current, next)
  const planned = { ...plan, ...(restored && { restored }) }
  const effects = [...recordedEffects(needs, request), ...reversedEffects(needs, request, current, next)]
  const verdict = undoVerdict(effects, actor)
  if (verdict.answer === 'go') return planned

  if (verdict.answer === 'refuse' || actor !== 'user') {
    const refusal = {
      code: 'P2P_DEPLOY_REFUSED',
      message: `the change cannot be taken back, because ${verdict.reason}`,
    }
    return { ...planned, refusals: [...plan.refusals, refusal] }
  }

  const unmentioned = verdict.causes.filter(({ kind }) => kind !== 'withdraws-access' || !restored?.length)
  const warnings = new Set(unmentioned.map(({ text }) => `This takes back a change that ${text}`))
  return { ...planned, needsConsent: true, warnings: [...plan.warnings, ...warnings] }
}

/** Returns what only the history knows. A user sees the plan, which says what still applies of the stored effects. */
function recordedEffects({ records }: ProjectNeeds, request: ProjectRequest): ChangeEffect[] {
  const { project, undoes, rollback, actor } = request
  const history = records.revisions(project)
  const undone = history.find(({ number }) => number === undoes)
  const effects = undone && actor !== 'user' ? effectsToUndo(undone, history) : []

  const target = history.find(({ number }) => number === rollback?.to)
  if (target && hasFailedCode(target, history))
    effects.push({ kind: 'replaces-failure', text: `replaces revision ${target.number}, whose code failed its trial` })
  return effects
}

/** Returns the effects of the change that leads from the next state to the current one, however many revisions made it. */
function reversedEffects(
  needs: ProjectNeeds,
  { secretValues = [] }: ProjectRequest,
  current: ProjectState,
  next: ProjectState,
): ChangeEffect[] {
  const effects = effectsOfChange(needs, next, current, { secretValues })

  // An undo stores a secret's previous value as a new version.
  for (const { name } of secretValues) effects.push({ kind: 'withdraws-access', text: `replaces the secret ${name}` })

  for (const after of next.deployments) {
    const { service, release } = after
    const before = deploymentIn(current, service)
    const isOtherCode = before !== undefined && codeOf(before) !== codeOf(after)
    if (isOtherCode && (release ?? before.release) && dataAgeIn(next, after).kind === 'newer')
      effects.push({ kind: 'runs-release', service, text: `may have migrated the data of ${service}` })
  }
  return effects
}

function restoredByRollback(needs: ProjectNeeds, current: ProjectState, next: ProjectState): string[] {
  return next.deployments.flatMap((after) => {
    const before = deploymentIn(current, after.service)
    return before && before !== after ? restoredAccess(needs, before, after) : []
  })
}
