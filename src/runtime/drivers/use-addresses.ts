import { RpcError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { SecretMask } from '../../base/secrets/secret-mask.ts'
import { canServeTls, type UsedDatabases, USUAL_PORTS } from '../../base/services/used-database.ts'
import type { Uses } from '../../base/services/uses.ts'
import type { TlsIdentity } from '../processes/accept-tls.ts'
import type { ServiceSpec } from '../service-spec.ts'

export interface UseAddress {
  host: string
  port: number
  /** Set for a service's methods: the first segment of every request's path. */
  secret?: string
  /** Set if the address accepts TLS: its self-signed certificate, in PEM format. */
  certificate?: string
  /** Describes what a database lacks at this address. */
  warnings?: readonly string[]
}

/** The local address of each use, by name. */
export type UseAddresses = Readonly<Record<string, UseAddress>>

/** The discard port, on which nothing listens in a private network. */
const NOWHERE = { host: '127.0.0.1', port: 9 }

/** Where a driver wants the listeners. A driver whose runs have their own network, such as containers, cannot use the node's loopback. */
export interface ListenerOptions {
  /** Address to listen on. Default: 127.0.0.1. */
  host?: string
  /** The address that the run connects to, if `host` is the wildcard. */
  reachedAt?: string | undefined
  databases?: UsedDatabases | undefined
  /** Decides whether to accept a connection from an IP address. It is called for each connection, and may wait until the run's address is known. */
  accepts?: (remoteAddress: string) => boolean | Promise<boolean>
}

/** Listens for a service's connections to the ports that it uses, and forwards them. */
export interface UseListeners {
  /**
   * Opens the listeners, which all runs of the service share. They close once every run has released them.
   * @throws {RpcError} P2P_SERVICE_START_FAILED if no port can be bound
   */
  open(service: string, uses: Uses, options?: ListenerOptions): Promise<{ addresses: UseAddresses; release(): void }>
  /** Returns the listeners' certificate, for a database's server to present if apps can be redirected to it. */
  serverIdentity?(): Promise<TlsIdentity | undefined>
  /** Describes each of the service's uses whose target is currently unreachable. */
  problems(service: string): string[]
  /** Lists the nodes whose services use this service, according to this node's permits. */
  clientNodes(service: string): NodeId[]
  /** Calls the listener when `problems` changes. @returns a function that unsubscribes */
  onChange(listener: () => void): () => void
}

/** Holds the listeners for one run. The driver opens them before it starts the program. */
export class RunUses {
  readonly #listeners: UseListeners | undefined
  readonly #spec: ServiceSpec
  readonly #mask: SecretMask | undefined
  readonly #warn: ((message: string) => void) | undefined
  #opened: ReturnType<UseListeners['open']> | undefined
  #isReleased = false

  /** @param mask learns the secrets in the addresses, which programs like to print with their errors */
  constructor(
    listeners: UseListeners | undefined,
    spec: ServiceSpec,
    mask?: SecretMask,
    warn?: (message: string) => void,
  ) {
    this.#warn = warn
    this.#listeners = listeners
    this.#mask = mask
    this.#spec = spec
  }

  /** @throws {RpcError} P2P_SERVICE_START_FAILED */
  async open(options?: ListenerOptions): Promise<UseAddresses> {
    const { name, manifest, permissions, uses = manifest.uses ?? {} } = this.#spec
    if (Object.keys(uses).length === 0) return {}
    if (this.#spec.isIsolated) return Object.fromEntries(Object.keys(uses).map((use) => [use, NOWHERE]))
    if (!permissions.net) throw new RpcError('P2P_SERVICE_LOAD_FAILED', 'uses: requires "permissions": { "net": true }')
    if (!this.#listeners || this.#isReleased)
      throw new RpcError('P2P_SERVICE_START_FAILED', 'uses: no node is available to forward connections')
    const isFirst = this.#opened === undefined
    this.#opened ??= this.#listeners.open(name, uses, { ...options, databases: this.#spec.usedDatabases })

    const { addresses } = await this.#opened
    this.#mask?.keep(Object.values(addresses).flatMap(({ secret }) => secret ?? []))
    if (isFirst)
      for (const { warnings = [] } of Object.values(addresses)) for (const text of warnings) this.#warn?.(text)
    return addresses
  }

  /** Returns the files that a server gets beside those of its manifest. With `tls`, PostgreSQL accepts TLS as its apps' listeners do. */
  async serverFiles(): Promise<Record<string, string>> {
    const { manifest, isIsolated } = this.#spec
    const { managedDatabase } = manifest
    const isWanted = managedDatabase && canServeTls(USUAL_PORTS[managedDatabase.kind]) && !isIsolated
    const identity = isWanted ? await this.#listeners?.serverIdentity?.() : undefined
    return identity ? { tls: `${identity.cert}\n${identity.key}` } : {}
  }

  release(): void {
    this.#isReleased = true
    this.#opened?.then(
      (opened) => opened.release(),
      () => {},
    )
    this.#opened = undefined
  }
}
