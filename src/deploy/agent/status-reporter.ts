import { leaderOf, leadershipOf } from '../../base/cluster/leader.ts'
import { untilAborted } from '../../base/time.ts'
import { Delivery } from '../delivery.ts'
import type { PlanReport } from '../model.ts'
import type { AgentClient, AgentClientNeeds } from './agent-client.ts'

export interface StatusReporterNeeds extends Pick<AgentClientNeeds, 'clock' | 'random' | 'log' | 'membership'> {
  client: AgentClient
  report(): PlanReport
}

/** Sends this node's report to the leader whenever either of them has changed, retrying until the leader accepts it. */
export class StatusReporter {
  readonly #needs: StatusReporterNeeds
  readonly #delivery: Delivery
  /** The last report and the leadership that accepted it, as JSON. */
  #reported: string | undefined
  /** The leadership at the last membership change. When it changes, the node sends its report again. */
  #leadership: string | undefined
  /** Aborts the report in flight. */
  #sending: AbortController | undefined

  constructor(needs: StatusReporterNeeds) {
    this.#needs = needs
    this.#delivery = new Delivery({
      clock: needs.clock,
      random: needs.random,
      deliver: (signal) => this.#send(signal),
      onFailure: (reason) => needs.log.warning('Failed to send status report to the coordinator', { reason }),
    })
  }

  request(): void {
    this.#delivery.request()
  }

  stop(): Promise<void> {
    return this.#delivery.stop()
  }

  /** Call this after a membership change. @returns whether the leadership has changed */
  updateLeadership(): boolean {
    const leadership = this.#liveLeadership()
    if (leadership === this.#leadership) return false
    this.#leadership = leadership
    this.#reported = undefined
    // A call to a dead leader takes seconds to fail, and its successor starts no failover without this node's report.
    this.#sending?.abort()
    return true
  }

  async #send(signal: AbortSignal): Promise<void> {
    // When a leader is available again, the membership event triggers a new report.
    const leadership = this.#liveLeadership()
    if (leadership === undefined) return
    const { startedAtMs } = this.#needs.membership.self().record
    const report = this.#needs.report()
    // Not every change shows in the report, and each report costs the leader a reconciliation pass.
    const text = JSON.stringify([leadership, report])
    if (text === this.#reported) return
    this.#reported = undefined

    const sending = new AbortController()
    const abort = (): void => sending.abort(signal.reason)
    this.#sending = sending
    signal.addEventListener('abort', abort)
    try {
      const params = { report, started_at_ms: startedAtMs }
      await untilAborted(this.#needs.client.callLeader('orchestrator/report', params, sending.signal), sending.signal)
      this.#reported = text
    } catch (error) {
      if (!sending.signal.aborted) throw error
    } finally {
      signal.removeEventListener('abort', abort)
      this.#sending = undefined
    }
  }

  /** A suspect leader counts. If it is merely overloaded, a new report from every node would make that worse. */
  #liveLeadership(): string | undefined {
    const leader = leaderOf(this.#needs.membership)
    return leader && leadershipOf(leader.record)
  }
}
