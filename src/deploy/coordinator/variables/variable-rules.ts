import { isKeptStopped } from '../../plan/index.ts'
import { firstFailure } from '../operations/operation-text.ts'
import type { OperationRules, StoredOperation } from '../operations/operation.ts'
import {
  finishRevision,
  type ResultNeeds,
  type WithdrawalNeeds,
  withdrawUnusedSecrets,
} from '../projects/project-results.ts'
import { keptText, revertSteps } from '../undo/revert-steps.ts'
import { saveVariables } from './stored-variables.ts'
import type { UndoActor } from '../../contract/undo-verdict.ts'

type RuleNeeds = ResultNeeds & WithdrawalNeeds

/** A change of variables or secrets reaches all of a project's services, or none, unless the verdict keeps it in some. */
export function variableRules(needs: RuleNeeds): OperationRules {
  return {
    undo: (operation) => (isAccepted(needs, operation) ? [] : revertSteps(operation, actorOf(operation))),
    async finish(operation) {
      const { subject, steps } = operation
      const { kind, variables } = (await finishRevision(needs, operation)) ?? {}
      const values = operation.kind === 'secret' || kind === 'secrets' ? 'secrets' : 'variables'

      if (isAccepted(needs, operation)) {
        if (variables && values === 'variables') await saveVariables(needs, subject, variables.stored)
        if (operation.state === 'succeeded') return `${subject} has its new ${values}`
        return `The ${values} are stored, but ${subject} still does not start. ${firstFailure(steps)}`
      }

      // Unless the values are stored, the next change would move those services back without a verdict.
      const stays = operation.isUndoing && keptText(operation, actorOf(operation))
      if (stays) {
        if (variables && values === 'variables') await saveVariables(needs, subject, variables.stored)
        const advice = `Fix the cause and deploy ${subject}, or set the previous values`
        return [`The ${values} are stored, but not every service has them`, firstFailure(steps), stays, advice].join(
          '. ',
        )
      }

      // A secret is stored at once, so its operation can be cancelled or replaced before the value was judged.
      const isUntried = operation.kind === 'secret' && (!variables || operation.message !== undefined)
      if (isUntried && operation.cancellation) return 'The secret keeps its new value. To roll that out, set it again'

      const kept = isUntried ? [] : await withdrawUnusedSecrets(needs, variables?.secretVersions ?? {})
      const result =
        kept.length > 0
          ? `${subject} has refused the change, but the new value of ${kept.join(', ')} is in use and stays stored. Set a working value`
          : `The change was not saved, and ${subject} keeps its previous ${values}`
      const failure = firstFailure(steps.filter(({ isUndo }) => !isUndo))
      const undoFailure = firstFailure(steps.filter(({ isUndo }) => isUndo))
      return [result, failure, undoFailure].filter(Boolean).join('. ')
    },
  }
}

function actorOf({ cancellation }: StoredOperation): UndoActor {
  return cancellation ? 'cancellation' : 'refusal'
}

/** A service that has never worked may need further variables, so its failure says nothing about these. */
function isAccepted({ state }: RuleNeeds, { steps, cancellation, message }: StoredOperation): boolean {
  if ((cancellation ?? message) !== undefined || steps.some(({ isUndo }) => isUndo)) return false
  return steps.every((step) => {
    const plan = step.action === 'deploy' || step.action === 'renew' ? state.plan(step.service) : undefined
    return step.state !== 'failed' || (plan !== undefined && isKeptStopped(plan.rollout))
  })
}
