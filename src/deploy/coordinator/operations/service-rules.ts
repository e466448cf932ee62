import { finishRevision, type ResultNeeds, undoReleaseCommandText } from '../projects/project-results.ts'
import { restartSteps, returnSteps } from '../projects/project-steps.ts'
import type { OperationRunnerNeeds } from './operation-runner.ts'
import { firstFailure, serviceText } from './operation-text.ts'
import type { OperationRules } from './operation.ts'
import { cancelSteps } from '../undo/revert-steps.ts'

/** The rules of the operations that change one service. */
export function serviceRules(needs: Pick<OperationRunnerNeeds, 'restoreCommands'> & ResultNeeds): OperationRules {
  return {
    cancel: (operation) =>
      // The rollout that hosts wait for belongs to another operation.
      operation.kind === 'route'
        ? []
        : [...cancelSteps(operation), ...restartSteps(operation), ...returnSteps(operation, () => true)],
    async finish(operation) {
      await finishRevision(needs, operation)
      const { state, steps, cancellation, kind } = operation
      const services = [...new Set(steps.flatMap((step) => ('service' in step ? step.service : [])))]
      if (state === 'succeeded' && kind === 'remove')
        return `${services.join()} is removed. Its data stays on the nodes`
      if (state === 'succeeded' && kind === 'route') return `The hosts are routed to ${operation.service}`
      if (state === 'succeeded') return needs.orchestrator.list(services).map(serviceText).join('. ')
      if (cancellation && kind === 'secret') return 'The secret keeps its new value. To roll that out, set it again'
      const failure = firstFailure(cancellation && kind !== 'import' ? steps.filter(({ isUndo }) => isUndo) : steps)
      return `${failure ?? 'The change was not completed'}${undoReleaseCommandText(needs, operation)}`
    },
  }
}
