/* Decides which sets of files a node can do without, and when it has no space for more. It never gives up a file that exists nowhere else. */
import { formatBytes } from '../../base/binary/bytes.ts'
import { MINUTE_MS } from '../../base/time.ts'
import type { OtherFiles, WrittenData } from '../contract/written-data.ts'

const COPY_BYTES_MAX = 20 * 1_024 ** 3
/** Duplicates leave this much of the disk to the node and its services. */
const RESERVED_BYTES = 256 * 1_024 ** 2
/** A small database still survives on a disk that is nearly full. */
const SCARCE = { bytesMax: 16 * 1_024 ** 2, share: 0.1 }
/** The node holds the descriptions of all sets in memory. */
const SETS_PER_SERVICE_MAX = 2_000
/** An instance that writes the same files this soon after each of its starts generates them. */
const START_MS = 15_000
/** How many versions of generated files stay, in case that conclusion is wrong. */
const GENERATED_VERSIONS_MAX = { usual: 100, overBudget: 3 }
/** This many consecutive runs that are this short are a crash loop. */
const CRASH_LOOP = { runs: 3, runMsMax: MINUTE_MS }

export interface BudgetedSet extends WrittenData {
  shippedBytes?: number | undefined
  /** A hash of the paths and contents of its recognised data. A set without it equals no other. */
  digest?: string | undefined
  others?: OtherFiles | undefined
}

export interface Shelf<Set extends BudgetedSet> {
  /** The sets that have files, newest first. */
  sets: readonly Set[]
  freeBytes: number
  /** The keys of the sets that `p2p data keep` is about to read. */
  heldKeys: ReadonlySet<string>
}

/** Why a service must not leave more files on this node. */
export interface Shortage {
  /** A clause. */
  reason: string
  /** Set if even the restart of an instance that has crashed must wait for space. */
  blocksRestarts: boolean
}

/** Returns how much of the free space a duplicate may take. */
export function usableBytes(freeBytes: number): number {
  return Math.max(freeBytes - RESERVED_BYTES, scarceBytes(freeBytes))
}

/** Returns how much a run may set aside for `p2p data keep`, which needs the other half for the volumes. */
export function heldBytesMax(freeBytes: number): number {
  return Math.min(COPY_BYTES_MAX, usableBytes(freeBytes) / 2)
}

/** Returns how much the duplicate of a run's files may take. If they do not fit, their original stays too, so the duplicate gets only half of the space. */
export function allowedBytes({ freeBytes, heldKeys }: Shelf<BudgetedSet>, run: BudgetedSet): number {
  // The leader has checked that all the held runs of this node fit.
  if (heldKeys.has(run.key)) return Math.min(COPY_BYTES_MAX, usableBytes(freeBytes))
  return Math.max(heldBytesMax(freeBytes), scarceBytes(freeBytes))
}

/** Returns the sets of which a newer set has every file, and the old versions of files that an app generates at each start. */
export function repeatedSets<Set extends BudgetedSet>(shelf: Shelf<Set>): Set[] {
  const complete = shelf.sets.filter(({ omissions }) => omissions.length === 0)
  const comparable = complete.filter(({ items, digest }) => items.length === 0 || digest !== undefined)
  const equal = olderThan(1, comparable, ({ digest, others }) => `${digest} ${others?.digest}`)

  const generated = complete.filter((set) => isGenerated(set) && !equal.has(set))
  const versionsMax = GENERATED_VERSIONS_MAX[isOverBudget(shelf) ? 'overBudget' : 'usual']
  const outdated = olderThan(versionsMax, generated, ({ others }) => `${others?.pathsDigest}`)

  return [...equal, ...outdated].filter(({ key }) => !shelf.heldKeys.has(key))
}

/** Returns the sets whose data goes before its week is over, because volumes have it too and the node needs the space. */
export function surplusOf<Set extends BudgetedSet>(shelf: Shelf<Set>): Set[] {
  if (!isOverBudget(shelf)) return []
  return shelf.sets.filter(({ isCopied, original, key }) => isCopied && !original && !shelf.heldKeys.has(key))
}

/** Says why a service must not leave more files, if that is so. A service with only a little is never blamed for the files of others. */
export function shortageOf(shelf: Shelf<BudgetedSet>, service: string): Shortage | undefined {
  const { sets, freeBytes } = shelf
  const own = sets.filter((set) => set.service === service)
  const isDiskFull = freeBytes < RESERVED_BYTES
  const latest = own.filter(({ isRelease }) => !isRelease).slice(0, CRASH_LOOP.runs)
  const isLooping = latest.filter((set) => runMsOf(set) < CRASH_LOOP.runMsMax).length === CRASH_LOOP.runs

  if (own.length >= SETS_PER_SERVICE_MAX)
    return { reason: `${own.length} instances have left files outside their volumes`, blocksRestarts: isLooping }

  const isLarge = totalBytes(own) > SCARCE.bytesMax && isOverBudget(shelf)
  const hasOriginal = own.some(({ original }) => original !== undefined)
  if (!isLarge && !(hasOriginal && isDiskFull)) return undefined

  const size = `${hasOriginal ? 'more than ' : ''}${formatBytes(totalBytes(own))}`
  const reason = `earlier instances have left ${size} outside their volumes, and only ${formatBytes(freeBytes)} is free`
  return { reason, blocksRestarts: isLooping || isDiskFull }
}

export function runMsOf({ startedMs, endedMs = startedMs }: WrittenData): number {
  return endedMs - startedMs
}

/** All the sets of a node share half of the space that would be usable without them. */
function isOverBudget({ sets, freeBytes }: Shelf<BudgetedSet>): boolean {
  return totalBytes(sets) > usableBytes(freeBytes)
}

/** Whether none of a set's files is recognised as data, and none has changed since its instance started. */
function isGenerated({ items, others, startedMs }: BudgetedSet): boolean {
  return items.length === 0 && (others?.modifiedMs ?? Infinity) < startedMs + START_MS
}

/** Groups each service's sets, and returns all but the newest few of each group. A release command's sets are groups of their own. */
function olderThan<Set extends BudgetedSet>(
  count: number,
  sets: readonly Set[],
  keyOf: (set: Set) => string,
): ReadonlySet<Set> {
  const groups = Map.groupBy(sets, (set) => `${set.service} ${set.isRelease} ${keyOf(set)}`)
  return new Set([...groups.values()].flatMap((group) => group.slice(count)))
}

function totalBytes(sets: readonly BudgetedSet[]): number {
  return sets.reduce((sum, set) => sum + set.sizeBytes + (set.shippedBytes ?? 0) + (set.others?.sizeBytes ?? 0), 0)
}

function scarceBytes(freeBytes: number): number {
  return Math.min(SCARCE.bytesMax, freeBytes * SCARCE.share)
}
