import { HOUR_MS } from '../../base/time.ts'
import type { MethodCallers } from '../../runtime/index.ts'

/** Calls are tracked by the hour. A report lists the callers seen in the current and the previous hour. */
/** Maximum number of callers reported per method. `REMEMBERED_MAX` limits the total number tracked. */
const CALLERS_MAX = 32
const REMEMBERED_MAX = 16_384

/** Recent callers of this node's services. Every report contains the full set, so a lost report is harmless. */
export class RecentCallers {
  /** The hour in which each caller last made a call, counted from node startup. Keys have the form `service/method caller`. */
  readonly #hours = new Map<string, number>()

  /** Records new callers. @returns whether there is anything new to report */
  note(nowMs: number, taken: ReadonlyMap<string, MethodCallers>): boolean {
    const hour = Math.floor(nowMs / HOUR_MS)
    let isNew = false
    for (const [key, last] of this.#hours) if (last < hour - 1) this.#hours.delete(key)
    for (const [service, methods] of taken) {
      for (const [method, callers] of Object.entries(methods)) {
        for (const caller of callers) {
          const key = `${service}/${method} ${caller}`
          if (this.#hours.get(key) === hour || this.#hours.size >= REMEMBERED_MAX) continue
          this.#hours.set(key, hour)
          isNew = true
        }
      }
    }
    return isNew
  }

  of(service: string): MethodCallers | undefined {
    const methods = new Map<string, string[]>()
    const prefix = `${service}/`
    for (const key of this.#hours.keys()) {
      if (!key.startsWith(prefix)) continue
      const space = key.indexOf(' ')
      const method = key.slice(prefix.length, space)
      const callers = methods.get(method) ?? []
      if (callers.length < CALLERS_MAX) callers.push(key.slice(space + 1))
      methods.set(method, callers)
    }
    return methods.size > 0 ? Object.fromEntries(methods) : undefined
  }
}
