import { X509Certificate } from 'node:crypto'
import { assert } from '../../base/assert.ts'
import { utf8 } from '../../base/binary/bytes.ts'
import { type ControlStore, getJson, jsonValue, type StoreWrite } from '../../base/store/control-store.ts'
import type { CaRotationPhase, RootSuccession, TrustResponse } from '../contract/enrolment.ts'
import { PkiError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { LastResult } from '../../base/last-result.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import { type Clock, MINUTE_MS } from '../../base/time.ts'
import { SUCCESSIONS_MAX } from '../succession.ts'
import { keyFingerprint, readCertificate, rootFingerprint } from '../x509/certificate-facts.ts'
import { createLeafSigner } from '../x509/leaf.ts'
import { serialFrom } from '../x509/serial.ts'
import type { CaMaterial, Validity } from '../x509/ca-material.ts'

const ROOT_KEY = 'pki/root'
const ISSUING_KEY = 'pki/issuing'
const EARLIER_KEY = 'pki/earlier'
export const ROTATION_KEY = 'pki/rotation'
const ROOT_KEY_ENTRY = 'certs/ca_key.key'

const CA_LIFETIME_MS = 3_650 * 86_400_000
/** Certificates are backdated by up to this much, to tolerate nodes whose clock is behind. */
export const BACKDATE_MS_MAX = 5 * MINUTE_MS

export interface AuthorityStoreNeeds {
  store: ControlStore
  clock: Clock
  random: Random
  log: Logger
}

export interface AuthorityStoreOptions {
  cluster: string | undefined
  rootKeyEntry: string | undefined
  /** Base URL of the CRLs, without the issuer parameter. */
  crlUrl: string | undefined
}

interface StoredRoot {
  cluster: string
  certificatePem: string
}

/** A retired issuing CA. It keeps signing its CRL until the last of its certificates has expired. */
interface RetiredIssuing extends CaMaterial {
  endsAtMs: number
  /** Set once nodes no longer trust the certificates that this CA signed. */
  isDropped: boolean
  droppedAtMs?: number
}

interface StoredEarlier {
  issuing: RetiredIssuing[]
  succession: RootSuccession[]
  /** Final CRLs of previous roots, whose keys have been deleted. Absent if there are none. */
  rootLists?: FinalCrl[]
}

/** The last CRL that a CA signs. It remains valid until every certificate under that CA has expired. */
interface FinalCrl {
  issuerId: string
  /** DER in base64. */
  list: string
  endsAtMs: number
}

/**
 * The state of a rotation, with everything needed to resume it after a crash. The state includes private keys; storing them is safe because
 * the store is encrypted.
 */
export interface StoredRotation {
  kind: 'root' | 'issuing'
  phase: CaRotationPhase
  startedAtMs: number
  phaseSinceMs: number
  /** Fingerprints of the old and the new root; equal when only the issuing CA is rotated. */
  oldRoot: string
  newRoot: string
  oldIssuing: string
  newIssuing: string
  leftBehind: NodeId[]
  /** The new CA, held here until it starts issuing. */
  next?: { root: CaMaterial; link: string; issuing: CaMaterial }
  /** The old root certificate in PEM format. Set while both the old and the new root are trusted. */
  oldRootPem?: string
}

interface LoadedAuthority {
  root: StoredRoot
  issuing: CaMaterial
  earlier: StoredEarlier
  rotation: StoredRotation | undefined
  /** Revision of the store at the rotation's last change. */
  rotationRevision: number
}

/** Stores the keys and certificates of the CA. Every change is a single commit, so a crash never leaves a change half applied. */
export class AuthorityStore {
  readonly #needs: AuthorityStoreNeeds
  readonly #options: AuthorityStoreOptions
  /** A gateway's plan asks for it once for each host. */
  readonly #issuingId = new LastResult<string>()
  #loaded: LoadedAuthority | undefined
  #fingerprint: { rootPem: string; text: string } | undefined

  constructor(needs: AuthorityStoreNeeds, options: AuthorityStoreOptions) {
    this.#needs = needs
    this.#options = options
  }

  /** Loads the CA, or creates it on the first start. */
  async load(): Promise<void> {
    const { store } = this.#needs
    if ((await store.get(ROOT_KEY)) === undefined) await this.#create()
    const root = await getJson<StoredRoot>(store, ROOT_KEY)
    const issuing = await getJson<CaMaterial>(store, ISSUING_KEY)
    assert(root && issuing, 'root and issuing CA are stored together')
    this.#loaded = {
      root,
      issuing,
      earlier: (await getJson<StoredEarlier>(store, EARLIER_KEY)) ?? { issuing: [], succession: [] },
      rotation: await getJson<StoredRotation>(store, ROTATION_KEY),
      rotationRevision: (await store.get(ROTATION_KEY))?.revision ?? 0,
    }
  }

  get cluster(): string {
    return this.#ready().root.cluster
  }

  get rotation(): StoredRotation | undefined {
    return this.#ready().rotation
  }

  get issuing(): CaMaterial {
    return this.#ready().issuing
  }

  /** Key identifier of the current issuing CA. */
  get issuingId(): string {
    return this.#issuingId.get([this.issuing.certificatePem], () => idOf(this.issuing))
  }

  /**
   * Returns the key identifier of the issuing CA that signed a certificate. If the certificate's record has no `issuer`, the cluster's first
   * issuing CA signed it.
   */
  issuerIdOf({ issuer }: { issuer?: string | undefined }): string {
    if (issuer !== undefined) return issuer
    const [first] = this.#ready().earlier.issuing
    return first ? idOf(first) : this.issuingId
  }

  /** Returns the issuing CAs whose certificates can still be verified, current CA first. */
  issuers(): CaMaterial[] {
    return [this.issuing, ...this.#ready().earlier.issuing]
  }

  /** Finds an issuing CA by its key identifier. @returns undefined when it does not exist or was removed */
  issuer(id: string): CaMaterial | undefined {
    return this.issuers().find((material) => idOf(material) === id)
  }

  /** Serials of issuing CAs that must not be trusted. */
  droppedSerials(): string[] {
    return this.droppedIssuers().map(({ serial }) => serial)
  }

  /** Returns the issuing CAs that must not be trusted, and when each was dropped. Earlier versions did not store that time. */
  droppedIssuers(): { serial: string; droppedAtMs: number | undefined }[] {
    const dropped = this.#ready().earlier.issuing.filter(({ isDropped }) => isDropped)
    return dropped.map(({ certificatePem, droppedAtMs }) => ({
      serial: readCertificate(certificatePem).serial,
      droppedAtMs,
    }))
  }

  /** Returns the final CRL of a previous root, as DER. */
  lastList(issuerId: string): Uint8Array | undefined {
    const found = this.#ready().earlier.rootLists?.find((one) => one.issuerId === issuerId)
    return found && Buffer.from(found.list, 'base64')
  }

  /** Key identifier of the current root. */
  get rootId(): string {
    return this.#fingerprintOf(this.#ready().root.certificatePem)
  }

  /** Returns the current root and its private key. @throws {PkiError} P2P_STORAGE_DAMAGED */
  async rootMaterial(): Promise<CaMaterial> {
    return { certificatePem: this.#ready().root.certificatePem, keyPem: await this.#rootKey() }
  }

  get notAfterMs(): number {
    return readCertificate(this.#ready().root.certificatePem).notAfterMs
  }

  /**
   * The certificates to send after a leaf certificate: its issuing CA and, after a root rotation, the link certificate. The link certificate
   * is the current root's key, signed by the previous root. With it, nodes that still trust the previous root can accept the current root.
   */
  get chainPem(): string {
    return this.issuing.certificatePem + (this.#ready().earlier.succession.at(-1)?.link ?? '')
  }

  trustedRoots(): string[] {
    const { root, rotation } = this.#ready()
    const other = rotation?.next?.root.certificatePem ?? rotation?.oldRootPem
    return other === undefined ? [root.certificatePem] : [root.certificatePem, other]
  }

  trust(): TrustResponse {
    const { root, issuing, earlier, rotation } = this.#ready()
    const upcoming = rotation?.next && { root: root.certificatePem, link: rotation.next.link }
    const succession = [...earlier.succession, ...(upcoming ? [upcoming] : [])]
    const roots = this.trustedRoots()
    return {
      cluster: root.cluster,
      ca_certificate: root.certificatePem,
      issuing_certificate: issuing.certificatePem,
      ca_fingerprint: this.#fingerprintOf(root.certificatePem),
      ...(roots.length > 1 && { trusted_roots: roots }),
      ...(succession.length > 0 && { succession }),
    }
  }

  /** Returns a root's fingerprint. It is cached, because each join needs it several times. */
  #fingerprintOf(rootPem: string): string {
    if (this.#fingerprint?.rootPem !== rootPem) this.#fingerprint = { rootPem, text: rootFingerprint(rootPem) }
    return this.#fingerprint.text
  }

  /**
   * Creates and stores the new CA for a rotation. A new root is distributed before it issues anything; a new issuing CA under the same root
   * starts issuing immediately.
   * @param endsAtMs when the last certificate issued so far expires
   * @throws {PkiError} P2P_PKI_ROTATION_RUNNING
   */
  async begin(kind: StoredRotation['kind'], endsAtMs: number): Promise<void> {
    const { clock, random } = this.#needs
    const { root, issuing, rotation } = this.#ready()
    if (rotation && rotation.phase !== 'done') {
      throw new PkiError(
        'P2P_PKI_ROTATION_RUNNING',
        `The ${rotation.kind === 'root' ? 'root' : 'issuing'} CA is already being rotated. Check progress with: p2p ca rotate status`,
      )
    }
    const signing = await import('../x509/signing.ts')
    const { crlUrl } = this.#options
    const nowMs = clock.wallMs()
    const serial = (): string => serialFrom(random.bytes(20))
    const rootMaterial = await this.rootMaterial()
    const common = { kind, startedAtMs: nowMs, phaseSinceMs: nowMs, leftBehind: [], oldIssuing: idOf(issuing) }
    const oldRoot = rootFingerprint(root.certificatePem)
    if (kind === 'issuing') {
      const validity = { ...caValidity(nowMs), notAfterMs: this.notAfterMs }
      const signer = await signing.loadSigner(rootMaterial)
      const next = await signing.createIssuing(signer, 'P2P Core issuing CA', serial(), validity, crlUrl)
      const ids = { oldRoot, newRoot: oldRoot, newIssuing: idOf(next) }
      const started: StoredRotation = { ...common, ...ids, phase: 'renewing' }
      await this.#commit(started, [put(ISSUING_KEY, next), put(EARLIER_KEY, this.#withEarlier(endsAtMs))])
      return
    }
    const newRoot = await signing.createRoot('P2P Core root CA', serial(), caValidity(nowMs), crlUrl)
    const oldSigner = await signing.loadSigner(rootMaterial)
    const newSigner = await signing.loadSigner(newRoot)
    const linkValidity = { ...caValidity(nowMs), notAfterMs: this.notAfterMs }
    const link = await signing.signLink(oldSigner, newSigner, serial(), linkValidity, crlUrl)
    const next = await signing.createIssuing(newSigner, 'P2P Core issuing CA', serial(), caValidity(nowMs), crlUrl)
    const ids = { oldRoot, newRoot: rootFingerprint(newRoot.certificatePem), newIssuing: idOf(next) }
    await this.#commit({ ...common, ...ids, phase: 'distributing', next: { root: newRoot, link, issuing: next } }, [])
  }

  /**
   * Advances the rotation to the next phase, or adds nodes to the list of those that it no longer waits for.
   * @param endsAtMs see {@link begin}
   */
  async advance(change: { phase?: CaRotationPhase; leftBehind?: readonly NodeId[] }, endsAtMs: number): Promise<void> {
    const { rotation, root, earlier } = this.#ready()
    assert(rotation, 'a rotation must exist before it can advance')
    const phase = change.phase ?? rotation.phase
    const leftBehind = [...new Set([...rotation.leftBehind, ...(change.leftBehind ?? [])])]
    const { next, oldRootPem: _, ...retained } = rotation
    const phaseSinceMs = phase === rotation.phase ? rotation.phaseSinceMs : this.#needs.clock.wallMs()
    const moved: StoredRotation = { ...retained, phase, leftBehind, phaseSinceMs }
    if (phase === rotation.phase) return this.#commit({ ...rotation, leftBehind }, [])
    if (phase === 'renewing') {
      assert(next, 'the rotation must hold the new root')
      const step = { root: root.certificatePem, link: next.link }
      const succession = [...earlier.succession, step].slice(-SUCCESSIONS_MAX)
      const rootLists = [...(earlier.rootLists ?? []), await this.#signFinalCrl(endsAtMs)].slice(-SUCCESSIONS_MAX)
      // This overwrites the old root's key, which is no longer needed for signing.
      return this.#commit({ ...moved, oldRootPem: root.certificatePem }, [
        put(ROOT_KEY, { cluster: root.cluster, certificatePem: next.root.certificatePem } satisfies StoredRoot),
        { type: 'put', key: this.#rootKeyEntry, value: utf8(next.root.keyPem) },
        put(ISSUING_KEY, next.issuing),
        put(EARLIER_KEY, { ...this.#withEarlier(endsAtMs), succession, rootLists }),
      ])
    }
    if (phase === 'dropping' && rotation.kind === 'issuing') {
      const drop = (material: RetiredIssuing): RetiredIssuing =>
        idOf(material) === rotation.oldIssuing ? { ...material, isDropped: true, droppedAtMs: phaseSinceMs } : material
      return this.#commit(moved, [put(EARLIER_KEY, { ...earlier, issuing: earlier.issuing.map(drop) })])
    }
    return this.#commit(moved, [])
  }

  /** Signs the final CRL of the current root, whose key is about to be deleted. */
  async #signFinalCrl(endsAtMs: number): Promise<FinalCrl> {
    const nowMs = this.#needs.clock.wallMs()
    const list = createLeafSigner(await this.rootMaterial()).signCrl({
      number: Math.floor(nowMs),
      thisUpdateMs: wholeSecond(nowMs),
      nextUpdateMs: wholeSecond(endsAtMs),
      revoked: this.droppedIssuers().map(({ serial, droppedAtMs = nowMs }) => ({ serial, revokedAtMs: droppedAtMs })),
    })
    return { issuerId: this.rootId, list: Buffer.from(list).toString('base64'), endsAtMs }
  }

  /** Retires the current issuing CA and removes retired CAs whose certificates have all expired. */
  #withEarlier(endsAtMs: number): StoredEarlier {
    const { issuing, earlier } = this.#ready()
    const nowMs = this.#needs.clock.wallMs()
    const retained = earlier.issuing.filter((material) => material.endsAtMs > nowMs)
    return { ...earlier, issuing: [...retained, { ...issuing, endsAtMs, isDropped: false }] }
  }

  async #commit(rotation: StoredRotation, operations: StoreWrite[]): Promise<void> {
    const { store } = this.#needs
    const { succeeded } = await store.transact({
      compares: [{ key: ROTATION_KEY, revision: this.#ready().rotationRevision }],
      operations: [put(ROTATION_KEY, rotation), ...operations],
    })
    await this.load()
    if (succeeded) return
    throw new PkiError('P2P_PKI_ROTATION_RUNNING', 'The rotation was modified by another request at the same time')
  }

  get #rootKeyEntry(): string {
    return this.#options.rootKeyEntry ?? ROOT_KEY_ENTRY
  }

  async #rootKey(): Promise<string> {
    const entry = await this.#needs.store.get(this.#rootKeyEntry)
    if (entry) return Buffer.from(entry.value).toString('utf8')
    throw new PkiError(
      'P2P_STORAGE_DAMAGED',
      `The root CA private key was not found in the vault entry ${this.#rootKeyEntry}. Set ssl_ca_key_file back to the value that was used when the coordinator first started`,
    )
  }

  /** Stores a new root and issuing CA in one commit. If another coordinator wins the race, its CA is used instead. */
  async #create(): Promise<void> {
    const { store, clock, random, log } = this.#needs
    const signing = await import('../x509/signing.ts')
    const { crlUrl } = this.#options
    const validity = caValidity(clock.wallMs())
    const serial = (): string => serialFrom(random.bytes(20))
    const root = await signing.createRoot('P2P Core root CA', serial(), validity, crlUrl)
    const cluster = this.#options.cluster ?? `p2p-${rootFingerprint(root.certificatePem).slice(0, 8)}`
    const rootSigner = await signing.loadSigner(root)
    const issuing = await signing.createIssuing(rootSigner, 'P2P Core issuing CA', serial(), validity, crlUrl)
    const { succeeded } = await store.transact({
      compares: [
        { key: ROOT_KEY, revision: 0 },
        { key: ISSUING_KEY, revision: 0 },
      ],
      operations: [
        put(ROOT_KEY, { cluster, certificatePem: root.certificatePem } satisfies StoredRoot),
        { type: 'put', key: this.#rootKeyEntry, value: utf8(root.keyPem) },
        put(ISSUING_KEY, issuing),
      ],
    })
    if (succeeded) log.info('Certificate authority created', { cluster })
  }

  #ready(): LoadedAuthority {
    assert(this.#loaded, 'the certificate authority must be started before use')
    return this.#loaded
  }
}

function put(key: string, value: unknown): StoreWrite {
  return { type: 'put', key, value: jsonValue(value) }
}

function idOf({ certificatePem }: CaMaterial): string {
  return keyFingerprint(new X509Certificate(certificatePem).publicKey)
}

function caValidity(nowMs: number): Validity {
  return { notBeforeMs: wholeSecond(nowMs - BACKDATE_MS_MAX), notAfterMs: wholeSecond(nowMs + CA_LIFETIME_MS) }
}

/** Rounds down to a whole second, the precision of X.509. */
export function wholeSecond(ms: number): number {
  return Math.floor(ms / 1_000) * 1_000
}
