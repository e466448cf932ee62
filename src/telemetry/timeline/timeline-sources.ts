import type { AuditFeed } from '../../base/logging/audit.ts'
import type { Component } from '../../base/component.ts'
import type { UpgradeStatus } from '../../deploy/contract/deployment.ts'
import type { TrustEvent } from '../../pki/contract/enrolment.ts'
import { messageOf } from '../../base/errors.ts'
import { LOG_LEVELS, type Logger } from '../../base/logging/log.ts'
import type { LogLine, LogReader } from '../contract/log-line.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Member, Membership } from '../../base/cluster/member.ts'
import { type Clock, delay, type Timer } from '../../base/time.ts'
import { followLog } from '../logs/follow-log.ts'
import { recordAuditEvent, RepeatFilter } from './audit-events.ts'
import { recordTrustEvent } from './trust-events.ts'
import { type DeploymentSource, recordDeploymentEvent } from './deployment-events.ts'
import type { EventRecorder } from './event-store.ts'
import { ErrorCounter, recordServiceExit } from './log-events.ts'
import { recordHealthEvent, recordMemberEvent } from './member-events.ts'
import { recordUpgradeEvent } from './upgrade-events.ts'

export interface TimelineSourcesNeeds {
  clock: Clock
  log: Logger
  recorder: EventRecorder
  membership: Membership
  trustEvents(signal: AbortSignal): AsyncIterable<TrustEvent>
  upgrades(signal: AbortSignal): AsyncIterable<UpgradeStatus>
  logs: LogReader
  audit: AuditFeed
  deployments: DeploymentSource
}

/**
 * How long to wait before recording a service's health. The delay avoids a redundant event when a service restarts: the service is only
 * briefly unhealthy, and its node already reports the exit.
 */
const HEALTH_SETTLES_MS = 5_000
/** Delay before resubscribing to a store that failed. */
const FOLLOW_RETRY_MS = 10_000
const ERROR_RANK = LOG_LEVELS.indexOf('ERROR')

/** Subscribes to every source of timeline events on a coordinator. All sources push their changes; none is polled. */
export class TimelineSources implements Component {
  readonly name = 'timeline-sources'
  readonly #needs: TimelineSourcesNeeds
  readonly #log: Logger
  readonly #errors: ErrorCounter
  readonly #repeats = new RepeatFilter()
  readonly #stopped = new AbortController()
  readonly #unsubscribe: (() => void)[] = []
  /** Members whose health will be recorded once it has settled. */
  readonly #settling = new Map<NodeId, Timer>()
  #following: Promise<void>[] = []

  constructor(needs: TimelineSourcesNeeds) {
    this.#needs = needs
    this.#log = needs.log.child('Timeline')
    this.#errors = new ErrorCounter(needs.clock, needs.recorder)
  }

  async start(_signal: AbortSignal): Promise<void> {
    const { clock, recorder, membership, audit, deployments, logs } = this.#needs
    const recordDeployments = (services?: readonly string[]): void => {
      for (const deployed of deployments.list(services)) recordDeploymentEvent(recorder, deployed, clock.wallMs())
    }
    this.#unsubscribe.push(
      membership.onChange(({ member }) => this.#recordMember(member)),
      audit.onRecord((record) => {
        if (!this.#repeats.isRepeated(record)) recordAuditEvent(recorder, record)
      }),
      deployments.onChange(recordDeployments),
    )
    for (const member of membership.members()) this.#recordMember(member)
    recordDeployments()
    this.#following = [
      this.#follow((signal) => this.#needs.trustEvents(signal), recordTrustEvent),
      this.#follow((signal) => this.#needs.upgrades(signal), recordUpgradeEvent),
      followLog(
        { clock, log: this.#log, logs },
        { level: 'WARNING' },
        {
          signal: this.#stopped.signal,
          onLine: (line) => this.#recordLine(line),
        },
      ),
    ]
  }

  async stop(): Promise<void> {
    for (const unsubscribe of this.#unsubscribe.splice(0)) unsubscribe()
    for (const timer of this.#settling.values()) timer.cancel()
    this.#stopped.abort()
    await Promise.all(this.#following)
    this.#errors.stop()
  }

  #recordMember(member: Member): void {
    const { clock, recorder, membership } = this.#needs
    const { nodeId } = member.record
    recordMemberEvent(recorder, member, clock.wallMs())
    if (this.#settling.has(nodeId)) return
    const timer = clock.after(HEALTH_SETTLES_MS, () => {
      this.#settling.delete(nodeId)
      const now = membership.get(nodeId)
      if (now) recordHealthEvent(recorder, now, clock.wallMs())
    })
    this.#settling.set(nodeId, timer)
  }

  /** Catches errors, so that one bad event does not affect later events. */
  #tryRecord(what: string, report: () => void): void {
    try {
      report()
    } catch (error) {
      this.#log.warning(`Failed to record a ${what} on the timeline`, { error })
    }
  }

  /** Records changes until stopped, resubscribing if the store fails. Never rejects. */
  async #follow<Event>(
    watch: (signal: AbortSignal) => AsyncIterable<Event>,
    report: (recorder: EventRecorder, event: Event, nowMs: number) => void,
  ): Promise<void> {
    const { recorder, clock } = this.#needs
    const { signal } = this.#stopped
    while (!signal.aborted) {
      try {
        for await (const event of watch(signal)) {
          this.#tryRecord('change', () => report(recorder, event, clock.wallMs()))
        }
        return
      } catch (error) {
        if (signal.aborted) return
        this.#log.error('Timeline missed some changes', { reason: messageOf(error) })
        await delay(clock, FOLLOW_RETRY_MS, signal).catch(() => {})
      }
    }
  }

  #recordLine(line: LogLine): void {
    this.#tryRecord('line', () => {
      if (recordServiceExit(this.#needs.recorder, line)) return
      if (LOG_LEVELS.indexOf(line.level) >= ERROR_RANK) this.#errors.add(line)
    })
  }
}
