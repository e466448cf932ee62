import type { Random } from '../../../src/base/random.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import type { ErrorCode } from '../../../src/base/errors.ts'
import { Vault, type UnlockKey, type VaultOptions } from '../../../src/storage/index.ts'
import { SimulatedDisk } from '../../../src/testing/simulated-disk.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { ManualClock } from '../../support/manual-clock.ts'

/** A stand-in for a key file's password. It needs no key stretching, so unlocking is fast. */
export const PLOT_KEY: UnlockKey = { kind: 'plot', secret: 'the-password-of-a-plot-'.repeat(4) }
export const VAULT_PATH = '/data/vault'

export interface World {
  disk: SimulatedDisk
  clock: ManualClock
  random: Random
  needs: ConstructorParameters<typeof Vault>[0]
}

export function world(seed = 1): World {
  const random = new SimulatedRandom(seed)
  const disk = new SimulatedDisk(new SimulatedRandom(seed + 1_000_000))
  const clock = new ManualClock(1_700_000_000_000)
  return { disk, clock, random, needs: { files: disk, clock, random, log: silentLogger } }
}

/** A started vault on the simulated disk. */
export async function openVault({ needs }: Pick<World, 'needs'>, options: Partial<VaultOptions> = {}): Promise<Vault> {
  const vault = new Vault(needs, { path: VAULT_PATH, unlock: PLOT_KEY, createIfMissing: true, ...options })
  await vault.start(new AbortController().signal)
  return vault
}

/** Validator for assert.rejects: expects a P2PError with this code whose message contains every mention. */
export function refusal(code: ErrorCode, ...mentions: string[]): (error: unknown) => boolean {
  return (error) => {
    const { code: actual, message } = error as { code?: string; message?: string }
    const isRight = actual === code && mentions.every((text) => message?.includes(text))
    if (!isRight)
      throw new Error(`expected ${code} naming ${mentions.join(', ')}, got ${actual}: ${message}`, { cause: error })
    return true
  }
}

export function bytesOf(text: string): Uint8Array {
  return new TextEncoder().encode(text)
}

export function textOf(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes)
}

/** Runs all pending callbacks. */
export async function settle(): Promise<void> {
  for (let i = 0; i < 50; i++) await Promise.resolve()
}
