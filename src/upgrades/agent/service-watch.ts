import { type ControlStore, getJson, jsonValue, put } from '../../base/store/control-store.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { type HealthyCounts, healthyCounts, type NodeServices, recoveryOf } from './service-recovery.ts'

/** Services have recovered once they have been as healthy as before for this long. */
const HEALTHY_MS = 5_000
const CHECK_MS = 250
/** Interval between reports while nothing changes. Each report restarts the coordinator's deadline. */
const REPORT_MS = 60_000
/** The release pointer cannot hold this record, because the installed release, which may be of any age, refuses a pointer with unknown fields. */
const WATCH_KEY = 'node/upgrade-watch'

export interface ServiceWatchNeeds {
  clock: Clock
  log: Logger
  /** This node's own vault. */
  store: ControlStore
  services: () => NodeServices
  onChange: () => void
  onFailure: (reason: string) => void
}

interface WatchRecord {
  upgrade: string
  /** Absent if the previous process failed to store it. */
  before?: HealthyCounts
  hasRecovered?: true
}

/**
 * Watches a node's services after an upgrade, also across restarts. This is separate from confirming the release, because the launcher allows
 * only two minutes for that.
 */
export class ServiceWatch {
  readonly #needs: ServiceWatchNeeds
  #record: WatchRecord | undefined
  #timer: Timer | undefined
  #writing: Promise<unknown> = Promise.resolve()
  /** Describes the service that has not recovered yet. */
  reason: string | undefined

  constructor(needs: ServiceWatchNeeds) {
    this.#needs = needs
  }

  /** @param unconfirmed the upgrade whose release is being watched, if any */
  async load(unconfirmed: string | undefined): Promise<void> {
    this.#record = await getJson<WatchRecord>(this.#needs.store, WATCH_KEY)
    if (unconfirmed !== undefined && this.#record?.upgrade !== unconfirmed) await this.#save({ upgrade: unconfirmed })
  }

  /** Records the services' health before the node restarts. */
  prepare(upgrade: string): Promise<unknown> {
    const { clock, services } = this.#needs
    return this.#save({ upgrade, before: healthyCounts(services(), clock.wallMs()) })
  }

  isPending(upgrade: string): boolean {
    return this.#record?.upgrade === upgrade && !this.#record.hasRecovered
  }

  /** Checks the services until they have recovered or failed. Idempotent. */
  begin(): void {
    const { clock, services, onChange, onFailure } = this.#needs
    const record = this.#record
    if (!record || this.#timer) return
    const beganMs = clock.nowMs()
    let laggingMs = beganMs
    let reportedMs = beganMs
    const check = (): void => {
      const nowMs = clock.nowMs()
      const recovery = recoveryOf(services(), record.before, nowMs - beganMs)
      if (recovery.kind === 'failed') return onFailure(recovery.reason)
      const reason = recovery.kind === 'waiting' ? recovery.reason : undefined
      if (reason !== undefined) laggingMs = nowMs
      const hasRecovered = nowMs - laggingMs >= HEALTHY_MS
      if (hasRecovered) void this.#save({ upgrade: record.upgrade, hasRecovered })
      else this.#timer = clock.after(CHECK_MS, check)
      if (!hasRecovered && reason === this.reason && nowMs - reportedMs < REPORT_MS) return
      this.reason = reason
      reportedMs = nowMs
      onChange()
    }
    this.#timer = clock.after(CHECK_MS, check)
  }

  /** Gives up on services that have failed, so that they do not block the next upgrade. */
  end(): void {
    if (this.#record) void this.#save({ upgrade: this.#record.upgrade, hasRecovered: true })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    await this.#writing
  }

  /** Never rejects. Without the record, the next release requires every service to be healthy. */
  #save(record: WatchRecord): Promise<unknown> {
    const { store, log } = this.#needs
    this.#record = record
    this.#writing = put(store, WATCH_KEY, jsonValue(record)).catch((error: unknown) =>
      log.warning('Failed to store the health of services for an upgrade', { reason: messageOf(error) }),
    )
    return this.#writing
  }
}
