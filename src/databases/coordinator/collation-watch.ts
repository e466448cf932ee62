import { z } from 'zod'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { serverOf } from '../engines/engines.ts'
import type { Finding } from '../../telemetry/contract/problem.ts'
import type { DeploymentStatus } from '../../deploy/contract/deployment.ts'

interface CollationWatchNeeds {
  clock: { nowMs(): number }
  deployed(): readonly DeploymentStatus[]
  /** Returns what the function `collations` prints on a node. */
  ask(service: string, nodeId: NodeId): Promise<string>
}

const CHECK_EVERY_MS = 20_000
/** A repair should soon end the problem, but the server logs a warning for each connection until then. */
const RECHECK_EVERY_MS = 10_000
/** A check fails whenever the server restarts, or one of its databases is dropped. */
const FAILURES_REPORTED = 3
const NAMES_MAX = 5

const STALE = z.object({ database: z.string(), name: z.string(), recorded: z.string(), other: z.string() })

interface Check {
  dueMs: number
  stale: z.infer<typeof STALE>[]
  /** Consecutive failures, and the reason for the last one. */
  failures: number
  reason?: string
}

/** Finds the database servers whose library sorts text differently than the one that built their indexes, whatever has changed it. */
export class CollationWatch {
  readonly #needs: CollationWatchNeeds
  /** By service and node. */
  #checks = new Map<string, Check>()
  /** A check starts several processes. All at once, as under a new leader, they would stall a node during a failover. */
  readonly #queues = new Map<NodeId, SerialQueue>()

  constructor(needs: CollationWatchNeeds) {
    this.#needs = needs
  }

  /** Returns the latest results, and starts the checks that are due. The alerts call this every few seconds. */
  findings(): Finding[] {
    const previous = this.#checks
    this.#checks = new Map()
    return this.#needs.deployed().flatMap((status) => {
      const { service, database } = status.deployment
      if (!database || !serverOf(database.kind).collations) return []
      const findings: Finding[] = []
      for (const { nodeId, isPrimary, isUp } of serversOf(status)) {
        const key = `${service}/${nodeId}`
        const check = previous.get(key) ?? { dueMs: 0, stale: [], failures: 0 }
        this.#checks.set(key, check)
        if (isUp && this.#needs.clock.nowMs() >= check.dueMs) void this.#run(check, service, nodeId)
        const { stale, failures, reason = '' } = check
        // Until the primary is repaired, the standbys would compare their library with an outdated version.
        if (stale.length > 0 && isPrimary) return staleIndexes(service, stale)
        if (stale.length > 0) findings.push(differentStandby(service, nodeId, stale))
        else if (failures >= FAILURES_REPORTED) findings.push(unchecked(service, nodeId, reason))
      }
      return findings
    })
  }

  async #run(check: Check, service: string, nodeId: NodeId): Promise<void> {
    const { clock } = this.#needs
    const startedMs = clock.nowMs()
    check.dueMs = Number.POSITIVE_INFINITY
    const queue = this.#queues.get(nodeId) ?? new SerialQueue()
    this.#queues.set(nodeId, queue)

    try {
      const output = await queue.run(() => this.#needs.ask(service, nodeId))
      const valuesOf = (name: string): string[] => output.match(new RegExp(`(?<=^${name}=).*`, 'gm')) ?? []
      const closed = valuesOf('unchecked').map((hex) => Buffer.from(hex, 'hex').toString())
      check.stale = [
        ...valuesOf('stale').map((json) => STALE.parse(JSON.parse(json))),
        ...check.stale.filter(({ database }) => closed.includes(database)),
      ]
      if (closed.length > 0) throw new Error(`The query failed in ${listed(closed)}`)
      check.failures = 0
    } catch (error) {
      check.failures += 1
      check.reason = cutReason(messageOf(error))
    }
    // The wait counts too, so a node with many servers or databases is checked less often.
    const delayMs = check.stale.length > 0 ? RECHECK_EVERY_MS : CHECK_EVERY_MS
    check.dueMs = startedMs + Math.max(delayMs, 10 * (clock.nowMs() - startedMs))
  }
}

/** The primary comes first. */
function serversOf({ instances, replication }: DeploymentStatus) {
  if (replication)
    return replication.copies.map(({ nodeId, role, state }) => ({
      nodeId,
      isPrimary: role === 'primary',
      isUp: state === 'serving' || state === 'streaming',
    }))
  return instances.map(({ nodeId, state, health }) => ({
    nodeId,
    isPrimary: true,
    isUp: state === 'running' && health === 'healthy',
  }))
}

function staleIndexes(service: string, stale: Check['stale']): Finding {
  const brief = 'needs a reindex, because its collations have changed'
  return {
    id: `collations/${service}`,
    cause: 'collation',
    service,
    severity: 'error',
    title: `Database ${service} ${brief}`,
    brief,
    detail: `The server has run with another C library or ICU than the one that built its text indexes: ${versionsOf(stale)}. Queries can miss rows, unique indexes can accept duplicates, and CREATE DATABASE can fail.`,
  }
}

function differentStandby(service: string, nodeId: NodeId, stale: Check['stale']): Finding {
  const brief = `has other collations on its standby on ${nodeId}`
  return {
    id: `collations/${service}/${nodeId}`,
    cause: 'collation',
    service,
    severity: 'warning',
    title: `Database ${service} ${brief}`,
    brief,
    detail: `${nodeId} has another C library or ICU than the primary: ${versionsOf(stale)}. If it becomes the primary, the text indexes must be rebuilt.`,
    remedy: `Run the same release of the operating system on every node with a copy, and then: p2p restart ${service}`,
    // It may not have replayed a repair yet.
    isTransient: true,
  }
}

function unchecked(service: string, nodeId: NodeId, reason: string): Finding {
  return {
    id: `collations/${service}/${nodeId}/unchecked`,
    cause: 'collation',
    service,
    severity: 'info',
    title: `The collations of ${service} on ${nodeId} could not be checked`,
    detail: reason,
    remedy: `See p2p logs ${service}`,
  }
}

function versionsOf(stale: Check['stale']): string {
  const groups = Map.groupBy(
    stale,
    ({ name, recorded, other }) =>
      `the collation "${name}" had version ${recorded || 'none'} and then ${other || 'none'}`,
  )
  const texts = [...groups].map(([text, all]) => `${text} in ${listed(all.map(({ database }) => database))}`)
  return listed(texts, '; ')
}

function listed(names: readonly string[], separator = ', '): string {
  const more = names.length - NAMES_MAX
  return names.slice(0, NAMES_MAX).join(separator) + (more > 0 ? ` and ${more} more` : '')
}
