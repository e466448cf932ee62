import type { UserRole } from '../../base/cluster/identity.ts'

/** A browser's request to return to a host. The browser was redirected from that host to the dashboard so that the user could sign in. */
export interface SignInRequest {
  /** The host as the browser sees it, including the port unless it is 443. */
  host: string
  /** SHA-256 of the secret that the gateway gave the browser, base64url. */
  browser: string
  /** Path and query to return to. */
  path: string
}

/** A user who is signed in to the dashboard. */
export interface DashboardUser {
  name: string
  role: UserRole
  /** Session ID. */
  sid: string
  /** Absolute expiry of the session, regardless of renewals, in Unix milliseconds. */
  endsMs: number
}

/** Gives users access to hosts that require sign-in, based on their dashboard session. Coordinator only. */
export interface HostSignIns {
  /**
   * Creates a single-use sign-in code for the host. The code is valid for one minute, and only in this browser.
   * @returns the URL that the browser should be redirected to
   * @throws {RpcError} P2P_GATEWAY_HOST_INVALID if the host does not exist or does not require sign-in; P2P_RPC_ACCESS_DENIED if it requires a
   * higher role
   */
  begin(visitor: DashboardUser, visit: SignInRequest): string
}
