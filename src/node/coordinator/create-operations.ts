import { afterBucketRollout, bucketHandOverSteps, handOverBucket } from '../../buckets/coordinator/copy-steps.ts'
import type { DataKeeping, Drains, Operations, ServiceRoutes } from '../../deploy/contract/operation.ts'
import type { HostRouter } from '../../deploy/contract/host-steps.ts'
import type { Orchestrator } from '../../deploy/contract/orchestrator.ts'
import type { ClusterBackups } from '../../backups/coordinator/cluster-backups.ts'
import { rotationRules } from '../../databases/coordinator/rotation.ts'
import { servicesOf } from '../../deploy/coordinator/projects/project-services.ts'
import type { PartialChanges } from '../../deploy/coordinator/projects/partial-changes.ts'
import { projectRules } from '../../deploy/coordinator/projects/project-results.ts'
import type { ProjectStore } from '../../deploy/coordinator/projects/project-store.ts'
import type { StoredOrchestrator } from '../../deploy/coordinator/stored-orchestrator.ts'
import type { Repairs, Restores } from '../../backups/contract/restore-operations.ts'
import { createRestores } from '../../backups/coordinator/cluster-restores.ts'
import { lostBackups, planRepair } from '../../backups/coordinator/plan-repair.ts'
import { DataReplacements } from '../../backups/coordinator/data-replacements.ts'
import { restoreRules, upgradeRules } from '../../backups/coordinator/data-rules.ts'
import { type DataStepNeeds, dataSteps } from '../../backups/coordinator/data-steps.ts'
import { createDrains, drainRules } from '../../deploy/coordinator/operations/drains.ts'
import { OperationGate } from '../../deploy/coordinator/pages/operation-gate.ts'
import type { SiteVisits } from '../../deploy/coordinator/pages/site-visits.ts'
import { Holds } from '../../deploy/coordinator/operations/holds.ts'
import { hostSteps } from '../../deploy/coordinator/operations/host-steps.ts'
import { Imports } from '../../backups/coordinator/imports.ts'
import { moveSteps } from '../../deploy/coordinator/operations/move-steps.ts'
import { OperationRunner, type OperationRunnerNeeds } from '../../deploy/coordinator/operations/operation-runner.ts'
import { serviceText } from '../../deploy/coordinator/operations/operation-text.ts'
import type { OperationHandlers, StepRunner } from '../../deploy/coordinator/operations/operation.ts'
import { recoverStep } from '../../backups/coordinator/recover-step.ts'
import { ServiceChanges } from '../../deploy/coordinator/operations/service-changes.ts'
import { serviceRules } from '../../deploy/coordinator/operations/service-rules.ts'
import {
  type RolloutHooks,
  type ServiceStepNeeds,
  serviceSteps,
} from '../../deploy/coordinator/operations/service-steps.ts'
import { withBuiltBundle } from '../../builds/coordinator/build-results.ts'
import type { ProjectFeature } from '../../deploy/coordinator/projects/project-features.ts'
import { handOver, handOverSteps, afterDatabaseRollout } from '../../databases/coordinator/copy-steps.ts'
import { variableRules } from '../../deploy/coordinator/variables/variable-rules.ts'
import type { SecretStore } from '../../deploy/secrets/secret-store.ts'
import { KeepOperations } from '../../deploy/coordinator/written/keep-operation.ts'
import type { VolumeImporting } from '../../buckets/contract/volume-import.ts'
import { VolumeImports, type VolumeImportsNeeds } from '../../buckets/coordinator/volume-imports.ts'
import {
  beginReleaseCommandCheck,
  type ReleaseCommandCheckNeeds,
} from '../../databases/coordinator/release-command-checks.ts'

export interface OperationsNeeds
  extends Omit<OperationRunnerNeeds, 'holds' | 'serviceRules' | 'describe' | 'restoreCommands' | 'withChecks'>,
    Pick<VolumeImportsNeeds, 'random' | 'calls' | 'identity'>,
    Pick<ReleaseCommandCheckNeeds, 'activity'>,
    Pick<DataStepNeeds, 'mover' | 'unusedData'>,
    Pick<ServiceStepNeeds, 'artifacts' | 'releaseCommandLog'> {
  partialChanges: PartialChanges
  orchestrator: StoredOrchestrator
  records: ProjectStore
  features: readonly ProjectFeature[]
  secrets: SecretStore
  backups: ClusterBackups
  router: () => HostRouter
  visits: SiteVisits
  isPreview: (project: string) => boolean
  beforeRollout: RolloutHooks['beforeRollout']
  build: StepRunner<'build'>
  accounts: StepRunner<'accounts'>
  upgrades: OperationHandlers
}

/**
 * Creates the runner, and registers the steps and rules of each feature. A feature declares its steps in `FeatureActions`, and a new kind of
 * operation in deploy/contract/operation-schemas.ts.
 */
export function createOperations(needs: OperationsNeeds): {
  runner: OperationRunner
  replacements: DataReplacements
  changes: ServiceChanges
  imports: Imports
  operations: Operations & Drains & ServiceRoutes & Restores & Repairs & DataKeeping & VolumeImporting
} {
  const { orchestrator, records, backups, router } = needs
  const holds = new Holds(needs)
  const restoreCommands = (project: string, atMs: number): string[] => backups.restoreCommands(project, atMs)
  const gate = new OperationGate(needs)
  const runner = new OperationRunner({
    ...needs,
    withChecks: (operation) => gate.plan(operation),
    holds,
    serviceRules: serviceRules({ ...needs, restoreCommands }),
    describe({ scope, subject }) {
      const services =
        scope === 'project' ? servicesOf(subject, needs.state.plans()) : scope === 'service' ? [subject] : []
      const texts = orchestrator.list(services).map(serviceText)
      return texts.length > 0 ? `Now ${texts.join('; ')}` : undefined
    },
    restoreCommands,
  })
  const changes = new ServiceChanges({ ...needs, runner })
  const imports = new Imports({ ...needs, runner, changes })
  const rollouts: RolloutHooks = {
    requestOf: withBuiltBundle,
    beforeRollout: needs.beforeRollout,
    beforeReleaseCommand: (project, context) => backups.beginPeriods(project, context),
    beginReleaseCommandCheck: (service, options) => beginReleaseCommandCheck(needs, service, options),
    afterRollout: async (service, context) =>
      (await afterBucketRollout(needs, service, context)) ?? afterDatabaseRollout(needs, service, context),
  }
  const ofProjects = projectRules({ ...needs, restoreCommands })
  const ofServices = serviceSteps({ ...needs, holds, rollouts })
  runner.register({
    steps: {
      ...ofServices,
      ...gate.steps(ofServices),
      ...moveSteps(needs),
      ...hostSteps(router, records, needs.visits),
    },
    rules: {
      ...ofProjects,
      variables: variableRules(needs),
      secret: variableRules(needs),
      drain: drainRules(orchestrator),
    },
  })
  runner.register({ steps: { build: needs.build } })
  runner.register({
    steps: {
      accounts: needs.accounts,
      'hand-over-bucket': { run: (step, context) => handOverBucket(needs, step, context) },
      'hand-over': { run: (step, context) => handOver(needs, step, context) },
    },
    rules: { rotate: rotationRules },
  })
  runner.register({
    steps: {
      ...dataSteps({ ...needs, holds }),
      recover: recoverStep({ ...needs, holds }),
      schedule: { run: (step, context) => backups.schedule(step, context) },
      import: { run: (step, context) => imports.run(step, context) },
    },
    rules: { restore: restoreRules(needs.state, needs.releaseCommandLog), upgrade: upgradeRules },
  })
  runner.register(needs.upgrades)
  runner.register(backups.handlers)
  const keeping = new KeepOperations({ ...needs, runner })
  runner.register(keeping.handlers)
  const volumeImports = new VolumeImports({ ...needs, runner })
  runner.register(volumeImports.handlers)
  const replacements = new DataReplacements({ ...needs, runner })
  const operations = {
    list: () => runner.list(),
    get: (id) => runner.get(id),
    ended: (id) => runner.ended(id),
    cancel: (id, cancellation) => runner.cancel(id, cancellation),
    routeAfter: (...request) => changes.routeAfter(...request),
    previewKeep: (...request) => keeping.previewKeep(...request),
    keepData: (...request) => keeping.keepData(...request),
    importVolume: (...request) => volumeImports.importVolume(...request),
    moveProblem: (route) => needs.visits.moveProblem(route),
    ...createDrains(needs, runner, (...drain) => [...handOverSteps(...drain), ...bucketHandOverSteps(...drain)]),
    ...createRestores(backups, replacements),
    planRepair(request) {
      const facts = { plans: needs.state.plans(), directories: backups.list(), reports: needs.reconciler.reports() }
      return { ...planRepair(facts, request), lost_backups: lostBackups(backups.backedUpData(), request.nodes) }
    },
  } satisfies Operations & ServiceRoutes & Repairs & DataKeeping & VolumeImporting
  return { runner, replacements, changes, imports, operations }
}

/** Returns the orchestrator that routes and built-in methods get, in which every change of a service is an operation. */
export function withOperations(stored: StoredOrchestrator, changes: ServiceChanges, imports: Imports): Orchestrator {
  return {
    unusedData: stored.unusedData,
    list: (services) => stored.list(services),
    wanted: () => stored.wanted(),
    get: (service) => stored.get(service),
    variables: (service) => stored.variables(service),
    history: (service) => stored.shownHistory(service),
    follow: (service, signal) => stored.follow(service, signal),
    onChange: (listener) => stored.onChange(listener),
    previewRollback: (service, request) => changes.previewRollback(service, request),
    drains: () => stored.drains(),
    drain: (nodeId, by) => stored.drain(nodeId, by),
    undrain: (nodeId, by) => stored.undrain(nodeId, by),
    plan: (request) => changes.plan(request),
    deploy: (request, by) => changes.deploy(request, by),
    scale: (service, count, by) => changes.scale(service, count, by),
    start: (service, by, runsJob) => changes.start(service, by, runsJob),
    stop: (service, by) => changes.stop(service, by),
    restart: (service, by) => changes.restart(service, by),
    rollback: (service, by, request) => changes.rollback(service, by, request),
    remove: (service, by) => changes.remove(service, by),
    move: (service, request, by) => changes.move(service, request, by),
    async prepareCommand(service, node) {
      imports.requireStableData(service)
      return stored.prepareCommand(service, node)
    },
    prepareImport: (service, place, by) => imports.prepare(service, place, by),
    requireStableData: (service) => imports.requireStableData(service),
  }
}
