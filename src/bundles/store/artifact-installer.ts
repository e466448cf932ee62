import { join } from 'node:path'
import type { ServiceKind } from '../../base/services/service-name.ts'
import { codeOf, DeployError, messageOf, P2PError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { ContainerImage, Manifest } from '../../service/index.ts'
import { bundleError } from '../archive/bundle-error.ts'
import type { BundleFolders, UnpackedBundle } from '../archive/bundle-folders.ts'
import { claimedStatement, type SignedBundle } from '../archive/signed-bundle.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import { type BundleImage, parseImageConfig, programIn } from '../image/bundle-image.ts'
import { imageArchive } from '../image/image-archive.ts'
import { imageFailure } from '../image/image-failure.ts'
import type { FetchProgress } from './artifact-download.ts'
import type { ArtifactFetcher, FetchOptions } from './artifact-fetcher.ts'
import type { ArtifactSource } from './artifact-source.ts'
import type { ArtifactStore } from './artifact-store.ts'
import type { StoredLayer } from '../contract/artifact-uploads.ts'
import type { EarlyInstalls } from './early-installs.ts'
import { installOutput, requirePlatform } from './install-output.ts'
import { type BundleOutput, OUTPUT_FOLDER } from '../contract/build.ts'

export interface InstalledArtifact {
  folder: string
  /** See `ServiceSpec.root`. */
  root?: string
  manifest: Manifest
  kind: ServiceKind
  image?: ContainerImage
}

/** Progress of a download, or of the unpacking that follows it. */
export type InstallProgress = FetchProgress | { unpackedFraction: number }
type OnProgress = (progress: InstallProgress) => void

/** Fetches artifacts and unpacks them into the directories that services run from. */
export type ArtifactInstaller = ReturnType<typeof createArtifactInstaller>

export interface ArtifactInstallerNeeds {
  store: ArtifactStore
  folders: BundleFolders
  fetcher: ArtifactFetcher
  /** Returns the nodes that may currently have the artifact. */
  sourcesOf(digest: ArtifactDigest): readonly ArtifactSource[]
  /** Fetches an artifact's signature from a coordinator, or from a neighbour if no coordinator is available. */
  signatureOf(digest: ArtifactDigest, signal: AbortSignal): Promise<SignedBundle>
  /** Whether a plan whose signature is still valid names the artifact. The artifact's own signature may then have expired or been revoked. */
  isVouchedFor?(digest: ArtifactDigest): boolean
  /** The command that starts the build tool, which unpacks what a node has built. */
  buildTool?: readonly string[]
  early?: Pick<EarlyInstalls, 'moveInto'>
  log: Logger
}

export interface ArtifactInstallerOptions {
  /**
   * Whether `keepOnly` may remove stored bundles. False on a coordinator, whose store holds the bundles of the entire
   * cluster.
   */
  ownsStore: boolean
}

export function createArtifactInstaller(needs: ArtifactInstallerNeeds, options: ArtifactInstallerOptions) {
  const { store, folders, fetcher, log } = needs

  const fetchAndUnpack = async (
    signed: SignedBundle,
    digest: ArtifactDigest,
    signal: AbortSignal,
    onProgress: OnProgress | undefined,
  ): Promise<UnpackedBundle> => {
    const trustedDigest = needs.isVouchedFor?.(digest) ? digest : undefined
    await fetcher.fetch(signed, needs.sourcesOf(digest), { signal, trustedDigest, onProgress })
    return folders.unpack(signed, store.read(digest, 0, signal), signal, {
      trustedDigest,
      readAgain: (cancelled) => store.read(digest, 0, cancelled),
      async complete(directory, { service, output }) {
        if (!output) return
        requirePlatform(output)
        const fetch = { signal, onProgress }
        if (await needs.early?.moveInto(directory, digest, output.layers)) await fetchLayers(digest, output, fetch)
        else await fetchAndInstall(digest, output, { directory, earlier: newestFolderOf(needs, service) }, fetch)
      },
      onProgress: (unpackedFraction) => onProgress?.({ unpackedFraction }),
    })
  }

  /** Unpacks each layer of a build while the next ones arrive. */
  const fetchAndInstall = async (
    bundle: ArtifactDigest,
    output: BundleOutput,
    place: { directory: string; earlier: string | undefined },
    fetch: FetchOptions,
  ): Promise<void> => {
    const failed = new AbortController()
    const signal = AbortSignal.any([fetch.signal, failed.signal])
    async function* read(layer: StoredLayer): AsyncGenerator<Uint8Array> {
      await fetchLayers(bundle, { layers: [layer] }, { signal })
      yield* store.read(layer.digest, 0, signal)
    }
    const tasks = [
      fetchLayers(bundle, output, { ...fetch, signal }),
      installOutput({ read, tool: needs.buildTool ?? [] }, output, place, signal),
    ]
    // The caller removes the directory after a failure, so the tool must have exited by then.
    await Promise.all(tasks.map((task) => task.catch((error: unknown) => failed.abort(error))))
    failed.signal.throwIfAborted()
  }

  const ensureUnpacked = async (
    digest: ArtifactDigest,
    signal: AbortSignal,
    onProgress?: OnProgress,
  ): Promise<UnpackedBundle> => {
    const existing = await folders.get(digest)
    if (existing) return existing
    const signed = await needs.signatureOf(digest, signal)
    if (claimedStatement(signed).digest !== digest) {
      const message = `A node sent the signature of another bundle in place of ${digest}. Check that a coordinator is reachable`
      throw new DeployError('P2P_BUNDLE_SIGNATURE_INVALID', message, { reason: 'digest', digest })
    }
    try {
      return await fetchAndUnpack(signed, digest, signal, onProgress)
    } catch (error) {
      // The bundle was intact when stored, so it was corrupted on disk. Duplicates on other nodes are still good.
      if (!isDamage(error) || !(await store.remove(digest))) throw error
      log.warning('Artifact corrupted on disk; fetching it again', { digest, reason: messageOf(error) })
      return fetchAndUnpack(signed, digest, signal, onProgress)
    }
  }

  const fetchLayers = async (
    bundle: ArtifactDigest,
    image: { layers: readonly StoredLayer[] },
    fetch: FetchOptions,
  ): Promise<void> => {
    let hasAskedCoordinator = false
    const sources = (): readonly ArtifactSource[] => {
      const found = needs.sourcesOf(bundle)
      hasAskedCoordinator = !options.ownsStore || found.some(({ isCoordinator }) => isCoordinator)
      return found
    }
    await fetcher.fetchLayers(image.layers, sources, fetch).catch((error: unknown) => {
      if (codeOf(error) === 'P2P_ARTIFACT_NO_ROOM') throw imageFailure(error)
      if (!(error instanceof P2PError && error.details['isLost'] && hasAskedCoordinator)) throw error
      const message = `Image layer ${String(error.details['digest']).slice(0, 12)} is corrupted or missing on every node. Run p2p deploy again to upload it`
      throw imageFailure(error, message)
    })
  }

  const imageOf = (bundle: ArtifactDigest, image: BundleImage): ContainerImage => {
    const { id, platform, ...config } = parseImageConfig(image.config)
    return {
      bundle,
      id,
      platform,
      program: programIn(config),
      async *archive(tag, signal) {
        await fetchLayers(bundle, image, { signal })
        yield* imageArchive(image, tag, ({ digest }) => store.read(digest, 0, signal))
      },
    }
  }

  return {
    has: (digest: ArtifactDigest): boolean => folders.has(digest) && !store.lacksLayers(digest),
    /**
     * Fetches, verifies and unpacks an artifact unless it is already installed. For a container, also fetches the missing layers.
     * @throws {DeployError} errors from {@link ArtifactFetcher} and {@link BundleFolders}; P2P_BUNDLE_INVALID if the bundle is not a service
     */
    async ensure(digest: ArtifactDigest, signal: AbortSignal, onProgress?: OnProgress): Promise<InstalledArtifact> {
      const bundle = await ensureUnpacked(digest, signal, onProgress)
      const { image } = bundle.manifest
      if (!image) return installed(bundle)
      await fetchLayers(digest, image, { signal, onProgress })
      return { ...installed(bundle), image: imageOf(digest, image) }
    },
    /** Like `ensure`, but also accepts bundles that are not services. */
    unpacked: ensureUnpacked,
    /**
     * Removes every artifact that `required` does not return.
     * @param required called before each removal, so that artifacts that became needed in the meantime are retained
     */
    async keepOnly(required: () => ReadonlySet<ArtifactDigest>): Promise<void> {
      // A plan may arrive during a removal, so each candidate is checked again.
      const candidates = new Set(folders.list()).difference(required())
      for (const digest of candidates) if (!required().has(digest)) await folders.remove(digest)
      // A coordinator also unpacks bundles that it does not run, to read their methods.
      const needed = required()
      folders.keepSpares((digest) => needed.has(digest) || (!options.ownsStore && store.has(digest)))
      if (!options.ownsStore) return
      await store.collect(required())
      await store.makeRoom(required())
    },
  }
}

/** Returns the directory of a service's newest unpacked bundle. */
export function newestFolderOf(
  { store, folders }: Pick<ArtifactInstallerNeeds, 'store' | 'folders'>,
  service: string,
): string | undefined {
  const newest = store.list().findLast((facts) => facts.service === service && folders.has(facts.digest))
  return newest && join(folders.directory, newest.digest)
}

function installed({ folder, manifest }: UnpackedBundle): InstalledArtifact {
  const { kind, service, version } = manifest
  if (kind === 'program') {
    const sentence = `contains ${service} ${version}, which is a P2P Core release and not a service. Use p2p upgrade.`
    throw bundleError('P2P_BUNDLE_INVALID', 'not-a-service', undefined, sentence)
  }
  if (!manifest.output) return { folder, manifest: manifest.manifest, kind }
  const root = join(folder, OUTPUT_FOLDER)
  return { folder: join(root, manifest.output.folder), root, manifest: manifest.manifest, kind }
}

function isDamage(error: unknown): boolean {
  const code = codeOf(error)
  return code === 'P2P_ARTIFACT_DIGEST_MISMATCH' || code === 'P2P_BUNDLE_DAMAGED'
}
