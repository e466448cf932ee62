import type { ServiceRoutes } from '../../contract/operation.ts'
import { deploySteps } from '../projects/project-steps.ts'
import type { OperationRunner } from './operation-runner.ts'

export function createServiceRoutes(operations: OperationRunner): ServiceRoutes {
  return {
    routeAfter: ({ service, generation }, hosts, by) =>
      operations.exclusively(async () => {
        const target = { scope: 'service', subject: service } as const
        const running = operations.workingOn(target)
        if (running?.kind === 'deploy')
          await operations.cancel(running.id, `Superseded: a newer deployment of ${service} replaced this one`)
        const rollout = { action: 'deploy', title: `Deploy ${service}`, service, generation, replaces: [] } as const
        const rollouts = generation === undefined ? [] : [rollout]
        const parts = { rollouts, hosts: { ...hosts, removed: [] }, owners: [service], schedules: [], pruned: [] }
        return operations.begin({ ...target, kind: 'deploy', by, steps: deploySteps(parts) })
      }),
  }
}
