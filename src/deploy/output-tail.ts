import type { Readable } from 'node:stream'
import { StringDecoder } from 'node:string_decoder'
import { stripVTControlCharacters } from 'node:util'
import type { SecretMask } from '../base/secrets/secret-mask.ts'
import type { Clock, Timer } from '../base/time.ts'

/** Minimum interval between reports of new output. */
const OUTPUT_MS = 250
/** Maximum length of an unfinished line. It exceeds the length that is shown, because secrets are masked before a line is truncated. */
const PARTIAL_CHARACTERS_MAX = 64 * 1_024

interface OutputLimits {
  linesMax: number
  charactersMax: number
}

/** The last lines of a command's output, as plain text. */
export class OutputTail {
  readonly lines: string[] = []
  total = 0
  readonly #clock: Clock
  readonly #limits: OutputLimits
  readonly #onChange: () => void
  #timer: Timer | undefined

  constructor(clock: Clock, limits: OutputLimits, onChange: () => void) {
    this.#clock = clock
    this.#limits = limits
    this.#onChange = onChange
  }

  follow(stream: Readable, mask: SecretMask): void {
    const decoder = new StringDecoder()
    const clean = (line: string): string => cleanLine(line, mask)
    let partial = ''
    stream.on('data', (chunk: Buffer) => {
      const lines = (partial + decoder.write(chunk)).split(/\r?\n/)
      partial = (lines.pop() ?? '').slice(0, PARTIAL_CHARACTERS_MAX)
      this.add(lines, clean)
    })
    stream.once('end', () => this.add(partial === '' ? [] : [partial], clean))
  }

  stop(): void {
    this.#timer?.cancel()
  }

  add(lines: readonly string[], clean = (line: string): string => line): void {
    const { linesMax, charactersMax } = this.#limits
    this.total += lines.length
    this.lines.push(...lines.slice(-linesMax).map((line) => clean(line).slice(0, charactersMax)))
    this.lines.splice(0, this.lines.length - linesMax)
    this.#timer ??= this.#clock.after(OUTPUT_MS, () => {
      this.#timer = undefined
      this.#onChange()
    })
  }
}

/** Removes control characters and secrets. Masking comes last, because removing a colour code may join the halves of a secret. */
export function cleanLine(line: string, mask: SecretMask): string {
  return mask.text(stripVTControlCharacters(line).replaceAll(/(?!\t)\p{Cc}/gu, ' '))
}
