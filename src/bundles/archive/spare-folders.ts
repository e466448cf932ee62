import { randomUUID } from 'node:crypto'
import { statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { messageOf } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import type { Logger } from '../../base/logging/log.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import { type BundleFile, type BundleManifest, decodeAcceptedManifest } from './bundle-manifest.ts'
import { BUNDLE_MANIFEST_NAME } from './exclusions.ts'
import { FolderThread } from './folder-thread.ts'

/** Fewer files than this are unpacked or removed in a moment. */
export const MANY_FILES = 1_000
const SPARES_MAX = 8
/** A spare is made only if it leaves this much free space. */
const FREE_BYTES_MIN = 2 * 1_024 ** 3
/** Digest, service, and the time of the last change in Unix milliseconds. */
const NAME = /^([0-9a-f]{64})\.([^.]+)\.(\d+)\.spare$/

interface Spare {
  digest: ArtifactDigest
  cancel: AbortController
  /** Resolves to undefined if the spare could not be made. Never rejects. */
  ready: Promise<{ folder: string; sealedMs: number } | undefined>
}

/** An unmodified duplicate of an earlier version. Its new owner must rename or discard it. */
export interface TakenSpare {
  folder: string
  files: readonly BundleFile[]
}

/**
 * Keeps a second duplicate of each large service's latest bundle, which no process ever runs from. The next version takes it over and replaces only
 * the files that differ. Hard links would save the copying, but a service that modifies its own files would then modify other versions too.
 */
export class SpareFolders {
  readonly #files: Files
  readonly #log: Logger
  readonly #directory: string
  readonly #threadUrl: URL
  /** By service, oldest first. */
  readonly #spares = new Map<string, Spare>()
  readonly #copying = new SerialQueue()
  readonly #removals = new SerialQueue()
  #remover: FolderThread | undefined
  #isStopped = false

  constructor({ files, log }: { files: Files; log: Logger }, directory: string, threadUrl: URL) {
    this.#files = files
    this.#log = log
    this.#directory = directory
    this.#threadUrl = threadUrl
  }

  /** Takes over a directory entry that an earlier run left behind: a spare is kept, and anything else is removed. */
  async adopt(name: string): Promise<void> {
    const [, digest, service = '', sealedMs] = NAME.exec(name) ?? []
    const folder = join(this.#directory, name)
    if (digest === undefined) return this.discard(folder)
    const ready = Promise.resolve({ folder, sealedMs: Number(sealedMs) })
    this.#add(service, { digest, cancel: new AbortController(), ready })
  }

  /** Makes a spare in the background. @param fill unpacks the bundle durably, and writes its manifest last */
  prepare(
    digest: ArtifactDigest,
    { service, files }: BundleManifest,
    fill: (folder: string, signal: AbortSignal) => Promise<unknown>,
  ): void {
    if (files.length < MANY_FILES || this.#isStopped) return
    const cancel = new AbortController()
    const unpackedBytes = files.reduce((sum, { sizeBytes }) => sum + sizeBytes + 4_096, 0)
    const ready = this.#copying.run(async () => {
      const unfinished = join(this.#directory, `${randomUUID()}.new`)
      try {
        const { bavail, bsize } = await statfs(this.#directory)
        if (cancel.signal.aborted || bavail * bsize < unpackedBytes + FREE_BYTES_MIN) return undefined
        await fill(unfinished, cancel.signal)
        const sealedMs = Math.ceil((await this.#files.facts(join(unfinished, BUNDLE_MANIFEST_NAME)))?.modifiedMs ?? 0)
        const folder = join(this.#directory, `${digest}.${service}.${sealedMs}.spare`)
        await this.#files.rename(unfinished, folder)
        return { folder, sealedMs }
      } catch (error) {
        if (!cancel.signal.aborted) this.#log.info('Failed to make spare copy', { service, reason: messageOf(error) })
        await this.discard(unfinished)
        return undefined
      }
    })
    this.#add(service, { digest, cancel, ready })
  }

  /** Hands over the service's spare, waiting for it if it is being made. Never rejects. */
  async take(service: string): Promise<TakenSpare | undefined> {
    const spare = this.#spares.get(service)
    this.#spares.delete(service)
    const { folder, sealedMs = 0 } = (await spare?.ready) ?? {}
    if (folder === undefined) return undefined
    const thread = new FolderThread(this.#threadUrl, folder)
    try {
      const [{ files }] = await Promise.all([
        this.#files.readFile(join(folder, BUNDLE_MANIFEST_NAME)).then(decodeAcceptedManifest),
        thread.checkUnchanged(sealedMs),
      ])
      return { folder, files }
    } catch (error) {
      this.#log.warning('Discarding modified spare copy', { folder, reason: messageOf(error) })
      await this.discard(folder)
      return undefined
    } finally {
      await thread.close()
    }
  }

  keepOnly(isNeeded: (digest: ArtifactDigest) => boolean): void {
    for (const [service, { digest }] of this.#spares) if (!isNeeded(digest)) this.#drop(service)
  }

  /** Frees the folder's name at once and removes its content in the background. Never rejects; the next start removes what is left. */
  async discard(folder: string): Promise<void> {
    const trash = join(this.#directory, `${randomUUID()}.old`)
    const isMoved = await this.#files.rename(folder, trash).then(
      () => true,
      () => false,
    )
    if (!isMoved) return
    void this.#removals.run(async () => {
      if (this.#isStopped) return
      try {
        this.#remover = new FolderThread(this.#threadUrl, trash)
        await this.#remover.removeAll()
      } catch (error) {
        if (!this.#isStopped) this.#log.warning('Failed to remove folder', { folder: trash, reason: messageOf(error) })
      }
      await this.#remover?.close()
    })
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    for (const { cancel } of this.#spares.values()) cancel.abort()
    await this.#remover?.close()
    await this.#copying.settled
    await this.#removals.settled
  }

  #add(service: string, spare: Spare): void {
    this.#drop(service)
    this.#spares.set(service, spare)
    for (const oldest of [...this.#spares.keys()].slice(0, -SPARES_MAX)) this.#drop(oldest)
  }

  #drop(service: string): void {
    const spare = this.#spares.get(service)
    if (!spare) return
    this.#spares.delete(service)
    spare.cancel.abort()
    void this.#copying.run(async () => {
      const created = await spare.ready
      if (created) await this.discard(created.folder)
    })
  }
}
