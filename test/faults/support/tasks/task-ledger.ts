/* A project that queues numbers as tasks and as events, the numbers that it has confirmed, and those that have run. */
import assert from 'node:assert/strict'
import { chmodSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { ApiDeploymentStatus } from '../../../../src/api/types.ts'
import { eventually } from '../../../e2e/support/node-process.ts'
import { requestSite } from '../copies/ledger.ts'
import { type Machines, NODES } from '../copies/machines.ts'
import { write } from '../round-trip/deployment.ts'

const CHECKOUT = `import { defineService } from 'p2p-core/service'
export default defineService({ name: 'checkout', version: '1.0.0', description: 'Queues numbers', methods: {},
  async fetch(request, { service }) {
    const query = [...new URL(request.url).searchParams].map(([name, value]) => [name, Number(value)])
    const { number, count = 1, callers = 1, delayMs = 0, workMs = 0, isEvent } = Object.fromEntries(query)
    if (number === undefined) return new Response('ready')

    const startedMs = performance.now()
    let next = number
    let task = 'event'
    async function queue() {
      while (next < number + count) {
        const params = { number: next++, workMs, sentMs: Date.now() }
        if (isEvent) await service.events.publish('order.placed', params)
        else task = (await service.proxy.invoices.later.write(params, { delayMs })).task
      }
    }
    return Promise.all(Array.from({ length: callers }, queue)).then(
      () => new Response('confirmed ' + task + ' ' + (performance.now() - startedMs)),
      (error) => new Response(error.code + ': ' + error.message),
    )
  },
})`

/** The source of a function that does a task's work, and then records it. */
export const RECORD = `import { appendFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
async function record({ number, workMs, sentMs }, { service }) {
  if (workMs > 0) await pause(workMs)
  appendFileSync(service.config.file, [number, sentMs, Date.now()].join(' ') + '\\n')
}`

const INVOICES = `import { defineService, method } from 'p2p-core/service'
${RECORD}
export default defineService({ name: 'invoices', version: '1.0.0', description: 'Records numbers', methods: {
  write: method({ description: 'Records a task', handler: record }),
  hear: method({ description: 'Records an event', on: 'order.placed', handler: record }),
} })`

export const DAY_MS = 86_400_000

export interface Order {
  count?: number
  callers?: number
  delayMs?: number
  workMs?: number
  isEvent?: 1
}

export interface Confirmation {
  number: number
  /** The ID of the order's last task, or `event`. */
  task: string
  delayMs: number
  /** By `performance.now()`. */
  sentMs: number
  /** How long the service took to queue the whole order. */
  tookMs: number
}

/** The times are in Unix milliseconds. */
export interface Run {
  number: number
  sentMs: number
  endMs: number
}

export class TaskLedger {
  readonly database = 'shop-db'
  /** The keys of a service that records numbers. */
  readonly recorder: object
  confirmed: Confirmation[] = []
  /** The services in p2p.yaml. */
  services: Record<string, object>
  readonly #machines: Machines
  readonly #file: string
  #last = 0
  #hasOwnDatabase = false

  constructor(machines: Machines) {
    const { cwd } = machines.cli
    this.#machines = machines
    this.#file = join(cwd, 'ledger/runs')
    this.recorder = { grant: `write=${join(cwd, 'ledger')}`, config: { file: this.#file } }
    this.services = {
      db: { database: 'postgres:15', container: false, copies: 3 },
      checkout: { path: 'checkout', every: true, hosts: ['shop.example'] },
      invoices: { path: 'invoices', every: true, ...this.recorder },
    }

    write(cwd, { 'ledger/runs': '', 'shop/checkout/main.ts': CHECKOUT, 'shop/invoices/main.ts': INVOICES })
    for (const path of [cwd, join(cwd, 'ledger'), this.#file]) chmodSync(path, 0o777)
  }

  /** Whether the last deploy has listed the project's database. */
  get hasOwnDatabase(): boolean {
    return this.#hasOwnDatabase
  }

  /** @param hasOwnDatabase false to leave the database out of the file. It keeps running, and its tasks move to that of the cluster */
  async deploy(hasOwnDatabase: boolean, ...flags: string[]): Promise<string> {
    const { cli, run } = this.#machines
    const { db: _db, ...others } = this.services
    const file = { name: 'shop', services: hasOwnDatabase ? this.services : others }
    write(cli.cwd, { 'shop/p2p.yaml': JSON.stringify(file) })

    this.#hasOwnDatabase = hasOwnDatabase
    return run('deploy', 'shop', '--healthy-for', '1s', ...flags)
  }

  /** Waits until the database tolerates a failure. @returns the primary's node */
  async whole(database = this.database): Promise<string> {
    const status = await eventually(
      () => this.#machines.get<ApiDeploymentStatus>(`/api/deployments/${database}`),
      (found) => found?.replication?.failures_tolerated === 1,
    )
    return status?.replication?.copies[0]?.node_id as string
  }

  /** Queues new numbers through a gateway. @returns their confirmations, or the error */
  async order(nodeId: string, order: Order = {}, host = 'shop.example'): Promise<Confirmation[] | string> {
    const { count = 1, delayMs = 0 } = order
    const number = this.#last + 1
    this.#last += count

    const sentMs = performance.now()
    const query = Object.entries({ ...order, number }).map((pair) => pair.join('='))
    const response = await requestSite(this.#machines, nodeId, { host, method: 'POST', path: `/?${query.join('&')}` })
    const [, task, tookMs] = /^confirmed (\S+) (\S+)$/.exec(response) ?? []
    if (task === undefined) return response

    const common = { task, delayMs, sentMs, tookMs: Number(tookMs) }
    return Array.from({ length: count }, (_, index) => ({ ...common, number: number + index }))
  }

  /** Repeats an order until it is confirmed, and expects its numbers to run. */
  async place(nodeId: string, order?: Order, host?: string): Promise<Confirmation[]> {
    const confirmed = (await eventually(() => this.order(nodeId, order, host), Array.isArray)) as Confirmation[]
    this.confirmed.push(...confirmed)
    return confirmed
  }

  /** Keeps a client busy on each machine during the work. */
  async orderDuring(next: () => Order, work: () => Promise<unknown>): Promise<void> {
    const ended = new AbortController()
    const clients = NODES.map(async (nodeId) => {
      for (; !ended.signal.aborted; await pause(300)) {
        const result = await this.order(nodeId, next())
        if (Array.isArray(result)) this.confirmed.push(...result)
      }
    })
    await work().finally(() => ended.abort())
    await Promise.all(clients)
  }

  runs(): Run[] {
    return [...readFileSync(this.#file, 'utf8').matchAll(/^(\d+) (\d+) (\d+)$/gm)].map((match) => {
      const [, number = 0, sentMs = 0, endMs = 0] = match.map(Number)
      return { number, sentMs, endMs }
    })
  }

  /** Waits until each of these has run. @returns their runs */
  async untilRun(expected: readonly Confirmation[]): Promise<Run[]> {
    assert.notEqual(expected.length, 0, 'nothing was confirmed')
    await eventually(
      async () => {
        const done = new Set(this.runs().map(({ number }) => number))
        const missing = expected.filter(({ number }) => !done.has(number))
        return { missing: missing.length, first: missing.slice(0, 10) }
      },
      ({ missing }) => missing === 0,
    )

    const numbers = new Set(expected.map(({ number }) => number))
    return this.runs().filter(({ number }) => numbers.has(number))
  }

  /** Returns the IDs that `p2p tasks` lists. */
  async listed(...flags: string[]): Promise<string[]> {
    return (await this.rows(...flags)).map(({ task }) => task)
  }

  async rows(...flags: string[]): Promise<{ task: string; database?: string }[]> {
    const { stdout, stderr } = await this.#machines.attempt('tasks', '--output', 'json', ...flags)
    assert.notEqual(stdout, '', stderr)
    return JSON.parse(stdout) as { task: string; database?: string }[]
  }

  /** Makes all waiting tasks due. */
  async release(): Promise<void> {
    await this.#machines.run('tasks', 'retry', '--all', '--state', 'waiting')
  }
}
