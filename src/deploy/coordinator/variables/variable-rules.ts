import { deploymentOf, isKeptStopped } from '../../plan/index.ts'
import { firstFailure } from '../operations/operation-text.ts'
import type { OperationRules, StoredOperation } from '../operations/operation.ts'
import type { ProjectNeeds } from '../projects/plan-project.ts'
import { revertSteps } from '../projects/project-steps.ts'
import type { Reconciler } from '../reconciler.ts'

type RuleNeeds = Pick<ProjectNeeds, 'state' | 'records' | 'secrets'> & { reconciler: Pick<Reconciler, 'inTurn'> }

/** A change of variables reaches all services or none. @param deploy the rules that record a revision's result */
export function variableRules(
  { state, records, secrets, reconciler }: RuleNeeds,
  deploy: OperationRules,
): OperationRules {
  /** A service that has never worked may need further variables, so its failure says nothing about these. */
  const isAccepted = ({ steps, cancellation, message }: StoredOperation): boolean =>
    (cancellation ?? message) === undefined &&
    !steps.some(({ isUndo }) => isUndo) &&
    steps.every((step) => {
      const plan = step.action === 'deploy' ? state.plan(step.service) : undefined
      return step.state !== 'failed' || (plan !== undefined && isKeptStopped(plan.rollout))
    })
  return {
    undo: (operation) => (isAccepted(operation) ? [] : revertSteps(operation, true)),
    async finish(operation) {
      const { subject, steps } = operation
      const { variables } = records.revisions(subject).find(({ number }) => number === operation.revision) ?? {}
      await deploy.finish(operation)
      if (isAccepted(operation)) {
        if (variables) await records.update(subject, () => ({ variables: variables.stored }))
        return operation.state === 'succeeded'
          ? `${subject} has its new variables`
          : `The variables are stored, but ${subject} still does not start. ${firstFailure(steps)}`
      }
      await reconciler.inTurn(async () => {
        for (const [name, version] of Object.entries(variables?.secretVersions ?? {}))
          if (!state.plans().some((plan) => deploymentOf(plan).secretVersions?.[name] === version))
            await secrets.withdraw(name, version)
      })
      const failures = [false, true].map((ofUndo) =>
        firstFailure(steps.filter(({ isUndo = false }) => isUndo === ofUndo)),
      )
      return [`The change was not saved, and ${subject} keeps its previous variables`, ...failures]
        .filter(Boolean)
        .join('. ')
    },
  }
}
