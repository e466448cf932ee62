import { lookup } from 'node:dns/promises'
import { messageOf, PkiError } from '../../base/errors.ts'
import { isLoopback } from '../../base/net/is-loopback.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Clock, withDeadline } from '../../base/time.ts'
import { canonicalAddress, isHostName, mayBeCalledBack } from '../address.ts'
import type { FetchChallenge } from '../challenge.ts'
import { createGate } from '../gate.ts'

const CALLBACK_MS_MAX = 5_000
/** A node behind NAT waits this long at every join and renewal. The time allows for one lost packet on a slow link. */
const ADMITTED_CALLBACK_MS_MAX = 3_000
const RESOLVE_MS_MAX = 2_000
/** Maximum number of concurrent callbacks to unauthenticated nodes. Each callback may hang for 5 s. Admitted nodes have a separate limit. */
const UNAUTHENTICATED_MAX = 32
const ADMITTED_MAX = 128
const WAITING_MAX = 2_048

/** Resolves a hostname to all of its IP addresses. */
export type ResolveHost = (name: string, signal: AbortSignal) => Promise<string[]>

/** Resolves a name with the system resolver: `/etc/hosts`, then DNS. */
export const resolveHost: ResolveHost = async (name) =>
  (await lookup(name, { all: true })).map(({ address }) => address)

export interface AddressProverNeeds {
  clock: Clock
  log: Logger
  fetchChallenge: FetchChallenge
  resolveHost: ResolveHost
}

/** The port of the requester's challenge server and the response that it must return. */
export interface Challenge {
  port: number
  challenge: string
  keyAuthorization: string
}

/** Validated or approved names and addresses for a certificate. */
export interface ProvenNames {
  ipAddresses: string[]
  dnsNames: string[]
}

/** Verifies that a key's holder is reachable at an address by connecting back to it (as in RFC 8555 section 8.3). */
export class AddressProver {
  readonly #needs: AddressProverNeeds
  readonly #unauthenticated = createGate('callbacks', UNAUTHENTICATED_MAX, WAITING_MAX)
  readonly #admitted = createGate('callbacks', ADMITTED_MAX, WAITING_MAX)

  constructor(needs: AddressProverNeeds) {
    this.#needs = needs
  }

  /**
   * Calls a requester that has no proof back at its own address.
   * @throws {PkiError} P2P_PKI_CHALLENGE_FAILED, P2P_PKI_BUSY
   */
  async proveRequester(remoteAddress: string, challenge: Challenge, signal: AbortSignal): Promise<void> {
    const failure = await this.#unauthenticated.run(() => this.#call(remoteAddress, challenge, CALLBACK_MS_MAX, signal))
    if (failure === undefined) return
    throw new PkiError(
      'P2P_PKI_CHALLENGE_FAILED',
      `The address challenge at ${remoteAddress}, port ${challenge.port} failed: ${failure}. A node needs that port only to request manual approval. Open it to the coordinator, or join with a token (p2p token create)`,
      { address: remoteAddress, port: challenge.port },
    )
  }

  /**
   * Validates an admitted node's addresses and the names that resolve to them. Anything that fails validation is skipped and logged, so the
   * result is empty for a node behind NAT. Called only for admitted nodes, so that an unauthenticated client cannot make the coordinator
   * connect to other machines.
   * @param remoteAddress the request's source address, which is validated like the others
   */
  async proveNames(
    remoteAddress: string,
    requested: { ipAddresses: readonly string[]; dnsNames: readonly string[]; approvedDnsNames: readonly string[] },
    challenge: Challenge,
    signal: AbortSignal,
  ): Promise<ProvenNames> {
    const isSameHost = isLoopback(remoteAddress)
    const others = requested.ipAddresses
      .flatMap((text) => canonicalAddress(text) ?? [])
      .filter((address) => mayBeCalledBack(address, isSameHost))
    const candidates = [...new Set([remoteAddress, ...others])]
    const failures = await Promise.all(
      candidates.map((address) =>
        this.#admitted.run(() => this.#call(address, challenge, ADMITTED_CALLBACK_MS_MAX, signal)),
      ),
    )
    const passed = candidates.filter((_, index) => failures[index] === undefined)
    // A request through an SSH tunnel or a local proxy also arrives over loopback, but fails the challenge there.
    const isLocal = isSameHost && passed.includes(remoteAddress)
    const addresses = new Set(isLocal ? [remoteAddress, '127.0.0.1', '::1', ...passed] : passed)
    const names = await this.#proveDnsNames(requested, addresses, isLocal, signal)
    const proven = { ipAddresses: [...addresses], dnsNames: [...names] }
    this.#logOmitted(requested, proven)
    return proven
  }

  async #proveDnsNames(
    requested: { dnsNames: readonly string[]; approvedDnsNames: readonly string[] },
    addresses: ReadonlySet<string>,
    isSameHost: boolean,
    signal: AbortSignal,
  ): Promise<Set<string>> {
    const proved = new Set(isSameHost ? ['localhost'] : [])
    const approved = new Set(requested.approvedDnsNames)
    const hostNames = requested.dnsNames.map((name) => name.toLowerCase()).filter(isHostName)
    await Promise.all(
      hostNames.map(async (name) => {
        if (approved.has(name)) proved.add(name)
        const resolved = proved.has(name) ? [] : await this.#resolve(name, signal)
        // Many systems map the machine's own name to a loopback address, such as 127.0.1.1.
        if (resolved.some((address) => addresses.has(address) || (isSameHost && isLoopback(address)))) proved.add(name)
      }),
    )
    return proved
  }

  /** Connects back to one address. @returns the reason for the failure, or undefined on success */
  async #call(
    address: string,
    challenge: Challenge,
    limitMs: number,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    const late = (): Error => new Error(`no response within ${limitMs / 1_000} s`)
    const target = { address, port: challenge.port, challenge: challenge.challenge }
    try {
      const body = await withDeadline(this.#needs.clock, limitMs, { signal, late }, (until) =>
        this.#needs.fetchChallenge(target, until),
      )
      return body.trim() === challenge.keyAuthorization ? undefined : 'its response is for a different key or challenge'
    } catch (error) {
      signal.throwIfAborted()
      return messageOf(error)
    }
  }

  async #resolve(name: string, signal: AbortSignal): Promise<string[]> {
    try {
      const late = (): Error => new Error('DNS lookup timed out')
      const found = await withDeadline(this.#needs.clock, RESOLVE_MS_MAX, { signal, late }, (until) =>
        this.#needs.resolveHost(name, until),
      )
      return found.flatMap((address) => canonicalAddress(address) ?? [])
    } catch {
      // A name that does not resolve stays unvalidated.
      return []
    }
  }

  #logOmitted(requested: { ipAddresses: readonly string[]; dnsNames: readonly string[] }, proven: ProvenNames): void {
    const addresses = requested.ipAddresses.filter(
      (text) => !proven.ipAddresses.includes(canonicalAddress(text) ?? text),
    )
    const names = requested.dnsNames.filter((name) => !proven.dnsNames.includes(name.toLowerCase()))
    if (addresses.length === 0 && names.length === 0) return
    this.#needs.log.info('Some names and addresses could not be verified and were omitted from the certificate', {
      addresses,
      names,
    })
  }
}
