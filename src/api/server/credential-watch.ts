import { isDeepStrictEqual } from 'node:util'
import type { Principal } from '../../base/cluster/identity.ts'
import type { Clock, Timer } from '../../base/time.ts'
import type { Authenticator, Credentialed } from '../auth/authenticator.ts'

/** Maximum time that a stream stays open after its session is revoked. */
const CREDENTIAL_CHECK_MS = 4_000

/** A request, and the caller as whom it was admitted. */
type Admitted = Credentialed & { caller: Principal }

interface WatchedCredential {
  request: Admitted
  end: () => void
  outlivesToken: boolean
}

/**
 * Periodically rechecks the credential of each open stream, WebSocket and long poll, and ends it if the credential is no longer valid or its
 * rights have changed.
 */
export class CredentialWatch {
  readonly #needs: { clock: Clock; authenticator: Authenticator }
  readonly #followed = new Set<WatchedCredential>()
  #timer: Timer | undefined

  constructor(needs: { clock: Clock; authenticator: Authenticator }) {
    this.#needs = needs
  }

  /**
   * @param end called once when the credential is no longer valid
   * @param options.outlivesToken set for streams that cannot be resumed with a new token, such as command output. They stay open when the
   * token expires, but close if the user is removed or signs out.
   * @returns a function that stops watching
   */
  follow(request: Admitted, end: () => void, { outlivesToken = false } = {}): () => void {
    const followed = { request, end, outlivesToken }
    this.#followed.add(followed)
    this.#arm()
    return () => {
      this.#followed.delete(followed)
      if (this.#followed.size > 0) return
      this.#timer?.cancel()
      this.#timer = undefined
    }
  }

  #arm(): void {
    this.#timer ??= this.#needs.clock.after(CREDENTIAL_CHECK_MS, () => void this.#check())
  }

  async #isValid({ request, outlivesToken }: WatchedCredential): Promise<boolean> {
    try {
      const caller = await this.#needs.authenticator.authenticate(request, { ignoresExpiry: outlivesToken })
      // A service account keeps its token when its role changes.
      return isDeepStrictEqual(caller, request.caller)
    } catch {
      return false
    }
  }

  /** Never rejects. */
  async #check(): Promise<void> {
    this.#timer = undefined
    for (const followed of this.#followed) {
      if (await this.#isValid(followed)) continue
      if (this.#followed.delete(followed)) followed.end()
    }
    if (this.#followed.size > 0) this.#arm()
  }
}
