import { readFileSync } from 'node:fs'
import { rename, writeFile } from 'node:fs/promises'
import { z } from 'zod'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import { StableAddresses } from './stable-addresses.ts'

const CONTENT = z.record(z.string(), z.object({ subnet: z.string(), reserved: z.record(z.string(), z.ipv4()) }))

/**
 * Stores the addresses of instances, by network, for the next node process. Failures are only logged, because a container can run with another
 * address. The file is not synced, because no container outlives a crash of the machine.
 */
export class AddressFile {
  readonly #log: Logger
  readonly #path: string
  #stored = '{}'

  constructor(log: Logger, path: string) {
    this.#log = log
    this.#path = path
  }

  read(): Map<string, StableAddresses> {
    try {
      this.#stored = readFileSync(this.#path, 'utf8')
      const networks = Object.entries(CONTENT.parse(JSON.parse(this.#stored)))
      return new Map(networks.map(([name, { subnet, reserved }]) => [name, new StableAddresses(subnet, reserved)]))
    } catch (error) {
      if (systemCode(error) !== 'ENOENT') this.#warn('Failed to read the addresses of containers', error)
      return new Map()
    }
  }

  /** Calls must not overlap. */
  async write(networks: ReadonlyMap<string, StableAddresses>): Promise<void> {
    const entries = [...networks].map(([name, { subnet, reserved }]) => [name, { subnet, reserved }])
    const text = JSON.stringify(Object.fromEntries(entries))
    if (text === this.#stored) return
    try {
      await writeFile(`${this.#path}.new`, text, { mode: 0o600 })
      await rename(`${this.#path}.new`, this.#path)
      this.#stored = text
    } catch (error) {
      this.#warn('Failed to store the addresses of containers', error)
    }
  }

  #warn(message: string, error: unknown): void {
    this.#log.warning(message, { path: this.#path, reason: messageOf(error) })
  }
}
