import { DeployError } from '../../../base/errors.ts'
import { type Clock, MINUTE_MS } from '../../../base/time.ts'
import type { OperationStatus } from '../../../deploy/contract/operation.ts'
import { itemsText } from '../../../deploy/contract/outside-data.ts'
import type { Projects } from '../../../deploy/contract/project.ts'
import type { ClusterUnusedData } from '../../../deploy/coordinator/cluster-unused-data.ts'
import type { ProjectErasureNeeds } from '../../../deploy/coordinator/deletion/project-erasure.ts'
import type { DesiredState } from '../../../deploy/coordinator/desired-state.ts'
import { plansOf } from '../../../deploy/coordinator/projects/project-services.ts'
import type { WrittenData } from '../../../runtime/contract/written-data.ts'
import { previewProjectOf } from '../../contract/previews.ts'
import type { RehearsalChoice, RehearsalData, Rehearsals, RehearsedHost } from '../../contract/rehearsals.ts'
import type { PreviewRecord, PreviewStore } from './preview-store.ts'

/** Covers the gaps between a command's steps, and the time that it needs to find a new leader. */
const UNATTENDED_MS_MAX = MINUTE_MS

export interface StoredRehearsalsNeeds extends Pick<ProjectErasureNeeds, 'records' | 'router'> {
  clock: Clock
  store: PreviewStore
  state: Pick<DesiredState, 'plans'>
  projects: Pick<Projects, 'control'>
  unusedData: Pick<ClusterUnusedData, 'inspectWrittenOn'>
}

/** Does for `p2p try` what its caller may not be allowed to do to other previews, and notices when that command is gone. */
export class StoredRehearsals implements Rehearsals {
  readonly #needs: StoredRehearsalsNeeds
  /** By the project that a rehearsal runs as. A new leader starts the time again. */
  readonly #attendance = new Map<string, { connections: number; lastMs: number }>()

  constructor(needs: StoredRehearsalsNeeds) {
    this.#needs = needs
  }

  attend(choice: RehearsalChoice): Disposable & { hosts: readonly RehearsedHost[] } {
    const preview = this.#needs.store.previews.get(previewProjectOf(choice.project, choice.name))
    if (choice.isAgent && preview?.project === choice.project && !preview.rehearsal && !preview.removal)
      return { hosts: this.#hostsForAgent(preview), [Symbol.dispose]() {} }

    const { runsAs, rehearsal } = this.#find(choice)
    const attendance = this.#attendanceOf(runsAs)
    attendance.connections++
    return { hosts: rehearsal?.hosts ?? [], [Symbol.dispose]: () => void attendance.connections-- }
  }

  async examine(choice: RehearsalChoice): Promise<RehearsalData> {
    const { state, unusedData } = this.#needs
    const plans = plansOf(this.#find(choice).runsAs, state.plans())
    const inspections = plans.flatMap(({ service, nodes }) =>
      nodes.map(({ nodeId }) => unusedData.inspectWrittenOn(nodeId, service)),
    )

    const sets = (await Promise.all(inspections)).flatMap((inspection) => inspection.sets)
    return { outsideVolumes: sets.flatMap((set) => lossTexts(set).map((text) => ({ service: set.service, text }))) }
  }

  restart(choice: RehearsalChoice, by: string): Promise<OperationStatus> {
    return this.#needs.projects.control(this.#find(choice).runsAs, 'restart', by)
  }

  /** Whether its command has been gone for too long. Call it every few seconds. @param isBusy whether an operation works on it */
  isAbandoned(runsAs: string, isBusy: boolean): boolean {
    const nowMs = this.#needs.clock.nowMs()
    const attendance = this.#attendanceOf(runsAs)
    if (isBusy || attendance.connections > 0) attendance.lastMs = nowMs
    return nowMs - attendance.lastMs > UNATTENDED_MS_MAX
  }

  forget(runsAs: string): void {
    this.#attendance.delete(runsAs)
  }

  /** An agent cannot sign in at the public gateways, so it visits its ordinary previews in the same way. */
  #hostsForAgent({ name, runsAs, isOfAgent }: PreviewRecord): RehearsedHost[] {
    if (!isOfAgent) {
      const message = `An agent cannot visit the preview ${name}, which someone else has deployed`
      throw new DeployError('P2P_DEPLOY_REFUSED', message)
    }

    const { records, router, state } = this.#needs
    const services = plansOf(runsAs, state.plans()).map(({ service }) => service)
    return records.get(runsAs).hosts.flatMap((host) => {
      const route = router().find(host)
      if (!route || !services.includes(route.service)) return []

      const { sticky, stripPrefix } = route.settings as Partial<RehearsedHost>
      return { host, service: route.service, sticky, stripPrefix }
    })
  }

  #attendanceOf(runsAs: string): { connections: number; lastMs: number } {
    const attendance = this.#attendance.get(runsAs) ?? { connections: 0, lastMs: this.#needs.clock.nowMs() }
    this.#attendance.set(runsAs, attendance)
    return attendance
  }

  #find({ project, name, isAgent }: RehearsalChoice): PreviewRecord {
    const record = this.#needs.store.previews.get(previewProjectOf(project, name))
    const isRunning = record?.rehearsal !== undefined && record.project === project && !record.removal
    if (isRunning && (record.isOfAgent || !isAgent)) return record

    const message = `${project} has no rehearsal ${name}. Start one with: p2p try`
    throw new DeployError('P2P_DEPLOY_UNKNOWN_SERVICE', message, { project })
  }
}

function lossTexts({ items, unlisted, memoryDatabase, isRelease }: WrittenData): string[] {
  const texts: string[] = []
  const writer = isRelease ? 'its release command wrote' : 'it keeps'
  if (items.length > 0) texts.push(`${writer} ${itemsText(items, unlisted)} outside its volumes`)
  if (memoryDatabase !== undefined) texts.push(`it keeps its database in memory. ${memoryDatabase}`)
  return texts
}
