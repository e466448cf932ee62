import { hash } from 'node:crypto'
import { SOURCE_SETTINGS_PATH } from '../contract/build.ts'
import {
  fileListInput,
  REPOSITORY_ENTRIES_MAX,
  type RepositoryHashes,
  placeInRepository,
  ENTRY_LIST_INPUT,
} from '../contract/repository-files.ts'
import type { ImageProgram } from '../../service/index.ts'
import type { BundleManifest } from '../archive/bundle-manifest.ts'
import type { SignedBundle } from '../archive/signed-bundle.ts'
import type { StoredLayer } from '../contract/artifact-uploads.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import { parseImageConfig, programIn } from '../image/bundle-image.ts'

/** Bundle metadata, stored next to the bundle so that the bundle need not be opened. */
export interface ArtifactFacts
  extends Pick<BundleManifest, 'service' | 'version' | 'kind' | 'manifest' | 'methods' | 'isSource' | 'output'> {
  digest: ArtifactDigest
  sizeBytes: number
  /** Set for kind `container`. `program` is absent if it was not recorded when the bundle was stored. */
  image?: { platform: string; layers: readonly StoredLayer[]; port?: number | undefined; program?: ImageProgram }
  /** The layers of a source's base images. */
  baseLayers?: readonly StoredLayer[]
  /** Equal for bundles with the same files, whatever their services' settings. Absent if it was not recorded. */
  contentsId?: string
  /** Set for a source that has the rest of its repository. */
  outer?: RepositoryHashes
  /** Set for a Python service whose requirements.txt each node installs. */
  needsPip?: true
  fileCount: number
  /** Total unpacked size of all files. */
  unpackedBytes: number
  /** When the artifact was fully stored on this node, in Unix milliseconds. */
  storedAtMs: number
  /** A coordinator's signed statement that binds this bundle to a service and version. */
  signed: SignedBundle
}

export function factsOf(
  bundle: BundleManifest,
  stored: Pick<ArtifactFacts, 'digest' | 'sizeBytes' | 'storedAtMs' | 'signed'>,
): ArtifactFacts {
  const { service, version, kind, manifest, methods, image, bases, isSource, output, files } = bundle
  const config = image && parseImageConfig(image.config)
  const outer = isSource && repositoryHashesOf(bundle)
  const hasRequirements = files.some(({ path, sizeBytes }) => path === 'requirements.txt' && sizeBytes > 0)
  return {
    ...stored,
    service,
    version,
    kind,
    manifest,
    ...(methods && { methods }),
    ...(config && {
      image: { platform: config.platform, layers: image.layers, port: image.port, program: programIn(config) },
    }),
    ...(bases && { baseLayers: bases.flatMap(({ layers }) => layers) }),
    ...(isSource && { isSource }),
    contentsId: contentsIdOf(files),
    ...(outer && { outer }),
    ...(output && { output }),
    ...(manifest['pythonService'] === true && hasRequirements && !isSource && !output && { needsPip: true }),
    fileCount: files.length,
    unpackedBytes: files.reduce((sum, file) => sum + file.sizeBytes, 0),
  }
}

function contentsIdOf(files: BundleManifest['files']): string {
  return hash('sha256', files.map(({ path, sha256 }) => (path === SOURCE_SETTINGS_PATH ? '' : path + sha256)).join())
}

function repositoryHashesOf(bundle: BundleManifest): RepositoryHashes | undefined {
  const byEntry = Map.groupBy(bundle.files, ({ path }) => placeInRepository(path)?.entry)
  const entries = [...byEntry.keys()].filter((entry) => entry !== undefined)
  if (entries.length === 0 || entries.length > REPOSITORY_ENTRIES_MAX) return undefined

  const idOf = (value: unknown): string => hash('sha256', JSON.stringify(value), 'base64url')
  const inputs = entries.flatMap((entry) => {
    const files = byEntry.get(entry) ?? []
    return [
      [entry, idOf(files)],
      [fileListInput(entry), idOf(files.map(({ path }) => path))],
    ] as const
  })
  const ownId = idOf({ ...bundle, files: byEntry.get(undefined) })
  return { ownId, parts: { ...Object.fromEntries(inputs), [ENTRY_LIST_INPUT]: idOf(entries) } }
}

/** Returns the fixed ports that every instance listens on. Port 0 in the manifest means any free port and is excluded. */
export function fixedPorts(facts: Pick<ArtifactFacts, 'manifest'> | undefined): number[] {
  return Object.values(facts?.manifest.ports ?? {}).filter((port) => port !== 0)
}

/** Returns the layers that a bundle lists, of an image, of a build, or of a source's base images. */
export function layersOf(
  bundle:
    | (Pick<ArtifactFacts | BundleManifest, 'image' | 'output'> &
        Pick<ArtifactFacts, 'baseLayers'> &
        Pick<BundleManifest, 'bases'>)
    | undefined,
): readonly StoredLayer[] {
  const ofBases = bundle?.baseLayers ?? bundle?.bases?.flatMap(({ layers }) => layers) ?? []
  return [...((bundle?.image ?? bundle?.output)?.layers ?? []), ...ofBases]
}
