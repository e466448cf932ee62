import { formatBytes } from '../../base/binary/bytes.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { cutText } from '../../base/text/cut-text.ts'
import { plain } from '../../base/text/plain.ts'
import type { WrittenData, WrittenItem } from '../../runtime/contract/written-data.ts'
import { DeployError } from '../../base/errors.ts'

const ITEMS_NAMED_MAX = 4

/** What one instance has written outside its volumes, as the leader sees it. */
export interface OutsideData extends WrittenData {
  /** As in `p2p data`. */
  id: string
  nodeId: NodeId
  /** Whether the service now has volumes at all these paths. */
  hasVolumes: boolean
}

/** For example, `the SQLite database /app/db.sqlite3 and the uploads in "/app/media"`. */
export function itemsText(items: readonly WrittenItem[], unlisted = 0): string {
  const named = items.slice(0, ITEMS_NAMED_MAX).map(({ kind, path }) => {
    const place = plain(cutText(path, 200))
    return kind === 'uploads' || kind === 'files' ? `the ${kind} in "${place}"` : `the ${kind} database ${place}`
  })
  const more = items.length - named.length + unlisted
  return [...named, ...(more > 0 ? [`${more} more`] : [])].join(' and ')
}

export function dataText({ items, unlisted, sizeBytes, nodeId }: OutsideData): string {
  return `${itemsText(items, unlisted)} (${formatBytes(sizeBytes)} on ${nodeId})`
}

export function keepCommand({ service, id }: OutsideData): string {
  return `p2p data keep ${service} --from ${id}`
}

export function notDataDirectory(service: string, id: string): DeployError {
  const message = `${id} holds files from outside the volumes of ${service}. To use them: p2p data keep ${service} --from ${id}`
  return new DeployError('P2P_DEPLOY_REFUSED', message, { service })
}

/** Whether a volume can hold an item without also holding code. */
export function isKeepable({ folder, isLinkable }: WrittenItem): boolean {
  return folder !== undefined || isLinkable === true
}

export const OWN_FOLDER_ADVICE = 'Make the app write to a folder without code, and list that under "volumes"'

/**
 * Sorts the data that users have most likely filled to the front: the largest, and then that of the longest run. What a
 * release command has written comes last, because no user has seen it.
 */
export function byValue(a: WrittenData, b: WrittenData): number {
  const runMs = ({ startedMs, endedMs = startedMs }: WrittenData): number => endedMs - startedMs
  if (a.isRelease !== b.isRelease) return a.isRelease ? 1 : -1
  return b.sizeBytes - a.sizeBytes || runMs(b) - runMs(a)
}
