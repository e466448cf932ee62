import { untilAborted } from '../../base/time.ts'

/** Why the cluster does not accept a node that has a certificate. */
export interface NodeRefusal {
  reason: string
  /** Fingerprint of the key that is awaiting approval. */
  fingerprint?: string
}

/** Tracks whether the cluster accepts a node's certificate. */
export class Acceptance {
  #refusal: NodeRefusal | undefined
  #end: PromiseWithResolvers<void> | undefined

  get refusal(): NodeRefusal | undefined {
    return this.#refusal
  }

  /** Records a rejection, or updates the current one. */
  refuse(refusal: Partial<NodeRefusal> & Pick<NodeRefusal, 'reason'>): void {
    this.#refusal = refusal
    if (this.#end) return
    this.#end = Promise.withResolvers()
    // Usually nothing awaits this promise, so avoid an unhandled rejection.
    this.#end.promise.catch(() => {})
  }

  /** Called when the node has a new certificate. */
  accept(): void {
    this.#refusal = undefined
    this.#end?.resolve()
    this.#end = undefined
  }

  /** Called when the node stops retrying. */
  giveUp(error: unknown): void {
    this.#end?.reject(error)
  }

  /** Resolves once the node is accepted. @throws the error passed to `giveUp`, or the signal's reason */
  async wait(signal: AbortSignal): Promise<void> {
    if (this.#end) await untilAborted(this.#end.promise, signal)
  }
}
