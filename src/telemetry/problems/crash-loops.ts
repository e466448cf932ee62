import type { FailureCause } from '../../base/services/failure-cause.ts'
import { cutText } from '../../base/text/cut-text.ts'
import type { Finding } from '../contract/problem.ts'
import type { ServiceExit } from '../timeline/log-events.ts'

const WINDOW_MS = 10 * 60_000
/** An alert is raised when a service exits this many times within the time window, even if the service is healthy in between. */
const EXITS_MIN = 5
/** A service has recovered once it has been healthy for this long, and for twice as long as it ever was between two of the exits. */
const RECOVERY_MS = 15_000
const SERVICES_MAX = 4_096
/** Maximum number of exit times retained per service. */
const TIMES_MAX = 100
/** Covers a trial, and the hour before it that shows whether crashes are new. */
export const CRASHES_KEPT_MS = 70 * 60_000
const REASON_CHARACTERS_MAX = 600
/** No change of a service causes these. */
const MACHINE_FAULTS: readonly FailureCause[] = ['lease', 'disk', 'bundle-missing']

export interface Crash extends NonNullable<ServiceExit['crash']>, Pick<ServiceExit, 'cause' | 'reason'> {
  timeMs: number
}

interface Exits {
  times: number[]
  last: Pick<ServiceExit, 'cause' | 'reason' | 'crash' | 'isClean'>
  /** When the service last exited or was last seen failing. */
  downMs: number
  /** The longest time that the service stayed up between two exits. */
  uptimeMsMax: number
}

/** Detects services that repeatedly exit and are restarted. */
export class CrashLoops {
  readonly #services = new Map<string, Exits>()
  readonly #crashes = new Map<string, Crash[]>()

  add(service: string, timeMs: number, last: Exits['last']): void {
    this.addCrash(service, timeMs, last)

    let known = this.#services.get(service)
    if (!known) {
      if (this.#services.size >= SERVICES_MAX) return
      this.#services.set(service, (known = { times: [], last, downMs: timeMs, uptimeMsMax: 0 }))
    }
    known.times = [...known.times, timeMs].slice(-TIMES_MAX)
    known.last = last
    known.uptimeMsMax = Math.max(known.uptimeMsMax, timeMs - known.downMs)
    known.downMs = Math.max(known.downMs, timeMs)
  }

  /** Remembers an exit for {@link crashesOf}, without counting it towards a crash loop. */
  addCrash(service: string, timeMs: number, { crash, cause, reason }: Exits['last']): void {
    const isFull = this.#crashes.size >= SERVICES_MAX && !this.#crashes.has(service)
    if (!crash || isFull || MACHINE_FAULTS.includes(cause)) return

    const added = { ...crash, timeMs, cause, reason: reason && cutText(reason, REASON_CHARACTERS_MAX) }
    const crashes = [...this.crashesOf(service), added].sort((a, b) => a.timeMs - b.timeMs)
    this.#crashes.set(service, crashes.slice(-TIMES_MAX))
  }

  /** Returns the exits in which the program itself has failed, oldest first. */
  crashesOf(service: string): readonly Crash[] {
    return this.#crashes.get(service) ?? []
  }

  /** @param isFailing whether a service currently has missing or unhealthy instances */
  findings(nowMs: number, isFailing: (service: string) => boolean): Finding[] {
    for (const [service, crashes] of this.#crashes) {
      while (crashes[0] && nowMs - crashes[0].timeMs > CRASHES_KEPT_MS) crashes.shift()
      if (crashes.length === 0) this.#crashes.delete(service)
    }

    const found: Finding[] = []
    for (const [service, known] of this.#services) {
      known.times = known.times.filter((timeMs) => nowMs - timeMs < WINDOW_MS)
      if (known.times.length === 0) this.#services.delete(service)
      if (isFailing(service)) known.downMs = nowMs
      const uptimeMs = nowMs - known.downMs
      const hasRecovered = uptimeMs >= RECOVERY_MS && uptimeMs > 2 * known.uptimeMsMax
      if (known.times.length < EXITS_MIN || hasRecovered) continue

      const brief = known.last.isClean ? 'keeps exiting right after it starts' : 'is in a crash loop'
      found.push({
        id: `service/${service}/ends`,
        cause: known.last.cause,
        causedBy: [`service/${service}`],
        severity: 'error',
        title: `Service ${service} ${brief}`,
        brief,
        detail: `It exited at least ${EXITS_MIN} times in 10 minutes.`,
        reason: `Last reason: ${known.last.reason ?? 'unknown'}`,
        service,
      })
    }
    return found
  }
}
