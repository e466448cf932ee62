import { z } from 'zod'
import { describe } from '../../base/json/schema-docs.ts'

/** Limits of a build's output. */
export const OUTPUT_LIMITS = { entriesMax: 500_000, bytesMax: 4 * 1_024 ** 3, layersMax: 256 } as const

/** A relative path that cannot leave its folder. It is empty for the folder itself. */
export const INNER_FOLDER = z
  .string()
  .max(1_024)
  .refine(
    (path) => path === '' || path.split('/').every((name) => !/^\.{0,2}$|[\\\0]/.test(name)),
    'must be a path inside the source',
  )

export const BUILD_COMMAND = z.strictObject({
  line: describe(z.string().min(1).max(4_096), 'Shell command'),
  folder: describe(INNER_FOLDER, 'Where it runs, within the source'),
  inputs: describe(
    z.string().max(64).optional(),
    'A hash of all that it depends on, if it only writes node_modules. It is skipped while that is unchanged',
  ),
  advice: describe(z.string().max(256).optional(), 'What to do if it reports an outdated lock file'),
})

export type BuildCommand = z.infer<typeof BUILD_COMMAND>

export const ARGUMENT_CHARACTERS_MAX = 8_192

export const IMAGE_BUILD = z.strictObject({
  args: describe(z.record(z.string().max(256), z.string().max(ARGUMENT_CHARACTERS_MAX)), 'Build arguments'),
  labels: describe(z.record(z.string().max(256), z.string().max(8_192)), 'Labels of the image'),
  cache: describe(z.boolean().optional(), 'Set to false to run every step again'),
})

export type ImageBuild = z.infer<typeof IMAGE_BUILD>

/** What the build tool needs in order to prepare the build of an image. */
export interface ContextRequest {
  args: ImageBuild['args']
  /** The key of the label that marks the build's cache. */
  label: string
  /** The name that each of the source's base images has in the engine. */
  tags: string[]
  /** Whether Docker is version 26 or later. */
  isCurrent: boolean
}

/** The build tool writes the build context and the {@link PreparedDockerfiles} under these names. */
export const CONTEXT_DIRECTORY = 'context'
export const DOCKERFILES_NAME = 'dockerfiles.json'

/** A Dockerfile as each builder takes it, or why that builder cannot. */
export type PreparedDockerfiles = Record<'buildKit' | 'classic', { text: string } | { refusal: string }> & {
  target: string
}

/** An image's configuration, and the layers that are not from its base images. */
export interface BuiltImage {
  config: string
  layers: BundleOutput['layers']
}

/** A file that a build has produced: a layer if it has `diffId`, and otherwise the bundle. */
export const BUILT_FILE = z.strictObject({
  digest: z.string().regex(/^[0-9a-f]{64}$/),
  sizeBytes: z.int().min(1),
  diffId: z
    .string()
    .regex(/^[0-9a-f]{64}$/)
    .optional(),
})

export type BuiltFile = z.infer<typeof BUILT_FILE>

/** A zstd layer has its own digest as its diff ID, so that nobody has to decompress it for verification. Any other layer is gzipped. */
export function isZstdLayer({ digest, diffId }: { digest: string; diffId?: string | undefined }): boolean {
  return digest === diffId
}

/** The files of a program that was built on a node. They are in layers, which are separate artifacts. */
export const BUNDLE_OUTPUT = z.strictObject({
  layers: z.array(BUILT_FILE.required()).max(OUTPUT_LIMITS.layersMax),
  /** The service's own folder, within a workspace. */
  folder: INNER_FOLDER,
  /** Set if there is native code, such as `linux/x64`. */
  platform: z.string().max(64).optional(),
})

export type BundleOutput = z.infer<typeof BUNDLE_OUTPUT>

/** The list of {@link BuiltFile}s in the directory to which the build tool packs. Each file there is named after its digest. */
export const BUILT_LIST_NAME = 'files.json'

/** The file in a source bundle that holds the settings for packing its output. */
export const SOURCE_SETTINGS_PATH = '.p2p/source.json'

/** The build tool adds the number of steps that a build can skip to this exit code. */
export const REUSED_STEPS = 20
export const REUSED_STEPS_MAX = 32

/** The subfolders of an unpacked bundle that hold a build's output, and the list of each layer's entries. */
export const OUTPUT_FOLDER = 'app'
export const LISTS_FOLDER = 'layers'

export { BUILD_NOTE_PREFIX } from './build-notes.ts'
