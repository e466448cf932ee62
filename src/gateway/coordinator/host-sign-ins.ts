import { createHash } from 'node:crypto'
import { toBase64Url } from '../../base/binary/bytes.ts'
import { RpcError } from '../../base/errors.ts'
import { includesRole } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { AssertionVerifier } from '../assertion-verifier.ts'
import type { Assertion } from '../contract/assertion.ts'
import type { GatewayAdmin } from '../contract/gateway-admin.ts'
import type { GatewayCalls } from '../contract/gateway-settings.ts'
import type { HostSignIns, SignInRequest, DashboardUser } from '../contract/host-sign-ins.ts'
import { httpsPortOf } from '../https-port.ts'
import { requestedName } from '../host-name.ts'
import { HostTable } from '../host-table.ts'
import { SIGNED_IN_PATH } from '../sign-in-paths.ts'

const CODE_MS = 60_000
/** Maximum number of sign-in codes that are waiting to be redeemed. The oldest code is evicted first. */
const CODES_MAX = 1_000
const CODE_BYTES = 32

export interface HostSignInsNeeds {
  clock: Clock
  random: Random
  gatewayAdmin: () => Pick<GatewayAdmin, 'hosts' | 'gateways'>
  sign: (assertion: Assertion) => Promise<string>
  /** Returns the public keys (JWK) that verify the output of `sign`. */
  keys: () => readonly object[]
  endSession: (sid: string, endsMs: number) => Promise<void>
}

interface PendingCode {
  host: string
  browser: string
  path: string
  visitor: DashboardUser
  endsMs: number
}

/** Stores sign-in codes as hashes and only in memory, so a restart invalidates them. */
export class CodedSignIns implements HostSignIns {
  readonly #needs: HostSignInsNeeds
  readonly #cluster: string
  readonly #codes = new Map<string, PendingCode>()

  constructor(needs: HostSignInsNeeds, cluster: string) {
    this.#needs = needs
    this.#cluster = cluster
  }

  begin(visitor: DashboardUser, { host, browser, path }: SignInRequest): string {
    const name = this.#requireAllowed(visitor, host)
    const code = toBase64Url(this.#needs.random.bytes(CODE_BYTES))
    this.#codes.set(hashOf(code), { host: name, browser, path, visitor, endsMs: this.#needs.clock.nowMs() + CODE_MS })
    if (this.#codes.size > CODES_MAX) this.#codes.delete(this.#codes.keys().next().value as string)
    return `https://${host}${SIGNED_IN_PATH}?code=${code}`
  }

  /** Redeems a sign-in code. The code is consumed even if validation fails. @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID */
  async redeem({
    code,
    host,
    browser,
  }: GatewayCalls['redeem_code']['params']): Promise<GatewayCalls['redeem_code']['answer']> {
    const hash = hashOf(code)
    const waiting = this.#codes.get(hash)
    this.#codes.delete(hash)
    const isGood = waiting && waiting.endsMs > this.#needs.clock.nowMs()
    if (!isGood || waiting.host !== host || waiting.browser !== browser) {
      const message =
        'Invalid sign-in code: it was already used, is more than a minute old, or belongs to another host or browser'
      throw new RpcError('P2P_AUTH_CREDENTIAL_INVALID', message, { host })
    }
    const { visitor, path } = waiting
    return { assertion: await this.#needs.sign({ ...visitor, host, browser }), path }
  }

  /** Revokes an assertion's session. Invalid assertions are ignored. */
  async endSession(text: string): Promise<void> {
    const { clock, keys, endSession } = this.#needs
    const verifier = new AssertionVerifier(clock)
    verifier.setKeys(keys(), this.#cluster)
    const assertion = await verifier.verify(text)
    if (assertion) await endSession(assertion.sid, assertion.endsMs)
  }

  /** @returns the hostname without its port */
  #requireAllowed({ name: user, role }: DashboardUser, host: string): string {
    const gatewayAdmin = this.#needs.gatewayAdmin()
    const name = requestedName(host)
    const login = name === undefined ? undefined : new HostTable(gatewayAdmin.hosts()).loginOf(name)
    // Redirect only to gateway ports: any process could be listening on another port.
    const isOurs = gatewayAdmin.gateways().some((gateway) => host === `${name}${httpsPortOf(gateway)}`)
    if (name === undefined || !isOurs || login === undefined) {
      throw new RpcError('P2P_GATEWAY_HOST_INVALID', `${host} is not a host of this cluster that requires a login`, {
        host,
      })
    }
    if (includesRole(role, login)) return name
    const message = `${name} requires the ${login} role, but ${user} has the ${role} role`
    throw new RpcError('P2P_RPC_ACCESS_DENIED', message, { host: name, role: login })
  }
}

function hashOf(code: string): string {
  return createHash('sha256').update(code).digest('base64url')
}
