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

export function keepCommand({ service, id }: Pick<OutsideData, 'service' | 'id'>): string {
  return `p2p data keep ${service} --from ${id}`
}

/** @param items those that are recognised in the set */
export function notDataDirectory(service: string, id: string, items: readonly WrittenItem[] = []): DeployError {
  const message = `${id} holds files from outside the volumes of ${service}. ${recoveryAdvice({ service, id, items }, 'To use them')}`
  return new DeployError('P2P_DEPLOY_REFUSED', message, { service })
}

/** Whether a volume can hold an item without also holding code. */
export function isKeepable({ folder, isLinkable }: WrittenItem): boolean {
  return folder !== undefined || isLinkable === true
}

export const OWN_FOLDER_ADVICE = 'Make the app write to a folder without code, and list that under "volumes"'

/** Whether a database still works after its file has been copied into another folder. */
export function isSingleFile({ kind }: WrittenItem): boolean {
  return ['JSON', 'SQLite', 'H2', 'bbolt', 'DuckDB', 'LMDB', 'Redis'].includes(kind)
}

type NamedItems = Pick<OutsideData, 'service' | 'id' | 'items'>

/** Gives the steps that bring an instance's files back. @param purpose introduces the command, if one is enough */
export function recoveryAdvice(data: NamedItems, purpose: string): string {
  return data.items.some(isKeepable) ? `${purpose}: ${keepCommand(data)}` : ownFolderSteps(data)
}

/** Gives the steps for files that no volume can hold at their present path. */
export function ownFolderSteps(data: NamedItems): string {
  const copy = data.items.some(isSingleFile)
    ? `bring the database back with: ${keepCommand(data)} --into VOLUME`
    : `copy the files into that volume by hand. To find them on their node: p2p data ${data.service}`
  return `${OWN_FOLDER_ADVICE}. Deploy that, and then ${copy}`
}

/**
 * Sorts the data that users have most likely filled to the front: the largest, and then that of the longest run. What a
 * release command has written comes last, because no user has seen it.
 */
export function byValue(a: WrittenData, b: WrittenData): number {
  const runMs = ({ startedMs, endedMs = startedMs }: WrittenData): number => endedMs - startedMs
  if (a.isRelease !== b.isRelease) return a.isRelease ? 1 : -1
  return b.sizeBytes - a.sizeBytes || runMs(b) - runMs(a)
}
