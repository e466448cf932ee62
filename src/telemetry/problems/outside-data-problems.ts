import {
  byValue,
  dataText,
  isKeepable,
  isSingleFile,
  keepCommand,
  type OutsideData,
  OWN_FOLDER_ADVICE,
} from '../../deploy/contract/outside-data.ts'
import { plural } from '../../base/text/plural.ts'
import { freeSpaceAdvice } from '../../runtime/contract/written-data.ts'
import type { Finding } from '../contract/problem.ts'

/** Instances that ended within this time of each other were stopped together. */
const SAME_STOP_MS = 60_000

/** Finds the problems of a service that stores data outside its volumes, or in memory. */
export function outsideDataProblems(service: string, all: readonly OutsideData[], nowMs: number): Finding[] {
  const sets = all.toSorted(byValue)
  const running = sets.filter(({ endedMs, items }) => endedMs === undefined && items.length > 0)
  const setAside = sets
    .filter(({ items, omissions }) => items.length + omissions.length > 0)
    .filter(({ endedMs, isCopied, hasVolumes }) => endedMs !== undefined && !(isCopied && hasVolumes))

  // Once a user has kept some files, older ones are no reason for an alert. Those of an instance that ran until then are.
  const kept = sets.find(({ isCopied }) => isCopied)
  const isOlder = ({ hasVolumes, endedMs = nowMs }: OutsideData): boolean =>
    hasVolumes && endedMs < (kept?.endedMs ?? 0) - SAME_STOP_MS
  const isSettled = running.length === 0 && kept !== undefined && setAside.every(isOlder)
  const severity = isSettled ? 'info' : 'warning'
  const problems: Finding[] =
    running.length + setAside.length > 0 ? [{ ...filesProblem(service, running, setAside), severity }] : []
  problems.push(...shortageProblems(service, sets))

  const sign = sets.find(({ memoryDatabase }) => memoryDatabase !== undefined)?.memoryDatabase
  if (sign === undefined) return problems

  const brief = 'keeps its database in memory'
  const detail = `${sign}. Every restart and deploy empties it.`
  const about = { id: `data/${service}/memory`, service, title: `${service} ${brief}`, brief, detail }
  return [...problems, { ...about, cause: 'data-in-memory', severity: 'warning' }]
}

function shortageProblems(service: string, sets: readonly OutsideData[]): Finding[] {
  const reasons = sets.flatMap(({ nodeId, shortage }) => (shortage === undefined ? [] : `On ${nodeId}, ${shortage}.`))
  if (reasons.length === 0) return []

  const brief = 'has no space for more files outside its volumes'
  const detail = `${reasons.join(' ')} The node never deletes their only copy, so it refuses deploys and restarts of ${service}.`
  const about = { id: `data/${service}/space`, service, title: `${service} ${brief}`, brief, detail }
  return [{ ...about, cause: 'data-outside-volume', severity: 'warning', remedy: freeSpaceAdvice(service) }]
}

function filesProblem(
  service: string,
  [running, ...moreRunning]: readonly OutsideData[],
  setAside: readonly OutsideData[],
): Omit<Finding, 'severity'> {
  const best = setAside.find(({ hasVolumes }) => !hasVolumes) ?? setAside[0]
  const details: string[] = []
  const remedies: string[] = []

  if (running) {
    const others = moreRunning.length > 0 ? `, nor the files of ${plural(moreRunning.length, 'other instance')}` : ''
    details.push(
      `No volume holds ${dataText(running)}${others}. After a restart or deploy, the app starts without these files.`,
    )
    remedies.push(
      running.items.some(isKeepable) ? `To keep the files in use: p2p data keep ${service}` : OWN_FOLDER_ADVICE,
    )
  }
  if (best) {
    details.push(...setAsideDetails(best, setAside))
    if (best.hasVolumes || best.items.some(isKeepable))
      remedies.push(`To bring the earlier files back: ${keepCommand(best)}`)
    else if (best.items.some(isSingleFile))
      remedies.push(
        `Once the app keeps its database in a volume, bring it back with: ${keepCommand(best)} --into VOLUME`,
      )
    remedies.push(`To list or delete what is set aside: p2p data ${service}`)
  }

  const brief = running ? 'stores data outside its volumes' : 'had data outside its volumes'
  return {
    id: `data/${service}/outside`,
    cause: 'data-outside-volume',
    service,
    title: `${service} ${brief}`,
    brief,
    detail: details.join(' '),
    remedy: remedies.join('. '),
  }
}

function setAsideDetails(best: OutsideData, all: readonly OutsideData[]): string[] {
  const details: string[] = []
  const writer = best.isRelease ? 'The release command' : 'An earlier instance'
  if (best.items.length > 0)
    details.push(`${writer} left ${dataText(best)}. The files are set aside, without a backup.`)
  if (all.length > 1) details.push(`In all, ${all.length} instances have left files.`)

  const { omissions, original, nodeId } = all.find((each) => each.omissions.length > 0) ?? {}
  if (omissions) details.push(`Could not be set aside: ${omissions.join(', ')}.`)
  if (original !== undefined) details.push(`Those files stay in ${original} on ${nodeId}.`)
  return details
}
