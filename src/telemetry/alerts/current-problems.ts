import { type ControlStore, getJson, jsonValue, type Operation } from '../../base/control-store.ts'
import type { NodeId } from '../../base/identity.ts'
import type { Membership } from '../../base/member.ts'
import type { Clock } from '../../base/time.ts'
import type { AttentionItem } from '../contract/dashboard-schemas.ts'
import type { LogLine } from '../contract/log-line.ts'
import { type DeployedService, moveInProgress } from '../timeline/deployment-events.ts'
import { serviceExitOf } from '../timeline/log-events.ts'
import { AbsentNodes } from './absent-nodes.ts'
import type { Condition } from './alert.ts'
import { CrashLoops } from './crash-loops.ts'
import { ErrorSpikes } from './error-spikes.ts'
import { neverStarted } from './never-started.ts'
import { skippedRuns } from './skipped-runs.ts'
import { misplacedData } from './misplaced-data.ts'
import { splitData } from './split-data.ts'

export interface CurrentProblemsNeeds {
  clock: Clock
  store: ControlStore
  membership: Pick<Membership, 'members'>
  deployments: {
    list(): readonly DeployedService[]
    /** Returns the drained nodes, on which no services may be placed. */
    drains(): ReadonlyMap<NodeId, unknown>
  }
  /** Whether the node was revoked or removed, so that its absence is expected. */
  isRevoked: (nodeId: NodeId) => boolean
  /** Returns the problems that the dashboard lists as needing attention. */
  attention: () => readonly AttentionItem[]
}

const NODES = 'alerts/nodes'
/** Log lines that are already this old when they arrive are not counted. */
const LATE_MS = 300_000

/** Collects the cluster's current problems from all sources. */
export class CurrentProblems {
  readonly #needs: CurrentProblemsNeeds
  readonly #errors = new ErrorSpikes()
  readonly #crashLoops = new CrashLoops()
  #absent = new AbsentNodes({})

  constructor(needs: CurrentProblemsNeeds) {
    this.#needs = needs
  }

  async load(): Promise<void> {
    this.#absent = new AbsentNodes((await getJson<Record<NodeId, number>>(this.#needs.store, NODES)) ?? {})
  }

  /** Returns a store operation that saves the state needed after a restart. */
  toStore(): Operation {
    return { type: 'put', key: NODES, value: jsonValue(this.#absent.toStore()) }
  }

  /** Counts a cluster log line of level `WARNING` or above. */
  count(line: LogLine): void {
    const { nodeId, timeMs, level } = line
    // A node that was offline may deliver log lines that are days old. Those lines must not count as a current spike in errors.
    if (this.#needs.clock.wallMs() - timeMs >= LATE_MS) return
    const end = serviceExitOf(line)
    if (end?.hasEnded) this.#crashLoops.add(end.service, timeMs, end.reason)
    else if (level === 'ERROR' || level === 'CRITICAL') this.#errors.add(nodeId, timeMs)
  }

  /**
   * Evaluates all sources of problems.
   * @returns the current problems, the IDs of problems that are known to be gone, and whether the persistent state has changed since the last
   * call
   */
  evaluate(nowMs: number): { conditions: Condition[]; disproved: ReadonlySet<string>; isChanged: boolean } {
    const { attention, membership, deployments, isRevoked } = this.#needs
    const drained = new Set(deployments.drains().keys())
    const isChanged = this.#absent.update(membership.members(), { drained, isRevoked }, nowMs)
    const deployed = deployments.list()
    const items = attention()
    const conditions = [
      ...items.flatMap(conditionOf).map((condition) => withReason(condition, deployed)),
      ...this.#errors.conditions(nowMs),
      ...this.#crashLoops.conditions(nowMs, (service) => items.some(({ id }) => id === `service/${service}`)),
      ...this.#absent.conditions(nowMs),
      ...neverStarted(deployed),
      ...skippedRuns(deployed, nowMs),
      ...misplacedData(deployed),
      ...splitData(deployed),
    ]
    const alive = membership.members().filter(({ status }) => status === 'alive')
    return { conditions, disproved: new Set(alive.map(({ record }) => `node/${record.nodeId}`)), isChanged }
  }
}

/**
 * Adds the orchestrator's explanation to an alert about missing instances. Alerts about failing instances are left unchanged, because they
 * already name a node and a reason.
 */
function withReason(condition: Condition, deployed: readonly DeployedService[]): Condition {
  const { id, nodeId, service = '' } = condition
  if (id !== `service/${service}` || nodeId !== undefined) return condition
  const status = deployed.find(({ deployment }) => deployment.service === service)
  const move = status && moveInProgress(service, status)
  const detail = move?.text ?? status?.problems?.[0]
  return detail === undefined
    ? condition
    : { ...condition, detail, remedy: move?.remedy ?? `Find the cause: p2p why ${service}` }
}

/**
 * Converts an attention item into problems to alert on. A suspect node raises no alert, because it either recovers or is declared dead within
 * seconds.
 */
function conditionOf(item: AttentionItem): Condition[] {
  const { id, severity, title, brief, detail, node_id: nodeId, service, host, remedy } = item
  if (severity === 'info' || (id.startsWith('node/') && severity !== 'error')) return []
  return [{ id, severity, title, brief, detail, nodeId, service, host, remedy }]
}
