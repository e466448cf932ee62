import type { NodeId } from '../../base/cluster/identity.ts'
import { type Clock, MINUTE_MS } from '../../base/time.ts'
import type { DatabaseActivities } from '../../databases/contract/activity.ts'
import { DISK_USE } from '../contract/disk-use.ts'
import type { Finding } from '../contract/problem.ts'
import { type KnownContent, withDiskContents } from './disk-contents.ts'

/** A scan reads many files, so it is repeated soon only if the disk's usage has changed or an answer was missing. */
const RESCAN_MS = { soon: 10_000, unchanged: 10 * MINUTE_MS }
/** The most databases of one node that are asked for their tables. */
const DATABASES_MAX = 16

export interface DiskWatchNeeds {
  clock: Pick<Clock, 'nowMs'>
  /** Asks a node what its disk holds. */
  diskUseOf: (nodeId: NodeId) => Promise<unknown>
  databases: Pick<DatabaseActivities, 'supports' | 'read'>
}

interface Survey {
  contents: readonly KnownContent[]
  /** The problem's title at the time, which has the percentage. Absent if the survey is incomplete. */
  title?: string | undefined
  /** Infinity while it is in progress. */
  endedMs: number
}

/** Finds out what fills the disks that have a problem. It asks nothing while there is none. */
export class DiskWatch {
  readonly #needs: DiskWatchNeeds
  readonly #surveys = new Map<string, Survey>()

  constructor(needs: DiskWatchNeeds) {
    this.#needs = needs
  }

  /** Adds what is known so far to the problems of disks, and links the failures that they cause. */
  explain(findings: readonly Finding[]): Finding[] {
    const disks = new Map(findings.filter(({ id }) => id.startsWith('disk/')).map((disk) => [disk.id, disk]))
    for (const id of this.#surveys.keys()) if (!disks.has(id)) this.#surveys.delete(id)

    return findings.map((finding) => {
      const disk = disks.get(`disk/${finding.node_id}`)
      if (!disk) return finding
      if (disk === finding) return withDiskContents(disk, this.#contentsOf(disk))
      return this.#isCausedBy(finding, disk)
        ? { ...finding, causedBy: [disk.id, ...(finding.causedBy ?? [])] }
        : finding
    })
  }

  /** The last words of a database that cannot recover do not always mention the disk. */
  #isCausedBy({ id, cause }: Finding, disk: Finding): boolean {
    const [largest] = this.#contentsOf(disk)
    return (
      cause === 'disk' || (disk.severity === 'error' && largest?.kind === 'data' && id === `service/${largest.name}`)
    )
  }

  #contentsOf(disk: Finding): readonly KnownContent[] {
    const survey = this.#surveys.get(disk.id) ?? { contents: [], endedMs: -Infinity }
    this.#surveys.set(disk.id, survey)

    const ageMs = this.#needs.clock.nowMs() - survey.endedMs
    if (ageMs >= (survey.title === disk.title ? RESCAN_MS.unchanged : RESCAN_MS.soon)) void this.#repeat(survey, disk)
    return survey.contents
  }

  /** Never rejects. */
  async #repeat(survey: Survey, { node_id: nodeId = '', title }: Finding): Promise<void> {
    survey.endedMs = Infinity
    survey.title = undefined
    try {
      const { contents } = DISK_USE.parse(await this.#needs.diskUseOf(nodeId))
      const isComplete = await this.#addTables(contents, survey.contents)
      survey.contents = contents.sort((a, b) => b.bytes - a.bytes)
      if (isComplete) survey.title = title
    } catch {
      // The problem keeps its earlier words until the node responds.
    }
    survey.endedMs = this.#needs.clock.nowMs()
  }

  /** A full disk may stop a server, which then keeps its earlier tables. @returns whether all servers have responded */
  async #addTables(contents: readonly KnownContent[], earlier: readonly KnownContent[]): Promise<boolean> {
    const { databases } = this.#needs
    const other = contents.find(({ kind }) => kind === 'other')
    const add = async (content: KnownContent): Promise<boolean> => {
      const activity = await databases.read(content.name ?? '', { tables: true }).catch(() => undefined)
      const known = earlier.find(({ kind, name }) => kind === 'data' && name === content.name)
      content.tables = activity?.tables ?? known?.tables ?? []

      if (content.is_partial && other) {
        // The node cannot read the files of most containers, so it has counted them as other files.
        const tableBytes = content.tables.reduce((sum, { totalBytes }) => sum + totalBytes, 0)
        const missingBytes = Math.min(other.bytes, Math.max(0, tableBytes - content.bytes))
        content.bytes += missingBytes
        other.bytes -= missingBytes
      }
      return activity !== undefined
    }

    const servers = contents.filter(({ kind, name = '' }) => kind === 'data' && databases.supports(name))
    const responded = await Promise.all(servers.slice(0, DATABASES_MAX).map(add))
    return responded.every(Boolean)
  }
}
