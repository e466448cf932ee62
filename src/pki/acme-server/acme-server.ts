import type { Random } from '../../base/random.ts'
import type { Acme, AcmeAdmin, AcmeResult, AcmeRequest } from '../contract/acme.ts'
import { toBase64Url } from '../../base/binary/bytes.ts'
import type { Component } from '../../base/component.ts'
import { codeOf, messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { requireConfirmed } from '../../base/cluster/recovery.ts'
import type { Timer } from '../../base/time.ts'
import { AcmeProblem } from '../acme/problem.ts'
import { canonicalAddress, isHostName } from '../address.ts'
import { AcmeAccounts } from './acme-accounts.ts'
import { AcmeCertificates } from './acme-certificates.ts'
import { AcmeOrders } from './acme-orders.ts'
import { type AcmeAccountRecord, AcmeRecords } from './acme-records.ts'
import type { AcmeContext, AcmeServerNeeds, SignedRequest } from './acme-context.ts'
import { ChallengeProver } from './challenge-prover.ts'
import { createAcmeCredentials } from './credentials.ts'
import { type AcmeHeader, readJws, verifiedPayload } from './jws.ts'

const ID_BYTES = 15
const CLEAN_UP_MS = 3_600_000
/**
 * How long records are kept after they expire. Clients may still fetch a finished order, or request renewal information for an expired
 * certificate.
 */
const ORDER_RETENTION_MS = 24 * 3_600_000
const CERTIFICATE_RETENTION_MS = 7 * 24 * 3_600_000

/** Resources that never cause a certificate to be issued. */
const NON_ISSUING_RESOURCES = ['directory', 'new-nonce', 'certificate', 'revoke-cert']

/**
 * Maximum number of outstanding nonces. Beyond this limit, the oldest nonce is evicted. A client that sends an evicted nonce gets a `badNonce`
 * error with a fresh nonce, and retries (RFC 8555 section 6.5).
 */
const NONCES_MAX = 10_000

const NONCE_BYTES = 16

/** Single-use nonces for replay protection. */
class ReplayNonces {
  readonly #random: Random
  readonly #open = new Set<string>()

  constructor(random: Random) {
    this.#random = random
  }

  issue(): string {
    if (this.#open.size >= NONCES_MAX) this.#open.delete(this.#open.values().next().value as string)
    const nonce = toBase64Url(this.#random.bytes(NONCE_BYTES))
    this.#open.add(nonce)
    return nonce
  }

  /** Consumes a nonce. @throws {AcmeProblem} badNonce */
  use(nonce: string | undefined): void {
    if (nonce !== undefined && this.#open.delete(nonce)) return
    throw new AcmeProblem(
      'badNonce',
      'The nonce was already used or was not issued by this server. Retry with the new nonce',
    )
  }
}

/** The coordinator's ACME server. All of its state except the nonces is in the control store. */
export class AcmeServer implements Acme, Component {
  readonly name = 'acme server'
  readonly admin: AcmeAdmin
  readonly #context: AcmeContext
  readonly #log: Logger
  readonly #nonces: ReplayNonces
  readonly #accounts: AcmeAccounts
  readonly #orders: AcmeOrders
  readonly #certificates: AcmeCertificates
  #cleaning: Timer | undefined

  constructor(needs: AcmeServerNeeds) {
    this.#log = needs.log.child('ACME')
    this.#context = {
      ...needs,
      log: this.#log,
      records: new AcmeRecords(needs.store),
      prover: new ChallengeProver(needs.clock, needs.probes),
      names: { isHostName, canonicalAddress },
      newId: () => toBase64Url(needs.random.bytes(ID_BYTES)),
    }
    this.#nonces = new ReplayNonces(needs.random)
    this.#accounts = new AcmeAccounts(this.#context)
    this.#orders = new AcmeOrders(this.#context)
    this.#certificates = new AcmeCertificates(this.#context)
    this.admin = createAcmeCredentials(this.#context)
  }

  async start(): Promise<void> {
    await this.#orders.resume()
    await this.#cleanUp()
  }

  async stop(): Promise<void> {
    this.#cleaning?.cancel()
    await this.#orders.stop()
  }

  directory(base: string): object {
    const at = (path: string): string => `${base}/acme/${path}`
    return {
      newNonce: at('new-nonce'),
      newAccount: at('new-account'),
      newOrder: at('new-order'),
      revokeCert: at('revoke-cert'),
      keyChange: at('key-change'),
      renewalInfo: at('renewal-info'),
      meta: { externalAccountRequired: true },
    }
  }

  nonce(): string {
    return this.#nonces.issue()
  }

  async post(request: AcmeRequest, body: unknown, signal: AbortSignal): Promise<AcmeResult> {
    let response: AcmeResult
    try {
      response = await this.#handle(request, body, signal)
    } catch (error) {
      response = this.#errorResponse(error, request.path)
    }
    const links = [`<${request.base}/acme/directory>;rel="index"`, response.headers.link].filter(Boolean).join(', ')
    return { ...response, headers: { ...response.headers, link: links, 'replay-nonce': this.#nonces.issue() } }
  }

  async renewalInfo(_base: string, certificateId: string): Promise<AcmeResult> {
    try {
      return await this.#certificates.renewalInfo(certificateId)
    } catch (error) {
      return this.#errorResponse(error, 'renewal-info')
    }
  }

  async #handle(request: AcmeRequest, body: unknown, signal: AbortSignal): Promise<AcmeResult> {
    const { jws, header } = readJws(body)
    // Consume the nonce before verifying the request, so that no nonce is ever accepted twice.
    this.#nonces.use(header.nonce)
    const url = request.base + request.path
    if (header.url !== url) {
      throw new AcmeProblem('unauthorized', `The request was signed for ${displayText(header.url)} but sent to ${url}`)
    }
    const segments = request.path.split('/').slice(2)
    if (!NON_ISSUING_RESOURCES.includes(segments[0] ?? ''))
      requireConfirmed(this.#context.recovery, 'No certificate is issued')
    const signed = async (jwk: NonNullable<AcmeHeader['jwk']>): Promise<SignedRequest> => ({
      ...request,
      segments,
      signal,
      payload: await verifiedPayload(jws, jwk),
    })
    const [resource] = segments
    if (resource === 'new-account') {
      const jwk = requireMember(header.jwk, 'jwk')
      return this.#accounts.open(await signed(jwk), jwk)
    }
    if (resource === 'revoke-cert' && header.jwk) {
      return this.#certificates.revokeByOwnKey(await signed(header.jwk), header.jwk)
    }
    const account = await this.#accounts.byKid(request.base, requireMember(header.kid, 'kid'))
    const known = await signed(account.jwk)
    const credential = await this.#context.records.credential(account.kid)
    request.onKnown({ label: credential?.label ?? account.kid })
    return this.#route(account, known)
  }

  #route(account: AcmeAccountRecord, request: SignedRequest): Promise<AcmeResult> {
    const [resource = '', id = '', part] = request.segments
    switch (resource) {
      // POST-as-GET (RFC 8555 section 6.3).
      case 'directory':
        return Promise.resolve({ status: 200, headers: {}, body: this.directory(request.base) })
      case 'new-nonce':
        return Promise.resolve({ status: 204, headers: {} })
      case 'account':
        if (id !== account.id)
          throw new AcmeProblem('unauthorized', 'The account URL does not match the account that signed the request')
        return part === 'orders' ? this.#orders.list(account, request) : this.#accounts.update(account, request)
      case 'key-change':
        return this.#accounts.changeKey(account, request)
      case 'new-order':
        return this.#orders.create(account, request)
      case 'order':
        return part === 'finalize' ? this.#orders.finalize(account, request) : this.#orders.show(account, request)
      case 'authorization':
        return this.#orders.authorization(account, request)
      case 'challenge':
        return this.#orders.challenge(account, request)
      case 'certificate':
        return this.#certificates.download(account, request)
      case 'revoke-cert':
        return this.#certificates.revokeByAccount(account, request)
      default:
        throw new AcmeProblem('malformed', 'Resource not found', { status: 404 })
    }
  }

  #errorResponse(error: unknown, path: string): AcmeResult {
    const problem = this.#problemOf(error, path)
    const headers: Record<string, string> = [429, 503].includes(problem.status) ? { 'retry-after': '60' } : {}
    this.#log.info('ACME request rejected', { path, type: problem.type, detail: problem.message })
    return { status: problem.status, headers, contentType: 'application/problem+json', body: problem.document() }
  }

  #problemOf(error: unknown, path: string): AcmeProblem {
    if (error instanceof AcmeProblem) return error
    const code = codeOf(error)
    if (code === 'P2P_PKI_CSR_REJECTED') return new AcmeProblem('badCSR', messageOf(error))
    if (code === 'P2P_PKI_BUSY' || code === 'P2P_STORAGE_OVERLOADED') {
      return new AcmeProblem('rateLimited', messageOf(error))
    }
    if (code === 'P2P_STORAGE_UNCONFIRMED') return new AcmeProblem('serverInternal', messageOf(error), { status: 503 })
    this.#log.error('ACME request failed', { path, error })
    return new AcmeProblem('serverInternal', 'Internal server error. See the coordinator log for details')
  }

  async #cleanUp(): Promise<void> {
    const nowMs = this.#context.clock.wallMs()
    try {
      await this.#context.records.cleanUp(nowMs - ORDER_RETENTION_MS, nowMs - CERTIFICATE_RETENTION_MS)
    } catch (error) {
      this.#log.warning('Failed to delete old ACME orders', { error })
    }
    this.#cleaning = this.#context.clock.after(CLEAN_UP_MS, () => void this.#cleanUp())
  }
}

function requireMember<T>(value: T | undefined, member: 'jwk' | 'kid'): T {
  if (value !== undefined) return value
  throw new AcmeProblem('malformed', `The protected header must contain "${member}" for this request`)
}

function displayText(text: string): string {
  return text.slice(0, 200).replace(/[^\x20-\x7e]/g, '?')
}
