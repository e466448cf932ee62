import { type ControlStore, jsonValue, put } from '../../base/store/control-store.ts'
import type { TlsMaterial } from '../../base/secrets/credentials.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Clock, Timer } from '../../base/time.ts'

/** Store key prefix, followed by `host/NAME` or `node/NODE`. */
export const OWN_CERTIFICATES = 'gateway/certificates/'
const OF_GATEWAY = 'node/'
/** Fraction of a certificate's lifetime after which it is renewed. */
const RENEWAL_AT = 2 / 3
/** Minimum time between reminders, because certificates become very short-lived just before their CA expires. */
const REMINDER_MS_MIN = 5_000

/** A stored certificate issued by the cluster CA. */
export interface OwnCertificate extends TlsMaterial {
  serial: string
  issuedAtMs: number
  notAfterMs: number
}

/** The subject of a certificate: a gateway process or a hostname. */
export type CertificateSubject = { gateway: NodeId } | { name: string }

export interface OwnCertificatesNeeds {
  store: ControlStore
  clock: Clock
  authority: {
    certify(subject: CertificateSubject): Promise<OwnCertificate>
    /** Whether the current CA signed the certificate. */
    isOfCurrentCa(serial: string): boolean
  }
}

/** Certificates from the cluster CA, for gateways and for hosts that have no other certificate. */
export class OwnCertificates {
  readonly #needs: OwnCertificatesNeeds
  readonly #known = new Map<string, OwnCertificate>()
  readonly #reminders = new Map<string, Timer>()
  readonly #onDue: () => void

  /** @param onDue called when a certificate that {@link of} returned is due for renewal */
  constructor(needs: OwnCertificatesNeeds, onDue: () => void) {
    this.#needs = needs
    this.#onDue = onDue
  }

  stop(): void {
    for (const reminder of this.#reminders.values()) reminder.cancel()
  }

  /** Loads a previously stored certificate. */
  restore(key: string, certificate: OwnCertificate): void {
    this.#known.set(key, certificate)
  }

  /** Returns the stored certificate, or issues a new one if it is missing or due for renewal. */
  async of(subject: CertificateSubject): Promise<OwnCertificate> {
    const { store, clock, authority } = this.#needs
    const key = keyOf(subject)
    let certificate = this.#known.get(key)
    if (!certificate || !authority.isOfCurrentCa(certificate.serial) || clock.wallMs() >= renewalMs(certificate)) {
      certificate = await authority.certify(subject)
      await put(store, OWN_CERTIFICATES + key, jsonValue(certificate))
      this.#known.set(key, certificate)
    }
    const leftMs = Math.max(REMINDER_MS_MIN, renewalMs(certificate) - clock.wallMs())
    this.#reminders.get(key)?.cancel()
    this.#reminders.set(key, clock.after(leftMs, this.#onDue))
    return certificate
  }

  /** Returns a hostname's certificate chain, if it has one. */
  chainOf(name: string): string | undefined {
    return this.#known.get(keyOf({ name }))?.certificateChainPem
  }

  /** Returns the nodes that have a gateway certificate. */
  gateways(): NodeId[] {
    return [...this.#known.keys()].flatMap((key) => (key.startsWith(OF_GATEWAY) ? key.slice(OF_GATEWAY.length) : []))
  }

  async delete(subject: CertificateSubject): Promise<void> {
    const key = keyOf(subject)
    await this.#needs.store.transact({ operations: [{ type: 'delete', key: OWN_CERTIFICATES + key }] })
    this.#known.delete(key)
    this.#reminders.get(key)?.cancel()
    this.#reminders.delete(key)
  }
}

export function renewalMs({ issuedAtMs, notAfterMs }: OwnCertificate): number {
  return issuedAtMs + (notAfterMs - issuedAtMs) * RENEWAL_AT
}

function keyOf(subject: CertificateSubject): string {
  return 'gateway' in subject ? OF_GATEWAY + subject.gateway : `host/${subject.name}`
}
