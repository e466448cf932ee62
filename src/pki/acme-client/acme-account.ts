import { createPublicKey, type KeyObject } from 'node:crypto'
import { utf8 } from '../../base/binary/bytes.ts'
import { codeOf, PkiError } from '../../base/errors.ts'
import type { Clock } from '../../base/time.ts'
import { acmeRequest, type AcmeResponse, detailsOf, refusalError, requireSuccess } from './acme-request.ts'

const ALGORITHM = 'ES256'
const BAD_NONCES_MAX = 20

export interface AcmeAccountOptions {
  /** URL of the authority's directory. */
  directory: string
  /** PEM root certificates to trust instead of the default ones. */
  ca?: string | undefined
  /** Contact address of the account. */
  email?: string | undefined
  /** External account binding (RFC 8555 section 7.3.4). */
  binding?: { keyId: string; key: string } | undefined
  /** Called when the authority has deactivated the account. The caller can then make sure that the account key is not reused after a restart. */
  onDeactivated?: () => Promise<void>
}

interface Directory {
  newNonce: string
  newAccount: string
  newOrder: string
  renewalInfo?: string
}

/** An account at an ACME server: registers it, and signs requests with its key. */
export class AcmeAccount {
  readonly #clock: Clock
  readonly #options: AcmeAccountOptions
  readonly #key: KeyObject
  #directory: Directory | undefined
  #url: string | undefined
  #nonce: string | undefined
  #wasCreated = false

  constructor(clock: Clock, options: AcmeAccountOptions, key: KeyObject) {
    this.#clock = clock
    this.#options = options
    this.#key = key
  }

  /** Fetches the directory. Call it before each series of requests: its URLs may change, and nonces expire. */
  async connect(signal: AbortSignal): Promise<Directory> {
    const url = this.#options.directory
    const response = await this.#request({ method: 'GET', url }, signal)
    const { status, body } = response
    if (status !== 404) requireSuccess(response)
    if (![body.newNonce, body.newAccount, body.newOrder].every((value) => typeof value === 'string')) {
      // This error is retryable, because the response may be a proxy's temporary maintenance page.
      throw new PkiError('P2P_PKI_BUSY', `${url} is not an ACME directory (HTTP ${status}). Check acme.directory`)
    }
    this.#nonce = undefined
    this.#directory = body as unknown as Directory
    return this.#directory
  }

  /** Finds or creates the account. Does nothing if its URL is already cached. */
  async register(signal: AbortSignal): Promise<void> {
    if (this.#url !== undefined) return
    const { email, binding } = this.#options
    const { newAccount } = this.#directory as Directory
    const { FlattenedSign } = await import('jose')
    const contact = email === undefined ? undefined : [`mailto:${email}`]
    const externalAccountBinding =
      binding &&
      (await new FlattenedSign(utf8(JSON.stringify(this.#jwk())))
        .setProtectedHeader({ alg: 'HS256', kid: binding.keyId, url: newAccount })
        .sign(Buffer.from(binding.key, 'base64url')))
    const payload = { termsOfServiceAgreed: true, contact, externalAccountBinding }
    const { status, body, location } = await this.#postNewAccount(payload, signal)
    this.#url = location
    this.#wasCreated ||= status === 201
    // An existing account keeps its old contact address unless it is explicitly updated. CAs that do not store contacts omit the field.
    if (location && contact && Array.isArray(body.contact) && !body.contact.includes(contact[0])) {
      await this.post(location, { contact }, signal).catch((error: unknown) => {
        // Ignore the failure: a CA that does not support account updates still issues certificates.
        if (codeOf(error) === 'P2P_PKI_REJECTED' && detailsOf(error).type !== 'invalidContact') return
        this.reset()
        throw error
      })
    }
  }

  /** Clears the cached account URL, so that {@link register} contacts the CA again. */
  reset(): void {
    this.#url = undefined
  }

  /** Whether the CA already had an account for this key before this process started. The check does not create an account. */
  async existedBefore(signal: AbortSignal): Promise<boolean> {
    if (this.#wasCreated) return false
    try {
      await this.#postNewAccount({ onlyReturnExisting: true }, signal)
      return true
    } catch (error) {
      if (codeOf(error) === 'P2P_PKI_REJECTED') return false
      throw error
    }
  }

  async get(url: string, signal: AbortSignal): Promise<AcmeResponse> {
    return requireSuccess(await this.#request({ method: 'GET', url }, signal))
  }

  /** Sends a signed request. @param payload the JSON payload, or undefined for a POST-as-GET request */
  post(url: string, payload: object | undefined, signal: AbortSignal): Promise<AcmeResponse> {
    return this.#postSigned(url, { kid: this.#url }, payload, signal)
  }

  async #postNewAccount(payload: object, signal: AbortSignal): Promise<AcmeResponse> {
    const { newAccount } = this.#directory as Directory
    try {
      const response = await this.#postSigned(newAccount, { jwk: this.#jwk() }, payload, signal)
      if (!['deactivated', 'revoked'].includes(response.body.status as string)) return response
    } catch (error) {
      // Check the message too, because an `unauthorized` error may also mean that the external account binding is wrong.
      const isAboutAccount = /account.*\b(deactivated|revoked)|deactivated account/i.test((error as Error).message)
      if (detailsOf(error).type !== 'unauthorized' || !isAboutAccount) throw error
    }
    await this.#options.onDeactivated?.()
    throw refusalError('the account is deactivated. Restart the coordinator to create a new one')
  }

  async #postSigned(
    url: string,
    identity: object,
    payload: object | undefined,
    signal: AbortSignal,
  ): Promise<AcmeResponse> {
    const { FlattenedSign } = await import('jose')
    const { newNonce } = this.#directory as Directory
    for (let attempt = 1; ; attempt++) {
      if (this.#nonce === undefined) requireSuccess(await this.#request({ method: 'HEAD', url: newNonce }, signal))
      const nonce = this.#nonce ?? ''
      this.#nonce = undefined
      const jws = await new FlattenedSign(utf8(payload === undefined ? '' : JSON.stringify(payload)))
        .setProtectedHeader({ alg: ALGORITHM, nonce, url, ...identity })
        .sign(this.#key)
      try {
        return requireSuccess(await this.#request({ method: 'POST', url, body: JSON.stringify(jws) }, signal))
      } catch (error) {
        // The error response carries a fresh nonce (RFC 8555 section 6.5).
        if (attempt === BAD_NONCES_MAX || detailsOf(error).type !== 'badNonce') throw error
      }
    }
  }

  async #request(request: Parameters<typeof acmeRequest>[1], signal: AbortSignal): Promise<AcmeResponse> {
    const response = await acmeRequest({ clock: this.#clock, ca: this.#options.ca }, request, signal)
    this.#nonce = response.nonce ?? this.#nonce
    return response
  }

  #jwk(): object {
    return createPublicKey(this.#key).export({ format: 'jwk' })
  }
}
