import { posix } from 'node:path'
import { formatBytes } from '../../../base/binary/bytes.ts'
import type { NodeId } from '../../../base/cluster/identity.ts'
import { DeployError } from '../../../base/errors.ts'
import type { WrittenItem } from '../../../runtime/contract/written-data.ts'
import { KEPT_PATH } from '../../contract/deployment-schemas.ts'
import {
  byValue,
  isSingleFile,
  itemsText,
  keepCommand,
  type OutsideData,
  ownFolderSteps,
} from '../../contract/outside-data.ts'
import { isCoveredBy, type KeptPath } from '../../plan/kept-paths.ts'
import { type Merge, ranTogether } from './merge-sets.ts'

const CHOICES_MAX = 4

/** See `INSPECTED_DATA`. */
export interface NodeRoom {
  availableBytes: number
  freeBytes: number
}

export interface KeepPlan {
  /** The paths that get new volumes. */
  added: KeptPath[]
  /** The paths whose volumes get other content. */
  refilled: KeptPath[]
  /** The items that no volume can hold. */
  left: WrittenItem[]
}

export function keepRefusal(service: string, reason: string): DeployError {
  return new DeployError('P2P_DEPLOY_REFUSED', `Cannot keep the data of ${service}: ${reason}`, { service })
}

/** Chooses the data to keep. Only an explicit choice replaces the content of a volume. @throws {DeployError} */
export function chooseData(service: string, all: readonly OutsideData[], from: string | undefined): OutsideData {
  const sets = all.filter(({ items }) => items.length > 0).sort(byValue)
  const candidates = sets.filter(({ id, hasVolumes }) => (from === undefined ? !hasVolumes : id === from))
  const chosen = candidates.find(({ endedMs }) => endedMs === undefined) ?? candidates[0]
  if (chosen) return chosen

  if (from !== undefined) throw keepRefusal(service, `it has no data ${from}. List the data with: p2p data ${service}`)
  const earlier = sets.find(({ isCopied }) => !isCopied)
  const offer = earlier ? `. To replace their content with earlier files: ${keepCommand(earlier)}` : ''
  throw keepRefusal(service, `it has no database or uploads outside its volumes${offer}`)
}

/** Without an explicit choice, no instance that ran beside the chosen one may lose its files. @throws {DeployError} */
export function requireMerged({ merged, apart }: Merge): void {
  const chosen = merged[0] as OutsideData
  const conflicting = apart.filter(({ data }) => ranTogether(chosen, data))
  if (!conflicting[0]) return

  const { service, endedMs } = chosen
  const choices = [chosen, ...conflicting.map(({ data }) => data)].slice(0, CHOICES_MAX)
  const commands = choices.map((data) => `${keepCommand(data)} (${formatBytes(data.sizeBytes)})`).join(', or ')
  const byHand =
    endedMs === undefined ? `Make the files agree with p2p exec ${service} --node NODE, or choose` : 'Choose'
  throw keepRefusal(
    service,
    `its files cannot be merged, because ${conflicting[0].reason}. Nothing has changed. ${byHand} one instance, which leaves the others set aside: ${commands}`,
  )
}

/** Refuses to stop instances whose data could not all be copied. @param sets the first is on the node of the volumes @throws {DeployError} */
export function requireRoom(sets: readonly OutsideData[], room: ReadonlyMap<NodeId, NodeRoom>): void {
  const { service, nodeId: target } = sets[0] as OutsideData
  const byHand = `copy the files out with p2p exec ${service}`
  const running = sets.filter(({ endedMs }) => endedMs === undefined)
  const omissions = running.flatMap((data) => data.omissions)
  if (omissions.length > 0)
    throw keepRefusal(service, `it would lose ${omissions.join(', ')}. Delete what it does not need, or ${byHand}`)

  const requireBytes = (nodeId: NodeId, sizeBytes: number, limitBytes = 0): void => {
    if (sizeBytes <= limitBytes) return
    const sizes = `it needs ${formatBytes(sizeBytes)}, but ${nodeId} can copy only ${formatBytes(limitBytes)}`
    throw keepRefusal(service, `${sizes}. Free up disk space there${running.length > 0 ? `, or ${byHand}` : ''}`)
  }
  for (const [nodeId, own] of Map.groupBy(running, (data) => data.nodeId))
    requireBytes(nodeId, bytesOf(own), room.get(nodeId)?.availableBytes)

  // Files are first set aside on that node, or fetched to it, and then copied to the volumes.
  const arriving = sets.filter(({ nodeId, endedMs }) => nodeId !== target || endedMs === undefined)
  requireBytes(target, bytesOf(arriving) + bytesOf(sets), room.get(target)?.freeBytes)
}

function bytesOf(sets: readonly OutsideData[]): number {
  return sets.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
}

/**
 * Decides which volume each item goes to.
 * @param context.takenNames the names of the project's volumes, which may hold other data
 * @param context.into the volume for the databases that cannot stay at their paths
 * @throws {DeployError} P2P_DEPLOY_REFUSED
 */
export function planKeep(
  { service, id, items, endedMs }: OutsideData,
  context: {
    stored: readonly KeptPath[]
    takenNames: readonly string[]
    mayRefill: boolean
    into?: string | undefined
  },
): KeepPlan {
  const { stored, mayRefill, into } = context
  const taken = new Set([...context.takenNames, ...stored.map(({ volume }) => volume)])
  const plan: KeepPlan = { added: [], refilled: [], left: [] }

  for (const item of items) {
    const holders = stored.filter(({ path }) => isCoveredBy(item.path, path))
    const [holder] = holders.sort((a, b) => b.path.length - a.path.length)
    const place = placeOf(item, stored)

    if (holder && mayRefill) plan.refilled.push(holder.isFolder ? holder : { ...holder, path: item.path })
    else if (holder || !place) plan.left.push(item)
    else plan.added.push({ ...place, volume: takeName(service, place.path, taken) })
  }

  if (into !== undefined) sendInto(service, plan, into)

  const losesDatabase = endedMs === undefined && plan.left.some(({ kind }) => kind !== 'uploads')
  if (losesDatabase || plan.left.length === items.length)
    throw keepRefusal(
      service,
      `no volume can hold only ${itemsText(plan.left)}. ${ownFolderSteps({ service, id, items: plan.left })}`,
    )
  return plan
}

/** Plans to put the databases that are left at the top of a volume, under their file names. @throws {DeployError} */
function sendInto(service: string, plan: KeepPlan, volume: string): void {
  const moved = plan.left.filter(isSingleFile)
  if (moved.length === 0)
    throw keepRefusal(service, 'these files have no database that needs --into. Leave that flag out')

  const namesakes = [...Map.groupBy(moved, ({ path }) => posix.basename(path)).values()].find(
    ({ length }) => length > 1,
  )
  if (namesakes) throw keepRefusal(service, `${itemsText(namesakes)} would have the same name in the volume ${volume}`)

  plan.refilled.push(...moved.map(({ path }) => ({ path, volume })))
  plan.left = plan.left.filter((item) => !moved.includes(item))
}

function placeOf(
  { path, folder, isLinkable }: WrittenItem,
  stored: readonly KeptPath[],
): Omit<KeptPath, 'volume'> | undefined {
  const isUsable = (place: string): boolean =>
    KEPT_PATH.safeParse(place).success && !stored.some((other) => isCoveredBy(other.path, place))

  if (folder !== undefined && isUsable(folder)) return { path: folder, isFolder: true }
  return isLinkable && isUsable(path) ? { path } : undefined
}

function takeName(service: string, path: string, taken: Set<string>): string {
  const stem = `${service.slice(0, 36)}-${path.split('/').at(-1)}`.replaceAll(/[^\w-]/g, '-').slice(0, 58)
  let name = stem
  for (let number = 2; taken.has(name); number++) name = `${stem}-${number}`

  taken.add(name)
  return name
}
