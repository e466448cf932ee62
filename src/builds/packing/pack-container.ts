import { utf8 } from '../../base/binary/bytes.ts'
import { messageOf } from '../../base/errors.ts'
import { type ContainerProgram, type Manifest, manifestNotes, parseManifest } from '../../service/index.ts'
import { invalidFolder } from '../../bundles/archive/bundle-error.ts'
import { generatedFile } from '../../bundles/archive/packed-file.ts'
import { protectPrivateFiles } from './private-files.ts'
import { type PackedBundle, packFiles, type SegmentedBundleOptions } from '../../bundles/archive/write-bundle.ts'
import type { StoredLayer } from '../../bundles/contract/artifact-uploads.ts'
import type { ImageSource } from '../dockerfile/image-source.ts'
import { parseImageConfig } from '../../bundles/image/bundle-image.ts'
import { withImageDefaults } from './image-defaults.ts'
import { mountedFiles } from './mounted-files.ts'

/** An image that the user's machine has built or pulled, or that a node will build. */
export interface LocalImage {
  config: string
  /** Set if a node will build it. `config` is then a stand-in without layers. */
  source?: ImageSource | undefined
  /** The value of `--port`, from this deploy or an earlier one. */
  port?: number | undefined
  /** Jobs get no default port, because they share an image with a server but do not listen. */
  isJob: boolean
  /** Uploads the layers that the coordinator lacks. @returns all layers, base layer first */
  upload(): Promise<StoredLayer[]>
}

export interface ContainerOptions extends SegmentedBundleOptions {
  imageOf(container: ContainerProgram, service: string, folder: string): Promise<LocalImage>
  /** Whether no manifest describes the container, so that it gets the image's port. */
  isDetected?: boolean
  /** Contents of mounted files that are not on disk, by their paths in the bundle. */
  texts?: Readonly<Record<string, string>>
  /** Advice for a mounted file that contains credentials, if the user has no manifest.json to edit. */
  credentialFix?: string
  /** Whether the settings come from `p2p.yaml`. */
  isInProject?: boolean
  signal?: AbortSignal | undefined
}

/**
 * Packs a bundle of kind `container`. Everything that can be checked without the image is checked before it is built.
 * @param written a manifest with name, version, kind and `container`
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID; the errors of `imageOf` and {@link packFiles}
 */
export async function packContainer(
  folder: string,
  written: Manifest,
  output: string,
  options: ContainerOptions,
): Promise<PackedBundle> {
  const { name: service = '', version = '', container = {} } = checkManifest(withAssumedPort(written))
  const texts = Object.entries(options.texts ?? {}).map(([path, text]) => generatedFile(path, utf8(text)))
  const selection = await mountedFiles(folder, written, texts)
  const local = await options.imageOf(container, service, folder)
  const { config, source, port, isJob } = local
  const wantsPort = options.isDetected === true && !isJob && written.permissions?.net === true
  const { manifest, notes } = withImageDefaults(written, parseImageConfig(config), {
    port,
    wantsPort,
    isJob,
    isInProject: options.isInProject === true,
  })
  // Build arguments may be confidential, and the paths differ from one machine to the next.
  delete manifest.container?.build
  checkManifest(manifest)
  notes.push(
    ...(await protectPrivateFiles(selection, manifest, { hasOwnManifest: true, credentialFix: options.credentialFix })),
    ...manifestNotes(manifest),
    ...(source?.notes ?? []),
  )
  const image = { config, layers: await local.upload(), ...(port !== undefined && { port }) }
  const files = [...selection.files.values(), ...(source?.files ?? [])].sort((a, b) => (a.path < b.path ? -1 : 1))
  const metadata = { service, version, kind: 'container', manifest, image } as const
  const ofSource = source && ({ isSource: true, bases: source.bases } as const)
  const packed = await packFiles(files, { ...metadata, ...ofSource }, output, options.signal, source && options)
  const build = source && {
    folder: '',
    commands: [],
    image: source.build,
    ...(source.variables && { variables: source.variables }),
  }
  return { ...packed, leftOut: [...selection.leftOut].sort(), notes, ...(build && { build }) }
}

/** Lets a manifest be validated before the image has provided its port, which `web` and `health` may already refer to. */
export function withAssumedPort(manifest: Manifest): Manifest {
  const { hostNamespaces, network } = manifest.container ?? {}
  // A container in the network of the node or of another container publishes no port. The manifest is not validated yet.
  const isGuest = (Array.isArray(hostNamespaces) && hostNamespaces.includes('network')) || network?.sharedWith
  return manifest.permissions?.net && !isGuest ? { ports: { http: 0 }, ...manifest } : manifest
}

function checkManifest(manifest: Manifest): Manifest {
  try {
    return parseManifest(manifest, String(manifest.name))
  } catch (cause) {
    throw invalidFolder('service-manifest', undefined, `is invalid: ${messageOf(cause)}.`, cause)
  }
}
