/* Decides how much a node sets aside, and what it gives up first. */
import { MINUTE_MS } from '../../base/time.ts'
import type { OtherFiles, WrittenData } from '../contract/written-data.ts'

const BUDGET_BYTES_MAX = 20 * 1_024 ** 3
/** Copies leave this much of the disk to the node and its services. */
const RESERVED_BYTES = 256 * 1_024 ** 2
/** A small database still survives on a disk that is nearly full. */
const SCARCE = { bytesMax: 16 * 1_024 ** 2, share: 0.1 }
/** A crash loop or a release command leaves any number of sets, so few of those are kept. */
const SETS_PER_SERVICE_MAX = { minor: 20, all: 500 }
/** Users are unlikely to have stored anything in a shorter run. */
const SHORT_RUN_MS = MINUTE_MS

export interface BudgetedSet extends WrittenData {
  shippedBytes?: number | undefined
  others?: OtherFiles | undefined
}

export interface Shelf<Set extends BudgetedSet> {
  /** The sets that have files, newest first. */
  sets: readonly Set[]
  freeBytes: number
  /** The keys of the sets that `p2p data keep` is about to read. */
  heldKeys: ReadonlySet<string>
}

/** Returns how much of the free space a copy may take. */
export function usableBytes(freeBytes: number): number {
  return Math.max(freeBytes - RESERVED_BYTES, scarceBytes(freeBytes))
}

/** All the sets of a node share half of the space that would be usable without them. */
function budgetBytes({ sets, freeBytes }: Omit<Shelf<BudgetedSet>, 'heldKeys'>): number {
  const bytes = freeBytes + totalBytes(sets)
  return Math.min(BUDGET_BYTES_MAX, Math.max((bytes - RESERVED_BYTES) / 2, scarceBytes(bytes)))
}

/** Returns how much a run may set aside for `p2p data keep`, which needs the other half for the volumes. */
export function heldBytesMax(freeBytes: number): number {
  return Math.min(BUDGET_BYTES_MAX, usableBytes(freeBytes) / 2)
}

/** Returns how much a new set may take. Less valuable ones are given up for it afterwards. */
export function allowedBytes(shelf: Shelf<BudgetedSet>, run: BudgetedSet): number {
  // The leader has checked that all the held runs of this node fit.
  if (shelf.heldKeys.has(run.key)) return Math.min(BUDGET_BYTES_MAX, usableBytes(shelf.freeBytes))

  const staying = protectedSets({ ...shelf, sets: [run, ...shelf.sets] })
  const leftBytes = budgetBytes(shelf) - totalBytes([...staying].filter((set) => set !== run))
  // One service's large set must not cost another its small database.
  return Math.min(usableBytes(shelf.freeBytes), Math.max(leftBytes, scarceBytes(shelf.freeBytes)))
}

/** Chooses the sets to give up, so that each service has few enough and the node stays within its budget. */
export function surplusOf<Set extends BudgetedSet>(shelf: Shelf<Set>): Set[] {
  const staying = protectedSets(shelf)
  const isSpare = (set: Set): boolean => !staying.has(set)
  const byService = [...Map.groupBy(shelf.sets, ({ service }) => service).values()]
  const surplus = byService.flatMap((sets) => {
    const [largest] = sets.toSorted((a, b) => b.sizeBytes - a.sizeBytes)
    const candidates = sets.slice(1, -1).filter((set) => set !== largest && isSpare(set))
    candidates.sort(leastValuableFirst)

    const minorCount = Math.max(0, sets.filter(isMinor).length - SETS_PER_SERVICE_MAX.minor)
    const minor = candidates.filter(isMinor).slice(0, minorCount)
    const otherCount = Math.max(0, sets.length - minor.length - SETS_PER_SERVICE_MAX.all)
    return [...minor, ...candidates.filter((set) => !minor.includes(set)).slice(0, otherCount)]
  })

  const budget = budgetBytes(shelf)
  let left = shelf.sets.filter((set) => !surplus.includes(set))
  while (totalBytes(left) > budget) {
    const next = cheapestOf(left.filter(isSpare))
    if (!next) break

    surplus.push(next)
    left = left.filter((set) => set !== next)
  }
  return surplus
}

export function runMsOf({ startedMs, endedMs = startedMs }: WrittenData): number {
  return endedMs - startedMs
}

function totalBytes(sets: readonly BudgetedSet[]): number {
  return sets.reduce((sum, set) => sum + set.sizeBytes + (set.shippedBytes ?? 0) + (set.others?.sizeBytes ?? 0), 0)
}

/** Each service keeps the set that users have most likely filled, unless volumes have it too. */
function protectedSets<Set extends BudgetedSet>({ sets, heldKeys }: Shelf<Set>): ReadonlySet<Set> {
  const onlyCopies = sets.filter((set) => !set.isCopied && !hasOnlyOthers(set))
  const byService = [...Map.groupBy(onlyCopies, ({ service }) => service).values()]
  const best = byService.flatMap((own) => own.sort(leastValuableFirst).slice(-1))
  return new Set([...best, ...sets.filter(({ key }) => heldKeys.has(key))])
}

/** Among equally valuable sets, the service that takes most gives one up. */
function cheapestOf<Set extends BudgetedSet>(sets: readonly Set[]): Set | undefined {
  const lowest = Math.min(...sets.map(rankOf))
  const candidates = sets.filter((set) => rankOf(set) === lowest)
  const byService = [...Map.groupBy(candidates, ({ service }) => service).values()]
  const [heaviest] = byService.sort((a, b) => totalBytes(b) - totalBytes(a))
  return heaviest?.sort(leastValuableFirst)[0]
}

/** Whether none of a set's files is recognised as data. */
export function hasOnlyOthers({ items, others }: BudgetedSet): boolean {
  return items.length === 0 && others !== undefined
}

function isMinor(set: BudgetedSet): boolean {
  return Boolean(set.isCopied ?? set.isRelease) || runMsOf(set) < SHORT_RUN_MS
}

function leastValuableFirst(a: BudgetedSet, b: BudgetedSet): number {
  return rankOf(a) - rankOf(b) || runMsOf(a) - runMsOf(b)
}

function rankOf(set: BudgetedSet): number {
  if (set.isCopied) return 0
  if (set.isRelease) return 1
  if (hasOnlyOthers(set)) return 2
  return runMsOf(set) < SHORT_RUN_MS ? 3 : 4
}

function scarceBytes(freeBytes: number): number {
  return Math.min(SCARCE.bytesMax, freeBytes * SCARCE.share)
}
