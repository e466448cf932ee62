import { formatBytes } from '../binary/bytes.ts'
import { memberShareLimit, shareLimit } from '../services/fair-share.ts'
import type { ProjectMembers } from '../services/project-index.ts'
import type { NodeId } from './identity.ts'
import type { Limit } from './limits.ts'

/** Below this part of a limit, nobody can exceed a share, and there is no warning. */
const NEARLY_FULL = 0.8
/** A project may always have this part of a limit, so that many small projects can fill it. */
const SMALL_PROJECT = 0.01

/** An amount and its project. What only a role in the whole cluster can add has no project. */
export type Holding = readonly [project: string | undefined, amount: number]

export interface LimitUse {
  limit: Limit
  /** Set for the limit of one node. */
  nodeId?: NodeId
  used: number
  /** May be slow, because it is called only near the limit. A project may occur several times. */
  holdings?: () => Iterable<Holding>
}

export function isNearlyFull({ limit, used }: LimitUse): boolean {
  return used >= NEARLY_FULL * limit.max
}

/**
 * Explains why a change would exceed a limit, or the share of a project or member. A change that adds nothing is never
 * refused. The text names no other project, because the reader may not be allowed to see it.
 * @param use the use before the change
 */
export function limitRefusal(use: LimitUse, added: readonly Holding[], members?: ProjectMembers): string | undefined {
  const { limit, nodeId } = use
  const used = added.reduce((sum, [, amount]) => sum + amount, use.used)
  if (used <= use.used || !isNearlyFull({ limit, used })) return undefined

  const shares = sharesOf([...(use.holdings?.() ?? []), ...added])
  const growing = [...sharesOf(added)].flatMap(([project, amount]) => (amount > 0 ? project : []))
  const place = nodeId === undefined ? 'The cluster' : `Node ${nodeId}`
  const total = `${place} would have ${countedText(limit, used)}, and the limit is ${amountText(limit, limit.max)}`
  const pointer = shares.size > growing.length ? ' Admins see the largest projects in p2p status.' : ''

  if (used > limit.max) {
    const own = growing.map((project) => ` ${project} would have ${amountText(limit, shares.get(project) ?? 0)}.`)
    return `${total}.${own.join('')}${pointer} ${limit.remedy}`
  }

  const [excess] = growing.flatMap((project) => excessOf(project, shares, { limit, used }, members) ?? [])
  return excess && `${excess}. ${total}; the rest is kept for other projects.${pointer} ${limit.remedy}`
}

function excessOf(
  project: string,
  shares: ReadonlyMap<string, number>,
  { limit, used }: LimitUse,
  members: ProjectMembers | undefined,
): string | undefined {
  const own = shares.get(project) ?? 0
  if (own > Math.max(SMALL_PROJECT * limit.max, shareLimit(used, limit.max)))
    return `${project} would have ${countedText(limit, own)}, which is more than its share`

  for (const [member, projects] of members?.() ?? []) {
    if (!projects.has(project)) continue

    const together = projects.values().reduce((sum, each) => sum + (shares.get(each) ?? 0), 0)
    if (together > Math.max(SMALL_PROJECT * limit.max, memberShareLimit(used, limit.max)))
      return `The projects of ${member} would have ${countedText(limit, together)}, which is more than one member's share`
  }
  return undefined
}

/** Adds up the holdings of each project. */
export function sharesOf(holdings: Iterable<Holding>): Map<string, number> {
  const shares = new Map<string, number>()
  for (const [project, amount] of holdings) {
    if (project !== undefined) shares.set(project, (shares.get(project) ?? 0) + amount)
  }
  return shares
}

export function amountText({ isBytes }: Limit, amount: number): string {
  return isBytes ? formatBytes(amount) : Math.ceil(amount).toLocaleString('en-US')
}

/** Returns text such as `2,000 services` or `64.0 MiB of secret values`. */
export function countedText(limit: Limit, amount: number): string {
  return `${amountText(limit, amount)} ${limit.isBytes ? 'of ' : ''}${limit.noun}`
}
