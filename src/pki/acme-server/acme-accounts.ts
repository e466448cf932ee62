import type { JWK } from 'jose'
import type { AcmeResult } from '../contract/acme.ts'
import { fromBase64Url } from '../../base/binary/bytes.ts'
import { AcmeProblem } from '../acme/problem.ts'
import type { AcmeAccountRecord } from './acme-records.ts'
import { type AcmeContext, json, type SignedRequest } from './acme-context.ts'
import { accountKey, bindingKid, bindingRefused, checkBinding, readJws, thumbprintOf, verifiedPayload } from './jws.ts'

const CONTACTS_MAX = 10
const CONTACT_LENGTH_MAX = 254
/**
 * Maximum number of attempts to create an account. If two requests race to create the same account, the losing request finds the new account
 * on its next attempt.
 */
const ATTEMPTS_MAX = 3

/** Accounts (RFC 8555 section 7.3). */
export class AcmeAccounts {
  readonly #context: AcmeContext

  constructor(context: AcmeContext) {
    this.#context = context
  }

  /** @throws {AcmeProblem} accountDoesNotExist, unauthorized */
  async byKid(base: string, kid: string): Promise<AcmeAccountRecord> {
    const prefix = `${base}/acme/account/`
    const account = kid.startsWith(prefix) ? await this.#context.records.account(kid.slice(prefix.length)) : undefined
    if (!account) throw new AcmeProblem('accountDoesNotExist', 'Account not found. Register a new account')
    if (account.status !== 'valid') throw notValid(account)
    return account
  }

  async open(request: SignedRequest, jwk: JWK): Promise<AcmeResult> {
    const { records, log } = this.#context
    const { payload = {}, base } = request
    const thumbprint = await thumbprintOf(jwk)
    for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt++) {
      const known = await records.accountOfKey(thumbprint)
      if (known?.status === 'valid') return json(200, view(known, base), location(known, base))
      if (known) throw notValid(known)
      if (payload.onlyReturnExisting === true) {
        throw new AcmeProblem('accountDoesNotExist', 'No account exists for this key')
      }
      const contact = contacts(payload.contact)
      const { kid, names } = await this.#binding(request, thumbprint)
      const account: AcmeAccountRecord = {
        id: this.#context.newId(),
        thumbprint,
        jwk,
        contact,
        status: 'valid',
        kid,
        names,
        externalAccountBinding: payload.externalAccountBinding as object,
        createdMs: this.#context.clock.wallMs(),
      }
      if (!(await records.openAccount(account))) continue
      log.info('ACME account created', { account: account.id, kid, contact })
      return json(201, view(account, base), location(account, base))
    }
    throw new AcmeProblem(
      'externalAccountRequired',
      'Another request has just consumed the last use of this credential',
    )
  }

  async update(account: AcmeAccountRecord, { payload, base }: SignedRequest): Promise<AcmeResult> {
    if (payload === undefined) return json(200, view(account, base), location(account, base))
    const changed: AcmeAccountRecord = {
      ...account,
      ...(payload.contact !== undefined && { contact: contacts(payload.contact) }),
      ...(payload.status === 'deactivated' && { status: 'deactivated' as const }),
    }
    await this.#context.records.putAccount(changed)
    return json(200, view(changed, base), location(changed, base))
  }

  /** Rolls over the account key. The outer JWS is signed with the old key and the inner JWS with the new key (RFC 8555 section 7.3.5). */
  async changeKey(account: AcmeAccountRecord, { payload, base, path }: SignedRequest): Promise<AcmeResult> {
    const { jws, header } = readJws(payload)
    if (!header.jwk || header.nonce !== undefined || header.url !== base + path) {
      throw new AcmeProblem(
        'malformed',
        'The inner JWS must have the new key in "jwk", the same "url" as the outer JWS, and no "nonce"',
      )
    }
    accountKey(header.jwk)
    const inner = await verifiedPayload(jws, header.jwk)
    const oldKey = inner?.oldKey
    const isForThis =
      inner?.account === `${base}/acme/account/${account.id}` &&
      typeof oldKey === 'object' &&
      oldKey !== null &&
      (await thumbprintOf(oldKey as JWK).catch(() => undefined)) === account.thumbprint
    if (!isForThis)
      throw new AcmeProblem(
        'malformed',
        'The "account" and "oldKey" fields of the inner JWS must match this account and its current key',
      )
    const thumbprint = await thumbprintOf(header.jwk)
    if (!(await this.#context.records.changeKey(account, header.jwk, thumbprint))) {
      const other = await this.#context.records.accountOfKey(thumbprint)
      const headers = other ? location(other, base) : {}
      const problem = new AcmeProblem('malformed', 'This key is already in use by another account', { status: 409 })
      return { status: 409, headers, contentType: 'application/problem+json', body: problem.document() }
    }
    return json(200, view({ ...account, jwk: header.jwk, thumbprint }, base), location(account, base))
  }

  /** @throws {AcmeProblem} externalAccountRequired, unauthorized */
  async #binding(request: SignedRequest, accountThumbprint: string): Promise<{ kid: string; names: string[] }> {
    const binding = request.payload?.externalAccountBinding
    if (binding === undefined) {
      throw new AcmeProblem(
        'externalAccountRequired',
        'This server requires external account binding. Run "p2p acme create" and configure the client with the kid and key that it prints',
      )
    }
    const credential = await this.#context.records.credential(bindingKid(binding))
    // An unknown credential and a wrong key get the same response, so that credentials cannot be enumerated.
    if (!credential) throw bindingRefused()
    const hmacKey = fromBase64Url(credential.hmac_key)
    await checkBinding(binding, { url: request.base + request.path, accountThumbprint, hmacKey })
    request.onKnown({ label: credential.label })
    if (credential.expires_at_ms <= this.#context.clock.wallMs()) {
      throw new AcmeProblem(
        'externalAccountRequired',
        'The credential has expired. Create a new one with "p2p acme create"',
      )
    }
    if (credential.uses_left < 1) {
      throw new AcmeProblem(
        'externalAccountRequired',
        'The credential has reached its use limit. Create a new one with "p2p acme create"',
      )
    }
    return { kid: credential.kid, names: credential.names }
  }
}

/** Requests from a deactivated or revoked account get status 401 (RFC 8555 section 7.3.6). */
function notValid({ status }: AcmeAccountRecord): AcmeProblem {
  return new AcmeProblem(
    'unauthorized',
    `The account for this key is ${status}. Register a new account with a new key`,
    {
      status: 401,
    },
  )
}

function location(account: AcmeAccountRecord, base: string): Record<string, string> {
  return { location: `${base}/acme/account/${account.id}` }
}

function view(account: AcmeAccountRecord, base: string): object {
  const { status, contact, externalAccountBinding } = account
  const orders = `${base}/acme/account/${account.id}/orders`
  return { status, contact, ...(externalAccountBinding && { externalAccountBinding }), orders }
}

/** Validates the contact URLs. They are informational only; nothing is sent to them. */
function contacts(value: unknown): string[] {
  if (value === undefined || value === null) return []
  const isList = Array.isArray(value) && value.length <= CONTACTS_MAX
  const texts = isList ? value.filter((text): text is string => typeof text === 'string') : []
  const isGood = isList && texts.length === value.length && texts.every((text) => text.length <= CONTACT_LENGTH_MAX)
  if (isGood) return texts
  throw new AcmeProblem('malformed', `"contact" must be an array of at most ${CONTACTS_MAX} URLs`)
}
