import type { Bans } from './bans.ts'
import type { CertificateAuthority } from './certificate-authority.ts'

interface RevocationLogNeeds {
  ca: Pick<CertificateAuthority, 'revokedSerials' | 'revokedServerSerials' | 'sealedRevocation'>
  bans: Pick<Bans, 'ids' | 'sealed'>
}

/**
 * An append-only log of revocations and bans, in the order in which this process saw them. A reader that already has some entries can request
 * the remainder by position, without relying on clocks. Workers reject the listed certificates. They also store a duplicate of each record in case
 * the coordinator is restored from a backup.
 */
export class RevocationLog {
  readonly #needs: RevocationLogNeeds
  readonly #known = new Set<string>()
  readonly #records = new Map<string, string>()
  #ids: string[] = []

  constructor(needs: RevocationLogNeeds) {
    this.#needs = needs
  }

  /** Appends the changes made since the last call. @returns all serials to publish now, highest priority first */
  update(): string[] {
    const { ca, bans } = this.#needs
    const current = ca.revokedSerials()
    const all = [...current, ...ca.revokedServerSerials(), ...bans.ids()]
    const added = all.filter((id) => !this.#known.has(id)).reverse()
    for (const id of added) this.#known.add(id)
    this.#ids = [...this.#ids, ...added]
    return current
  }

  get count(): number {
    return this.#ids.length
  }

  /** @param known number of leading entries to skip */
  after(known: number, countMax: number): { revoked: string[]; records: string[] } {
    const revoked = this.#ids.slice(known, known + countMax)
    return { revoked, records: revoked.map((id) => this.#recordOf(id)) }
  }

  /** Returns the HMAC-authenticated record for an entry. Returns an empty string if the entry is an issuing CA or a superseded ban. */
  #recordOf(id: string): string {
    const { ca, bans } = this.#needs
    const sealed = this.#records.get(id) ?? ca.sealedRevocation(id) ?? bans.sealed(id) ?? ''
    this.#records.set(id, sealed)
    return sealed
  }
}
