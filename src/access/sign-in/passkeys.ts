import { createHash } from 'node:crypto'
import { fromBase64Url, toBase64Url, utf8 } from '../../base/binary/bytes.ts'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { PASSKEY_CHALLENGE_MS, PasskeyChallenges } from './passkey-challenges.ts'
import type { StoredPasskey, StoredUser } from '../accounts/user.ts'

/** Maximum number of passkeys per user. */
const PASSKEYS_MAX = 20
const ID_BYTES = 9
/** The algorithms that authenticators support: ECDSA with P-256, Ed25519 and RSA (RFC 9053, RFC 8812). */
const ALGORITHMS = [-7, -8, -257]

/** A browser's registration response (WebAuthn Level 3 section 5.1, `RegistrationResponseJSON`). */
export interface PasskeyRegistration {
  id: string
  rawId: string
  type: 'public-key'
  response: { clientDataJSON: string; attestationObject: string; transports?: string[] | undefined }
  clientExtensionResults: Record<string, never>
}

/** A browser's sign-in response (`AuthenticationResponseJSON`). */
export interface PasskeyAssertion {
  id: string
  rawId: string
  type: 'public-key'
  response: { clientDataJSON: string; authenticatorData: string; signature: string; userHandle?: string | undefined }
  clientExtensionResults: Record<string, never>
}

/** The relying party that a passkey belongs to: the hostname in the page's URL (WebAuthn section 5.1.7, RP ID). */
export interface RelyingParty {
  id: string
  origin: string
}

/** Creates WebAuthn options and verifies authenticator responses. Stores no user data. */
export class Passkeys {
  readonly #needs: { clock: Clock; random: Random; log: Logger }
  readonly #cluster: string
  readonly #challenges: PasskeyChallenges

  constructor(needs: { clock: Clock; random: Random; log: Logger }, cluster: string) {
    this.#needs = needs
    this.#cluster = cluster
    this.#challenges = new PasskeyChallenges(needs)
  }

  /** Returns the options that the browser needs to create a passkey. */
  async registrationOptions(user: StoredUser, party: RelyingParty): Promise<object> {
    checkLimit(user)
    const { generateRegistrationOptions } = await import('@simplewebauthn/server')
    return generateRegistrationOptions({
      rpName: `P2P Core ${this.#cluster}`,
      rpID: party.id,
      userName: user.name,
      userDisplayName: user.name,
      userID: new Uint8Array(this.#handleOf(user)),
      challenge: new Uint8Array(this.#challenges.create(registrationOf(user, party))),
      timeout: PASSKEY_CHALLENGE_MS,
      excludeCredentials: (user.passkeys ?? []).map(({ credential: id, transports }) => ({ id, transports })),
      authenticatorSelection: { residentKey: 'required', userVerification: 'required' },
      supportedAlgorithmIDs: ALGORITHMS,
    })
  }

  /** Verifies a registration and returns the passkey to store. @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID */
  async register(
    user: StoredUser,
    { label, registration }: { label: string; registration: PasskeyRegistration },
    party: RelyingParty,
  ): Promise<StoredPasskey> {
    checkLimit(user)
    let challenge = ''
    const credential = await this.#checked('Passkey registration failed', user.name, async () => {
      const { verifyRegistrationResponse } = await import('@simplewebauthn/server')
      await refuseAttestation(registration.response.attestationObject)
      const { verified, registrationInfo } = await verifyRegistrationResponse({
        response: registration as Parameters<typeof verifyRegistrationResponse>[0]['response'],
        expectedChallenge: (shown) => this.#challenges.isValid((challenge = shown), registrationOf(user, party)),
        expectedOrigin: party.origin,
        expectedRPID: party.id,
        requireUserVerification: true,
        supportedAlgorithmIDs: ALGORITHMS,
      })
      return verified ? registrationInfo.credential : undefined
    })
    this.#challenges.use(challenge)
    const { clock, random } = this.#needs
    return {
      id: toBase64Url(random.bytes(ID_BYTES)),
      credential: credential.id,
      public_key: toBase64Url(credential.publicKey),
      counter: credential.counter,
      transports: registration.response.transports ?? [],
      rp_id: party.id,
      label,
      created_at_ms: clock.wallMs(),
    }
  }

  /** Returns the options that the browser needs to sign in with a passkey for this hostname. */
  async signInOptions(party: RelyingParty): Promise<object> {
    const { generateAuthenticationOptions } = await import('@simplewebauthn/server')
    return generateAuthenticationOptions({
      rpID: party.id,
      challenge: new Uint8Array(this.#challenges.create(signInAt(party))),
      timeout: PASSKEY_CHALLENGE_MS,
      userVerification: 'required',
    })
  }

  /**
   * Verifies a sign-in and returns the updated passkey, with a higher counter if the authenticator keeps one.
   * @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID
   */
  async verify(
    user: StoredUser,
    passkey: StoredPasskey,
    assertion: PasskeyAssertion,
    party: RelyingParty,
  ): Promise<StoredPasskey> {
    let challenge = ''
    const { userHandle } = assertion.response
    const counter = await this.#checked('Passkey sign-in rejected', user.name, async () => {
      if (passkey.rp_id !== party.id) throw new Error(`the passkey was created for ${passkey.rp_id}`)
      if (userHandle !== undefined && userHandle !== toBase64Url(this.#handleOf(user)))
        throw new Error('the passkey belongs to a different user')
      const { verifyAuthenticationResponse } = await import('@simplewebauthn/server')
      const { verified, authenticationInfo } = await verifyAuthenticationResponse({
        response: assertion as Parameters<typeof verifyAuthenticationResponse>[0]['response'],
        expectedChallenge: (shown) => this.#challenges.isValid((challenge = shown), signInAt(party)),
        expectedOrigin: party.origin,
        expectedRPID: party.id,
        requireUserVerification: true,
        credential: {
          id: passkey.credential,
          publicKey: new Uint8Array(fromBase64Url(passkey.public_key)),
          counter: passkey.counter,
        },
      })
      return verified ? { value: authenticationInfo.newCounter } : undefined
    })
    this.#challenges.use(challenge)
    return { ...passkey, counter: counter.value, used_at_ms: this.#needs.clock.wallMs() }
  }

  /**
   * Returns the WebAuthn user handle. The handle does not reveal the user's name. If the user is removed and another is added with the same
   * name, the new user gets a different handle.
   */
  #handleOf({ name, created_at_ms: createdAtMs }: StoredUser): Uint8Array {
    const text = JSON.stringify(['p2p-core passkey user v1', this.#cluster, name, createdAtMs])
    return createHash('sha256').update(utf8(text)).digest()
  }

  /** Runs a check. If it fails, the reason given by the WebAuthn library is logged, but the client always gets the same generic error. */
  async #checked<T>(what: string, name: string, check: () => Promise<T | undefined>): Promise<T> {
    let reason = 'the signature is invalid'
    try {
      const found = await check()
      if (found !== undefined) return found
    } catch (error) {
      reason = messageOf(error)
    }
    this.#needs.log.warning(what, { name, reason })
    throw passkeyRefused()
  }
}

export function passkeyRefused(): RpcError {
  return new RpcError('P2P_AUTH_CREDENTIAL_INVALID', 'The passkey was not accepted. Try again, or sign in another way')
}

/**
 * Rejects attestation statements, which P2P Core never requests. Verifying a statement would make the library fetch revocation lists from URLs
 * that the sender chooses. Self attestation is allowed, because it contains no certificates (WebAuthn section 8.7).
 */
async function refuseAttestation(attestationObject: string): Promise<void> {
  const { decodeAttestationObject } = await import('@simplewebauthn/server/helpers')
  const decoded = decodeAttestationObject(new Uint8Array(fromBase64Url(attestationObject)))
  const format = decoded.get('fmt')
  if (format === 'none' || (format === 'packed' && decoded.get('attStmt').get('x5c') === undefined)) return
  throw new Error(`unexpected attestation in format ${format}`)
}

function checkLimit({ passkeys = [] }: StoredUser): void {
  if (passkeys.length < PASSKEYS_MAX) return
  throw new RpcError(
    'P2P_RPC_TOO_MANY_ITEMS',
    `You already have the maximum of ${PASSKEYS_MAX} passkeys. Remove one first`,
  )
}

function registrationOf({ name }: StoredUser, { origin }: RelyingParty): string {
  return `register ${name} ${origin}`
}

function signInAt({ origin }: RelyingParty): string {
  return `sign-in ${origin}`
}
