import { TRANSFER_EXIT } from '../../deploy/contract/service-command.ts'
import type { ClusterBackups } from './cluster-backups.ts'
import type { Step, StepContext, StepResult } from '../../deploy/coordinator/operations/operation.ts'

interface OpenImport {
  cancellation: AbortController
  /** Resolves to undefined if the connection ended first. */
  exit: PromiseWithResolvers<number | undefined>
}

/** Connects the imports that clients are sending to their operations. The node stops, swaps and checks, so an import needs no hold. */
export class Imports {
  readonly #backups: Pick<ClusterBackups, 'replaced'>
  readonly #open = new Map<string, OpenImport>()

  constructor(backups: Pick<ClusterBackups, 'replaced'>) {
    this.#backups = backups
  }

  /** Call it before the operation begins. */
  open(service: string): { signal: AbortSignal; end: (exitCode: number | undefined) => void } {
    const open: OpenImport = { cancellation: new AbortController(), exit: Promise.withResolvers() }
    this.#open.set(service, open)
    return { signal: open.cancellation.signal, end: open.exit.resolve }
  }

  /** A new leader finds no client, because the import's connection ended with the previous leader. */
  async run({ service, directories }: Step<'import'>, context: StepContext<'import'>): Promise<StepResult> {
    const open = this.#open.get(service)
    context.signal.addEventListener('abort', () => open?.cancellation.abort(context.signal.reason))
    const exitCode = await context.complete(open?.exit.promise ?? Promise.resolve(undefined))
    if (exitCode !== TRANSFER_EXIT.failed)
      for (const directory of directories) await this.#backups.replaced(directory, undefined)
    this.#open.delete(service)
    if (exitCode === TRANSFER_EXIT.done) return { state: 'succeeded' }
    const kept =
      directories.length > 0
        ? `p2p data ${service} lists the previous data as a copy`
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
