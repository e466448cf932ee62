/* Visitors who never retry, what the projects have confirmed to them, and what their services have run. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { type Cleanup, eventually } from '../../../e2e/support/node-process.ts'
import { type Server, writeOn } from '../../../e2e/support/ssh-servers.ts'
import { visit } from '../impatient-visitors.ts'
import { LEDGER_HOST } from './files.ts'

const VISIT_EVERY_MS = 70
const PATIENCE_MS = 90_000

/** Where a visitor sends a number. */
export interface Target {
  hostname: string
  /** Without one, the host stores the number and lists it at /all. */
  action?: 'task' | 'soon' | 'tomorrow' | 'slow' | 'event'
  /** The only service that may run the task or hear the event. */
  runner?: string
}

/** The times are in Unix milliseconds. */
export interface Entry extends Target {
  number: number
  gateway: string
  sentMs: number
  endMs: number
  response: string
}

export function isConfirmed({ response }: Entry): boolean {
  return response === 'confirmed'
}

export class Ledger {
  /** The requests that have ended. */
  readonly entries: Entry[] = []
  /** The servers whose gateways take the requests in turn. */
  gateways: readonly Server[]
  /** The slow tasks that have begun. None ends before `releaseSlowTasks`. */
  readonly begun = new Set<number>()
  /** For each number, the service of each of its runs. */
  readonly #runs = new Map<number, string[]>()
  readonly #release = Promise.withResolvers<void>()
  readonly #pending = new Set<Promise<Entry>>()
  #timer: NodeJS.Timeout | undefined
  #last = 0

  constructor(servers: readonly Server[]) {
    this.gateways = servers
  }

  /** Accepts the services' reports. @returns the port */
  async listen(cleanup: Cleanup): Promise<number> {
    const listener = createServer(({ url = '' }, response) => {
      void this.#record(url).then(() => response.end())
    }).listen(0)
    await once(listener, 'listening')
    cleanup.after(() => {
      clearInterval(this.#timer)
      listener.close().closeAllConnections()
    })

    for (const server of this.gateways)
      writeOn(server, 'etc/hosts', `127.0.0.1 localhost ${server.name}\n${server.host.testAddress} ${LEDGER_HOST}\n`)
    return (listener.address() as AddressInfo).port
  }

  releaseSlowTasks(): void {
    this.#release.resolve()
  }

  /** Sends visitors to the targets in turn, whether or not the earlier ones have been served. */
  startVisits(targets: readonly Target[]): void {
    let turn = 0
    this.#timer = setInterval(() => {
      const request = this.send(targets[turn % targets.length] as Target, Math.floor(turn++ / targets.length))
      this.#pending.add(request)
      void request.then(() => this.#pending.delete(request))
    }, VISIT_EVERY_MS)
  }

  async stopVisits(): Promise<void> {
    clearInterval(this.#timer)
    await this.settle()
  }

  /** Waits for the requests that are under way. */
  async settle(): Promise<void> {
    await Promise.all(this.#pending)
  }

  /** Sends a new number once. */
  async send(target: Target, turn = this.#last): Promise<Entry> {
    const number = ++this.#last
    const gateway = this.gateways[turn % this.gateways.length] as Server
    const path = target.action === undefined ? `/${number}` : `/${target.action}/${number}`

    const sentMs = Date.now()
    const response = await this.#request(gateway, target.hostname, 'POST', path)
    const entry = { ...target, number, gateway: gateway.name, sentMs, endMs: Date.now(), response }
    this.entries.push(entry)
    return entry
  }

  /** Waits until each target has confirmed a new number at each gateway. */
  async untilServed(targets: readonly Target[]): Promise<void> {
    for (const target of targets)
      for (const turn of this.gateways.keys()) await eventually(() => this.send(target, turn), isConfirmed)
  }

  /** @returns the body, or the failure */
  get(hostname: string, path: string): Promise<string> {
    return this.#request(this.gateways[0] as Server, hostname, 'GET', path)
  }

  async stored(hostname: string): Promise<Set<number>> {
    const body = await eventually(
      () => this.get(hostname, '/all'),
      (text) => text.startsWith('['),
    )
    return new Set(JSON.parse(body) as number[])
  }

  runsOf({ number }: Entry): readonly string[] {
    return this.#runs.get(number) ?? []
  }

  /** Checks that the confirmed ones of these numbers are stored or get run, and that no other service has run any. */
  async check(entries: readonly Entry[]): Promise<void> {
    const confirmed = entries.filter(isConfirmed)
    const writes = confirmed.filter(({ action }) => action === undefined)
    for (const [hostname, own] of Map.groupBy(writes, (entry) => entry.hostname)) {
      const stored = await this.stored(hostname)
      const lost = own.filter(({ number }) => !stored.has(number))
      assert.deepEqual(lost, [], `${hostname} has lost ${lost.length} writes`)
    }

    await eventually(
      async () => {
        const missing = confirmed.filter((entry) => entry.action !== undefined && this.runsOf(entry).length === 0)
        return { missing: missing.length, first: missing.slice(0, 10) }
      },
      ({ missing }) => missing === 0,
    )
    const strays = entries.filter((entry) => this.runsOf(entry).some((service) => service !== entry.runner))
    assert.deepEqual(strays, [], 'Another service has run these')
  }

  async #record(url: string): Promise<void> {
    const [, what, digits, service = ''] = url.split('/')
    const number = Number(digits)
    if (what === 'ran') return void this.#runs.set(number, [...(this.#runs.get(number) ?? []), service])

    this.begun.add(number)
    await this.#release.promise
  }

  async #request({ host }: Server, hostname: string, method: string, path: string): Promise<string> {
    const options = { host: host.controlAddress, port: 80, hostname, method, path, timeoutMs: PATIENCE_MS }
    const { status, body } = await visit(options)
    return status === 200 ? body : `${status} ${body.slice(0, 300)}`
  }
}
