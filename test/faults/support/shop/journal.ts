import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'

export interface Settings {
  version: string
  key: string
  isGranted: boolean
}

type Entry = { id: string } & (
  | { event: 'start'; service: string; settings: Settings }
  | { event: 'exit'; lines: number }
  | { event: 'job'; job: string }
  | { event: 'disconnect' }
)

/** Reads what the shop's processes have noted (app/journal.mjs), which does not depend on what the cluster believes. */
export class Journal {
  readonly #path: string

  constructor(path: string) {
    this.#path = path
  }

  entries<E extends Entry['event']>(...events: E[]): Extract<Entry, { event: E }>[] {
    return readFileSync(this.#path, 'utf8')
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line) as Extract<Entry, { event: E }>)
      .filter(({ event }) => events.includes(event))
  }

  /** Returns the processes that have not exited gracefully. Fails if two with the same data have ever run at once. */
  running(): Extract<Entry, { event: 'start' }>[] {
    let running: Extract<Entry, { event: 'start' }>[] = []
    for (const entry of this.entries('start', 'exit')) {
      if (entry.event === 'exit') running = running.filter(({ id }) => id !== entry.id)
      else {
        const other = running.find(({ service }) => service === entry.service && service !== 'worker')
        assert.ok(!other, `${entry.service} ${entry.id} started, although ${other?.id} had not exited`)
        running.push(entry)
      }
    }
    return running.sort((a, b) => a.service.localeCompare(b.service))
  }
}
