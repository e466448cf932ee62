import { cutText } from '../../base/text/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { EngineOutage } from '../../base/cluster/member.ts'
import type { Clock } from '../../base/time.ts'

const CHECK_MS = 5_000
/** The reason is published in the node's gossip record. */
const REASON_CHARACTERS_MAX = 512

export interface EngineHealthNeeds {
  clock: Clock
  log: Logger
  /** @throws if the engine refuses, or does not respond in time */
  ping(): Promise<void>
  haveContainersExited(): Promise<boolean>
}

/** Checks whether the container engine responds. */
export class EngineHealth {
  readonly #needs: EngineHealthNeeds
  #listener: ((outage: EngineOutage | undefined) => void) | undefined
  #started = 0
  #finished = 0
  #isDown = false

  constructor(needs: EngineHealthNeeds) {
    this.#needs = needs
  }

  /** Checks regularly, and passes the result of every check to the one listener. @returns a function that stops this */
  watch(listener: (outage: EngineOutage | undefined) => void): () => void {
    this.#listener = listener
    const timer = this.#needs.clock.every(CHECK_MS, () => void this.check(), { coalesce: true })
    void this.check()
    return () => {
      timer.cancel()
      this.#listener = undefined
    }
  }

  /** Returns why the engine does not respond, with the fix, or undefined if it does. Never rejects. */
  async check(): Promise<string | undefined> {
    const number = ++this.#started
    const reason = await this.#needs.ping().then(() => undefined, messageOf)
    const haveExited = reason !== undefined && (await this.#needs.haveContainersExited())
    // A check that has timed out says nothing about an engine that has responded to a later one.
    if (number < this.#finished) return reason
    this.#finished = number
    if (reason === undefined) {
      if (this.#isDown) this.#needs.log.info('Container engine is available again')
      this.#listener?.(undefined)
    } else {
      if (!this.#isDown) this.#needs.log.warning('Container engine is unavailable', { reason })
      this.#listener?.({
        reason: cutText(reason, REASON_CHARACTERS_MAX),
        ...(haveExited && { haveContainersExited: true }),
      })
    }
    this.#isDown = reason !== undefined
    return reason
  }
}
