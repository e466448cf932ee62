import { hash } from 'node:crypto'
import type { Http2Stream } from 'node:http2'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import type { Component } from '../../base/component.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { Listeners } from '../../base/async/listeners.ts'
import type { Logger } from '../../base/logging/log.ts'
import { isOnline } from '../../base/cluster/member.ts'
import { pausedOn, updatingOn } from '../../base/services/planned-stop.ts'
import { canAcceptTls, canServeTls, type UsedDatabase } from '../../base/services/used-database.ts'
import {
  isMethodsTarget,
  parseUse,
  unreachableUse,
  UPSTREAM,
  type UsePermit,
  type Uses,
} from '../../base/services/uses.ts'
import {
  canRedirect,
  type ListenerOptions,
  type ShimListeners,
  type TlsIdentity,
  type UseAddress,
  type UseListeners,
} from '../../runtime/index.ts'
import { type LocalTargetHost, LocalTargets } from './local-target.ts'
import { type Redirectable, Redirects } from './redirects.ts'
import { UseConnections, type UseConnectionsNeeds } from './use-connections.ts'
import { listenerKey, UseListener, type UseListenerNeeds } from './use-listener.ts'
import { connectToTarget, type UseRouterNeeds } from './use-router.ts'
import { UseServer, type UseServerNeeds } from './use-server.ts'
import { UsualPorts } from './usual-ports.ts'
import { RevocableConnections } from './revocable-connections.ts'

const LOOPBACK = '127.0.0.1'

/** Answers the HTTP requests with which a program calls a service's methods. */
export interface MethodServer {
  /** Set once the node process is about to restart. */
  readonly isDraining: boolean
  /** The whole HTTP response for a connection beyond the limit. */
  readonly refusal: string
  /** Other users of the machine can connect too, so each request must contain this. */
  secretOf(program: string, service: string): string
  serve(socket: Socket, program: string, service: string): void
}

export interface UseTunnelsNeeds
  extends UseConnectionsNeeds,
    Pick<UseServerNeeds, 'transport' | 'routesOf'>,
    Pick<UseRouterNeeds, 'random'> {
  membership: UseRouterNeeds['membership'] & UseServerNeeds['membership']
  log: Logger
  shim?: ShimListeners | undefined
  methods: MethodServer
  /** Returns the certificate of a local address, which never changes. */
  certificateOf(address: string): Promise<TlsIdentity>
  stateDirectory: string
  /** Differs between the nodes of one machine. Where it is the same on all machines, an app keeps its addresses when it moves. */
  installation: string
  /** A function, because the service runner is created after this component. */
  services: () => LocalTargetHost
  /** Returns the permits in this node's current plan. */
  permits(): readonly UsePermit[]
}

/** Connects to a named port, `SERVICE:PORT`, on one of the nodes. Other nodes accept this only from a coordinator. @throws {Error} with the reasons */
export type PortConnector = (target: string, nodes: readonly NodeId[]) => Promise<Socket | Http2Stream>

/** Carries the connections of `uses`, at both ends. Start it before the services, so that it stops after them. */
export class UseTunnels implements UseListeners, Component {
  readonly name = 'uses'
  readonly #needs: UseTunnelsNeeds & UseRouterNeeds & UseServerNeeds
  readonly #server: UseServer
  readonly #usualPorts: UsualPorts
  readonly #redirects: Redirects
  readonly #listeners = new Map<string, UseListener>()
  readonly #changes = new Listeners()
  #unsubscribe: (() => void) | undefined

  constructor(needs: UseTunnelsNeeds) {
    this.#needs = {
      ...needs,
      log: needs.log.child('Uses'),
      local: new LocalTargets(needs.services, (service) => needs.routesOf?.(service)?.admitsApps() ?? true),
      localCopies: new LocalTargets(needs.services),
      revocable: new RevocableConnections(),
      remote: new UseConnections(needs),
      permit: (target) => needs.permits().find((permit) => permit.target === target),
    }
    this.#server = new UseServer(this.#needs)
    this.#redirects = new Redirects(needs.clock)
    this.#usualPorts = new UsualPorts({
      clock: needs.clock,
      shim: needs.shim,
      directory: join(needs.stateDirectory, 'taken-ports'),
    })
  }

  async start(): Promise<void> {
    this.#needs.remote.start()
    this.#server.start()
    await this.#redirects.start()
    this.#unsubscribe = this.#needs.membership.onChange(({ member }) => {
      if (!isOnline(member)) this.enforceRoutes()
    })
  }

  async stop(): Promise<void> {
    this.#unsubscribe?.()
    this.#needs.shim?.leave()
    for (const listener of this.#listeners.values()) listener.close(true)
    this.#usualPorts.stop()
    this.#needs.remote.stop()
    this.#server.stop()
    await this.#redirects.stop()
  }

  async open(service: string, uses: Uses, options: ListenerOptions = {}): ReturnType<UseListeners['open']> {
    const held = Object.entries(uses).map(([name, target]) => {
      const database = options.databases?.[target]
      const host = this.#hostOf(service, target, options)
      const key = listenerKey(service, target, host, this.#acceptsTls(database))
      const listener = this.#listeners.get(key) ?? this.#createListener(service, target)
      const holder = { ...options, host, name }
      this.#listeners.set(key, listener)
      listener.holders.add(holder)
      return { key, listener, holder, database }
    })
    const release = (): void => {
      for (const { key, listener, holder } of held) {
        if (!listener.holders.delete(holder) || listener.holders.size > 0) continue
        this.#listeners.delete(key)
        this.#redirects.remove(listener)
        listener.close()
        this.#usualPorts.remove(listener)
        if (listener.problem !== undefined) this.#changes.emit()
      }
    }
    const addresses: [string, UseAddress][] = []
    const usual = new Map<string, string>()
    try {
      for (const { listener, holder, database } of held) {
        if (database) {
          addresses.push([holder.name, await this.#listenForDatabase(listener, holder, database, usual)])
          continue
        }

        const { target } = listener
        const { host } = holder
        const secret = isMethodsTarget(target) && this.#needs.methods.secretOf(service, parseUse(target).service)
        addresses.push([holder.name, { host, port: await listener.listen(host), ...(secret && { secret }) }])
      }
    } catch (error) {
      release()
      throw error
    }
    return { addresses: Object.fromEntries(addresses), release }
  }

  readonly connectToPort: PortConnector = (target, to) =>
    connectToTarget({ ...this.#needs, permit: () => ({ target, from: [], to }) }, target, 'POST')

  readonly enforceRoutes = (): void => {
    this.#needs.revocable.enforce()
    this.#redirects.refresh()
  }

  /** Call this when an instance on this node has changed. */
  readonly instancesChanged = (): void => this.#redirects.refresh()

  async serverIdentity(): Promise<TlsIdentity | undefined> {
    return (await canRedirect()) ? this.#needs.certificateOf(LOOPBACK).catch(() => undefined) : undefined
  }

  /** Returns the local address at which a running service reaches a target. */
  readonly addressOf = async (service: string, target: string): Promise<string | undefined> => {
    const listener = this.#listeners.values().find((each) => each.service === service && each.target === target)
    const [{ host = LOOPBACK } = {}] = listener?.holders ?? []
    return listener && `${host}:${await listener.listen(host)}`
  }

  problems(name: string): string[] {
    return [...this.#listeners.values()].flatMap(({ service, target, problem, holders }) =>
      service === name && problem !== undefined ? unreachableUse([...holders][0]?.name ?? '', target, problem) : [],
    )
  }

  clientNodes(service: string): NodeId[] {
    return this.#needs.permits().flatMap(({ target, from }) => (parseUse(target).service === service ? from : []))
  }

  onChange(listener: () => void): () => void {
    return this.#changes.add(listener)
  }

  /** A program that needs a database's usual port gets a loopback address for that database alone. It is derived, so that it is stable. */
  #hostOf(service: string, target: string, { host = LOOPBACK, databases }: ListenerOptions): string {
    if (host !== LOOPBACK || !databases?.[target]?.needsUsualPort || process.platform !== 'linux') return host

    const [a = 0, b = 0, c = 0] = hash('sha256', `${this.#needs.installation} ${service} ${target}`, 'buffer')
    return `127.${8 + (a % 240)}.${b}.${1 + (c % 254)}`
  }

  #acceptsTls(database: UsedDatabase | undefined): boolean {
    return database?.acceptsTls === true && this.#needs.shim?.acceptsTls !== false
  }

  /** @param usual the target to which each usual address of this run leads */
  async #listenForDatabase(
    listener: UseListener,
    { host, reachedAt = host, accepts }: ListenerOptions & { host: string },
    database: UsedDatabase,
    usual: Map<string, string>,
  ): Promise<UseAddress> {
    const { service } = parseUse(listener.target)
    const acceptsTls = this.#acceptsTls(database)
    // Other containers may share the usual port, so its certificate cannot depend on this database.
    const identity = canAcceptTls(database.port) ? await this.#needs.certificateOf(reachedAt) : undefined
    const tls = acceptsTls ? identity : undefined
    const port = await listener.listen(host, tls)

    // Only the listener can tell containers apart.
    if (!accepts) await this.#redirect(listener, { host, port }, database, tls)

    const warnings: string[] = []
    if (database.acceptsTls && !acceptsTls)
      warnings.push(
        `${service} accepts no TLS on this node, which was upgraded without stopping its services. If the app needs TLS, restart the node`,
      )

    if (database.needsUsualPort) {
      const address = `${host}:${database.port}`
      const owner = usual.get(address) ?? listener.target
      usual.set(address, owner)

      const reason =
        owner === listener.target
          ? await this.#usualPorts.add(listener, host, database.port, identity)
          : `it leads to ${parseUse(owner).service}`
      if (reason !== undefined)
        warnings.push(
          `The app must read the port of ${service} from a variable. This node does not offer port ${database.port} for it, because ${reason}`,
        )
    }

    return { host, port, ...(tls && { certificate: tls.cert }), warnings }
  }

  /** Applies the rules by which {@link connectToTarget} prefers this node. */
  async #redirect(
    listener: UseListener,
    { host, port }: Pick<UseAddress, 'host' | 'port'>,
    database: UsedDatabase,
    tls: TlsIdentity | undefined,
  ): Promise<void> {
    const { membership, local, shim } = this.#needs
    const { target } = listener
    // Redis cannot accept TLS on its plain port, and PostgreSQL has the certificate of only one address.
    const isServerEnough = !tls || (canServeTls(database.port) && host === LOOPBACK)
    const ownAddress = shim && (await canRedirect()) ? await listener.listenInNode(tls) : undefined

    const destination = (): ReturnType<Redirectable['destination']> => {
      const nodes = this.#needs.permit(target)?.to ?? []
      if (nodes.includes(membership.self().record.nodeId)) return isServerEnough ? local.only(target) : undefined

      // A connection that has to wait is better off in the shim, where it outlives this process.
      return nodes.some((nodeId) => isOnline(membership.get(nodeId))) ? ownAddress : undefined
    }
    await this.#redirects.add(listener, { host, port, certificate: tls?.cert, destination })
  }

  #createListener(service: string, target: string): UseListener {
    if (parseUse(target).service === UPSTREAM) return this.#createUpstreamListener(service, target)
    if (isMethodsTarget(target)) return this.#createMethodsListener(service, target)
    const { local } = this.#needs
    const connect: UseListenerNeeds['connect'] = (method, joinTo) => {
      if (!joinTo) return connectToTarget(this.#needs, target, method)
      const joining = { instances: () => local.instances(target), connect: () => local.join(target, joinTo) }
      return connectToTarget({ ...this.#needs, local: joining }, target, method)
    }
    const isPaused = () => this.#needs.membership.members().flatMap(pausedOn).includes(parseUse(target).service)
    const isUpdating = () => this.#needs.membership.members().flatMap(updatingOn).includes(parseUse(target).service)
    const onChange = (): void => this.#changes.emit()
    return new UseListener({ ...this.#needs, connect, isPaused, isUpdating, onChange }, service, target)
  }

  /** Each call finds its own instance, so a connection ends in this process. */
  #createMethodsListener(service: string, target: string): UseListener {
    const { clock, log, shim, methods } = this.#needs
    const connect: UseListenerNeeds['connect'] = async () => {
      if (methods.isDraining) throw new Error('the node is restarting')
      return (socket) => methods.serve(socket, service, parseUse(target).service)
    }
    const needs = { clock, log, shim, refusal: methods.refusal, connect, isPaused: () => false, onChange() {} }
    return new UseListener(needs, service, target)
  }

  /** The primary is always on another node, so the shim would only add a hop. */
  #createUpstreamListener(service: string, target: string): UseListener {
    const { clock, log, remote, revocable, routesOf, membership } = this.#needs
    const position = Number(target.split(':')[3] ?? 0)
    const upstream = () => routesOf?.(service)?.upstream(position)
    const connect = async (): Promise<Http2Stream> => {
      const route = upstream()
      if (!route || !isOnline(membership.get(route.nodeId))) throw new Error('it has no primary to follow')
      const stream = await remote.open(route.nodeId, `${service}:${parseUse(target).port}:${route.ticket}`, 'POST')
      if (revocable.add(stream, () => upstream()?.ticket === route.ticket && upstream()?.nodeId === route.nodeId))
        return stream
      throw new Error('its primary has changed')
    }
    return new UseListener(
      { clock, log, connect, isUpstream: true, isPaused: () => false, onChange() {} },
      service,
      target,
    )
  }
}
