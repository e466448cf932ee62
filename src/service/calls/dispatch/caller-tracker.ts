import type { Principal } from '../../../base/cluster/identity.ts'

/** Callers by method. Under `service/method`, a service lists itself if it has published an event for that method. */
export type MethodCallers = Readonly<Record<string, readonly string[]>>

/** Stands for the caller of a task that a service has queued for itself. Unlike its own calls, such a task can outlive the version that queued it. */
export const OWN_TASK = 'task:own'

/** Maximum number of callers recorded per method. This is enough to show that the method is in use. */
const CALLERS_MAX = 32
const NAME_LENGTH_MAX = 128

/** Records who has called a service's methods since the records were last read. Uses bounded memory and adds little cost per call. */
export class CallerTracker {
  #methods = new Map<string, Set<string>>()
  #lastMethod: string | undefined
  #lastCaller: Principal | undefined

  note(method: string, caller: Principal): void {
    if (method === this.#lastMethod && caller === this.#lastCaller) return
    this.#lastMethod = method
    this.#lastCaller = caller
    const name = nameOf(caller)
    if (name !== undefined) this.noteName(method, name)
  }

  noteName(method: string, name: string): void {
    const noted = this.#methods.get(method)
    if (!noted) this.#methods.set(method, new Set([name]))
    else if (noted.size < CALLERS_MAX) noted.add(name)
  }

  take(): MethodCallers {
    const methods = this.#methods
    if (methods.size > 0) this.#methods = new Map()
    this.#lastMethod = undefined
    return Object.fromEntries([...methods].map(([method, names]) => [method, [...names]]))
  }
}

/**
 * Returns the caller's name, or undefined if the node itself made the call. Such calls (health checks, for example) do not show that a method
 * is in use.
 */
function nameOf(caller: Principal): string | undefined {
  switch (caller.kind) {
    case 'node':
      return caller.service
    case 'person':
      return `person:${caller.name}`.slice(0, NAME_LENGTH_MAX)
    case 'anonymous':
      return undefined
  }
}
