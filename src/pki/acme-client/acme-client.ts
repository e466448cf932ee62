import { createPrivateKey, createPublicKey, generateKeyPair, hash, X509Certificate } from 'node:crypto'
import { promisify } from 'node:util'
import { backoffMs } from '../../base/async/backoff.ts'
import { toBase64Url, toHex } from '../../base/binary/bytes.ts'
import { DER, type DerElement, readDer } from '../../base/binary/der.ts'
import { codeOf, messageOf, PkiError } from '../../base/errors.ts'
import { type Clock, delay } from '../../base/time.ts'
import { splitCertificates } from '../x509/pem.ts'
import { AcmeAccount, type AcmeAccountOptions } from './acme-account.ts'
import {
  type AcmeResponse,
  describeProblem,
  detailsOf,
  invalidResponse,
  type ReceivedAcmeProblem,
  refusalError,
} from './acme-request.ts'

/** Interval between polls when there is no `Retry-After`. */
const POLL_MS = 2_000
const POLLING_MS_MAX = 120_000
/** Maximum delay within a single call. If a longer delay is needed, the call fails and the next call resumes the order. */
const WAIT_MS_MAX = 60_000
const RETRY = { minMs: 1_000, maxMs: 4_000 }
const ATTEMPTS_MAX = 4
/** A 503 response with `Retry-After` also pauses the orders for all other names. This is the maximum length of that pause. */
const HOLD_MS_MAX = 3_600_000

/** A certificate from a public CA and its private key, in PEM format. */
export interface OrderedCertificate {
  chainPem: string
  keyPem: string
}

/**
 * An order that has already been placed with the CA. After an outage, the client resumes this order instead of placing another, because every
 * new certificate counts against a rate limit.
 */
interface OpenOrder {
  url: string
  csr: Uint8Array
  keyPem: string
}

/** Publishes the TXT value of a dns-01 challenge. @returns a function that removes it */
type PublishText = (value: string, signal: AbortSignal) => Promise<() => void>

interface Challenge {
  token: string
  type: string
  url: string
  status: string
  error?: ReceivedAcmeProblem
}

/** OID 2.5.29.35. */
const AUTHORITY_KEY_IDENTIFIER = '551d23'

const KEY_IDENTIFIER_TAG = 0x80

/**
 * Orders certificates from an ACME CA (RFC 8555). Names are validated with dns-01 or http-01. For the latter, the web server for each name must respond with the
 * challenge token and the account's {@link thumbprint}. The thumbprint is not secret.
 */
export class AcmeClient {
  readonly #clock: Clock
  readonly #account: AcmeAccount
  readonly #open = new Map<string, OpenOrder>()
  readonly directory: string
  readonly thumbprint: string
  #hold: { untilMs: number; message: string } | undefined

  private constructor(clock: Clock, account: AcmeAccount, directory: string, thumbprint: string) {
    this.#clock = clock
    this.#account = account
    this.directory = directory
    this.thumbprint = thumbprint
  }

  /** @param accountKeyPem the account key, which the caller stores; see {@link generateAccountKey} */
  static async create(clock: Clock, options: AcmeAccountOptions, accountKeyPem: string): Promise<AcmeClient> {
    const { calculateJwkThumbprint, exportJWK } = await import('jose')
    const key = createPrivateKey(accountKeyPem)
    const thumbprint = await calculateJwkThumbprint(await exportJWK(createPublicKey(key)))
    return new AcmeClient(clock, new AcmeAccount(clock, options, key), options.directory, thumbprint)
  }

  /**
   * Orders a certificate for one name and waits until it is issued.
   * @param replacesPem the certificate being renewed, if this CA issued it
   * @param publish selects dns-01, which a wildcard needs
   * @throws {PkiError} P2P_PKI_REJECTED with the CA's error message; P2P_PKI_BUSY if the caller should retry after `details.retryAfterMs`
   */
  async order(
    name: string,
    signal: AbortSignal,
    replacesPem?: string,
    publish?: PublishText,
  ): Promise<OrderedCertificate> {
    const heldMs = (this.#hold?.untilMs ?? 0) - this.#clock.nowMs()
    if (this.#hold && heldMs > 0) throw new PkiError('P2P_PKI_BUSY', this.#hold.message, { retryAfterMs: heldMs })
    for (let attempt = 1, isAccountChecked = false; ; attempt++) {
      const wasOpen = this.#open.has(name)
      try {
        const certificate = await this.#advance(name, replacesPem, signal, publish)
        this.#open.delete(name)
        return certificate
      } catch (error) {
        const { type, status, retryAfterMs = 0 } = detailsOf(error)
        if (codeOf(error) === 'P2P_PKI_BUSY') {
          if (attempt < ATTEMPTS_MAX && retryAfterMs <= WAIT_MS_MAX) {
            await delay(this.#clock, Math.max(retryAfterMs, backoffMs(RETRY, attempt)), signal)
            continue
          }
          const untilMs = this.#clock.nowMs() + Math.min(retryAfterMs, HOLD_MS_MAX)
          if (status === 503) this.#hold = { untilMs, message: messageOf(error) }
          throw error
        }
        if (status !== 429) this.#open.delete(name)
        if (!isAccountChecked && (type === 'accountDoesNotExist' || type === 'unauthorized')) {
          isAccountChecked = true
          this.#account.reset()
        } else if (!wasOpen || status !== 404 || attempt > ATTEMPTS_MAX) throw error
      }
    }
  }

  /**
   * Returns the CA's suggested renewal window for a certificate (RFC 9773).
   * @returns undefined if the CA does not provide renewal information
   * @throws {PkiError} P2P_PKI_REJECTED, P2P_PKI_BUSY
   */
  async renewalInfo(
    chainPem: string,
    signal: AbortSignal,
  ): Promise<{ startMs: number; endMs: number; retryAfterMs: number | undefined } | undefined> {
    const { renewalInfo } = await this.#account.connect(signal)
    const id = renewalInfo && certificateId(chainPem)
    if (!renewalInfo || !id) return undefined
    const { body, retryAfterMs } = await this.#account.get(`${renewalInfo.replace(/\/$/, '')}/${id}`, signal)
    const { start = '', end = '' } = (body.suggestedWindow ?? {}) as { start?: string; end?: string }
    const startMs = Date.parse(start)
    const endMs = Date.parse(end)
    if (startMs < endMs) return { startMs, endMs, retryAfterMs }
    throw invalidResponse('the suggested renewal window must end after it starts')
  }

  /**
   * Whether this CA issued the given certificate, which was ordered with this account key. If the CA provides renewal information, that
   * settles the question. Otherwise the result is whether the CA already had an account for the key.
   * @throws {PkiError} P2P_PKI_BUSY
   */
  async hasIssued(chainPem: string, signal: AbortSignal): Promise<boolean> {
    try {
      if (await this.renewalInfo(chainPem, signal)) return true
    } catch (error) {
      if (codeOf(error) === 'P2P_PKI_REJECTED') return false
      throw error
    }
    return this.#account.existedBefore(signal)
  }

  /**
   * Drives an order to completion. Each step is chosen from the order's current state, so a lost response does not cause a step to be
   * repeated.
   */
  async #advance(
    name: string,
    replacesPem: string | undefined,
    signal: AbortSignal,
    publish?: PublishText,
  ): Promise<OrderedCertificate> {
    const account = this.#account
    const { newOrder, renewalInfo } = await account.connect(signal)
    await account.register(signal)
    let open = this.#open.get(name)
    let order: AcmeResponse
    if (open) order = await account.post(open.url, undefined, signal)
    else {
      order = await this.#newOrder(newOrder, name, renewalInfo && replacesPem && certificateId(replacesPem), signal)
      if (order.location === undefined) throw invalidResponse('the order has no Location header')
      const { createServerCsr } = await import('../x509/signing.ts')
      open = { url: order.location, ...(await createServerCsr(name)) }
      this.#open.set(name, open)
    }
    // If the order is invalid, the reason is found in its authorization object.
    if (order.body.status === 'pending' || (order.body.status === 'invalid' && !order.body.error)) {
      for (const url of (order.body.authorizations ?? []) as string[]) await this.#authorize(url, signal, publish)
      order = await this.#poll(open.url, 'pending', await account.post(open.url, undefined, signal), signal)
    }
    if (order.body.status === 'ready') {
      order = await account.post(order.body.finalize as string, { csr: toBase64Url(open.csr) }, signal)
    }
    const { body } = await this.#poll(open.url, 'processing', order, signal)
    if (body.status !== 'valid')
      throw refusalError(describeProblem(body.error ?? {}) || `the order is ${String(body.status)}`)
    const { text } = await account.post(body.certificate as string, undefined, signal)
    return { chainPem: checkedChain(text, name, open.keyPem), keyPem: open.keyPem }
  }

  async #newOrder(url: string, name: string, replaces: string | undefined, signal: AbortSignal): Promise<AcmeResponse> {
    const identifiers = [{ type: 'dns', value: name }]
    try {
      return await this.#account.post(url, { identifiers, replaces }, signal)
    } catch (error) {
      // The CA may reject the `replaces` field if the old certificate was already replaced or belongs to an earlier account. The error type
      // for this differs from one CA to another.
      if (!replaces || codeOf(error) !== 'P2P_PKI_REJECTED' || detailsOf(error).status === 429) throw error
      return this.#account.post(url, { identifiers }, signal)
    }
  }

  /** Completes an authorization. Skips the challenge if the authorization is still valid from an earlier order. */
  async #authorize(url: string, signal: AbortSignal, publish?: PublishText): Promise<void> {
    const challengesOf = ({ body }: AcmeResponse): Challenge[] => (body.challenges ?? []) as Challenge[]
    let authorization = await this.#account.post(url, undefined, signal)
    if (authorization.body.status === 'pending') {
      const wanted = publish ? 'dns-01' : 'http-01'
      const challenge = challengesOf(authorization).find(({ type }) => type === wanted)
      if (!challenge) throw refusalError(`it does not offer the ${wanted} challenge for this name`)
      const remove = await publish?.(hash('sha256', `${challenge.token}.${this.thumbprint}`, 'base64url'), signal)
      try {
        if (challenge.status === 'pending') {
          const { retryAfterMs } = await this.#account.post(challenge.url, {}, signal)
          if (retryAfterMs !== undefined) await this.#wait(retryAfterMs, signal)
          authorization = await this.#account.post(url, undefined, signal)
        }
        authorization = await this.#poll(url, 'pending', authorization, signal)
      } finally {
        remove?.()
      }
    }
    const { status } = authorization.body
    if (status === 'valid') return
    const problem = challengesOf(authorization).find(({ error }) => error)?.error
    throw refusalError(describeProblem(problem ?? {}) || `the authorization is ${String(status)}`)
  }

  /** Polls a resource until its status changes. @throws {PkiError} P2P_PKI_BUSY on timeout */
  async #poll(url: string, status: string, first: AcmeResponse, signal: AbortSignal): Promise<AcmeResponse> {
    const endMs = this.#clock.nowMs() + POLLING_MS_MAX
    let response = first
    while (response.body.status === status) {
      const delayMs = response.retryAfterMs || POLL_MS
      if (this.#clock.nowMs() > endMs) throw stillInProgress(Math.max(delayMs, POLLING_MS_MAX))
      await this.#wait(delayMs, signal)
      response = await this.#account.post(url, undefined, signal)
    }
    return response
  }

  async #wait(delayMs: number, signal: AbortSignal): Promise<void> {
    if (delayMs > WAIT_MS_MAX) throw stillInProgress(delayMs)
    await delay(this.#clock, delayMs, signal)
  }
}

/** Generates an account key in PEM format. */
export async function generateAccountKey(): Promise<string> {
  const { privateKey } = await promisify(generateKeyPair)('ec', { namedCurve: 'P-256' })
  return privateKey.export({ format: 'pem', type: 'pkcs8' }) as string
}

function stillInProgress(retryAfterMs: number): PkiError {
  return new PkiError('P2P_PKI_BUSY', 'The certificate authority is still processing the order', { retryAfterMs })
}

/**
 * @returns the certificates in the text, with anything else stripped (RFC 8555 section 11.4)
 * @throws {PkiError} if they do not match the order
 */
function checkedChain(text: string, name: string, keyPem: string): string {
  const chain = splitCertificates(text)
  try {
    const [leaf] = chain.map((pem) => new X509Certificate(pem))
    if (leaf?.checkHost(name) && leaf.checkPrivateKey(createPrivateKey(keyPem))) return `${chain.join('\n')}\n`
  } catch {
    // A parse error is reported below, like any other invalid download.
  }
  throw new PkiError(
    'P2P_PKI_BUSY',
    `The certificate downloaded from the certificate authority does not match the order for ${name}`,
  )
}

/**
 * Returns the ID used to request renewal information for the first certificate in a chain (RFC 9773 section 4.1).
 * @returns undefined if the certificate has no authority key identifier
 */
function certificateId(chainPem: string): string | undefined {
  const [certificate] = readDer(new X509Certificate(chainPem).raw)
  const fields = childrenOf(childrenOf(certificate)[0])
  const serial = fields.find(({ tag }) => tag === DER.integer)
  const [extensions] = childrenOf(fields.find(({ tag }) => tag === DER.context3))
  const extension = childrenOf(extensions)
    .map(childrenOf)
    .find(([oid]) => oid && toHex(oid.contents) === AUTHORITY_KEY_IDENTIFIER)
  const keyId = childrenOf(childrenOf(extension?.at(-1))[0]).find(({ tag }) => tag === KEY_IDENTIFIER_TAG)
  return keyId && serial && `${toBase64Url(keyId.contents)}.${toBase64Url(serial.contents)}`
}

function childrenOf(element: DerElement | undefined): DerElement[] {
  return element ? readDer(element.contents) : []
}
