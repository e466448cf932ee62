import type { Readable } from 'node:stream'
import { SecretMask } from '../../../base/secrets/secret-mask.ts'
import type { Clock } from '../../../base/time.ts'
import { cleanLine, OutputTail } from '../../../deploy/output-tail.ts'
import { forPush } from '../../contract/push-text.ts'
import type { PushLog } from '../../contract/repository.ts'

/** At four bytes per character, a log still fits into one value of the store. */
const LIMITS = { linesMax: 300, charactersMax: 500 } as const

/** The log of one attempt to deploy a push: first the output of its sandboxes, and then the leader's. */
export class AttemptLog {
  readonly #tail: OutputTail
  #secrets: readonly string[] = []
  #mask = new SecretMask([])

  constructor(clock: Clock) {
    this.#tail = new OutputTail(clock, LIMITS, () => {})
  }

  /** Adds values that are masked from now on. */
  hide(secrets: string[]): void {
    this.#secrets = [...new Set([...this.#secrets, ...secrets])]
    this.#mask = new SecretMask([...this.#secrets])
  }

  /** Removes secrets and control characters from text that is stored outside the log. */
  clean(text: string): string {
    return cleanLine(text, this.#mask)
  }

  follow(stream: Readable): void {
    this.#tail.follow(stream, this.#mask)
  }

  /** Adds whole lines. The last newline is optional. */
  write(text: string): void {
    if (text === '') return
    this.#tail.add(text.replace(/\n$/, '').split('\n'), (line) => forPush(this.clean(line)))
  }

  read(): PushLog['log'] {
    return { lines: [...this.#tail.lines], total: this.#tail.total }
  }

  linesAfter(count: number): string[] {
    const { lines, total } = this.#tail
    return total > count ? lines.slice(count - total) : []
  }

  close(): void {
    this.#tail.stop()
  }
}
