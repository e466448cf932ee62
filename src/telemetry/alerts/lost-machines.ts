import { isOnline, type Member } from '../../base/cluster/member.ts'
import { isBuiltInService } from '../../base/services/service-name.ts'
import { parseUse } from '../../base/services/uses.ts'
import type { Effect, Problem } from '../contract/problem.ts'
import { textsOf } from '../problems/finding-text.ts'
import { sentence } from '../problems/wording.ts'
import type { DeployedService } from '../timeline/deployment-events.ts'

/** The alert waits this long for services that can start elsewhere: the planner's grace period of 30 s, and a minute to start. */
const RECOVERY_MS = 90_000
/** A problem of an affected service is attributed to the loss if it begins within this time of it. */
const AFTERMATH_MS = 5 * 60_000
/** After a machine has returned or been removed, its consequences get this long to end before they raise their own alerts. */
const SETTLE_MS = 30_000
/** The same for services that waited for the machine's data, which may have to be restored. Its alert stays open meanwhile. */
const REPAIR_MS = 15 * 60_000
const LISTED_MAX = 6

interface ClusterState {
  nowMs: number
  members: readonly Member[]
  deployed: () => readonly DeployedService[]
  /** The IDs of the firing alerts. */
  firing: ReadonlySet<string>
}

/** A lost machine's problem also has its effects on each project. */
type Merged = Problem & { effects?: Effect[] }

interface Loss {
  consequences: Problem[]
  /** The services and hosts that have not recovered. */
  down: string[]
  /** The services that ran on the machine, and their clients. */
  affected: string[]
  /** Whether something cannot recover without a person. */
  isStuck: boolean
}

/** Makes one alert of a lost machine and its consequences. See docs/adr/0054-lost-machines.md. */
export class LostMachines {
  /** When each problem was last part of a machine's alert. */
  readonly #mergedMs = new Map<string, number>()
  /** The losses that needed a person, by the ID of their alert, as they were when the machine was last seen dead. */
  readonly #outages = new Map<string, { problem: Problem; down: readonly string[]; atMs: number }>()

  /** Returns the problems without those that a lost machine's problem now describes. */
  merge(problems: readonly Problem[], state: ClusterState): Merged[] {
    const { nowMs, members, firing } = state
    const byId = new Map<string, Merged>(problems.map((problem) => [problem.id, problem]))
    for (const [id, atMs] of this.#mergedMs) if (nowMs - atMs >= SETTLE_MS) this.#mergedMs.delete(id)
    const withheld = new Set(this.#mergedMs.keys())
    // Requests and backups fail before the machine is declared dead.
    const lost = members.filter(({ status }) => status === 'dead' || status === 'suspect')
    const deployed = new Map(
      (lost.length + this.#outages.size > 0 ? state.deployed() : []).map((each) => [each.deployment.service, each]),
    )
    for (const member of lost) {
      const own = byId.get(`node/${member.record.nodeId}`)
      if (!own) continue
      const loss = lossOf(member, byId, deployed, state)
      for (const { id } of loss.consequences) withheld.add(id)
      if (member.status === 'suspect') continue
      for (const { id } of loss.consequences) this.#mergedMs.set(id, nowMs)
      const mayRecover = loss.down.length > 0 && !loss.isStuck && nowMs - member.sinceMs < RECOVERY_MS
      if (mayRecover) withheld.add(own.id)
      if (loss.isStuck) this.#outages.set(own.id, { problem: own, down: loss.down, atMs: nowMs })
      else this.#outages.delete(own.id)
      byId.set(own.id, {
        ...own,
        ...describe(own, loss, true),
        severity: loss.down.length > 0 && !mayRecover ? 'error' : 'warning',
      })
    }
    for (const [id, { problem, down: before, atMs }] of this.#outages) {
      if (atMs === nowMs) continue
      const down = before.filter((name) => isStillDown(deployed.get(name)))
      if (down.length === 0 || !firing.has(id) || nowMs - atMs > REPAIR_MS) {
        this.#outages.delete(id)
        continue
      }
      const blocked = withClients(down, deployed)
      const consequences = problems.filter(({ service = '', severity }) => blocked.has(service) && severity !== 'info')
      for (const each of consequences) {
        withheld.add(each.id)
        this.#mergedMs.set(each.id, nowMs)
      }
      const title = `Services are down after the loss of ${problem.node_id}`
      const ongoing = { ...problem, title, detail: 'The node has returned or been removed.', remedy: 'Run: p2p status' }
      byId.set(id, {
        ...ongoing,
        ...describe(ongoing, { consequences, down, affected: [...blocked] }, false),
        severity: 'error',
      })
    }
    // Withholding an alert that is firing would announce it as resolved.
    return [...byId.values()].filter(({ id }) => !withheld.has(id) || firing.has(id))
  }
}

/** A restore holds its services, which then want no instances. */
function isStillDown(status: DeployedService | undefined): boolean {
  return (
    status !== undefined && !status.job && status.healthy === 0 && (Boolean(status.wanted) || status.hold !== undefined)
  )
}

function lossOf(
  { record: { nodeId, services }, sinceMs }: Member,
  problems: ReadonlyMap<string, Problem>,
  deployed: ReadonlyMap<string, DeployedService>,
  { nowMs, members, firing }: ClusterState,
): Loss {
  const id = `node/${nodeId}`
  const ran = services
    .map(({ name }) => name)
    .filter((name) => !isBuiltInService(name) && !deployed.get(name)?.deployment.callsOnly)
  const isMissing = (name: string): boolean => {
    const status = deployed.get(name)
    if (status) return !status.job && status.healthy === 0 && Boolean(status.wanted)
    return !members.some((other) => isOnline(other) && other.record.services.some((each) => each.name === name))
  }
  const cannotMove = (name: string): boolean => {
    const status = deployed.get(name)
    if (status?.replication?.problem?.kind === 'changing') return false
    return !status || status.cause === 'placement' || status.data?.nodeIds?.includes(nodeId) === true
  }
  // The dead node's record never changes, so later it also lists services that have been removed, or that are merely restarting.
  const missing = ran.filter(
    (name) => isMissing(name) && (nowMs - sinceMs < AFTERMATH_MS || (deployed.has(name) && cannotMove(name))),
  )
  const affected = withClients(ran, deployed)
  const blocked = withClients(missing, deployed)
  const follows = (problem: Problem | undefined): boolean => {
    if (!problem) return false
    const { cause, service = '', caused_by: explanation = '' } = problem
    if (problem.node_id === nodeId || follows(problems.get(explanation))) return true
    if (firing.has(problem.id)) return false
    const isAftermath = Math.abs(Date.parse(problem.since) - sinceMs) < AFTERMATH_MS
    const isIndirect = cause === 'log-errors' || cause === 'service-backup'
    return blocked.has(service) || (isAftermath && (isIndirect || affected.has(service)))
  }
  const consequences = [...problems.values()].filter(
    (problem) => problem.id !== id && problem.severity !== 'info' && follows(problem),
  )
  const failing = consequences.flatMap(({ severity, cause, host, service }) =>
    severity === 'error' || cause === 'data'
      ? (host ?? service ?? (cause === 'backup' ? "the coordinator's backup" : []))
      : [],
  )
  return {
    consequences,
    affected: [...affected],
    down: [...new Set([...missing, ...failing])],
    isStuck: missing.some(cannotMove) || consequences.some(({ cause }) => cause === 'data' || cause === 'no-gateway'),
  }
}

/** Adds the services that use these, directly or not. */
function withClients(services: readonly string[], deployed: ReadonlyMap<string, DeployedService>): Set<string> {
  const found = new Set(services)
  for (let size = 0; size < found.size; ) {
    size = found.size
    for (const [name, { deployment }] of deployed)
      if (Object.values(deployment.uses ?? {}).some((target) => found.has(parseUse(target).service))) found.add(name)
  }
  return found
}

function describe(
  own: Problem,
  { consequences, down, affected }: Omit<Loss, 'isStuck'>,
  isDead: boolean,
): Pick<Merged, 'detail' | 'remedy' | 'parts' | 'effects'> {
  const listed = (all: string[], separator: string): string =>
    [...all.slice(0, LISTED_MAX), ...(all.length > LISTED_MAX ? [`and ${all.length - LISTED_MAX} more`] : [])].join(
      separator,
    )
  const outcome = down.length > 0 ? `Not recovered: ${listed(down, ', ')}.` : 'No service is down because of it.'
  const titles = [...new Set(consequences.map(({ title }) => title))]
  const restores = [...new Set(consequences.flatMap(({ cause, remedy }) => (cause === 'data' ? sentence(remedy) : [])))]
  const others = restores.length > 1 ? ' Other data needs the same: see p2p backups.' : ''
  const related = consequences.flatMap(({ service, title, cause, remedy }) =>
    service === undefined ? [] : { services: [service], detail: sentence(title), ...(cause === 'data' && { remedy }) },
  )
  const remedy =
    'Only an admin can bring the machine back or replace it. For the state of your services, run: p2p status'
  const services = [...new Set([...affected, ...related.flatMap((effect) => effect.services)])]

  const lostCopies = consequences.find(
    ({ cause, severity }) => (cause === 'database-copies' || cause === 'bucket') && severity === 'error',
  )
  const replacement = isDead ? ` With an empty machine, p2p setup --replace ${own.node_id} restores all of it.` : ''
  const texts = textsOf({
    cause: own.cause,
    detail: own.detail,
    evidence: titles.length > 0 ? [outcome, `Related: ${listed(titles, '; ')}`] : [outcome],
    remedy: restores[0] === undefined ? (lostCopies ?? own).remedy : `${restores[0]}${others}${replacement}`,
  })
  return { ...texts, effects: [{ services, detail: own.detail }, ...related, { services, remedy }] }
}
