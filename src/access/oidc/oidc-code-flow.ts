import { compactVerify, createRemoteJWKSet, customFetch as keysFetch } from 'jose'
import { LRUCache } from 'lru-cache'
import * as client from 'openid-client'
import type { Grant } from '../../base/cluster/identity.ts'
import { toBase64Url } from '../../base/binary/bytes.ts'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { ownValue } from '../../base/json/own-value.ts'
import { isoSecond } from '../../base/time.ts'
import { type Oidc, OIDC_LOGIN_TTL_S, type OidcNeeds, type OidcOptions } from './oidc.ts'
import { mergeGrants } from './merge-grants.ts'
import { fitsInSession, MEMBER_PROJECTS_RULE } from '../../base/secrets/account-rules.ts'

/** Maximum number of sign-ins in progress. The oldest is evicted first. */
const PENDING_MAX = 1_000
/** How long the provider's metadata is cached. */
const METADATA_MS = 600_000
/** Allowed clock skew. It can be generous because the nonce also limits a token's age. */
const CLOCK_TOLERANCE_S = 300

/** Only asymmetric algorithms are accepted. `none` is excluded, and so is HMAC, because an attacker could use a public key as the HMAC secret. */
const ALGORITHMS = ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512', 'ES256', 'ES384', 'ES512', 'EdDSA', 'Ed25519']

const LOGGED_CLAIMS_MAX = 64

const NAME = /^[a-z0-9][a-z0-9._@-]{0,57}$/

type Claims = client.UserInfoResponse

interface Provider {
  metadata: client.ServerMetadata
  keys: ReturnType<typeof createRemoteJWKSet>
  atMs: number
}

interface Pending {
  nonce: string
  verifier: string
  redirectUri: string
  endsMs: number
}

/** Implements {@link Oidc} with `openid-client`, and maps the verified claims to a user. */
export class CodeFlow implements Omit<Oidc, 'projects'> {
  readonly issuer: string
  readonly #needs: OidcNeeds
  readonly #log: Logger
  readonly #options: OidcOptions
  readonly #pending = new LRUCache<string, Pending>({ max: PENDING_MAX })
  #cachedProvider: Provider | undefined

  constructor(needs: OidcNeeds, options: OidcOptions) {
    this.#needs = needs
    this.#log = needs.log.child('Auth')
    this.#options = options
    this.issuer = options.issuer
  }

  async begin(redirectUri: string) {
    const config = this.#configuration(await this.#provider())
    const state = this.#secret()
    const nonce = this.#secret()
    const verifier = this.#secret()
    this.#pending.set(state, {
      nonce,
      verifier,
      redirectUri,
      endsMs: this.#needs.clock.nowMs() + OIDC_LOGIN_TTL_S * 1_000,
    })
    const address = client.buildAuthorizationUrl(config, {
      // The token request repeats the URI in this normalised form.
      redirect_uri: new URL(redirectUri).href,
      scope: this.#options.scopes.join(' '),
      state,
      nonce,
      code_challenge: await client.calculatePKCECodeChallenge(verifier),
      code_challenge_method: 'S256',
    })
    return { address: address.href, state }
  }

  async finish({ state, code, issuer }: { state: string; code: string; issuer?: string }) {
    const pending = this.#pending.get(state)
    this.#pending.delete(state)
    if (!pending || pending.endsMs <= this.#needs.clock.nowMs())
      throw refusalError('it was started elsewhere or has expired')
    const provider = await this.#provider()
    const config = this.#configuration(provider, this.#options.clientSecret())
    const callback = new URL(pending.redirectUri)
    callback.search = new URLSearchParams({ state, code, ...(issuer !== undefined && { iss: issuer }) }).toString()
    const checks = { expectedState: state, expectedNonce: pending.nonce, pkceCodeVerifier: pending.verifier }
    const tokens = await client.authorizationCodeGrant(config, callback, checks).catch((error: unknown) => {
      throw this.#grantError(error)
    })
    // An expected nonce makes the ID token mandatory.
    await this.#verifySignature(provider, tokens.id_token as string)
    const verified = tokens.claims() as client.IDToken
    // The library checks `azp` only if the token has several audiences.
    if (verified.azp !== undefined && verified.azp !== this.#options.clientId)
      throw refusalError('the ID token was issued for a different client')
    const claims = withVerifiedEmail(await this.#withUserInfo(config, verified, tokens.access_token))
    const user = {
      issuer: this.issuer,
      subject: verified.sub,
      name: this.#nameIn(claims),
      ...this.#grantIn(claims),
    }
    this.#log.info('Signed in with OpenID Connect', user)
    return user
  }

  /**
   * Adds claims from the UserInfo endpoint if the ID token lacks the name or role. Many providers put only the user's ID (`sub`) in the token
   * (OpenID Connect Core 1.0 section 5.4).
   */
  async #withUserInfo(config: client.Configuration, claims: Claims, accessToken: string): Promise<Claims> {
    const { nameClaim, roleClaim } = this.#options
    const { userinfo_endpoint: url } = config.serverMetadata()
    const hasRole = claimAt(claims, roleClaim) !== undefined
    if ((hasRole && claimAt(claims, nameClaim) !== undefined) || !isHttps(url)) return claims
    try {
      return { ...(await client.fetchUserInfo(config, accessToken, claims.sub)), ...claims }
    } catch (error) {
      if (error instanceof client.ClientError && error.code === 'OAUTH_JSON_ATTRIBUTE_COMPARISON_FAILED')
        throw refusalError('the UserInfo response is for a different user')
      const failure = requestError(error, `${url} returned no user`)
      if (!hasRole) throw failure
      this.#log.warning('Failed to fetch OpenID Connect UserInfo; using only the ID token', { reason: failure.message })
      return claims
    }
  }

  /** Explains why the authorization code could not be exchanged for a valid ID token. */
  #grantError(error: unknown): RpcError {
    if (error instanceof client.ResponseBodyError) {
      const why = plainWord(error.error)
      return why === 'invalid_client' || why === 'unauthorized_client'
        ? unavailable(`it rejected oidc.client_id or the configured client secret (${why})`)
        : refusalError(`the provider rejected the authorization code (${why})`)
    }
    const { code, cause } = error as client.ClientError
    if (cause instanceof RpcError) return cause
    if (cause instanceof Response)
      return refusalError(`the provider rejected the authorization code (${reasonOf(error)})`)
    // The causes can contain the tokens, so only the reason is kept.
    const reason = reasonOf(error)
    this.#log.warning('ID token rejected', { reason })
    if (code !== 'OAUTH_JWT_TIMESTAMP_CHECK_FAILED') return refusalError(`the response failed verification (${reason})`)
    // A new token that has already expired or is not yet valid indicates clock skew.
    const { iat = 0 } = (cause as { cause: { claims: Partial<client.IDToken> } }).cause.claims
    const there = isoSecond(iat * 1_000)
    const here = isoSecond(this.#needs.clock.wallMs())
    return unavailable(`its clock reads ${there}, but this node's clock reads ${here}`)
  }

  /**
   * If the cached keys do not match the signature, they are fetched again: the provider may have rotated its keys, and a new key may reuse an
   * old key ID. The library's own check (`enableNonRepudiationChecks`) would reject every sign-in for up to five minutes instead.
   */
  async #verifySignature({ metadata, keys }: Provider, idToken: string): Promise<void> {
    const verify = () => compactVerify(idToken, keys, { algorithms: ALGORITHMS })
    if (keys.fresh && (await verify().catch(() => false))) return
    await keys.reload().catch((error: unknown) => {
      throw requestError(error, `${metadata.jwks_uri} returned no keys`)
    })
    await verify().catch((error: unknown) => {
      this.#log.warning('ID token rejected', { reason: messageOf(error) })
      throw refusalError('the ID token failed verification', error)
    })
  }

  async #provider(): Promise<Provider> {
    const nowMs = this.#needs.clock.nowMs()
    if (this.#cachedProvider && nowMs - this.#cachedProvider.atMs < METADATA_MS) return this.#cachedProvider
    const url = new URL(`${this.issuer.replace(/\/$/, '')}/.well-known/openid-configuration`)
    const discovered = await client
      .discovery(url, this.#options.clientId, undefined, undefined, { [client.customFetch]: this.#fetch })
      .catch((error: unknown) => {
        throw requestError(error, `${url.href} returned no provider metadata`)
      })
    const metadata: client.ServerMetadata = discovered.serverMetadata()
    const { issuer, authorization_endpoint, token_endpoint, jwks_uri } = metadata
    // The strings must match exactly (OpenID Connect Discovery 1.0 section 4.3). A trailing slash is the usual culprit.
    if (issuer !== this.issuer) throw unavailable(`its issuer is ${issuer}, but oidc.issuer is ${this.issuer}`)
    if (!isHttps(authorization_endpoint) || !isHttps(token_endpoint) || !isHttps(jwks_uri))
      throw unavailable(`${url.href} lists an endpoint that does not use https`)
    const keys = createRemoteJWKSet(new URL(jwks_uri), { [keysFetch]: (address) => this.#fetch(address) })
    return (this.#cachedProvider = { metadata, keys, atMs: nowMs })
  }

  /** Built for each sign-in, because the client secret can change. */
  #configuration({ metadata }: Provider, clientSecret?: string): client.Configuration {
    const config = new client.Configuration(
      { ...metadata, id_token_signing_alg_values_supported: ALGORITHMS },
      this.#options.clientId,
      {
        [client.clockTolerance]: CLOCK_TOLERANCE_S,
        // Makes the library follow the injected clock.
        [client.clockSkew]: Math.round((this.#needs.clock.wallMs() - Date.now()) / 1_000),
      },
      clientAuthentication(metadata, clientSecret),
    )
    config[client.customFetch] = this.#fetch
    return config
  }

  /** Sends the libraries' requests through `fetchJson`, which applies `oidc.ca_file` and limits the time and size. */
  readonly #fetch = async (url: string, request?: client.CustomFetchOptions): Promise<Response> => {
    const form = request?.body instanceof URLSearchParams ? request.body.toString() : undefined
    const { status, body } = await this.#needs.fetchJson(url, { form, headers: request?.headers })
    return Response.json(body, { status })
  }

  #nameIn(claims: Claims): string {
    for (const value of [claimAt(claims, this.#options.nameClaim), claims.sub]) {
      const name = typeof value === 'string' ? value.toLowerCase() : ''
      if (NAME.test(name)) return `oidc:${name}`
    }
    throw refusalError(`neither the ${this.#options.nameClaim} claim nor sub is a valid user name`)
  }

  #grantIn(claims: Claims): Grant {
    const { roleClaim, roles } = this.#options
    const claim = claimAt(claims, roleClaim)
    if (claim === undefined) throw this.#absentClaimError(claims)
    const values = [claim].flat()
    const provided = values.map((value) => (typeof value === 'string' ? ownValue(roles, value) : undefined))
    const grant = mergeGrants(provided.filter((each) => each !== undefined))
    if (grant && !fitsInSession(grant))
      throw refusalError(
        `your groups give you too many projects. A member can have ${MEMBER_PROJECTS_RULE}. Ask an admin for a role in the whole cluster`,
      )
    if (grant) return grant
    throw refusalError(
      `the ${roleClaim} claim does not map to a role in this cluster. Contact the provider's administrator`,
    )
  }

  #absentClaimError(claims: Claims): RpcError {
    const { roleClaim } = this.#options
    // Only names are logged, because the values are personal data.
    const received = claimNames(claims).slice(0, LOGGED_CLAIMS_MAX)
    this.#log.warning('OpenID Connect role claim is absent', { role_claim: roleClaim, received })
    return refusalError(absenceOf(claims, roleClaim))
  }

  #secret(): string {
    return toBase64Url(this.#needs.random.bytes(32))
  }
}

/** An unverified email address could belong to anyone, so it must not determine the name or role. */
function withVerifiedEmail(claims: Claims): Claims {
  const { email: _unproved, ...others } = claims
  return claims['email_verified'] === false ? others : claims
}

function claimAt(claims: Claims, path: string): unknown {
  if (Object.hasOwn(claims, path)) return claims[path]
  let value: unknown = claims
  for (const part of path.split('.')) {
    if (typeof value !== 'object' || value === null || !Object.hasOwn(value, part)) return undefined
    value = (value as Record<string, unknown>)[part]
  }
  return value
}

/** Lists the names that `role_claim` could be set to, down to the second level. */
function claimNames(claims: Claims): string[] {
  return Object.entries(claims).flatMap(([name, value]) => {
    const inner = typeof value === 'object' && value !== null && !Array.isArray(value) ? Object.keys(value) : []
    return inner.length > 0 ? inner.map((part) => `${name}.${part}`) : name
  })
}

/** Explains why a claim is absent, and how to get it. */
function absenceOf(claims: Claims, name: string): string {
  if (name === 'email' && claims['email_verified'] === false)
    return 'the provider has not verified your email address, so the email claim is ignored. Verify it, or ask an admin to change oidc.role_claim'
  // Entra ID does this for a user with more than 200 groups (OpenID Connect Core 1.0 section 5.6.2).
  if (claimAt(claims, `_claim_names.${name}`) !== undefined)
    return `the provider sent a link instead of the ${name} claim, as it does for a user with too many groups. Ask its administrator to send app roles or fewer groups`
  return `the ${name} claim is absent from the provider's response. Ask its administrator to give you a role or group and to add that claim to the ID token, or ask an admin to change oidc.role_claim. The coordinator's log lists the claims that it received`
}

function clientAuthentication(metadata: client.ServerMetadata, secret: string | undefined): client.ClientAuth {
  if (secret === undefined) return client.None()
  // HTTP basic authentication is the default if the provider lists no authentication methods (OpenID Connect Discovery 1.0 section 3).
  if (metadata.token_endpoint_auth_methods_supported?.includes('client_secret_basic') === false)
    return client.ClientSecretPost(secret)
  // `ClientSecretBasic` also escapes "-", "_" and ".", so a provider that does not decode the header would reject the ID `p2p-core`.
  return (_server, { client_id }, form, headers) => {
    form.set('client_id', client_id)
    headers.set('authorization', `Basic ${btoa(`${encodeURIComponent(client_id)}:${encodeURIComponent(secret)}`)}`)
  }
}

function isHttps(url: string | undefined): url is string {
  return URL.parse(url ?? '')?.protocol === 'https:'
}

/** Returns the error of `fetchJson` if the request failed, or else an error that says what is wrong with the response. */
function requestError(error: unknown, what: string): RpcError {
  const failure = [error, (error as Error).cause].find((one) => one instanceof RpcError)
  return failure ?? unavailable(`${what} (${reasonOf(error)})`)
}

/** `openid-client` puts the specific reason in the cause of its errors. */
function reasonOf(error: unknown): string {
  const { cause } = error as Error
  return cause instanceof Response ? `status ${cause.status}` : messageOf(cause instanceof Error ? cause : error)
}

/** Sanitises a provider's error code (RFC 6749 section 5.2) for use in a message. */
function plainWord(text: string): string {
  return text.slice(0, 100).replace(/[^\w.-]/g, '?')
}

function refusalError(why: string, cause?: unknown): RpcError {
  return new RpcError('P2P_AUTH_OIDC_REFUSED', `OpenID Connect sign-in rejected: ${why}`, {}, { cause })
}

function unavailable(why: string): RpcError {
  return new RpcError('P2P_AUTH_OIDC_UNAVAILABLE', `The OpenID Connect provider is unavailable: ${why}`)
}
