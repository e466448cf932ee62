import { TRANSFER_EXIT } from '../../deploy/contract/service-command.ts'
import type { ClusterBackups } from './cluster-backups.ts'
import { type Step, type StepContext, type StepResult, stepsOf } from '../../deploy/coordinator/operations/operation.ts'
import type { Orchestrator } from '../../deploy/contract/orchestrator.ts'
import { directoriesOf } from '../../deploy/contract/volumes.ts'
import type { OperationRunner } from '../../deploy/coordinator/operations/operation-runner.ts'
import { busyError } from '../../deploy/coordinator/operations/operation-text.ts'
import type { ServiceChanges } from '../../deploy/coordinator/operations/service-changes.ts'
import type { ReleaseCommandLog } from '../../deploy/coordinator/release-command-log.ts'
import { replacementEvent } from './data-rules.ts'
import type { StoredOrchestrator } from '../../deploy/coordinator/stored-orchestrator.ts'

interface ImportsNeeds {
  orchestrator: Pick<StoredOrchestrator, 'get' | 'prepareCommand'>
  runner: OperationRunner
  changes: Pick<ServiceChanges, 'targetOf'>
  backups: Pick<ClusterBackups, 'replaced'>
  releaseCommandLog: ReleaseCommandLog
}

interface OpenImport {
  cancellation: AbortController
  /** Resolves to undefined if the connection ended first. */
  exit: PromiseWithResolvers<number | undefined>
}

/** Connects the imports that clients are sending to their operations. The node stops, swaps and checks, so an import needs no hold. */
export class Imports {
  readonly #needs: ImportsNeeds
  readonly #open = new Map<string, OpenImport>()

  constructor(needs: ImportsNeeds) {
    this.#needs = needs
  }

  async prepare(
    ...[service, { node, volume, isWithinServer }, by]: Parameters<Orchestrator['prepareImport']>
  ): ReturnType<Orchestrator['prepareImport']> {
    const { orchestrator, runner, changes } = this.#needs
    const target = changes.targetOf({ service })
    return runner.enter(target, async () => {
      const { deployment } = orchestrator.get(service)
      const chosen = Object.values(deployment.volumes ?? {}).find(({ name }) => name === volume)
      const directories = isWithinServer ? [] : chosen ? [chosen.directory] : directoriesOf(deployment)
      const steps = [{ action: 'import', title: `Import the data of ${service}`, service, directories }] as const
      const { nodeId, release } = await orchestrator.prepareCommand(service, node)
      const { signal, end } = this.#accept(service)
      const { id } = await runner
        .begin({ ...target, kind: 'import', service, by, steps })
        .catch(async (error: unknown) => {
          await release()
          throw error
        })
      const finish = async (exitCode: number | undefined): Promise<void> => {
        await release()
        end(exitCode)
        await runner.ended(id).catch(() => {})
      }
      return { nodeId, signal, release: finish }
    })
  }

  /** @throws {DeployError} P2P_DEPLOY_BUSY while an import or a restore replaces the service's data */
  requireStableData(service: string): void {
    const { runner, changes } = this.#needs
    const running = runner.workingOn(changes.targetOf({ service }))
    const steps = running ? stepsOf(running, 'hold', 'import').filter((step) => step.service === service) : []
    if (running && steps.some((step) => step.action === 'hold' || step.directories.length > 0)) throw busyError(running)
  }

  /** Call it before the operation begins. */
  #accept(service: string): { signal: AbortSignal; end: (exitCode: number | undefined) => void } {
    const open: OpenImport = { cancellation: new AbortController(), exit: Promise.withResolvers() }
    this.#open.set(service, open)
    return { signal: open.cancellation.signal, end: open.exit.resolve }
  }

  /** A new leader finds no client, because the import's connection ended with the previous leader. */
  async run({ service, directories }: Step<'import'>, context: StepContext<'import'>): Promise<StepResult> {
    const open = this.#open.get(service)
    context.signal.addEventListener('abort', () => open?.cancellation.abort(context.signal.reason))
    const exitCode = await context.complete(open?.exit.promise ?? Promise.resolve(undefined))
    if (exitCode !== TRANSFER_EXIT.failed) {
      const operation = context.operation()
      for (const directory of directories) await this.#needs.backups.replaced(directory, undefined)
      for (const directory of directories.length > 0 ? directories : [service])
        await this.#needs.releaseCommandLog.add(operation, replacementEvent({ directory }, operation))
    }
    this.#open.delete(service)
    if (exitCode === TRANSFER_EXIT.done) return { state: 'succeeded' }
    const kept =
      directories.length > 0
        ? `p2p data ${service} lists the previous data`
        : 'the server has the previous data as another database'
    const message =
      exitCode === undefined || exitCode === TRANSFER_EXIT.unknown
        ? `it was interrupted. If the node had already replaced the data, ${kept}`
        : exitCode === TRANSFER_EXIT.notRunning
          ? 'the data was imported, but the service has not started'
          : 'nothing was imported'
    return { state: 'failed', message }
  }
}
