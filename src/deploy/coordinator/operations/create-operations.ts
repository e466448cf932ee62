import type { Drains, Operations, ServiceRoutes } from '../../contract/operation.ts'
import type { HostRouter } from '../../contract/host-steps.ts'
import type { ClusterBackups } from '../backups/cluster-backups.ts'
import { projectRules } from '../projects/project-results.ts'
import type { ProjectStore } from '../projects/project-store.ts'
import type { StoredOrchestrator } from '../stored-orchestrator.ts'
import type { Restores } from '../../contract/restores.ts'
import { createRestores } from '../backups/cluster-restores.ts'
import { DataReplacements, restoreRules, upgradeRules } from './data-replacements.ts'
import { type DataStepNeeds, dataSteps } from './data-steps.ts'
import { createDrains, drainRules } from './drains.ts'
import { Holds } from './holds.ts'
import { hostSteps } from './host-steps.ts'
import { moveSteps } from './move-steps.ts'
import { OperationRunner, type OperationRunnerNeeds } from './operation-runner.ts'
import { createServiceRoutes } from './service-routes.ts'
import { type ServiceStepNeeds, serviceSteps } from './service-steps.ts'

export interface OperationsNeeds
  extends Omit<OperationRunnerNeeds, 'holds' | 'runners' | 'rules'>,
    Pick<DataStepNeeds, 'mover' | 'copies'>,
    Pick<ServiceStepNeeds, 'artifacts'> {
  orchestrator: StoredOrchestrator
  records: ProjectStore
  backups: ClusterBackups
  router: () => HostRouter
}

/** Gives the runner every kind of step and operation. */
export function createOperations(needs: OperationsNeeds): {
  runner: OperationRunner
  replacements: DataReplacements
  operations: Operations & Drains & ServiceRoutes & Restores
} {
  const { orchestrator, records, backups, router } = needs
  const holds = new Holds(needs)
  const runner = new OperationRunner({
    ...needs,
    holds,
    runners: {
      ...serviceSteps({ ...needs, holds }),
      ...moveSteps(needs),
      ...dataSteps({ ...needs, holds }),
      ...hostSteps(router, records),
      schedule: { run: (step, context) => backups.schedule(step, context) },
    },
    rules: {
      ...projectRules(needs),
      drain: drainRules(orchestrator),
      restore: restoreRules(needs.state),
      upgrade: upgradeRules,
    },
  })
  const replacements = new DataReplacements({ ...needs, runner })
  const operations = {
    list: () => runner.list(),
    get: (id) => runner.get(id),
    ended: (id) => runner.ended(id),
    requireIdle: (target) => runner.requireIdle(target),
    ...createDrains(needs, runner),
    ...createServiceRoutes(runner),
    ...createRestores(backups, replacements),
  } satisfies Operations
  return { runner, replacements, operations }
}
