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

interface Exits {
  times: number[]
  last: Pick<ServiceExit, 'cause' | 'reason'>
  /** When the service last exited or was last seen failing. */
  downMs: number
  /** The longest time that the service stayed up between two exits. */
  uptimeMsMax: number
}

/** Detects services that repeatedly exit and are restarted. */
export class CrashLoops {
  readonly #services = new Map<string, Exits>()

  add(service: string, timeMs: number, last: Exits['last']): void {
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

  /** @param isFailing whether a service currently has missing or unhealthy instances */
  findings(nowMs: number, isFailing: (service: string) => boolean): Finding[] {
    const found: Finding[] = []
    for (const [service, known] of this.#services) {
      known.times = known.times.filter((timeMs) => nowMs - timeMs < WINDOW_MS)
      if (known.times.length === 0) this.#services.delete(service)
      if (isFailing(service)) known.downMs = nowMs
      const uptimeMs = nowMs - known.downMs
      const hasRecovered = uptimeMs >= RECOVERY_MS && uptimeMs > 2 * known.uptimeMsMax
      if (known.times.length < EXITS_MIN || hasRecovered) continue
      found.push({
        id: `service/${service}/ends`,
        cause: known.last.cause,
        causedBy: [`service/${service}`],
        severity: 'error',
        title: `Service ${service} is in a crash loop`,
        brief: 'is in a crash loop',
        detail: `It exited at least ${EXITS_MIN} times in 10 minutes. Last reason: ${known.last.reason ?? 'unknown'}.`,
        service,
      })
    }
    return found
  }
}
