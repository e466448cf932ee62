import type { Duplex } from 'node:stream'
import { includesRole } from '../../base/cluster/identity.ts'
import type { Assertion } from '../contract/assertion.ts'
import type { GatewayPlan } from '../contract/gateway-admin.ts'
import type { SignInFacts } from '../contract/gateway-settings.ts'
import { HostTable, hostsOf } from '../host-table.ts'
import { LOGOUT_PATH } from '../sign-in-paths.ts'
import type { GatewayRequest } from './host-headers.ts'
import type { GatewayRefusal, Response } from './response-page.ts'
import { SignIn, type SignInNeeds } from './sign-in.ts'

const CHECK_MS = 5_000

const ROLE_TOO_LOW: GatewayRefusal = {
  status: 403,
  title: 'Access denied',
  text: `This site requires a higher role than yours. <a href="${LOGOUT_PATH}">Sign out</a>`,
}

/** Admits users to hosts that require sign-in, for as long as the user's session is valid. */
export class UserAdmission {
  readonly #signIn: SignIn
  /** Open requests and WebSockets, with their hostname. */
  readonly #open = new Map<Response | Duplex, { name: string; assertion: Assertion }>()
  readonly #headers = new WeakMap<GatewayRequest, readonly string[]>()
  #hosts = new HostTable([])

  constructor(needs: SignInNeeds) {
    this.#signIn = new SignIn(needs)
    needs.clock.every(CHECK_MS, () => this.#closeUnauthorised())
  }

  applyPlan(plan: GatewayPlan, cluster: string): void {
    this.#hosts = new HostTable(hostsOf(plan))
    this.#signIn.applyPlan(plan, cluster)
    this.#closeUnauthorised()
  }

  applyFacts(facts: SignInFacts): void {
    this.#signIn.applyFacts(facts)
    this.#closeUnauthorised()
  }

  /**
   * Returns the response to send instead of proxying the request, or undefined if it may proceed. Never rejects.
   * @param visit.name the requested hostname
   * @param visit.address the client's address
   * @param connection closed when the session expires or is revoked
   */
  async refusalOf(
    { name, address }: { name: string; address: string },
    request: GatewayRequest,
    connection: Response | Duplex,
  ): Promise<GatewayRefusal | undefined> {
    const needed = this.#hosts.loginOf(name)
    if (needed === undefined) return undefined
    const own = await this.#signIn.handleOwnPath(name, request, address)
    if (own) return own
    const visitor = await this.#signIn.userOf(name, request.headers)
    if (!visitor) return this.#signIn.begin(name, request)
    const { assertion, text } = visitor
    if (!includesRole(assertion.role, needed)) return ROLE_TOO_LOW
    if (!isClosed(connection)) {
      this.#open.set(connection, { name, assertion })
      connection.once('close', () => this.#open.delete(connection))
    }
    // Names from an identity provider may contain characters that are invalid in headers.
    const user = encodeURI(assertion.name)
    this.#headers.set(request, ['x-p2p-user', user, 'x-p2p-role', assertion.role, 'x-p2p-assertion', text])
    return undefined
  }

  /** Returns the headers that identify the user to the instance, as alternating names and values. */
  headersOf(request: GatewayRequest): readonly string[] {
    return this.#headers.get(request) ?? []
  }

  #closeUnauthorised(): void {
    for (const [connection, { name, assertion }] of this.#open) {
      const needed = this.#hosts.loginOf(name)
      const isOk = needed === undefined || includesRole(assertion.role, needed)
      if (!isOk || !this.#signIn.isActive(assertion)) connection.destroy()
    }
  }
}

function isClosed(connection: Response | Duplex): boolean {
  return 'stream' in connection ? connection.stream.destroyed : connection.destroyed
}
