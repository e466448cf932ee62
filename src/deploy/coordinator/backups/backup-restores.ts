import { cutReason } from '../../../base/cut-text.ts'
import { messageOf } from '../../../base/errors.ts'
import type { NodeId } from '../../../base/identity.ts'
import { delay, isoTime } from '../../../base/time.ts'
import type { Orchestrator } from '../../contract/orchestrator.ts'
import type { ServiceBackup } from '../../../data/contract/service-backups.ts'
import type { ServiceMover } from '../service-mover.ts'
import { neededBy } from '../../plan/dependencies.ts'
import type { BackupMakerNeeds, ConfiguredRecord } from './backup-maker.ts'
import type { Operation } from './backup-operations.ts'
import { type DataDirectory, databaseIn } from './data-directories.ts'

const POLL_MS = 200
/** Added to the service's own deadline, because its node may have to load an image first. */
const START_MARGIN_MS = 60_000

export interface BackupRestoresNeeds extends BackupMakerNeeds {
  mover: Pick<ServiceMover, 'useDataOn'>
  orchestrator: Pick<Orchestrator, 'get' | 'list'>
  isOnline: (nodeId: NodeId) => boolean
}

/** One backup, and the directory that receives it. */
export interface RestorePart {
  name: string
  record: ConfiguredRecord
  backup: ServiceBackup
  target: DataDirectory
  withoutIsolation?: boolean | undefined
}

/** The leader's steps in restoring backups and testing them. */
export class BackupRestores {
  readonly #needs: BackupRestoresNeeds

  constructor(needs: BackupRestoresNeeds) {
    this.#needs = needs
  }

  /**
   * Fills the directories on a node, and only then makes the services run there.
   * @param others the directories of the services that move along with the main one
   */
  async restore(
    main: RestorePart,
    others: readonly RestorePart[],
    nodeId: NodeId,
    operation: Operation,
  ): Promise<string> {
    const { mover, tasks } = this.#needs
    const { status, signal } = operation
    const parts = [...others, main].map((part) => ({ part, task: this.#source(part) }))
    await mover.useDataOn(main.target.name, { to: nodeId, from: undefined }, async () => {
      for (const { part, task } of parts) {
        status.total_bytes = part.backup.size_bytes
        const { notes = [] } = await this.#needs.withService(nodeId, task.service, signal, () =>
          tasks.run(nodeId, { action: 'restore', ...task, without_isolation: main.withoutIsolation }, operation),
        )
        if (part !== main) {
          status.data = 'unknown'
          status.notes.push(`Restored backup ${task.id} of ${part.name} as well`)
        }
        status.notes.push(...notes)
      }
    })
    for (const { name, record, backup, target } of [main, ...others])
      if (target.name === name && record.inherited?.includes(backup.id))
        await this.#needs.records.update(name, { inherited: undefined })
    Object.assign(status, { phase: 'starting', bytes: 0, total_bytes: undefined })
    const { service, isStopped } = main.target.deployment
    for (const { target } of [main, ...others]) await this.#untilHealthy(target, nodeId, operation)
    const into = main.target.name === main.name ? '' : ` into ${main.target.name}`
    const next = isStopped ? `. Start it with: p2p start ${service}` : ''
    return `Restored backup ${main.backup.id} of ${main.name}${into} on ${nodeId}${next}`
  }

  /** Records the outcome, unless this node stops leading. */
  async verify(part: RestorePart, nodeId: NodeId, operation: Operation): Promise<string> {
    const { clock, records, tasks } = this.#needs
    const { name, record, backup, target } = part
    const save = (isGood: boolean, detail: string): Promise<void> =>
      records.update(name, { verification: { time: isoTime(clock.wallMs()), id: backup.id, is_good: isGood, detail } })
    operation.status.total_bytes = backup.size_bytes
    try {
      const task = { action: 'verify', ...this.#source(part), may_start: record.settings.verify !== 'read' } as const
      const { notes = [] } = await this.#needs.withService(nodeId, target.deployment.service, operation.signal, () =>
        tasks.run(nodeId, task, operation),
      )
      await save(true, notes[0] ?? '')
      return `Backup ${backup.id} of ${name} passed its test restore. ${notes[0]}`
    } catch (error) {
      operation.signal.throwIfAborted()
      await save(false, cutReason(messageOf(error)))
      throw error
    }
  }

  #source({ name, record, backup: { id, format }, target }: RestorePart) {
    const { artifacts, tasks } = this.#needs
    if (format === 'dump' && record.load === undefined)
      throw new Error(`Backup ${id} is the output of a dump command. Run p2p backups set with --dump and --load first`)
    if (format !== 'dump' && format !== 'files' && databaseIn(target, artifacts) !== format)
      throw new Error(`Backup ${id} is a ${format} dump, but ${target.name} is not recognised as that database`)
    const repository = tasks.access(name, record.settings, record.password)
    return { repository, directory: target.name, service: target.deployment.service, id, format, load: record.load }
  }

  /** Waits for the service, unless it waits for something that only the user can provide. */
  async #untilHealthy(
    { deployment, nodes }: DataDirectory,
    nodeId: NodeId,
    { status, signal }: Operation,
  ): Promise<void> {
    const { clock, orchestrator, isOnline } = this.#needs
    const { service, isStopped, job, count, deadlineMs } = deployment
    if (isStopped || job || count === 0) return
    const untilMs = clock.nowMs() + deadlineMs + START_MARGIN_MS
    const note = (text: string): void => void (status.notes.includes(text) || status.notes.push(text))
    for (;;) {
      const { instances, strays = [], leaseProblem } = orchestrator.get(service)
      for (const stray of strays.filter((each) => each.untilMs === undefined && nodes.includes(each.nodeId)))
        note(
          `Warning: ${stray.nodeId} is not responding, and may still be running ${service} with the previous data. It stops ${service} once it is back`,
        )
      if (instances.some((one) => one.nodeId === nodeId && one.state === 'running' && one.health === 'healthy')) return
      if (leaseProblem !== undefined && !nodes.every(isOnline))
        throw new Error(`${service} is waiting on ${leaseProblem}`)
      const lost = this.#lostAmong(neededBy(deployment))
      if (lost !== undefined) return note(`${service} needs ${lost}, whose data has not been restored yet`)
      if (clock.nowMs() > untilMs) throw new Error(`${service} is not healthy yet. To find out why: p2p why ${service}`)
      await delay(clock, POLL_MS, signal)
    }
  }

  /** Finds a service whose data is unavailable, among these and the ones that they need. */
  #lostAmong(services: readonly string[]): string | undefined {
    const { orchestrator, isOnline } = this.#needs
    const all = new Set(services)
    for (const service of all) {
      for (const { deployment, data } of orchestrator.list([service])) {
        if (data && (data.lostOn !== undefined || !data.nodeIds.every(isOnline))) return service
        for (const next of neededBy(deployment)) all.add(next)
      }
    }
    return undefined
  }
}
