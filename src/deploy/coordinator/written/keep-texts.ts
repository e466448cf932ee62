import { isOnline } from '../../../base/cluster/member.ts'
import type { KeepPreview } from '../../contract/operation.ts'
import { dataText, itemsText, type OutsideData, ownFolderSteps } from '../../contract/outside-data.ts'
import { deploymentOf, isEligible, type PlanNode, type ServicePlan } from '../../plan/index.ts'
import type { Merge } from './merge-sets.ts'
import type { KeepPlan } from './plan-keep.ts'

const SETS_NAMED_MAX = 3

/** Says what `p2p data keep` would do. @param found.rest the sets with files that no volume gets */
export function keepPreview(
  { merged, apart, rest }: Merge & { rest: readonly OutsideData[] },
  { refilled }: KeepPlan,
  before: ServicePlan,
  nodes: readonly PlanNode[],
): KeepPreview {
  const { service, nodeId, lacksShipped } = merged[0] as OutsideData
  const deployment = deploymentOf(before)
  const notes = merged.slice(0, SETS_NAMED_MAX).map((data) => `Keeping ${dataText(data)}`)
  if (merged.length > SETS_NAMED_MAX)
    notes.push(`Keeping the files of ${merged.length - SETS_NAMED_MAX} more instances`)

  const warnings = leftAsideWarnings(rest, apart)
  const couldMove = nodes.some((node) => node.nodeId !== nodeId && isOnline(node) && isEligible(node, deployment))
  if (couldMove && !before.data?.length)
    warnings.push(
      `All instances of ${service} will run on ${nodeId}, which gets the volumes. ${deployment.project ?? service} will not survive the loss of that machine until you restore a backup. To avoid that, store uploads in a bucket and rows in a database`,
    )
  if (refilled.length > 0)
    warnings.push(
      `What ${refilled.map(({ volume }) => volume).join(', ')} holds now is replaced, and stays as unused data`,
    )
  if (lacksShipped)
    warnings.push(
      'The volumes will hide the files that the build ships in the same folders, which were too large to set aside',
    )
  return { notes, warnings }
}

/** Names the sets that no volume gets. */
export function leftAsideWarnings(rest: readonly OutsideData[], apart: Merge['apart']): string[] {
  const reasonOf = (data: OutsideData): string | undefined => apart.find((each) => each.data === data)?.reason
  const ordered = rest.toSorted((a, b) => Number(reasonOf(b) !== undefined) - Number(reasonOf(a) !== undefined))
  const warnings = ordered.slice(0, SETS_NAMED_MAX).map((data) => {
    const reason = reasonOf(data)
    return `Not merged${reason === undefined ? '' : `, because ${reason}`}: ${dataText(data)}. These files are only set aside. See: p2p data ${data.service}`
  })

  if (rest.length > SETS_NAMED_MAX) warnings.push(`The same goes for ${rest.length - SETS_NAMED_MAX} more instances`)
  return warnings
}

export function resultText({ service, id, unlisted }: OutsideData, { added, refilled, left }: KeepPlan): string {
  const places = new Set([...added, ...refilled].map(({ path, volume }) => `${path} in the volume ${volume}`))
  const sentences = [`${service} keeps ${[...places].join(' and ')}, also after later deploys`]

  if (left.length + unlisted > 0)
    sentences.push(`Only set aside: ${itemsText(left, unlisted)}. ${ownFolderSteps({ service, id, items: left })}`)
  if (refilled.length > 0) sentences.push(`Its previous files are unused data. See: p2p data ${service}`)
  return sentences.join('. ')
}
