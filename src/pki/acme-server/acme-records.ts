import type { JWK } from 'jose'
import type { AcmeCredentialFacts } from '../contract/acme.ts'
import { type ControlStore, getJson, jsonValue, type StoreWrite } from '../../base/store/control-store.ts'
import type { AcmeIdentifier } from '../acme/identifier.ts'
import type { AcmeOrder } from '../acme/order.ts'
import { AcmeProblem } from '../acme/problem.ts'
import { type TransactionStep, transactSteps } from '../../base/store/transact-steps.ts'

/** An ACME account: a key that may order certificates. */
export interface AcmeAccountRecord {
  id: string
  /** Thumbprint of the account's key: RFC 7638, SHA-256, base64url. */
  thumbprint: string
  jwk: JWK
  contact: string[]
  status: 'valid' | 'deactivated' | 'revoked'
  /** ID of the credential that the account was created with. */
  kid: string
  names: string[]
  /** Stored as the client sent it, because it is echoed in the account object (RFC 8555 section 7.3.4). */
  externalAccountBinding?: object
  createdMs: number
}

export interface StoredCredential extends AcmeCredentialFacts {
  /** HMAC key, base64url. It is stored in full, because checking an HMAC needs the key itself; the vault encrypts it. */
  hmac_key: string
  /**
   * Set while the credential is being deleted. It can then no longer be used to create accounts. The accounts that were created with it are
   * revoked first, and the credential is removed last.
   */
  is_revoked?: true
}

/** An issued certificate, stored so that it can be downloaded and revoked. */
export interface AcmeCertificate {
  serial: string
  accountId: string
  chainPem: string
  keyFingerprint: string
  identifiers: AcmeIdentifier[]
  notBeforeMs: number
  notAfterMs: number
  /** Serial of the certificate that replaced it (RFC 9773 section 5). */
  replacedBy?: string
}

const KEYS = {
  account: 'acme/account/',
  thumbprint: 'acme/thumbprint/',
  order: 'acme/order/',
  certificate: 'acme/certificate/',
  credential: 'acme/credential/',
} as const

/** Maximum number of attempts to update a record under contention. Reaching this limit indicates a bug. */
const ATTEMPTS_MAX = 16

/** Keeps the ACME server's accounts, credentials, orders and certificates in the control store. */
export class AcmeRecords {
  readonly #store: ControlStore

  constructor(store: ControlStore) {
    this.#store = store
  }

  account(id: string): Promise<AcmeAccountRecord | undefined> {
    return getJson<AcmeAccountRecord>(this.#store, KEYS.account + id)
  }

  async accountOfKey(thumbprint: string): Promise<AcmeAccountRecord | undefined> {
    const id = await getJson<string>(this.#store, KEYS.thumbprint + thumbprint)
    return id === undefined ? undefined : this.account(id)
  }

  async accounts(): Promise<AcmeAccountRecord[]> {
    return this.#all<AcmeAccountRecord>(KEYS.account)
  }

  /** Creates the account and consumes one use of its credential. @returns false if the key or the credential was changed concurrently */
  async openAccount(account: AcmeAccountRecord): Promise<boolean> {
    const entry = await this.#store.get(KEYS.credential + account.kid)
    const credential = entry && (JSON.parse(decoder.decode(entry.value)) as StoredCredential)
    if (!entry || !credential || credential.uses_left < 1) return false
    const { succeeded } = await this.#store.transact({
      compares: [
        { key: KEYS.thumbprint + account.thumbprint, revision: 0 },
        { key: entry.key, revision: entry.revision },
      ],
      operations: [
        putJson(KEYS.account + account.id, account),
        putJson(KEYS.thumbprint + account.thumbprint, account.id),
        putJson(entry.key, { ...credential, uses_left: credential.uses_left - 1 }),
      ],
    })
    return succeeded
  }

  async putAccount(account: AcmeAccountRecord): Promise<void> {
    await this.#store.transact({ operations: [putJson(KEYS.account + account.id, account)] })
  }

  /** Replaces the account key. @returns false if another account already uses the new key */
  async changeKey(account: AcmeAccountRecord, jwk: JWK, thumbprint: string): Promise<boolean> {
    const { succeeded } = await this.#store.transact({
      compares: [{ key: KEYS.thumbprint + thumbprint, revision: 0 }],
      operations: [
        putJson(KEYS.account + account.id, { ...account, jwk, thumbprint }),
        putJson(KEYS.thumbprint + thumbprint, account.id),
        { type: 'delete', key: KEYS.thumbprint + account.thumbprint },
      ],
    })
    return succeeded
  }

  order(id: string): Promise<AcmeOrder | undefined> {
    return getJson<AcmeOrder>(this.#store, KEYS.order + id)
  }

  orders(): Promise<AcmeOrder[]> {
    return this.#all<AcmeOrder>(KEYS.order)
  }

  orderOperation(order: AcmeOrder): StoreWrite {
    return putJson(KEYS.order + order.id, order)
  }

  async putOrder(order: AcmeOrder): Promise<void> {
    await this.#store.transact({ operations: [putJson(KEYS.order + order.id, order)] })
  }

  /**
   * Applies a change to the order's current state, retrying if the order was modified concurrently.
   * @param change returns undefined to leave the order unchanged
   * @returns the updated order
   * @throws {AcmeProblem} malformed if the order does not exist; also rethrows errors from `change`
   */
  async changeOrder(id: string, change: (order: AcmeOrder) => AcmeOrder | undefined): Promise<AcmeOrder> {
    const key = KEYS.order + id
    for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt++) {
      const entry = await this.#store.get(key)
      if (!entry) throw new AcmeProblem('malformed', 'Order not found', { status: 404 })
      const order = JSON.parse(decoder.decode(entry.value)) as AcmeOrder
      const after = change(order)
      if (!after || after === order) return order
      const compares = [{ key, revision: entry.revision }]
      if ((await this.#store.transact({ compares, operations: [putJson(key, after)] })).succeeded) return after
    }
    throw new AcmeProblem('serverInternal', 'Too many concurrent requests are modifying this order')
  }

  certificate(serial: string): Promise<AcmeCertificate | undefined> {
    return getJson<AcmeCertificate>(this.#store, KEYS.certificate + serial)
  }

  certificateOperation(certificate: AcmeCertificate): StoreWrite {
    return putJson(KEYS.certificate + certificate.serial, certificate)
  }

  credential(kid: string): Promise<StoredCredential | undefined> {
    return getJson<StoredCredential>(this.#store, KEYS.credential + kid)
  }

  credentials(): Promise<StoredCredential[]> {
    return this.#all<StoredCredential>(KEYS.credential)
  }

  async putCredential(credential: StoredCredential): Promise<void> {
    await this.#store.transact({ operations: [putJson(KEYS.credential + credential.kid, credential)] })
  }

  /** Deletes the credential and revokes every account created with it. */
  async revokeCredential(kid: string): Promise<void> {
    const key = KEYS.credential + kid
    for (let entry = await this.#store.get(key); entry; entry = await this.#store.get(key)) {
      const revoked: StoredCredential = {
        ...(JSON.parse(decoder.decode(entry.value)) as StoredCredential),
        uses_left: 0,
        is_revoked: true,
      }
      const accounts = (await this.accounts()).filter((account) => account.kid === kid)
      const { succeeded } = await transactSteps(
        this.#store,
        [
          { operations: [putJson(key, revoked)] },
          ...accounts.map((account) => ({
            operations: [putJson(KEYS.account + account.id, { ...account, status: 'revoked' })],
          })),
          deletion(key),
        ],
        [{ key, revision: entry.revision }],
      )
      // A failure means that an account was created with the credential concurrently, so retry.
      if (succeeded) return
    }
  }

  /** Completes interrupted credential revocations, and deletes orders and certificates that expired before the given times. */
  async cleanUp(ordersBeforeMs: number, certificatesBeforeMs: number): Promise<void> {
    for (const { kid, is_revoked } of await this.credentials()) if (is_revoked) await this.revokeCredential(kid)
    const orders = (await this.orders()).filter((order) => order.expiresMs < ordersBeforeMs)
    const certificates = (await this.#all<AcmeCertificate>(KEYS.certificate)).filter(
      (certificate) => certificate.notAfterMs < certificatesBeforeMs,
    )
    await transactSteps(this.#store, [
      ...orders.map(({ id }) => deletion(KEYS.order + id)),
      ...certificates.map(({ serial }) => deletion(KEYS.certificate + serial)),
    ])
  }

  async #all<T>(prefix: string): Promise<T[]> {
    return (await this.#store.range(prefix)).map(({ value }) => JSON.parse(decoder.decode(value)) as T)
  }
}

const decoder = new TextDecoder()

function deletion(key: string): TransactionStep {
  return { operations: [{ type: 'delete', key }] }
}

function putJson(key: string, value: unknown): StoreWrite {
  return { type: 'put', key, value: jsonValue(value) }
}
