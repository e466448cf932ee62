import type { IncomingHttpHeaders } from 'node:http'
import { ConfigError, RpcError } from '../../base/errors.ts'
import { ANONYMOUS, type NodeIdentity, type Principal } from '../../base/cluster/identity.ts'
import { isLoopback } from '../../base/net/is-loopback.ts'
import { type Recovery, requireConfirmed } from '../../base/cluster/recovery.ts'
import { sessionTokenOf } from './session-cookie.ts'
import type { ServiceAccountRecord } from '../../base/cluster/member.ts'
import { OPERATOR } from '../../base/secrets/account-rules.ts'
import { isServiceAccountToken, serviceAccountOf, accountWith } from '../../access/tokens/service-account-token.ts'
import type { TokenVerifier, TokenVerifierNeeds, VerifyOptions } from '../../access/tokens/token-verifier.ts'

/** The parts of a request needed to authenticate it: its headers and connection details. */
export interface Credentialed {
  headers: IncomingHttpHeaders
  connection: { readonly identity: NodeIdentity | undefined }
}

/** Identifies the sender of a request. */
export interface Authenticator {
  /**
   * Checks for credentials in this order: the verified certificate of a node in this cluster, a bearer token, and the session cookie of a
   * same-origin page. A caller with none of these is anonymous.
   * @throws {RpcError} P2P_AUTH_TOKEN_INVALID, P2P_AUTH_TOKEN_EXPIRED or P2P_AUTH_TOKEN_REVOKED if a token is present but not valid
   */
  authenticate(request: Credentialed, options?: VerifyOptions): Promise<Principal>
}

export interface AuthenticatorNeeds extends TokenVerifierNeeds {
  /** Returns the service accounts published by the coordinators. Called on every request. If omitted, all service accounts are rejected. */
  programs?: () => readonly ServiceAccountRecord[]
  /** Returns the other service accounts, which may take a call to the leader. */
  unlistedAccounts?: () => Promise<readonly ServiceAccountRecord[]>
  /**
   * Tracks whether a restore from backup still needs to be confirmed. Until it is confirmed, a coordinator accepts only tokens that were
   * issued for the operator credential.
   */
  readonly recovery?: Pick<Recovery, 'pendingSinceMs'> | undefined
}

export interface AuthenticatorOptions {
  /** Returns the cluster name. This is a function because a worker learns the name only after joining. */
  cluster: () => string
  /** With the `open` profile, anyone who can reach the port is an admin. That profile is allowed only on a loopback address. */
  securityProfile: 'standard' | 'open'
  bindAddress: string
}

/**
 * Creates an authenticator that accepts only node certificates and access tokens.
 * @throws {ConfigError} P2P_CONFIG_INVALID if the open profile is used with a non-loopback address
 */
export function createAuthenticator(needs: AuthenticatorNeeds, options: AuthenticatorOptions): Authenticator {
  if (options.securityProfile === 'standard') return new StandardAuthenticator(needs, options.cluster)
  if (!isLoopback(options.bindAddress)) {
    throw new ConfigError(
      'P2P_CONFIG_INVALID',
      `security_profile "open" disables authentication, so it is allowed only on loopback, but bind_address is ${options.bindAddress}. Set bind_address to 127.0.0.1 or remove security_profile`,
      { key: 'security_profile', bind_address: options.bindAddress },
    )
  }
  return new OpenAuthenticator(options.cluster)
}

class StandardAuthenticator implements Authenticator {
  readonly #needs: AuthenticatorNeeds
  readonly #cluster: () => string
  #verifier: Promise<TokenVerifier> | undefined

  constructor(needs: AuthenticatorNeeds, cluster: () => string) {
    this.#needs = needs
    this.#cluster = cluster
  }

  async authenticate({ headers, connection }: Credentialed, options?: VerifyOptions): Promise<Principal> {
    const { identity } = connection
    if (identity) return nodePrincipal(identity, this.#cluster())
    const token = tokenOf(headers)
    if (token === undefined) return ANONYMOUS
    const principal = await this.#ownerOf(token, options)
    const isOperator = principal.kind === 'person' && principal.name === OPERATOR
    if (!isOperator) requireConfirmed(this.#needs.recovery, 'Only the operator can sign in')
    return principal
  }

  async #serviceAccountOf(token: string): Promise<Principal> {
    const listed = this.#needs.programs?.() ?? []
    const accounts = accountWith(token, listed) ? listed : await this.#needs.unlistedAccounts?.()
    return serviceAccountOf(token, accounts ?? [])
  }

  async #ownerOf(token: string, options?: VerifyOptions): Promise<Principal> {
    if (isServiceAccountToken(token)) return this.#serviceAccountOf(token)
    // Nodes authenticate with certificates, so the JOSE library is not loaded until the first user token arrives.
    this.#verifier ??= import('../../access/tokens/token-verifier.ts').then(
      ({ TokenVerifier }) => new TokenVerifier(this.#needs, { cluster: this.#cluster }),
    )
    return (await (await this.#verifier).verify(token, options)).principal
  }
}

/** Returns the access token from the request's header or cookie. @throws {RpcError} P2P_AUTH_TOKEN_INVALID */
export function tokenOf(headers: IncomingHttpHeaders): string | undefined {
  if (headers.authorization === undefined) return sessionTokenOf(headers)
  const token = /^Bearer +([\w.-]+)$/i.exec(headers.authorization)?.[1]
  if (token !== undefined) return token
  throw new RpcError('P2P_AUTH_TOKEN_INVALID', 'Invalid Authorization header: expected "Bearer <access token>"')
}

class OpenAuthenticator implements Authenticator {
  readonly #cluster: () => string

  constructor(cluster: () => string) {
    this.#cluster = cluster
  }

  async authenticate({ headers, connection }: Credentialed): Promise<Principal> {
    if (connection.identity) return nodePrincipal(connection.identity, this.#cluster())
    // The open profile needs no credentials, so any web page in a local browser could call the API. To prevent that, cross-origin requests and
    // DNS rebinding attempts are treated as anonymous.
    return isFromForeignPage(headers) ? ANONYMOUS : { kind: 'person', name: 'open', role: 'admin' }
  }
}

/**
 * The transport has already verified the certificate chain. A node of another cluster is treated as anonymous, even if it has the same root
 * CA.
 */
function nodePrincipal(identity: NodeIdentity, cluster: string): Principal {
  if (identity.cluster !== cluster) return ANONYMOUS
  return { kind: 'node', nodeId: identity.nodeId, role: identity.role }
}

function isFromForeignPage(headers: IncomingHttpHeaders): boolean {
  const host = headers.host ?? (headers as Record<string, unknown>)[':authority']
  if (typeof host !== 'string' || !isLoopbackAuthority(host)) return true
  return headers.origin !== undefined && headers.origin !== `https://${host}`
}

function isLoopbackAuthority(authority: string): boolean {
  const host = /^(\[[\da-f:.]+\]|[\w.-]+)(?::\d+)?$/i.exec(authority)?.[1]
  return host !== undefined && isLoopback(host)
}
