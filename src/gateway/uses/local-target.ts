import type { Socket } from 'node:net'
import { parseUse } from '../../base/services/uses.ts'
import type { InstanceFacts, ServiceHost } from '../../runtime/index.ts'

export type LocalTargetHost = Pick<ServiceHost, 'stateOf' | 'openWeb' | 'webPortOf'>

/** Connects to the named ports of this node's instances. Healthy instances are used round-robin; a failing instance is used only if there is no other. */
export class LocalTargets {
  readonly #services: () => LocalTargetHost
  readonly #isOpen: (service: string) => boolean
  #turn = 0

  constructor(services: () => LocalTargetHost, isOpen: (service: string) => boolean = () => true) {
    this.#isOpen = isOpen
    this.#services = services
  }

  /** Returns the running instances that have the target's port. */
  instances(target: string): InstanceFacts[] {
    const { service, port } = parseUse(target)
    if (!this.#isOpen(service)) return []
    const all = this.#services().stateOf(service)?.instances
    return all?.filter(({ state, ports = {} }) => state === 'running' && Object.hasOwn(ports, port)) ?? []
  }

  /** Returns the target's only running instance and its port, if that instance is healthy. */
  only(target: string): { instance: InstanceFacts; port: number } | undefined {
    const [instance, other] = this.instances(target)
    if (!instance || other || instance.health !== 'healthy' || instance.isSilent) return undefined

    const port = this.#services().webPortOf(instance.id, parseUse(target).port)
    return port === undefined ? undefined : { instance, port }
  }

  /** @returns undefined if no instance accepts the connection */
  connect(target: string): Promise<Socket | undefined> {
    return this.#tryEach(target, async ({ id }) => {
      const socket = await this.#services().openWeb(id, undefined, parseUse(target).port)
      socket.allowHalfOpen = true
      // The connection to a named port is always a socket.
      return socket as Socket
    })
  }

  /** Like {@link connect}, for a connection that another process opens to the instance's port. */
  join(target: string, open: (port: number) => Promise<void>): Promise<'joined' | undefined> {
    return this.#tryEach(target, async ({ id }) => {
      const port = this.#services().webPortOf(id, parseUse(target).port)
      if (port === undefined) return undefined

      await open(port)
      return 'joined' as const
    })
  }

  async #tryEach<T>(target: string, open: (instance: InstanceFacts) => Promise<T>): Promise<T | undefined> {
    const running = this.instances(target)
    const healthy = running.filter(({ health, isSilent }) => health === 'healthy' && !isSilent)
    const choices = healthy.length > 0 ? healthy : running
    const first = this.#turn++ % choices.length
    for (const instance of [...choices.slice(first), ...choices.slice(0, first)]) {
      const opened = await open(instance).catch(() => undefined)
      if (opened) return opened
    }
    return undefined
  }
}
