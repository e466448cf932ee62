import { createPrivateKey, type KeyObject } from 'node:crypto'
import { utf8 } from '../../base/binary/bytes.ts'
import { type ControlStore, getJson, jsonValue, type StoreWrite } from '../../base/store/control-store.ts'
import type { TlsMaterial } from '../../base/secrets/credentials.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { generateNodeKey } from '../x509/csr.ts'

const REQUESTED_KEY = 'certs/requested'
const JOINING_KEY = 'certs/joining'
const NEXT_KEY = 'certs/next_key'

/**
 * The control store keys under which the node's PEM data is kept. The entries are written in one transaction, so that the private key and the
 * certificate always match.
 */
export interface IdentityEntries {
  certificate: string
  key: string
  trust: string
}

const IDENTITY_ENTRIES: IdentityEntries = {
  certificate: 'certs/node_cert.cer',
  key: 'certs/node_key.key',
  trust: 'certs/ca_cert.cer',
}

export interface RequestedNames {
  dnsNames: readonly string[]
  ipAddresses: readonly string[]
}

/** The parameters of the request that produced the certificate. */
interface StoredRequest {
  requested: RequestedNames
  /** ID of the join token that was configured when the certificate was requested. */
  tokenId?: string
}

export interface StoredIdentity extends TlsMaterial, StoredRequest {}

/** A join in progress. Its key is stored so that the certificate can be fetched again if the response is lost. */
interface StoredJoining {
  nodeId: NodeId
  keyPem: string
  /** Root trusted on first use, PEM. */
  rootPem?: string
}

/** Persists a node's identity: the current key, certificate and roots, the key for its next certificate, and any join in progress. */
export class IdentityStore {
  readonly #store: ControlStore
  readonly #entries: IdentityEntries

  /** @param entries defaults to {@link IDENTITY_ENTRIES} */
  constructor(store: ControlStore, entries: IdentityEntries = IDENTITY_ENTRIES) {
    this.#store = store
    this.#entries = entries
  }

  async load(): Promise<StoredIdentity | undefined> {
    const { certificate, key, trust } = this.#entries
    const [certificateChainPem, keyPem, trustPem] = await Promise.all(
      [certificate, key, trust].map((name) => this.#text(name)),
    )
    const request = await getJson<StoredRequest>(this.#store, REQUESTED_KEY)
    if (certificateChainPem === undefined || keyPem === undefined || trustPem === undefined || !request)
      return undefined
    return { certificateChainPem, keyPem, trustPem, ...request }
  }

  /** Stores a new identity and clears the state of the join or renewal that produced it. */
  async save({ certificateChainPem, keyPem, trustPem, ...request }: StoredIdentity): Promise<void> {
    const { certificate, key, trust } = this.#entries
    await this.#commit(
      { type: 'put', key: certificate, value: utf8(certificateChainPem) },
      { type: 'put', key, value: utf8(keyPem) },
      { type: 'put', key: trust, value: utf8(trustPem) },
      { type: 'put', key: REQUESTED_KEY, value: jsonValue(request) },
      { type: 'delete', key: JOINING_KEY },
      { type: 'delete', key: NEXT_KEY },
    )
  }

  async saveTrust(trustPem: string): Promise<void> {
    await this.#commit({ type: 'put', key: this.#entries.trust, value: utf8(trustPem) })
  }

  /** Returns the key for the next renewal. The key is created and stored when it is first needed. */
  async nextKey(): Promise<KeyObject> {
    const stored = await this.#text(NEXT_KEY)
    if (stored !== undefined) return createPrivateKey(stored)
    const key = await generateNodeKey()
    await this.#commit({ type: 'put', key: NEXT_KEY, value: utf8(toKeyPem(key)) })
    return key
  }

  /**
   * Returns the private key for joining, and the root that was trusted on first use, if any. A newly generated key is stored before it is
   * returned.
   */
  async joining(nodeId: NodeId): Promise<{ key: KeyObject; rootPem: string | undefined }> {
    const stored = await getJson<StoredJoining>(this.#store, JOINING_KEY)
    if (stored?.nodeId === nodeId) return { key: createPrivateKey(stored.keyPem), rootPem: stored.rootPem }
    const key = await generateNodeKey()
    await this.saveJoining(nodeId, key)
    return { key, rootPem: undefined }
  }

  async saveJoining(nodeId: NodeId, key: KeyObject, rootPem?: string): Promise<void> {
    const joining: StoredJoining = { nodeId, keyPem: toKeyPem(key), ...(rootPem !== undefined && { rootPem }) }
    await this.#commit({ type: 'put', key: JOINING_KEY, value: jsonValue(joining) })
  }

  async clearJoining(): Promise<void> {
    await this.#commit({ type: 'delete', key: JOINING_KEY })
  }

  async #text(key: string): Promise<string | undefined> {
    const entry = await this.#store.get(key)
    return entry && Buffer.from(entry.value).toString('utf8')
  }

  async #commit(...operations: StoreWrite[]): Promise<void> {
    await this.#store.transact({ operations })
  }
}

export function toKeyPem(key: KeyObject): string {
  return key.export({ type: 'pkcs8', format: 'pem' })
}
