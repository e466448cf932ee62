/* A node runs one build at a time. These rules decide when a preview's build leaves its queue for production's. */
import { plural } from '../../base/text/plural.ts'
import { spanText } from '../../base/text/relative-time.ts'
import { MINUTE_MS } from '../../base/time.ts'

/** Long enough for a usual production build to end. */
export const GIVING_WAY_MS_MAX = 2 * MINUTE_MS

/** What the leader knows of a build that is assigned to a node. */
export interface QueuedBuild {
  isPreview: boolean
  isWaiting: boolean
  /** Whether the node is expected to have the output already, which it packs alongside other builds. */
  onlyPacks: boolean
  /** When it first gave way. */
  gaveWayAtMs: number | undefined
}

/**
 * Whether a build keeps its place whatever else arrives. Of the previews, only the one that gave way first does, once that is long enough ago.
 * Every preview therefore gets its turn, and they join the node's queue one by one.
 * @param builds all builds of its node, in a fixed order
 */
export function keepsPlace(build: QueuedBuild, builds: readonly QueuedBuild[], nowMs: number): boolean {
  if (!build.isPreview) return true

  const overdue = builds.filter(({ gaveWayAtMs = nowMs }) => nowMs - gaveWayAtMs >= GIVING_WAY_MS_MAX)
  const [first] = overdue.sort((a, b) => (a.gaveWayAtMs ?? 0) - (b.gaveWayAtMs ?? 0))
  return build === first
}

/** @param builds as for {@link keepsPlace} */
export function mustGiveWay(build: QueuedBuild, builds: readonly QueuedBuild[], nowMs: number): boolean {
  if (keepsPlace(build, builds, nowMs)) return false
  return builds.some((other) => !other.isPreview && (other.isWaiting || other.onlyPacks === build.onlyPacks))
}

/** Names no project, because the reader may see only their own. */
export function waitingText(nodeId: string, others: readonly QueuedBuild[], isGivingWay: boolean): string {
  const running = others.find(({ isWaiting }) => !isWaiting)
  const waiting = others.filter(({ isWaiting }) => isWaiting).length
  const facts = [
    ...(running ? [`one of ${running.isPreview ? 'a preview' : 'production'} is running`] : []),
    ...(waiting > 0 ? [`${plural(waiting, 'other build')} ${waiting === 1 ? 'is' : 'are'} waiting`] : []),
  ]

  const rule = isGivingWay
    ? `. Production goes first for ${spanText(GIVING_WAY_MS_MAX)}, and then previews get turns`
    : ''
  return `Waiting for another build on ${nodeId}${facts.length > 0 ? `: ${facts.join(', and ')}` : ''}${rule}`
}
