import { randomBytes } from 'node:crypto'
import { appendFile, rm, stat, truncate } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'
import type { Component } from '../../base/component.ts'
import { codeOf, messageOf } from '../../base/errors.ts'
import type { AuditTrail } from '../../base/logging/audit.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { method } from '../../service/index.ts'
import { RESERVE_FILE } from '../../telemetry/contract/disk-use.ts'

const MIB = 2 ** 20
/** The minimum holds three of the 16 MiB log segments that PostgreSQL needs to recover and to commit. */
const RESERVE = { bytesMin: 48 * MIB, bytesMax: 256 * MIB, diskRatio: 1 / 32 }
/** A disk with more free space does not fill up between two checks, so it needs no reserve yet. */
const AMPLE_BYTES = 4_096 * MIB
const CHECK_MS = 5_000
/** The free space must be this many times the reserve, so that what was released is not taken back during the repair. */
const FREE_FACTOR = 3

export interface DiskReserveNeeds {
  clock: Clock
  log: Logger
  diskFacts: (path: string) => Promise<{ totalBytes: number; freeBytes: number }>
}

/**
 * Holds back some disk space, because even deleting rows or stopping a service needs to write. Only a user releases
 * it: otherwise, whatever has filled the disk would take this space too.
 */
export class DiskReserve implements Component {
  readonly name = 'disk reserve'
  readonly #needs: DiskReserveNeeds
  readonly #directory: string
  readonly #path: string
  #timer: Timer | undefined
  #filling: Promise<void> | undefined

  constructor(needs: DiskReserveNeeds, stateDirectory: string) {
    this.#needs = needs
    this.#directory = stateDirectory
    this.#path = join(stateDirectory, RESERVE_FILE)
  }

  async start(): Promise<void> {
    this.#timer = this.#needs.clock.every(CHECK_MS, () => this.#check())
    this.#check()
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    this.#timer = undefined
    await this.#filling
  }

  /** @returns the size that it had */
  async release(): Promise<number> {
    await this.#filling
    const bytes = await this.#heldBytes()
    await rm(this.#path, { force: true })
    return bytes
  }

  /** Releases just enough for some audit records. */
  async shrink(): Promise<void> {
    const bytes = await this.#heldBytes()
    if (bytes > 0) await truncate(this.#path, Math.max(0, bytes - MIB))
  }

  async freeBytes(): Promise<number> {
    return (await this.#needs.diskFacts(this.#directory)).freeBytes
  }

  #check(): void {
    this.#filling ??= this.#fill()
      .catch((error: unknown) => this.#needs.log.debug('Failed to reserve disk space', { reason: messageOf(error) }))
      .finally(() => (this.#filling = undefined))
  }

  async #fill(): Promise<void> {
    const { totalBytes, freeBytes } = await this.#needs.diskFacts(this.#directory)
    const desiredBytes = Math.min(RESERVE.bytesMax, Math.max(RESERVE.bytesMin, totalBytes * RESERVE.diskRatio))
    if (freeBytes > AMPLE_BYTES || freeBytes < desiredBytes * FREE_FACTOR) return

    // Zeros would take no space on a file system that compresses.
    for (let bytes = await this.#heldBytes(); bytes < desiredBytes && this.#timer; bytes += MIB)
      await appendFile(this.#path, randomBytes(MIB), { mode: 0o600 })
  }

  async #heldBytes(): Promise<number> {
    const facts = await stat(this.#path).catch(() => undefined)
    return facts?.size ?? 0
  }
}

/** A privileged call runs only once it is in the audit log, so the call that frees space needs some for its own record. */
export function auditWithReserve(audit: AuditTrail, reserve: DiskReserve): AuditTrail {
  return {
    refused: (...refusal) => audit.refused(...refusal),
    async begin(action) {
      try {
        return await audit.begin(action)
      } catch (error) {
        if (action.act !== 'rpc system/free_space' || codeOf(error) !== 'P2P_STORAGE_FULL') throw error
        await reserve.shrink()
        return audit.begin(action)
      }
    },
  }
}

/** @param clearBuildCaches resolves to false if it has to wait for a build */
export function freeSpaceMethod(reserve: DiskReserve, clearBuildCaches: () => Promise<boolean>) {
  return method({
    description: "Releases this node's reserve of disk space, and deletes its build caches. It deletes no data",
    public: true,
    requiredRole: 'operator',
    timeoutMs: 300_000,
    params: z.strictObject({}),
    result: z.object({
      reserve_bytes: z.number().describe('The size of the reserve, or 0 if there was none'),
      free_bytes: z.number(),
      is_building: z.boolean().describe('Whether the caches stay until the current builds have ended'),
    }),
    async handler() {
      const reserveBytes = await reserve.release()
      const isCleared = await clearBuildCaches()
      return { reserve_bytes: reserveBytes, free_bytes: await reserve.freeBytes(), is_building: !isCleared }
    },
  })
}
