import type { Output } from '../../client/context.ts'

const PRINTED_CHARACTERS_MAX = 1_000_000
const TAIL_CHARACTERS_MAX = 4_000

/** Passes on the beginning of a step's output, and keeps its end for the verdict. */
export class StepOutput implements Output {
  tail = ''
  readonly #shown: Output
  #characters = 0

  constructor(shown: Output) {
    this.#shown = shown
  }

  write(chunk: string | Uint8Array): void {
    const text = typeof chunk === 'string' ? chunk : Buffer.from(chunk).toString()
    this.tail = (this.tail + text).slice(-TAIL_CHARACTERS_MAX)
    if (this.isCut) return

    this.#characters += text.length
    this.#shown.write(this.isCut ? '\n(The rest of this output is not shown.)\n' : text)
  }

  get isCut(): boolean {
    return this.#characters > PRINTED_CHARACTERS_MAX
  }
}
