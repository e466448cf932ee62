import type { Grant, UserRole } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import type { FetchJson } from './oidc-fetch.ts'

/** The identity provider, and how its claims map to users and roles. */
export interface OidcOptions {
  /** `https://…`, exactly as it appears in the provider's metadata and tokens. */
  issuer: string
  clientId: string
  /** Called on each sign-in. Returns undefined for a public client. */
  clientSecret: () => string | undefined
  /** The claim that holds the user name. */
  nameClaim: string
  /**
   * The claim whose values are looked up in `roles`. It may hold a string or an array of strings. Dots select nested fields, as in
   * `realm_access.roles`.
   */
  roleClaim: string
  roles: Readonly<Record<string, UserRole | Grant>>
  /** Scopes to request, including `openid`. */
  scopes: readonly string[]
}

/** A user as described by an identity provider. Only the combination of `issuer` and `subject` identifies the user uniquely. */
export interface ProviderIdentity {
  issuer: string
  subject: string
  /** Starts with `oidc:`, so it cannot collide with a local user name. */
  name: string
}

export interface OidcNeeds {
  clock: Clock
  random: Random
  log: Logger
  fetchJson: FetchJson
}

/** OpenID Connect sign-in using the authorization code flow with PKCE, state and nonce. */
export interface Oidc {
  readonly issuer: string
  /** The projects that its groups give. */
  readonly projects: readonly string[]
  /**
   * @returns the URL to redirect to, and the state, which the browser must also present on its return
   * @throws {RpcError} P2P_AUTH_OIDC_UNAVAILABLE
   */
  begin(redirectUri: string): Promise<{ address: string; state: string }>
  /**
   * Completes a sign-in. Each state can be used once, within ten minutes.
   * @throws {RpcError} P2P_AUTH_OIDC_REFUSED if the state, token or role is invalid; P2P_AUTH_OIDC_UNAVAILABLE
   */
  finish(response: { state: string; code: string; issuer?: string | undefined }): Promise<ProviderIdentity & Grant>
}

/** Time allowed for signing in at the provider, in seconds. */
export const OIDC_LOGIN_TTL_S = 600

export function createOidc(needs: OidcNeeds, options: OidcOptions): Oidc {
  // `openid-client` is loaded on the first sign-in.
  let flow: Promise<Pick<Oidc, 'begin' | 'finish'>> | undefined
  const load = () => (flow ??= import('./oidc-code-flow.ts').then(({ CodeFlow }) => new CodeFlow(needs, options)))
  return {
    issuer: options.issuer,
    projects: Object.values(options.roles).flatMap((grant) =>
      typeof grant === 'string' ? [] : (grant.projects ?? []),
    ),
    begin: async (redirectUri) => (await load()).begin(redirectUri),
    finish: async (response) => (await load()).finish(response),
  }
}
