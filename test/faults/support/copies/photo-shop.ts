/* A project whose rows name objects, the customers who add both through every gateway, and what they were told. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { setTimeout as pause } from 'node:timers/promises'
import { eventually } from '../../../e2e/support/node-process.ts'
import { managedPostgres } from '../round-trip/managed-kinds.ts'
import { Ledger } from './ledger.ts'
import { type Machines, NODES } from './machines.ts'
import { Uploads } from './uploads.ts'

export const POSTGRES = managedPostgres()
const ORDER_EVERY_MS = 1_500
const REQUEST_MS_MAX = 3_000

/** Its photo was uploaded first, and then its row. The times are the wall clock's. */
export interface Order {
  number: number
  sentMs: number
  uploadedMs: number
  /** Absent if the row was not confirmed. It may exist nevertheless. */
  confirmedMs?: number
}

export class PhotoShop {
  readonly ledger: Ledger
  readonly uploads: Uploads
  /** Those whose photo was confirmed. */
  orders: Order[] = []
  #last = 0

  constructor(machines: Machines) {
    this.ledger = new Ledger(machines, POSTGRES, 'program', 'shop')
    this.uploads = new Uploads(machines)
  }

  async open(): Promise<void> {
    await this.uploads.setSecret('a1'.repeat(32))
    await this.ledger.useVersion(POSTGRES)
    await this.deploy(1)
    await this.ledger.sql('CREATE TABLE numbers (number int)')
  }

  /** Single copies are on `c`. */
  deploy(copies: 1 | 3, node = 'c'): Promise<string> {
    const placement = { copies, label: copies === 1 ? { node } : undefined }
    this.ledger.otherServices = {
      files: { bucket: 'private', container: false, hosts: ['files.example'], ...placement },
    }
    return this.ledger.deploy(placement)
  }

  async order(nodeId: string): Promise<boolean> {
    const number = ++this.#last
    const sentMs = Date.now()
    const photo = { body: photoOf(number), timeoutMs: REQUEST_MS_MAX }
    if ((await this.uploads.send(nodeId, 'PUT', `/${keyOf(number)}`, photo)).status !== 200) return false

    const order: Order = { number, sentMs, uploadedMs: Date.now() }
    this.orders.push(order)
    if ((await this.ledger.request(nodeId, 'POST', `/${number}`, REQUEST_MS_MAX)) !== 'confirmed') return false

    order.confirmedMs = Date.now()
    return true
  }

  async takeOrders(count: number): Promise<void> {
    for (let n = 0; n < count; n++) await eventually(() => this.order(NODES[n % NODES.length] as string), Boolean)
  }

  /** Keeps a customer busy on each machine during the work. */
  async busy<T>(work: () => Promise<T>): Promise<T> {
    const done = new AbortController()
    const customers = NODES.map(async (nodeId) => {
      for (; !done.signal.aborted; await pause(ORDER_EVERY_MS)) await this.order(nodeId)
    })

    return work().finally(() => {
      done.abort()
      return Promise.all(customers)
    })
  }

  async rows(): Promise<Set<number>> {
    const text = await eventually(
      () => this.ledger.sql('TABLE numbers').catch(() => undefined),
      (rows) => rows !== undefined,
    )
    return new Set(text?.match(/\d+/g)?.map(Number))
  }

  async photo(number: number): Promise<'intact' | 'missing' | 'different'> {
    const { status, body } = await eventually(
      () => this.uploads.send('a', 'GET', `/${keyOf(number)}`),
      (response) => response.status === 200 || response.body.includes('NoSuchKey'),
    )
    if (status !== 200) return 'missing'
    return body.equals(photoOf(number)) ? 'intact' : 'different'
  }

  /** Checks that nothing that was confirmed is lost. */
  async check(): Promise<void> {
    const rows = await this.rows()
    for (const order of this.orders) {
      assert.equal(await this.photo(order.number), 'intact', JSON.stringify(order))
      assert.ok(order.confirmedMs === undefined || rows.has(order.number), `the row is lost: ${JSON.stringify(order)}`)
    }
  }
}

export function keyOf(number: number): string {
  return `photo-${number}`
}

/** Garage keeps small objects in its index, and others in blocks. */
function photoOf(number: number): Buffer {
  return createHash('shake256', { outputLength: number % 2 === 0 ? 100 : 20_000 })
    .update(keyOf(number))
    .digest()
}
