import type { AcmeResult } from '../contract/acme.ts'
import { fromBase64Url, toBase64Url } from '../../base/binary/bytes.ts'
import { messageOf } from '../../base/errors.ts'
import { delay, isoSecond } from '../../base/time.ts'
import { type AcmeIdentifier, checkedIdentifiers, identifierKey, isCovered, namesText } from '../acme/identifier.ts'
import {
  type AcmeChallenge,
  type AcmeOrder,
  authorizationAt,
  authorizationStatus,
  beginChallenge,
  beginFinalize,
  CHALLENGE_TYPES,
  challengeAt,
  type ChallengeType,
  deactivateAuthorization,
  endChallenge,
  endFinalize,
  interruptChallenges,
  newOrder,
  orderStatus,
} from '../acme/order.ts'
import { AcmeProblem } from '../acme/problem.ts'
import type { IssuedChain } from '../authority/certificate-issuer.ts'
import type { ServerSigningRequest } from '../x509/signing.ts'
import { certificateSerial, hasFingerprint } from './acme-certificates.ts'
import type { AcmeAccountRecord, AcmeCertificate } from './acme-records.ts'
import { type AcmeContext, json, type SignedRequest } from './acme-context.ts'

const TOKEN_BYTES = 24
/** Maximum number of unfinished orders per account. */
const OPEN_ORDERS_MAX = 100
/** How long the server waits for a challenge's result before responding, so that most clients do not need to poll. */
const CHALLENGE_WAIT_MS = 2_000
const RETRY_AFTER_S = '1'
const RFC_3339 = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/i

/** Handles orders, along with their authorizations and challenges (RFC 8555 sections 7.4 and 7.5). */
export class AcmeOrders {
  readonly #context: AcmeContext
  /** Challenges with a validation in progress. */
  readonly #validations = new Map<string, Promise<void>>()
  readonly #stopping = new AbortController()

  constructor(context: AcmeContext) {
    this.#context = context
  }

  /** Resets challenges and orders to pending if a restart interrupted them, so that clients can retry. */
  async resume(): Promise<void> {
    const { records } = this.#context
    for (const order of await records.orders()) {
      const isOpen = order.authorizations.some(({ challenges }) =>
        challenges.some((one) => one.status === 'processing'),
      )
      if (isOpen) await records.putOrder(interruptChallenges(order))
      // An order that is still processing has no certificate yet, because the finished order and its certificate are written in one commit.
      else if (order.status === 'processing') await records.putOrder({ ...order, status: 'pending' })
    }
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new Error('the coordinator is stopping'))
    await Promise.allSettled(this.#validations.values())
  }

  async create(account: AcmeAccountRecord, { payload = {}, base, onKnown }: SignedRequest): Promise<AcmeResult> {
    const { records, clock, random, names, newId } = this.#context
    const identifiers = checkedIdentifiers(payload.identifiers, names)
    onKnown({ names: namesText(identifiers) })
    const foreign = identifiers.filter((identifier) => !isCovered(identifier, account.names))
    if (foreign.length > 0) {
      const list = foreign.map(({ value }) => value).join(', ')
      throw new AcmeProblem('rejectedIdentifier', `This account's credential does not permit certificates for ${list}`)
    }
    const nowMs = clock.wallMs()
    const open = (await this.#ordersOf(account)).filter((order) => {
      const status = orderStatus(order, nowMs)
      return status === 'pending' || status === 'ready' || status === 'processing'
    })
    if (open.length >= OPEN_ORDERS_MAX) {
      throw new AcmeProblem(
        'rateLimited',
        `The account has reached its limit of ${OPEN_ORDERS_MAX} open orders. Complete some of them first`,
      )
    }
    const replaced = await this.#replaced(account, payload.replaces, identifiers)
    const notAfterMs = this.#requestedExpiry(payload)
    const order = newOrder(
      {
        id: newId(),
        accountId: account.id,
        identifiers,
        ...(notAfterMs !== undefined && { notAfterMs }),
        ...(replaced && { replaces: replaced.serial, replacesId: String(payload.replaces) }),
      },
      () => toBase64Url(random.bytes(TOKEN_BYTES)),
      nowMs,
    )
    await records.putOrder(order)
    return json(201, orderView(order, base, nowMs), { location: `${base}/acme/order/${order.id}` })
  }

  /** Returns the expiry time requested by the client. @throws {AcmeProblem} malformed if the requested validity period is not allowed */
  #requestedExpiry({ notBefore, notAfter }: Record<string, unknown>): number | undefined {
    const { ca, clock } = this.#context
    if (notBefore !== undefined) {
      throw new AcmeProblem(
        'malformed',
        '"notBefore" is not supported: certificates are valid from the time they are issued',
      )
    }
    if (notAfter === undefined) return undefined
    const endMs = typeof notAfter === 'string' && RFC_3339.test(notAfter) ? Date.parse(notAfter) : NaN
    if (Number.isNaN(endMs)) {
      throw new AcmeProblem('malformed', 'Invalid "notAfter": expected a timestamp such as 2026-01-02T03:04:05Z')
    }
    if (endMs > clock.wallMs() && endMs <= ca.latestEndMs) return endMs
    throw new AcmeProblem('malformed', `"notAfter" must be between now and ${isoSecond(ca.latestEndMs)}, or omitted`)
  }

  async list(account: AcmeAccountRecord, { base }: SignedRequest): Promise<AcmeResult> {
    const nowMs = this.#context.clock.wallMs()
    const orders = (await this.#ordersOf(account)).filter((order) => orderStatus(order, nowMs) !== 'invalid')
    return json(200, { orders: orders.map(({ id }) => `${base}/acme/order/${id}`) })
  }

  async show(account: AcmeAccountRecord, { segments, base }: SignedRequest): Promise<AcmeResult> {
    const order = await this.#own(account, segments[1])
    const location = { location: `${base}/acme/order/${order.id}` }
    return json(200, orderView(order, base, this.#context.clock.wallMs()), location)
  }

  async authorization(account: AcmeAccountRecord, { segments, base, payload }: SignedRequest): Promise<AcmeResult> {
    const { records, clock } = this.#context
    const index = indexOf(segments[2])
    let order = await this.#own(account, segments[1])
    authorizationAt(order, index)
    if (payload?.status === 'deactivated') {
      order = await records.changeOrder(order.id, (current) => deactivateAuthorization(current, index))
    }
    return json(200, authorizationView(order, index, base, clock.wallMs()))
  }

  /** Starts validating a challenge if the request has a payload, then waits briefly so that a fast result can be included in the response. */
  async challenge(account: AcmeAccountRecord, request: SignedRequest): Promise<AcmeResult> {
    const { segments, base, payload, onKnown } = request
    const { records, clock } = this.#context
    const place = { index: indexOf(segments[2]), type: challengeType(segments[3]) }
    let order = await this.#own(account, segments[1])
    challengeAt(order, place.index, place.type)
    onKnown({ names: authorizationAt(order, place.index).identifier.value })
    if (payload !== undefined) {
      let hasStarted = false
      order = await records.changeOrder(order.id, (current) => {
        const started = beginChallenge(current, place.index, place.type, clock.wallMs())
        hasStarted = started !== undefined
        return started
      })
      const key = `${order.id}/${place.index}`
      if (hasStarted) this.#startValidation(key, account, order, place, request)
      await this.#outcomeOf(key, request.signal)
      order = await this.#own(account, order.id)
    }
    const challenge = challengeAt(order, place.index, place.type)
    const up = `<${base}/acme/authorization/${order.id}/${place.index}>;rel="up"`
    const retry: Record<string, string> = challenge.status === 'processing' ? { 'retry-after': RETRY_AFTER_S } : {}
    return json(200, challengeView(order, place.index, challenge, base), { link: up, ...retry })
  }

  async finalize(account: AcmeAccountRecord, { segments, base, payload, onKnown }: SignedRequest): Promise<AcmeResult> {
    const { records, clock, ca } = this.#context
    const found = await this.#own(account, segments[1])
    onKnown({ names: namesText(found.identifiers) })
    if (typeof payload?.csr !== 'string')
      throw new AcmeProblem('malformed', 'Missing "csr" field: expected base64url-encoded DER')
    const csr = await ca.readServerCsr(fromBase64Url(payload.csr))
    this.#checkCsrKey(account, csr)
    let order = await records.changeOrder(found.id, (current) =>
      beginFinalize(current, this.#namesOf(csr), clock.wallMs()),
    )
    try {
      await this.#issue(account, order, csr)
      order = await this.#own(account, order.id)
    } catch (error) {
      // The failure was on the server side, so let the client finalise the order again.
      await records.changeOrder(order.id, (current) => ({ ...current, status: 'pending' }))
      throw error
    }
    const location = { location: `${base}/acme/order/${order.id}` }
    return json(200, orderView(order, base, clock.wallMs()), location)
  }

  /** Issues the certificate. The order, the certificate and the CA's record of that certificate are written in one commit. */
  async #issue(account: AcmeAccountRecord, order: AcmeOrder, csr: ServerSigningRequest): Promise<void> {
    const { ca, records } = this.#context
    const replaced = order.replaces === undefined ? undefined : await records.certificate(order.replaces)
    const ofType = (type: AcmeIdentifier['type']): string[] =>
      order.identifiers.filter((identifier) => identifier.type === type).map(({ value }) => value)
    await ca.issueServer({
      csr,
      holder: `acme:${account.id}`,
      dnsNames: ofType('dns'),
      ipAddresses: ofType('ip'),
      ...(order.notAfterMs !== undefined && { notAfterMs: order.notAfterMs }),
      alongside: (issued) => {
        const { serial } = issued.record
        return [
          records.certificateOperation(certificateRecord(order, csr, issued)),
          records.orderOperation(endFinalize(order, { serial })),
          ...(replaced ? [records.certificateOperation({ ...replaced, replacedBy: serial })] : []),
        ]
      },
    })
  }

  #startValidation(
    key: string,
    account: AcmeAccountRecord,
    order: AcmeOrder,
    { index, type }: { index: number; type: ChallengeType },
    { isSameHost, onChallengeFailed }: SignedRequest,
  ): void {
    const { prover, records, clock, log } = this.#context
    const { identifier } = authorizationAt(order, index)
    const { token } = challengeAt(order, index, type)
    const question = { identifier, token, keyAuthorization: `${token}.${account.thumbprint}` }
    const look = async (): Promise<void> => {
      try {
        const problem = await prover.prove(type, question, isSameHost, this.#stopping.signal)
        const outcome = problem ? { error: problem } : 'proved'
        await records.changeOrder(order.id, (current) => endChallenge(current, index, type, outcome, clock.wallMs()))
        const facts = { account: account.id, name: identifier.value, type, problem: problem?.detail }
        log.info(problem ? 'ACME challenge failed' : 'ACME challenge validated', facts)
        if (problem) onChallengeFailed(problem.type)
      } catch (error) {
        // The server is stopping or the vault is full. The challenge can be retried after the next start.
        log.warning('Failed to complete ACME challenge validation', {
          name: identifier.value,
          reason: messageOf(error),
        })
      } finally {
        this.#validations.delete(key)
      }
    }
    this.#validations.set(key, look())
  }

  async #outcomeOf(key: string, signal: AbortSignal): Promise<void> {
    const validation = this.#validations.get(key)
    if (!validation) return
    const waitAbort = new AbortController()
    const late = delay(this.#context.clock, CHALLENGE_WAIT_MS, AbortSignal.any([waitAbort.signal, signal]))
    await Promise.race([validation, late.catch(() => {})])
    waitAbort.abort()
  }

  #namesOf(csr: ServerSigningRequest): AcmeIdentifier[] {
    const { canonicalAddress } = this.#context.names
    const addresses = csr.ipAddresses.map((value) => canonicalAddress(value) ?? value)
    const ofName = (value: string): AcmeIdentifier => {
      const address = canonicalAddress(value)
      return address === undefined ? { type: 'dns', value } : { type: 'ip', value: address }
    }
    return [...csr.dnsNames.map(ofName), ...addresses.map((value): AcmeIdentifier => ({ type: 'ip', value }))]
  }

  /**
   * Rejects a CSR that uses a revoked key or the account's own key. A TLS server that held the account key could place orders itself (RFC 8555
   * section 11.1).
   */
  #checkCsrKey(account: AcmeAccountRecord, csr: ServerSigningRequest): void {
    if (hasFingerprint(account.jwk, csr.keyFingerprint)) {
      throw new AcmeProblem('badCSR', 'The certificate key must differ from the account key')
    }
    if (this.#context.ca.isRevokedKey(csr.keyFingerprint)) {
      throw new AcmeProblem('badCSR', 'A certificate for this key was revoked. Generate a new key')
    }
  }

  /** @throws {AcmeProblem} malformed, unauthorized, alreadyReplaced */
  async #replaced(
    account: AcmeAccountRecord,
    id: unknown,
    identifiers: readonly AcmeIdentifier[],
  ): Promise<AcmeCertificate | undefined> {
    if (id === undefined) return undefined
    const serial = typeof id === 'string' ? certificateSerial(id) : undefined
    const certificate = serial === undefined ? undefined : await this.#context.records.certificate(serial)
    if (!certificate)
      throw new AcmeProblem('malformed', 'The "replaces" field refers to a certificate that this server did not issue')
    if (certificate.accountId !== account.id) {
      throw new AcmeProblem(
        'unauthorized',
        'The "replaces" field refers to a certificate that belongs to another account',
      )
    }
    const before = new Set(certificate.identifiers.map(identifierKey))
    if (!identifiers.some((identifier) => before.has(identifierKey(identifier)))) {
      throw new AcmeProblem(
        'malformed',
        'The "replaces" field refers to a certificate that shares no identifiers with this order',
      )
    }
    if (certificate.replacedBy !== undefined) {
      throw new AcmeProblem('alreadyReplaced', 'The certificate in "replaces" has already been replaced')
    }
    return certificate
  }

  async #ordersOf(account: AcmeAccountRecord): Promise<AcmeOrder[]> {
    return (await this.#context.records.orders()).filter(({ accountId }) => accountId === account.id)
  }

  /**
   * Returns an order that belongs to this account.
   * @throws {AcmeProblem} malformed if the order does not exist or belongs to another account; the client cannot tell which
   */
  async #own(account: AcmeAccountRecord, id = ''): Promise<AcmeOrder> {
    const order = await this.#context.records.order(id)
    if (order?.accountId === account.id) return order
    throw new AcmeProblem('malformed', 'Order not found for this account', { status: 404 })
  }
}

function certificateRecord(order: AcmeOrder, csr: ServerSigningRequest, issued: IssuedChain): AcmeCertificate {
  const { serial, not_before_ms: notBeforeMs, not_after_ms: notAfterMs } = issued.record
  return {
    serial,
    accountId: order.accountId,
    chainPem: issued.certificateChainPem,
    keyFingerprint: csr.keyFingerprint,
    identifiers: order.identifiers,
    notBeforeMs,
    notAfterMs,
  }
}

function orderView(order: AcmeOrder, base: string, nowMs: number): object {
  const { id, identifiers, authorizations, expiresMs, certificate, notAfterMs, replacesId, error } = order
  return {
    status: orderStatus(order, nowMs),
    expires: isoSecond(expiresMs),
    identifiers,
    ...(notAfterMs !== undefined && { notAfter: isoSecond(notAfterMs) }),
    ...(replacesId !== undefined && { replaces: replacesId }),
    authorizations: authorizations.map((_, index) => `${base}/acme/authorization/${id}/${index}`),
    finalize: `${base}/acme/order/${id}/finalize`,
    ...(certificate !== undefined && { certificate: `${base}/acme/certificate/${certificate}` }),
    ...(error && { error }),
  }
}

function authorizationView(order: AcmeOrder, index: number, base: string, nowMs: number): object {
  const { identifier, challenges, isWildcard } = authorizationAt(order, index)
  return {
    identifier,
    status: authorizationStatus(order, index, nowMs),
    expires: isoSecond(order.expiresMs),
    ...(isWildcard && { wildcard: true }),
    challenges: challenges.map((challenge) => challengeView(order, index, challenge, base)),
  }
}

function challengeView(order: AcmeOrder, index: number, challenge: AcmeChallenge, base: string): object {
  const { type, token, status, validatedMs, error } = challenge
  return {
    type,
    url: `${base}/acme/challenge/${order.id}/${index}/${type}`,
    status,
    token,
    ...(validatedMs !== undefined && { validated: isoSecond(validatedMs) }),
    ...(error && { error }),
  }
}

function indexOf(text: string | undefined): number {
  return text !== undefined && /^\d{1,3}$/.test(text) ? Number(text) : -1
}

/** @throws {AcmeProblem} malformed */
function challengeType(text: string | undefined): ChallengeType {
  const type = CHALLENGE_TYPES.find((candidate) => candidate === text)
  if (type !== undefined) return type
  throw new AcmeProblem('malformed', 'Challenge not found', { status: 404 })
}
