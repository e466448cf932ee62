import { type AcmeIdentifier, identifierKey, isWildcard, provedIdentifier } from './identifier.ts'
import { AcmeProblem, type AcmeProblemDocument } from './problem.ts'

/*
 * Orders with their authorizations and challenges, as plain records that are stored unchanged. Each function takes a record and the time
 * and returns the changed record (RFC 8555 section 7.1.6).
 */

export const CHALLENGE_TYPES = ['http-01', 'dns-01', 'tls-alpn-01'] as const
export type ChallengeType = (typeof CHALLENGE_TYPES)[number]

export interface AcmeChallenge {
  type: ChallengeType
  /** At least 128 random bits, base64url-encoded. */
  token: string
  status: 'pending' | 'processing' | 'valid' | 'invalid'
  validatedMs?: number
  error?: AcmeProblemDocument
}

export interface AcmeAuthorization {
  /** The identifier to validate. For a wildcard, this is its base domain. */
  identifier: AcmeIdentifier
  isWildcard: boolean
  status: 'pending' | 'valid' | 'invalid' | 'deactivated'
  challenges: AcmeChallenge[]
}

export interface AcmeOrder {
  id: string
  accountId: string
  identifiers: AcmeIdentifier[]
  /** One authorization per identifier, in the same sequence as the identifiers. */
  authorizations: AcmeAuthorization[]
  /** Stored status; `ready` is computed by {@link orderStatus}. */
  status: 'pending' | 'processing' | 'valid' | 'invalid'
  createdMs: number
  expiresMs: number
  notAfterMs?: number
  /** Serial of the certificate, once it is issued. */
  certificate?: string
  /** Serial of the certificate that this order replaces (RFC 9773 section 5). */
  replaces?: string
  /** ID of the replaced certificate, as the client sent it. */
  replacesId?: string
  error?: AcmeProblemDocument
}

export type OrderStatus = AcmeOrder['status'] | 'ready'
export type AuthorizationStatus = AcmeAuthorization['status'] | 'expired'

/** An order that is not finished within this time fails. */
export const ORDER_LIFETIME_MS = 3_600_000

/** Creates an order. Each identifier is offered the challenge types that can validate it. @param newToken returns a new random token */
export function newOrder(
  facts: Pick<AcmeOrder, 'id' | 'accountId' | 'identifiers'> &
    Partial<Pick<AcmeOrder, 'notAfterMs' | 'replaces' | 'replacesId'>>,
  newToken: () => string,
  nowMs: number,
): AcmeOrder {
  return {
    ...facts,
    authorizations: facts.identifiers.map((identifier) => ({
      identifier: provedIdentifier(identifier),
      isWildcard: isWildcard(identifier),
      status: 'pending',
      challenges: challengeTypes(identifier).map((type) => ({ type, token: newToken(), status: 'pending' })),
    })),
    status: 'pending',
    createdMs: nowMs,
    expiresMs: nowMs + ORDER_LIFETIME_MS,
  }
}

export function orderStatus(order: AcmeOrder, nowMs: number): OrderStatus {
  if (order.status !== 'pending') return order.status
  if (order.authorizations.some(({ status }) => status === 'invalid' || status === 'deactivated')) return 'invalid'
  if (order.expiresMs <= nowMs) return 'invalid'
  return order.authorizations.every(({ status }) => status === 'valid') ? 'ready' : 'pending'
}

/** Returns the identifiers that have a valid, unexpired authorization in this order. Each is returned as a string such as `dns:a.test`. */
export function provedKeys(order: AcmeOrder, nowMs: number): string[] {
  const proved = order.identifiers.filter((_, index) => authorizationStatus(order, index, nowMs) === 'valid')
  return proved.map(identifierKey)
}

export function authorizationStatus(order: AcmeOrder, index: number, nowMs: number): AuthorizationStatus {
  const { status } = authorizationAt(order, index)
  return (status === 'pending' || status === 'valid') && order.expiresMs <= nowMs ? 'expired' : status
}

/**
 * Starts a challenge once the client reports that its response is in place.
 * @returns undefined if validation is already in progress or the authorization is no longer pending
 * @throws {AcmeProblem} malformed if the order has expired
 */
export function beginChallenge(
  order: AcmeOrder,
  index: number,
  type: ChallengeType,
  nowMs: number,
): AcmeOrder | undefined {
  const status = authorizationStatus(order, index, nowMs)
  if (status === 'expired') throw new AcmeProblem('malformed', 'The order has expired. Create a new order')
  if (status !== 'pending' || challengeAt(order, index, type).status !== 'pending') return undefined
  return withChallenge(order, index, type, { status: 'processing' })
}

/** Records a validation result. A failure is final: the client must create a new order to retry (RFC 8555 section 7.1.6). */
export function endChallenge(
  order: AcmeOrder,
  index: number,
  type: ChallengeType,
  outcome: { error: AcmeProblemDocument } | 'proved',
  nowMs: number,
): AcmeOrder {
  if (challengeAt(order, index, type).status !== 'processing') return order
  const isProved = outcome === 'proved'
  const after = withChallenge(
    order,
    index,
    type,
    isProved ? { status: 'valid', validatedMs: nowMs } : { status: 'invalid', error: outcome.error },
  )
  return withAuthorization(after, index, { status: isProved ? 'valid' : 'invalid' })
}

/** Resets challenges to pending if their validation was interrupted, for example by a restart. */
export function interruptChallenges(order: AcmeOrder): AcmeOrder {
  return {
    ...order,
    authorizations: order.authorizations.map((authorization) => ({
      ...authorization,
      challenges: authorization.challenges.map((challenge) =>
        challenge.status === 'processing' ? { ...challenge, status: 'pending' } : challenge,
      ),
    })),
  }
}

export function deactivateAuthorization(order: AcmeOrder, index: number): AcmeOrder {
  return withAuthorization(order, index, { status: 'deactivated' })
}

/**
 * Starts issuing the certificate of an order.
 * @param csrNames names in the certificate request
 * @throws {AcmeProblem} orderNotReady, badCSR
 */
export function beginFinalize(order: AcmeOrder, csrNames: readonly AcmeIdentifier[], nowMs: number): AcmeOrder {
  const status = orderStatus(order, nowMs)
  if (status !== 'ready') throw new AcmeProblem('orderNotReady', `The order is ${status}, not ready`)
  const requested = new Set(csrNames.map(identifierKey))
  const ordered = new Set(order.identifiers.map(identifierKey))
  const missing = [...ordered].filter((key) => !requested.has(key))
  const foreign = [...requested].filter((key) => !ordered.has(key))
  if (missing.length > 0 || foreign.length > 0) {
    const parts = [
      missing.length > 0 ? `it is missing ${missing.join(', ')}` : '',
      foreign.length > 0 ? `it includes ${foreign.join(', ')}, which is not in the order` : '',
    ].filter((part) => part !== '')
    throw new AcmeProblem('badCSR', `The CSR does not match the order: ${parts.join('; ')}`)
  }
  return { ...order, status: 'processing' }
}

export function endFinalize(order: AcmeOrder, outcome: { serial: string } | { error: AcmeProblemDocument }): AcmeOrder {
  if ('serial' in outcome) return { ...order, status: 'valid', certificate: outcome.serial }
  return { ...order, status: 'invalid', error: outcome.error }
}

/** @throws {AcmeProblem} malformed */
export function authorizationAt(order: AcmeOrder, index: number): AcmeAuthorization {
  const authorization = order.authorizations[index]
  if (authorization) return authorization
  throw new AcmeProblem('malformed', 'Authorization not found', { status: 404 })
}

/** @throws {AcmeProblem} malformed */
export function challengeAt(order: AcmeOrder, index: number, type: ChallengeType): AcmeChallenge {
  const challenge = authorizationAt(order, index).challenges.find((candidate) => candidate.type === type)
  if (challenge) return challenge
  throw new AcmeProblem('malformed', 'Challenge not found', { status: 404 })
}

/**
 * Returns the challenge types for an identifier. Wildcards require dns-01, and IP addresses cannot use it (RFC 8555 section 8.4, RFC 8738
 * section 7).
 */
function challengeTypes(identifier: AcmeIdentifier): readonly ChallengeType[] {
  if (isWildcard(identifier)) return ['dns-01']
  return identifier.type === 'ip' ? ['http-01', 'tls-alpn-01'] : CHALLENGE_TYPES
}

function withAuthorization(order: AcmeOrder, index: number, change: Partial<AcmeAuthorization>): AcmeOrder {
  const changed = { ...authorizationAt(order, index), ...change }
  return { ...order, authorizations: order.authorizations.with(index, changed) }
}

function withChallenge(
  order: AcmeOrder,
  index: number,
  type: ChallengeType,
  change: Partial<AcmeChallenge>,
): AcmeOrder {
  const { challenges } = authorizationAt(order, index)
  const changed = challenges.map((challenge) => (challenge.type === type ? { ...challenge, ...change } : challenge))
  return withAuthorization(order, index, { challenges: changed })
}
