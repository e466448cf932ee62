import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { Component } from '../../base/component.ts'
import { RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { isLoopback } from '../../base/net/is-loopback.ts'
import { isInChosenRange } from '../../base/net/port-table.ts'
import { type OpenPort, openPortRefusal, WEB_PORT } from '../../base/services/open-ports.ts'
import type { Site } from '../../base/services/pages.ts'
import { type Clock, delay, type Timer } from '../../base/time.ts'
import type { Manifest } from '../../service/definition/manifest.ts'
import { isListening, serverSockets } from '../processes/listening-ports.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { exposedPorts } from './exposed-ports.ts'
import { findNft, installPortRule, type PortRequest, requestPorts, requestUnlistedPorts } from './port-rule.ts'
import { UnlistedPorts, type WatchedProgram } from './unlisted-ports.ts'

/** How soon the ports are closed again after someone has emptied the table, and how soon an unlisted port is closed. */
const REPEAT_MS = 2_000
/** The delay before `nft` is run again after it has failed, as it always does in a container without NET_ADMIN. */
const INSTALL_RETRY_MS = 60_000
/** A program that listens even later is not refused, and only reported. */
const LISTEN_WAIT = { limitMs: 20_000, pauseMs: 200 }

export interface PortGuardNeeds {
  clock: Clock
  log: Logger
  siteOf(service: string): Site | undefined
}

export interface PortGuardOptions {
  nodeId: string
  /** Whether the node runs `nft` itself if the table is missing. It needs root for that. */
  installsRule: boolean
  /** What happens to a port that stays open: a host with access rules is refused, it is only reported, or another firewall is trusted. */
  onOpenPort: 'refuse' | 'report' | 'trust'
}

/** A port of a running instance. */
interface HeldPort {
  instance: string
  service: string
  name: string
  port: number
  isWeb: boolean
  /**
   * - `private`: the node has chosen the number.
   * - `fixed`: a program's own number, which publishes the port.
   * - `unpublished`: a program's own number, with `publish: false`.
   * - `published`: a container's port for which the file names an outside address.
   */
  kind: 'private' | 'fixed' | 'unpublished' | 'published'
}

/** Keeps other machines from the ports that programs' files do not publish, and finds the ports that are open nonetheless. */
export class PortGuard implements Component {
  readonly name = 'port guard'
  readonly #needs: PortGuardNeeds
  readonly #options: PortGuardOptions
  readonly #held = new Set<HeldPort>()
  /** A request to reopen a port must not overtake a later one that closes it. */
  readonly #requests = new SerialQueue()
  readonly #unlisted = new UnlistedPorts()
  #isRepeating = false
  #hasRule = false
  /** Closing a number that the node has not chosen also needs a privilege. */
  #hasClosedUnpublished = false
  #installAtMs = Number.NEGATIVE_INFINITY
  #timer: Timer | undefined

  constructor(needs: PortGuardNeeds, options: PortGuardOptions) {
    this.#needs = needs
    this.#options = options
  }

  async start(): Promise<void> {
    this.#timer = this.#needs.clock.every(REPEAT_MS, () => void this.#repeat(), { coalesce: true })
  }

  /** The ports stay closed, because programs may outlive the node process. */
  async stop(): Promise<void> {
    this.#timer?.cancel()
    await this.#requests.settled
  }

  /** Closes an instance's private ports. Call it before the instance starts, and when it is adopted. Never rejects. */
  async hold(
    instance: string,
    spec: ServiceSpec,
    ports: Readonly<Record<string, number>>,
    isAdopted = false,
  ): Promise<void> {
    const { name: service, manifest } = spec
    const held = Object.entries(ports).map(
      ([name, port]): HeldPort => ({
        instance,
        service,
        name,
        port,
        isWeb: name === webPortName(manifest),
        kind: kindOf(manifest, name),
      }),
    )
    if (held.length === 0) return

    if (manifest.publish === false && !isAdopted && process.platform === 'linux') await spareOtherServers(held)

    for (const each of held) this.#held.add(each)
    await this.#apply(held)
  }

  /** From now on, closes every further port on which the processes of an instance listen. */
  watch(program: WatchedProgram): void {
    const { permissions, networkEntry } = program.spec
    if (this.#options.onOpenPort === 'trust' || process.platform !== 'linux' || !permissions.net || networkEntry) return

    this.#unlisted.watch(program)
  }

  /** Reopens the ports of an instance that has exited, so that another server of the machine can use them. Never rejects. */
  async release(instance: string): Promise<void> {
    await this.#unlisted.release(instance)

    const released = [...this.#held].filter((each) => each.instance === instance)
    for (const each of released) this.#held.delete(each)

    const taken = new Set([...this.#held].map(({ port }) => port))
    const free = released.filter(({ port, kind }) => kind === 'private' && isInChosenRange(port) && !taken.has(port))
    if (free.length > 0) await this.#requests.run(() => requestPorts(free.map(({ port }) => ['reopen', port])))

    const reopening = unpublishedRequests(
      released.filter(({ port }) => !taken.has(port)),
      ['reopenTcp', 'reopenUdp'],
    )
    if (reopening.length > 0) await this.#requests.run(() => requestUnlistedPorts(reopening))
  }

  /** Lists the open ports that nobody has published, and the fixed ports that bypass a host's access rules. */
  async openPorts(): Promise<OpenPort[]> {
    // Elsewhere, each report would connect to the programs, which may log that.
    if (this.#options.onOpenPort === 'trust' || process.platform !== 'linux') return []

    const isGuarded = (held: HeldPort): boolean => isAmong(held, this.#needs.siteOf(held.service)?.guardedPorts ?? [])
    const open = await this.#openAmong([...this.#held].filter((each) => isMeantClosed(each) || isGuarded(each)))
    return [...open.map((each) => openPortOf(each, isGuarded(each))), ...this.#unlisted.openPorts()]
  }

  /**
   * Says why a host with access rules must not route to a service on this node, if it must not.
   * @param names the ports to which such hosts route
   * @param instance by default, every instance counts
   */
  async refusalOf(service: string, names: readonly string[], instance?: string): Promise<string | undefined> {
    const { onOpenPort, nodeId } = this.#options
    if (onOpenPort !== 'refuse') return undefined

    const routed = [...this.#held].filter(
      (each) => each.service === service && (instance ?? each.instance) === each.instance && isAmong(each, names),
    )
    // The rule may have been installed or removed a moment ago.
    await this.#apply(routed)

    const [open] = await this.#openAmong(routed)
    return open && openPortRefusal(openPortOf(open, true), nodeId, process.platform === 'linux')
  }

  /**
   * Returns the check that a new version must pass before it gets visitors, unless its guarded ports are sure to be closed. The leader
   * names that version only during a deploy, so that a restart, a move or a rollback is never refused.
   */
  async gate(
    { name, generation, manifest }: ServiceSpec,
    signal?: AbortSignal,
  ): Promise<((instance: string) => Promise<void>) | undefined> {
    const { guardedPorts = [], portCandidate } = this.#needs.siteOf(name) ?? {}
    if (this.#options.onOpenPort !== 'refuse' || generation === undefined || generation !== portCandidate)
      return undefined
    if (manifest.container && !sharesNetwork(manifest)) return undefined

    const kinds = Object.keys(manifest.ports ?? {})
      .filter((port) => isAmong({ name: port, isWeb: port === webPortName(manifest) }, guardedPorts))
      .map((port) => kindOf(manifest, port))
    if (kinds.length === 0) return undefined
    const hasOwnNumber = kinds.includes('fixed') || kinds.includes('unpublished')
    if (!hasOwnNumber && (await this.#requests.run(() => this.#send([])))) return undefined

    return async (instance) => {
      await this.#untilListening(instance, guardedPorts, signal)

      const refusal = await this.refusalOf(name, guardedPorts, instance)
      if (refusal !== undefined) throw new RpcError('P2P_SERVICE_START_FAILED', refusal, { service: name })
    }
  }

  async #repeat(): Promise<void> {
    if (this.#isRepeating) return

    this.#isRepeating = true
    try {
      if (this.#held.size > 0 || this.#unlisted.hasPorts) await this.#apply(this.#held)
      await this.#unlisted.check()
    } finally {
      this.#isRepeating = false
    }
  }

  /** A program without a health check of its port counts as ready before it listens. */
  async #untilListening(instance: string, names: readonly string[], signal: AbortSignal | undefined): Promise<void> {
    if (process.platform !== 'linux') return

    const { clock } = this.#needs
    const limitMs = clock.nowMs() + LISTEN_WAIT.limitMs
    while (clock.nowMs() < limitMs) {
      const routed = [...this.#held].filter((each) => each.instance === instance && isAmong(each, names))
      const listening = await Promise.all(routed.map(({ port }) => isListening(port)))
      if (listening.every(Boolean) || (await this.#openAmong(routed)).length > 0) return

      await delay(clock, LISTEN_WAIT.pauseMs, signal)
    }
  }

  async #openAmong(held: readonly HeldPort[]): Promise<HeldPort[]> {
    const mayBeOpen = {
      private: !this.#hasRule,
      fixed: true,
      unpublished: !this.#hasClosedUnpublished,
      published: false,
    }
    const unprotected = held.filter(({ kind }) => mayBeOpen[kind])
    const exposed = await exposedPorts(unprotected.map(({ port }) => port))
    return unprotected.filter(({ port }) => exposed.has(port))
  }

  /** A published port is reopened, because a node that was killed may have left the same number closed. */
  async #apply(held: Iterable<HeldPort>): Promise<void> {
    await this.#requests.run(async () => {
      const current = [...held].filter((each) => this.#held.has(each))
      const inRange = current.filter(({ port }) => isInChosenRange(port))
      await this.#send(inRange.map(({ kind, port }) => [kind === 'private' ? 'close' : 'reopen', port]))

      const closing = unpublishedRequests(current, ['closeTcp', 'closeUdp'])
      if (closing.length > 0) this.#hasClosedUnpublished = await requestUnlistedPorts(closing)
    })
  }

  /** @returns whether the table has taken the requests */
  async #send(requests: readonly PortRequest[]): Promise<boolean> {
    const hadRule = this.#hasRule
    this.#hasRule = await requestPorts(requests)
    if (this.#hasRule) return true

    if (hadRule) this.#needs.log.warning("The firewall rule that closes programs' ports is gone")
    if (this.#options.installsRule && (await this.#install())) this.#hasRule = await requestPorts(requests)
    return this.#hasRule
  }

  /** @returns whether the node has installed the table */
  async #install(): Promise<boolean> {
    const { clock, log } = this.#needs
    if (clock.nowMs() < this.#installAtMs || findNft() === undefined) return false

    const reason = await installPortRule()
    if (reason === undefined) {
      log.info("Installed the nftables table that closes programs' ports to other machines")
      return true
    }

    const isFirstFailure = this.#installAtMs === Number.NEGATIVE_INFINITY
    if (isFirstFailure) log.info("Cannot install the firewall rule that closes programs' ports", { reason })
    this.#installAtMs = clock.nowMs() + INSTALL_RETRY_MS
    return false
  }
}

function kindOf(manifest: Manifest, name: string): HeldPort['kind'] {
  const { container, ports = {}, publish = true } = manifest
  if (!container || sharesNetwork(manifest)) {
    if (ports[name] === 0) return 'private'
    return publish ? 'fixed' : 'unpublished'
  }

  const addresses = container.portAddresses?.[name] ?? [container.publishOn ?? '127.0.0.1']
  return addresses.every(isLoopback) ? 'private' : 'published'
}

/** A file may name the port of another server of the machine, such as SSH. Closing that port would lock the server's clients out. */
async function spareOtherServers(held: readonly HeldPort[]): Promise<void> {
  const taken = new Set((await serverSockets()).map(({ port }) => port))
  for (const each of held) if (each.kind === 'unpublished' && taken.has(each.port)) each.kind = 'fixed'
}

function isMeantClosed({ kind }: HeldPort): boolean {
  return kind === 'private' || kind === 'unpublished'
}

/** The table closes an unpublished port in the same way as an unlisted one. */
function unpublishedRequests(held: readonly HeldPort[], requests: readonly PortRequest[0][]): PortRequest[] {
  const unpublished = held.filter(({ kind }) => kind === 'unpublished')
  return unpublished.flatMap(({ port }) => requests.map((request): PortRequest => [request, port]))
}

/** Such a container listens on the machine's own addresses, as a program does. */
function sharesNetwork({ container }: Manifest): boolean {
  return container?.hostNamespaces?.includes('network') === true
}

function webPortName({ web, ports = {} }: Manifest): string | undefined {
  const names = Object.keys(ports)
  return web?.port ?? (names.length === 1 ? names[0] : undefined)
}

function isAmong({ name, isWeb }: Pick<HeldPort, 'name' | 'isWeb'>, names: readonly string[]): boolean {
  return names.includes(name) || (isWeb && names.includes(WEB_PORT))
}

function openPortOf({ service, port, kind }: HeldPort, isGuarded: boolean): OpenPort {
  return { service, port, isFixed: kind === 'fixed', isGuarded }
}
