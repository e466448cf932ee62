import { plural } from '../../../base/text/plural.ts'
import { quoteKey } from './object-client.ts'

/** Leaves room for a sentence around them in a note. */
const CHARACTERS_MAX = 2_000

/** Counts objects, and remembers as many of their keys as a message can hold. */
export class ObjectNames {
  count = 0
  readonly #shown: string[] = []
  #characters = 0

  add(key: string, reason?: string): void {
    this.count++
    if (this.#characters > CHARACTERS_MAX) return

    const text = reason === undefined ? quoteKey(key) : `${quoteKey(key)} (${reason})`
    this.#shown.push(text)
    this.#characters += text.length + 2
  }

  /** @param sentence receives a count such as `2 objects`. The keys follow it @returns nothing if there are no objects */
  notes(sentence: (objects: string) => string): string[] {
    if (this.count === 0) return []

    const hidden = this.count - this.#shown.length
    const rest = hidden > 0 ? `, and ${hidden} more` : ''
    return [`${sentence(plural(this.count, 'object'))}: ${this.#shown.join(', ')}${rest}`]
  }
}
