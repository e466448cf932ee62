import { existsSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { messageOf } from '../../base/errors.ts'
import { type Clock, delay } from '../../base/time.ts'
import type { ShimListeners, TlsIdentity } from '../../runtime/index.ts'
import { ClientPort, type UseClient } from './client-port.ts'
import type { UseListener } from './use-listener.ts'

/** A listener of our own that has just been closed is gone by then. */
const RETRY_MS = 250
/** A restarted node gets the connections that have waited in the shim before it has adopted all their containers. */
const ROUTE_ATTEMPTS_MAX = 40

export interface UsualPortsNeeds {
  clock: Clock
  shim?: ShimListeners | undefined
  /** Holds an empty file for each port that another server has been found on. */
  directory: string
}

interface SharedPort {
  port: ClientPort
  listeners: Set<UseListener>
}

/**
 * Gives listeners a second port: the usual one of their database. Containers share an address, so the client's own address decides where a
 * connection leads.
 *
 * On Linux, no server can listen on a port of all addresses while we hold it on one. A port on which such a server has been found is therefore
 * never taken again, because that server may start after the node when the machine boots. See ADR 100.
 */
export class UsualPorts {
  readonly #needs: UsualPortsNeeds
  readonly #shared = new Map<string, SharedPort>()
  readonly #changes = new SerialQueue()

  constructor(needs: UsualPortsNeeds) {
    this.#needs = needs
  }

  /** Idempotent, and never rejects. @returns why the listener cannot have the port */
  add(listener: UseListener, host: string, port: number, tls: TlsIdentity | undefined): Promise<string | undefined> {
    const key = `${host}:${port}`
    return this.#changes.run(async () => {
      try {
        const shared = this.#shared.get(key) ?? (await this.#open(host, port, tls))
        this.#shared.set(key, shared)
        shared.listeners.add(listener)
        return undefined
      } catch (error) {
        return messageOf(error)
      }
    })
  }

  remove(listener: UseListener): void {
    void this.#changes.run(async () => {
      for (const [key, { port, listeners }] of this.#shared) {
        if (!listeners.delete(listener) || listeners.size > 0) continue
        this.#shared.delete(key)
        port.close()
      }
    })
  }

  stop(): void {
    for (const { port } of this.#shared.values()) port.close(true)
  }

  /** @throws {Error} with the reason as a clause */
  async #open(host: string, port: number, tls: TlsIdentity | undefined): Promise<SharedPort> {
    if (process.platform !== 'linux') throw new Error('only nodes on Linux offer it')
    if (host === '0.0.0.0') throw new Error("the container's network had no address yet")

    // Only a server on all addresses can be in the way of an app's own loopback address.
    const ofAll = join(this.#needs.directory, String(port))
    const ofHost = host.startsWith('127.') ? ofAll : `${ofAll}-${host}`

    let mark = [ofAll, ofHost].find((path) => existsSync(path))
    if (mark === undefined) {
      const retry = () => delay(this.#needs.clock, RETRY_MS).then(() => this.#listen(host, port, tls))
      const shared = (await this.#listen(host, port, tls)) ?? (await retry())
      if (shared) return shared

      mark = ofHost
      await mkdir(dirname(mark), { recursive: true })
      await writeFile(mark, '', { flush: true })
    }
    throw new Error(`another server of this machine has used it. If that server is gone for good, delete ${mark}`)
  }

  /** @returns undefined if the port is taken */
  async #listen(host: string, number: number, tls: TlsIdentity | undefined): Promise<SharedPort | undefined> {
    const listeners = new Set<UseListener>()
    const onClient = (client: UseClient): void => void this.#route(client, `${host}:${number}`)
    const port = new ClientPort({ shim: this.#needs.shim, onClient, onProblem() {} }, `usual ${host}:${number}`)
    if ((await port.listen(host, [number], tls)) === number) return { port, listeners }

    port.close()
    return undefined
  }

  /** Never rejects. */
  async #route(client: UseClient, key: string): Promise<void> {
    const ask = async (listener: UseListener): Promise<UseListener> => {
      if (await listener.accepts(client)) return listener
      throw new Error('the client belongs to another service')
    }

    for (let attempt = 0; attempt < ROUTE_ATTEMPTS_MAX && !client.isClosed; attempt++) {
      // All are asked at once, so that a container which is still starting does not delay the others.
      const listeners = [...(this.#shared.get(key)?.listeners ?? [])]
      const listener = await Promise.any(listeners.map(ask)).catch(() => undefined)
      if (listener) return listener.forward(client)

      await delay(this.#needs.clock, RETRY_MS)
    }
    client.refuse()
  }
}
