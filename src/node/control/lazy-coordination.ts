import type { Component } from '../../base/component.ts'
import { RpcError } from '../../base/errors.ts'
import { systemClock, whileLoading } from '../../platform/index.ts'
import type { CredentialRenewer } from '../../pki/index.ts'
import type { BuiltNode } from '../build-services.ts'
import type { Coordination } from '../coordinators/coordination.ts'
import type { NodeStorage } from '../open-storage.ts'
import type { NodeOptions } from '../options.ts'
import type { Control } from './control.ts'

/**
 * A coordinator that another one has rejected does not run for leader, because the cluster may have been recovered without it. The pause
 * is limited, because settling a refusal takes a leader.
 */
const REFUSED_MS = 120_000

/** Loads the code for several coordinators when it is first needed, so that other clusters do not pay for it. */
export class LazyCoordination implements Component {
  readonly name = 'coordination'
  /** Undefined until the node is involved with other coordinators. */
  loaded: Coordination | undefined
  readonly #create: () => Promise<Coordination>
  readonly #isInvolved: boolean
  #loading: Promise<Coordination> | undefined
  #credentials: CredentialRenewer | undefined
  #node: BuiltNode | undefined
  #isStopped = false

  constructor(storage: NodeStorage, control: Control, options: NodeOptions) {
    // A coordinator that is alone again may still have to revoke the certificates of the others.
    this.#isInvolved = storage.hasEtcdMembership || storage.storedRole?.role === 'coordinator'
    this.#create = async () => {
      const { Coordination } = await whileLoading(() => import('../coordinators/coordination.ts'))
      return new Coordination(storage, control, options)
    }
  }

  async start(): Promise<void> {
    if (this.#isInvolved) await this.load()
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await (await this.#loading?.catch(() => undefined))?.stop()
  }

  async load(): Promise<Coordination> {
    if (this.#isStopped) throw new RpcError('P2P_HTTP_STOPPING', 'The node is stopping')
    this.#loading ??= this.#load()
    return this.#loading
  }

  /** Call this once the node has a certificate, and whenever the certificate or its acceptance changes. */
  certified(credentials: CredentialRenewer): void {
    this.#credentials = credentials
    const untilMs = systemClock.nowMs() + REFUSED_MS
    const isRefused = (): boolean => credentials.refusal() !== undefined && systemClock.nowMs() < untilMs
    this.loaded?.certified(() => credentials.identity().role === 'coordinator' && !isRefused())
  }

  /** Call this once gossip has started. */
  joined(node: BuiltNode): void {
    this.#node = node
    this.loaded?.joined(node)
  }

  async #load(): Promise<Coordination> {
    const coordination = await this.#create()
    await coordination.start()
    this.loaded = coordination
    if (this.#credentials) this.certified(this.#credentials)
    if (this.#node) coordination.joined(this.#node)
    return coordination
  }
}
