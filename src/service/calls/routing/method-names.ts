import { serviceOf } from '../scopes/service-scopes.ts'

const NAMES_MAX = 4_096
const NAME_CHARACTERS_MAX = 256

interface SplitName {
  method: string
  service: string
}

/** Gives all spans of a method the same two strings. Spans outlive their calls, so the garbage collector would copy the strings of each. */
export class MethodNames {
  readonly #names = new Map<string, SplitName>()

  of(method: string): SplitName {
    const known = this.#names.get(method)
    if (known) return known

    const name = { method, service: serviceOf(method) }
    if (this.#names.size >= NAMES_MAX) this.#names.clear()
    if (method.length <= NAME_CHARACTERS_MAX) this.#names.set(method, name)
    return name
  }
}
