import type { NodeId } from '../../base/cluster/identity.ts'
import { type Clock, DAY_MS } from '../../base/time.ts'
import { PkiError } from '../../base/errors.ts'
import { type AuthorityStore, wholeSecond } from './authority-store.ts'
import { isGatewayHolder } from '../contract/enrolment.ts'
import type { IssuedRegister } from './issued-register.ts'
import { createLeafSigner, type Crl, type LeafSigner } from '../x509/leaf.ts'
import type { IssuedRecord } from './sealed-record.ts'

/** Lifetime of a CRL. A new CRL is generated after each revocation, and once half of this time has elapsed. */
export const CRL_LIFETIME_MS = DAY_MS

export interface RevocationListsNeeds {
  store: AuthorityStore
  register: IssuedRegister
  clock: Clock
  /** Returns the signer for a stored issuing CA. */
  leafSigner: (issuerId: string) => LeafSigner
}

/** Publishes revocations in two forms: X.509 CRLs for any client, and serial lists for gossip between nodes. */
export class RevocationLists {
  readonly #needs: RevocationListsNeeds
  readonly #cache = new Map<string, { der: Uint8Array; createdAtMs: number }>()
  #number = 0

  constructor(needs: RevocationListsNeeds) {
    this.#needs = needs
    needs.register.onChange(() => this.#cache.clear())
  }

  /** See {@link CertificateAuthority.revokedSerials}. */
  serials(): string[] {
    const { clock, register, store } = this.#needs
    const nowMs = clock.wallMs()
    const listed = new Map<NodeId, number>()
    const leaves = register
      .certificates()
      .reverse()
      // Omit server certificates: they cannot open channels, and their clients check the CRL. Include gateway certificates, because they can
      // open tunnels.
      .filter(({ role, node_id: holder }) => role !== 'server' || isGatewayHolder(holder))
      .flatMap(({ serial, node_id: nodeId, revoked_at_ms: atMs, not_after_ms: endMs }) => {
        if (atMs === undefined) return []
        const newer = listed.get(nodeId) ?? 0
        const hasEnded = endMs <= nowMs
        if (hasEnded && (newer > 0 || register.holder(nodeId)?.revoked_at_ms === undefined)) return []
        listed.set(nodeId, newer + 1)
        return [{ serial, atMs, newer: hasEnded ? Number.MAX_SAFE_INTEGER : newer }]
      })
      .sort((a, b) => a.newer - b.newer || b.atMs - a.atMs)
      .map(({ serial }) => serial)
    return [...store.droppedSerials(), ...leaves]
  }

  /** See {@link CertificateAuthority.revokedServerSerials}. */
  serverSerials(): string[] {
    const nowMs = this.#needs.clock.wallMs()
    return this.#needs.register
      .certificates()
      .filter(({ role, revoked_at_ms: atMs, not_after_ms: endMs }) => role === 'server' && atMs && endMs > nowMs)
      .map(({ serial }) => serial)
  }

  /** See {@link CertificateAuthority.crl}. */
  async der(issuerId: string): Promise<Uint8Array> {
    const { clock, store, leafSigner } = this.#needs
    const last = store.lastList(issuerId)
    if (last) return last
    const isRoot = issuerId === store.rootId
    if (!isRoot && !store.issuer(issuerId)) {
      throw new PkiError(
        'P2P_PKI_REQUEST_UNKNOWN',
        'No CA with this key identifier was found. It may have been removed',
      )
    }
    const nowMs = clock.wallMs()
    const created = this.#cache.get(issuerId)
    if (created && Math.abs(nowMs - created.createdAtMs) < CRL_LIFETIME_MS / 2) return created.der
    const signer = isRoot ? createLeafSigner(await store.rootMaterial()) : leafSigner(issuerId)
    const der = this.#sign(signer, isRoot ? this.#revokedIssuers(nowMs) : this.#revokedLeaves(issuerId, nowMs), nowMs)
    this.#cache.set(issuerId, { der, createdAtMs: nowMs })
    return der
  }

  #sign(signer: LeafSigner, revoked: Crl['revoked'], nowMs: number): Uint8Array {
    // The CRL number is derived from the clock, so it does not need to be stored. It increases even if the clock is set back.
    this.#number = Math.max(this.#number + 1, Math.floor(nowMs))
    return signer.signCrl({
      number: this.#number,
      thisUpdateMs: wholeSecond(nowMs),
      nextUpdateMs: wholeSecond(nowMs + CRL_LIFETIME_MS),
      revoked,
    })
  }

  #revokedLeaves(issuerId: string, nowMs: number): Crl['revoked'] {
    const { register, store } = this.#needs
    return register.certificates().flatMap((record: IssuedRecord) => {
      const { serial, revoked_at_ms: revokedAtMs, revocation_reason: reason } = record
      // A revoked certificate must appear in at least one CRL after it has expired (RFC 5280 section 3.3).
      const isRecent = record.not_after_ms > nowMs - CRL_LIFETIME_MS
      const isListed = revokedAtMs !== undefined && isRecent && store.issuerIdOf(record) === issuerId
      return isListed ? [{ serial, revokedAtMs, reason }] : []
    })
  }

  #revokedIssuers(nowMs: number): Crl['revoked'] {
    const dropped = this.#needs.store.droppedIssuers()
    return dropped.map(({ serial, droppedAtMs = nowMs }) => ({ serial, revokedAtMs: droppedAtMs }))
  }
}
