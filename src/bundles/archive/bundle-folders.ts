import { join } from 'node:path'
import type { Component } from '../../base/component.ts'
import type { NodeVerifier } from '../../base/secrets/credentials.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import type { Logger } from '../../base/logging/log.ts'
import { isDiskFull, systemCode } from '../../base/system/system-errors.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import { type BundleManifest, decodeAcceptedManifest } from './bundle-manifest.ts'
import { BUNDLE_MANIFEST_NAME } from './exclusions.ts'
import { asDiskFull } from './disk-full.ts'
import { type BundleStatement, type SignedBundle, verifiedStatement } from './signed-bundle.ts'
import { MANY_FILES, SpareFolders } from './spare-folders.ts'
import { unpackInto } from './unpack-into.ts'

/** A verified, complete, read-only bundle unpacked into a directory. */
export interface UnpackedBundle {
  folder: string
  manifest: BundleManifest
}

export interface UnpackOptions {
  /** See {@link verifiedStatement}. */
  trustedDigest?: ArtifactDigest | undefined
  /** Reads the bundle once more, in the background, for the spare folder that makes the next version quick to unpack. */
  readAgain?: (signal: AbortSignal) => AsyncIterable<Uint8Array>
  /** Adds the files that the bundle only refers to, durably, before the folder counts as complete. */
  complete?: (folder: string, manifest: BundleManifest) => Promise<void>
  /** Called with the fraction of the files that are in place. */
  onProgress?: ((fraction: number) => void) | undefined
}

export interface BundleFoldersNeeds {
  files: Files
  verifier: NodeVerifier
  log: Logger
}

export interface BundleFoldersOptions {
  /** Directory reserved for unpacked bundles. */
  directory: string
  cluster: string
  /** Entry point of the thread that writes large bundles to the real disk. Without it, everything goes through `files` and there are no spare folders. */
  threadUrl?: URL
}

const DIGEST = /^[0-9a-f]{64}$/
/** Suffix of a directory that is still being written. */
const UNFINISHED = '.new'
/** Approximate size of a file's entry in the manifest. */
const ENTRY_BYTES = 150

/** Manages unpacked bundles. Each bundle is in a directory named after its digest, and a directory gets that name only once it is complete. */
export class BundleFolders implements Component {
  readonly name = 'bundle folders'
  readonly directory: string
  readonly #files: Files
  readonly #verifier: NodeVerifier
  readonly #log: Logger
  readonly #cluster: string
  readonly #threadUrl: URL | undefined
  readonly #spares: SpareFolders | undefined
  readonly #unpacked = new Set<ArtifactDigest>()
  /** The most recent operation on each bundle's directory, by digest. A new operation waits for the previous operation to finish. */
  readonly #busy = new Map<ArtifactDigest, Promise<unknown>>()

  constructor({ files, verifier, log }: BundleFoldersNeeds, { directory, cluster, threadUrl }: BundleFoldersOptions) {
    this.#files = files
    this.#verifier = verifier
    this.#log = log
    this.directory = directory
    this.#cluster = cluster
    this.#threadUrl = threadUrl
    this.#spares = threadUrl && new SpareFolders({ files, log }, directory, threadUrl)
  }

  /** Loads the unpacked bundles and cleans up after any crash. */
  async start(_signal?: AbortSignal): Promise<void> {
    await this.#files.makeDirectory(this.directory)
    for (const name of await this.#files.list(this.directory)) {
      if (DIGEST.test(name)) this.#unpacked.add(name)
      else if (this.#spares) await this.#spares.adopt(name)
      else await this.#files.removeTree(join(this.directory, name))
    }
  }

  async stop(): Promise<void> {
    await Promise.all([this.#spares?.stop(), Promise.allSettled(this.#busy.values())])
  }

  has(digest: ArtifactDigest): boolean {
    return this.#unpacked.has(digest)
  }

  list(): ArtifactDigest[] {
    return [...this.#unpacked]
  }

  /** Finds an unpacked bundle. @returns undefined if it does not exist, or was corrupted and has been removed */
  get(digest: ArtifactDigest): Promise<UnpackedBundle | undefined> {
    return this.#serialised(digest, () => this.#get(digest))
  }

  /**
   * Verifies and unpacks a bundle signed by a coordinator of this cluster. The bundle is unpacked under a temporary name, then renamed
   * atomically. If it is already unpacked, `source` is not read.
   * @throws {DeployError} P2P_BUNDLE_SIGNATURE_INVALID; P2P_BUNDLE_INVALID, P2P_BUNDLE_DAMAGED, P2P_BUNDLE_TOO_LARGE,
   * P2P_BUNDLE_ENTRY_FORBIDDEN, P2P_ARTIFACT_DIGEST_MISMATCH; P2P_ARTIFACT_NO_ROOM. No files are left behind on error.
   */
  async unpack(
    signed: SignedBundle,
    source: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
    options: UnpackOptions = {},
  ): Promise<UnpackedBundle> {
    const statement = verifiedStatement(this.#verifier, signed, this.#cluster, options.trustedDigest)
    return this.#serialised(statement.digest, async () => {
      return (await this.#get(statement.digest)) ?? (await this.#unpack(statement, source, signal, options))
    })
  }

  /** Removes a bundle's directory. The files of a large bundle disappear in the background. */
  remove(digest: ArtifactDigest): Promise<void> {
    return this.#serialised(digest, () => this.#remove(digest))
  }

  /** Removes the spare folders of all other bundles in the background. */
  keepSpares(isNeeded: (digest: ArtifactDigest) => boolean): void {
    this.#spares?.keepOnly(isNeeded)
  }

  async #get(digest: ArtifactDigest): Promise<UnpackedBundle | undefined> {
    if (!this.#unpacked.has(digest)) return undefined
    const folder = join(this.directory, digest)
    try {
      const bytes = await this.#files.readFile(join(folder, BUNDLE_MANIFEST_NAME))
      return { folder, manifest: await decodeAcceptedManifest(bytes) }
    } catch (error) {
      if (!isDamage(error)) throw error
      this.#log.warning('Removing corrupted unpacked bundle', { folder, reason: messageOf(error) })
      await this.#remove(digest)
      return undefined
    }
  }

  async #unpack(
    statement: BundleStatement,
    source: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
    { readAgain, complete, onProgress }: UnpackOptions,
  ): Promise<UnpackedBundle> {
    const { digest } = statement
    const folder = join(this.directory, digest)
    const unfinished = folder + UNFINISHED
    const needs = { files: this.#files, threadUrl: this.#threadUrl }
    try {
      await this.#files.removeTree(unfinished)
      const manifest = await unpackInto(needs, unfinished, {
        statement,
        source,
        signal,
        spares: this.#spares,
        onProgress,
      })
      await complete?.(unfinished, manifest)
      await this.#files.rename(unfinished, folder)
      await this.#files.syncDirectory(this.directory)
      this.#unpacked.add(digest)
      if (readAgain) {
        this.#spares?.prepare(digest, manifest, (spare, cancelled) =>
          unpackInto(needs, spare, { statement, source: readAgain(cancelled), signal: cancelled }),
        )
      }
      return { folder, manifest }
    } catch (error) {
      if (isDiskFull(error)) this.keepSpares(() => false)
      await this.#discard(unfinished)
      throw asDiskFull(error, this.directory)
    }
  }

  async #discard(unfinished: string): Promise<void> {
    try {
      await this.#files.removeTree(unfinished)
    } catch (error) {
      this.#log.warning('Failed to remove partially unpacked bundle; will retry at next start', {
        folder: unfinished,
        reason: messageOf(error),
      })
    }
  }

  /** Removes a directory. It is renamed first, so that a crash cannot leave a partial directory under the bundle's name. */
  async #remove(digest: ArtifactDigest): Promise<void> {
    if (!this.#unpacked.delete(digest)) return
    const folder = join(this.directory, digest)
    const listBytes = this.#spares && (await this.#files.facts(join(folder, BUNDLE_MANIFEST_NAME)))?.sizeBytes
    if ((listBytes ?? 0) > MANY_FILES * ENTRY_BYTES) await this.#spares?.discard(folder)
    await this.#files.removeTree(folder + UNFINISHED)
    await this.#files.rename(folder, folder + UNFINISHED).catch((error: unknown) => {
      if (systemCode(error) !== 'ENOENT') throw error
    })
    await this.#files.removeTree(folder + UNFINISHED)
  }

  async #serialised<T>(digest: ArtifactDigest, action: () => Promise<T>): Promise<T> {
    const before = this.#busy.get(digest) ?? Promise.resolve()
    const turn = before.then(action, action)
    this.#busy.set(digest, turn)
    try {
      return await turn
    } finally {
      if (this.#busy.get(digest) === turn) this.#busy.delete(digest)
    }
  }
}

/** Whether the error indicates corrupted files rather than a transient disk error. */
function isDamage(error: unknown): boolean {
  return error instanceof DeployError || systemCode(error) === 'ENOENT'
}
