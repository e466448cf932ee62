/* The clients that write numbers to each place of the shop, and the numbers that each place has confirmed. */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { UnusedDirectory } from '../../../../src/data/contract/unused-data.ts'
import { eventually } from '../../../e2e/support/node-process.ts'
import { requestSite } from '../copies/ledger.ts'
import { type Machines, NODES } from '../copies/machines.ts'
import { hostOf, PLACES, type Place } from './files.ts'

const WRITE_EVERY_MS = 100

export class WriteLedger {
  /** The node whose gateway takes the requests. */
  gateway = NODES[0] as string
  /** The number of confirmed writes, including those that are excused. */
  total = 0
  readonly #machines: Machines
  readonly #confirmed = Object.fromEntries(PLACES.map((place) => [place, [] as number[]])) as Record<Place, number[]>
  #last = 0

  constructor(machines: Machines) {
    this.#machines = machines
  }

  /** Keeps a client busy at each place during the work, and until each has had a write confirmed after it. @returns the failures */
  async writeDuring(work: () => Promise<unknown>): Promise<string[]> {
    const failures: string[] = []
    const ended = new AbortController()
    const clients = PLACES.map(async (place) => {
      for (; !ended.signal.aborted; await pause(WRITE_EVERY_MS)) {
        const response = await this.#write(place)
        if (response !== 'confirmed') failures.push(`${place}: ${response}`)
      }
    })

    await work().finally(() => ended.abort())
    await Promise.all(clients)
    await this.untilWritable()
    return failures
  }

  async untilWritable(): Promise<void> {
    for (const place of PLACES)
      await eventually(
        async () => ({ place, response: await this.#write(place) }),
        ({ response }) => response === 'confirmed',
      )
  }

  /** Returns a function that stops expecting from a place what it confirms from now on. */
  mark(): (place: Place) => void {
    const lengths = new Map(PLACES.map((place) => [place, this.#confirmed[place].length]))
    return (place) => void this.#confirmed[place].splice(lengths.get(place) as number)
  }

  /** Checks that every confirmed number is there. */
  async check({ besideTheCode = true } = {}): Promise<void> {
    const lost: Partial<Record<Place, number[]>> = {}
    for (const place of PLACES.filter((each) => each !== 'beside')) {
      const missing = this.#missing(place, await this.#list(place))
      if (missing.length > 0) lost[place] = missing
    }
    assert.deepEqual(lost, {}, `Confirmed writes were lost: ${JSON.stringify(lost)}`)
    if (!besideTheCode) return

    // Each start resets the app's folder, and the node sets the files aside after their instance has ended.
    await eventually(
      async () => ({
        lostBesideTheCode: this.#missing('beside', [...(await this.#list('beside')), ...(await this.#setAside())]),
      }),
      ({ lostBesideTheCode }) => lostBesideTheCode.length === 0,
    )
  }

  async #write(place: Place): Promise<string> {
    const number = ++this.#last
    const response = await this.#request(place, 'POST', `/${number}`)
    if (response !== 'confirmed') return response

    this.#confirmed[place].push(number)
    this.total++
    return response
  }

  #missing(place: Place, stored: readonly number[]): number[] {
    return [...new Set(this.#confirmed[place]).difference(new Set(stored))]
  }

  async #list(place: Place): Promise<number[]> {
    const body = await eventually(
      () => this.#request(place, 'GET', '/all'),
      (text) => text.startsWith('['),
    )
    return JSON.parse(body) as number[]
  }

  /** Reads the files in the directories that `p2p data` names, as a user would. */
  async #setAside(): Promise<number[]> {
    const listed = await this.#machines.get<{ copies: UnusedDirectory[] }>('/api/data?service=shop-beside')
    const files = (listed?.copies ?? []).flatMap(({ path }) => globSync(join(path, '**/orders.json')))
    return files.flatMap((file) => JSON.parse(readFileSync(file, 'utf8')) as number[])
  }

  #request(place: Place, method: string, path: string): Promise<string> {
    return requestSite(this.#machines, this.gateway, { host: hostOf(place), method, path })
  }
}
