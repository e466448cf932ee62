import { Listeners } from '../../base/async/listeners.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { systemClock as clock, whileLoading } from '../../platform/index.ts'
import type { BuiltNode } from '../build-services.ts'
import { ComponentStack } from '../lifecycle.ts'
import type { NodeStorage } from '../open-storage.ts'
import type { NodeOptions } from '../options.ts'
import type { Authority } from '../trust/authority.ts'
import type { ControlPlane } from './control-plane.ts'
import type { CoordinatorParts } from './coordinator-parts.ts'
import { closableStore, type Term } from './term.ts'

interface RunningTerm {
  term: Term
  stack: ComponentStack
  authority?: Authority
  plane?: ControlPlane
  isServing?: true
}

/**
 * Starts and stops the parts of a running node that depend on its role. Every coordinator has the {@link CoordinatorParts}. The leader also
 * has, for one term, the {@link Authority} and the {@link ControlPlane}.
 *
 * A term can begin while the node is still starting, because a leader needs its CA to certify itself before its port opens. Each part
 * therefore starts as soon as the node has reached the phase that the part depends on.
 */
export class Control {
  readonly #storage: NodeStorage
  readonly #options: NodeOptions
  readonly #queue = new SerialQueue()
  readonly #listeners = new Listeners()
  #node: BuiltNode | undefined
  #isJoined = false
  #isStopping = false
  #coordinator: { stack: ComponentStack; parts: CoordinatorParts } | undefined
  #running: RunningTerm | undefined

  constructor(storage: NodeStorage, options: NodeOptions) {
    this.#storage = storage
    this.#options = options
  }

  get coordinator(): CoordinatorParts | undefined {
    return this.#coordinator?.parts
  }

  get term(): Term | undefined {
    return this.#running?.term
  }

  get authority(): Authority | undefined {
    return this.#running?.authority
  }

  /** The control plane, from the moment it is built. */
  get plane(): ControlPlane | undefined {
    return this.#running?.plane
  }

  /** The control plane, once all of it has started. */
  get serving(): ControlPlane | undefined {
    return this.#running?.isServing && this.#running.plane
  }

  /** Whether the control plane is serving and its term still lasts. */
  get isLeading(): boolean {
    return this.serving !== undefined && this.term?.group?.isCurrent() !== false
  }

  /** Calls the listener when a part has come or gone. @returns a function that removes the listener */
  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  /** Begins a term, and resolves once all parts that can run in the node's current startup phase have started. */
  lead(term: Term): Promise<void> {
    return this.#queue.run(async () => {
      await this.#stopTerm()
      this.#running = { term, stack: new ComponentStack(this.#options.signal) }
      await this.#advance()
    })
  }

  /** Begins a term on this node's vault, as the only coordinator. */
  leadAsSoleCoordinator(): Promise<void> {
    const { vault, rootKeyEntry } = this.#storage
    return this.lead({
      ...closableStore(vault.store),
      number: undefined,
      rootKeyEntry,
      async backup(file) {
        await vault.backup(file)
        return vault.status().entries
      },
    })
  }

  /** Stops the control plane, if it is running. */
  stepDown(): Promise<void> {
    return this.#queue.run(() => this.#stopTerm())
  }

  /** Call this once the node's services have been created. */
  attach(node: BuiltNode): Promise<void> {
    this.#node = node
    return this.followRole()
  }

  /** Call this once gossip has started. */
  joined(): Promise<void> {
    this.#isJoined = true
    return this.followRole()
  }

  /** Starts or stops parts to match the role in the node's certificate. */
  followRole(): Promise<void> {
    return this.#queue.run(() => this.#advance())
  }

  /** Stops the control plane for good. The coordinator's stores stay open until {@link stop}. */
  retire(): Promise<void> {
    this.#isStopping = true
    return this.stepDown()
  }

  async stop(): Promise<void> {
    await this.retire()
    await this.#queue.run(() => this.#stopCoordinator())
  }

  async #advance(): Promise<void> {
    if (this.#isStopping) return
    const node = this.#node
    if (node?.identity.role === 'coordinator') await this.#startCoordinator(node)
    else if (node) {
      await this.#stopTerm()
      await this.#stopCoordinator()
    }
    const running = this.#running
    if (!running) return
    try {
      await this.#startTerm(running)
    } catch (error) {
      await this.#stopTerm()
      if (!running.term.onFailure) throw error
      running.term.onFailure(error)
    }
  }

  async #startTerm(running: RunningTerm): Promise<void> {
    const { term, stack } = running
    if (!running.authority) {
      const { migrateClusterFormats } = await whileLoading(() => import('../migrations/cluster/stored-formats.ts'))
      await migrateClusterFormats({ ...this.#options, clock, store: term.store })

      const { startAuthority } = await whileLoading(() => import('../trust/authority.ts'))
      running.authority = await startAuthority(stack, term, this.#storage, this.#options)
      this.#listeners.emit()
    }
    const node = this.#node
    const coordinator = this.coordinator
    if (!node || !coordinator) return
    if (!running.plane) {
      const { buildControlPlane } = await whileLoading(() => import('./control-plane.ts'))
      const { authority } = running
      running.plane = await buildControlPlane(stack, { node, coordinator, authority, term }, this.#options)
      await node.refreshServices()
    }
    if (!this.#isJoined || running.isServing) return
    await running.plane.start()
    running.isServing = true
    this.#listeners.emit()
  }

  async #stopTerm(): Promise<void> {
    const running = this.#running
    if (!running) return
    this.#running = undefined
    if (!this.#isStopping && this.#node?.identity.role === 'coordinator') this.#node.gossip.update({ term: 0 })
    await this.#partsChanged()
    await this.#stopStack(running.stack)
    await running.term.close()
  }

  async #startCoordinator(node: BuiltNode): Promise<void> {
    if (this.#coordinator) return
    const { startCoordinatorParts } = await whileLoading(() => import('./coordinator-parts.ts'))
    const stack = new ComponentStack(this.#options.signal)
    this.#coordinator = { stack, parts: await startCoordinatorParts(stack, node, this.#options) }
    await this.#partsChanged()
  }

  async #stopCoordinator(): Promise<void> {
    const coordinator = this.#coordinator
    if (!coordinator) return
    this.#coordinator = undefined
    await this.#partsChanged()
    await this.#stopStack(coordinator.stack)
  }

  async #partsChanged(): Promise<void> {
    if (this.#isStopping) return
    this.#listeners.emit()
    await this.#node?.refreshServices()
  }

  /** While the node keeps running, a component that fails to stop must not prevent the next term. */
  async #stopStack(stack: ComponentStack): Promise<void> {
    await stack.stop().catch((error: unknown) => {
      if (this.#isStopping) throw error
      this.#options.log.error('Control plane did not stop cleanly', { error })
    })
  }
}
