import { type ControlStore, jsonValue, parseJsonValue, put } from '../../base/store/control-store.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Clock, DAY_MS } from '../../base/time.ts'
import type { CustomCertificate, HostCertificate } from '../contract/gateway-admin.ts'
import { covers, readCustomCertificate } from './read-certificate.ts'

const PREFIX = 'gateway/given/'
/** Warnings begin this long before a certificate expires, because users may need several days to obtain a replacement. */
const WARNING_MS = 21 * DAY_MS

type StoredCertificate = CustomCertificate & Pick<HostCertificate, 'chainPem' | 'keyPem'>

/** Custom certificates uploaded by users, such as purchased certificates, wildcards, or certificates from a company CA. */
export class CustomCertificates {
  readonly #needs: { store: ControlStore; clock: Clock; log: Logger }
  readonly #byName = new Map<string, StoredCertificate>()
  /** Time of the last expiry warning for each host. */
  readonly #warnedMs = new Map<string, number>()

  constructor(needs: { store: ControlStore; clock: Clock; log: Logger }) {
    this.#needs = needs
  }

  async start(): Promise<void> {
    for (const { value } of await this.#needs.store.range(PREFIX)) {
      const stored = parseJsonValue(value) as StoredCertificate
      this.#byName.set(stored.names[0] as string, stored)
    }
  }

  /** Lists the certificates without their keys. */
  list(): CustomCertificate[] {
    return [...this.#byName.values()].map(factsOf)
  }

  /** Adds a certificate, replacing any certificate whose first hostname is the same. @throws {RpcError} P2P_GATEWAY_CERTIFICATE_INVALID */
  async add(provided: {
    certificate: string
    key: string
    by: string
  }): Promise<CustomCertificate & { warning?: string }> {
    const { store, clock } = this.#needs
    const atMs = clock.wallMs()
    const { warning, ...read } = readCustomCertificate(provided.certificate, provided.key, atMs)
    const stored = { ...read, by: provided.by, atMs }
    const [name] = read.names as [string]
    await put(store, PREFIX + name, jsonValue(stored))
    this.#byName.set(name, stored)
    this.#warnedMs.clear()
    return { ...factsOf(stored), ...(warning !== undefined && { warning }) }
  }

  /** @param name any of the certificate's names @returns false if no certificate has that name */
  async remove(name: string): Promise<boolean> {
    const [key] = [...this.#byName].find(([, { names }]) => names.includes(name)) ?? []
    if (key === undefined) return false
    await this.#needs.store.transact({ operations: [{ type: 'delete', key: PREFIX + key }] })
    return this.#byName.delete(key)
  }

  /** Returns a valid certificate that covers the host. If there are several, returns the certificate that expires last. */
  for(host: string): (CustomCertificate & HostCertificate) | undefined {
    const nowMs = this.#needs.clock.wallMs()
    const [best] = [...this.#byName.values()]
      .filter(({ names, endsMs }) => endsMs > nowMs && covers(names, host))
      .sort((a, b) => b.endsMs - a.endsMs)
    return best && { ...best, name: host, isPublic: true, isUploaded: true }
  }

  /** Returns a warning if the host's custom certificate expires soon. */
  problem(host: string): string | undefined {
    const { endsMs } = this.for(host) ?? {}
    const leftMs = (endsMs ?? Infinity) - this.#needs.clock.wallMs()
    if (leftMs > WARNING_MS) return undefined
    const days = Math.round(leftMs / DAY_MS)
    return `expires ${days >= 2 ? `in ${days} days` : 'within a day'}; upload a new certificate: p2p certs add`
  }

  /** Logs a daily warning for each certificate that expires soon. */
  warn(hosts: readonly string[]): void {
    const { clock, log } = this.#needs
    const nowMs = clock.wallMs()
    for (const host of hosts) {
      const problem = this.problem(host)
      if (problem === undefined || nowMs - (this.#warnedMs.get(host) ?? -Infinity) < DAY_MS) continue
      this.#warnedMs.set(host, nowMs)
      log.warning(`Certificate for ${host} ${problem}`, { host })
    }
  }
}

/** Returns the fields that are safe to display. */
function factsOf({ names, issuer, endsMs, by, atMs }: StoredCertificate): CustomCertificate {
  return { names, issuer, endsMs, by, atMs }
}
