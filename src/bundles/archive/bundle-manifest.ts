import { isUtf8 } from 'node:buffer'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { valid } from 'semver'
import { z } from 'zod'
import { SERVICE_KINDS } from '../../base/services/service-name.ts'
import { utf8 } from '../../base/binary/bytes.ts'
import { messageOf } from '../../base/errors.ts'
import { type JsonSchema, type Manifest, parseStoredManifest } from '../../service/index.ts'
import { BASE_IMAGE, BUNDLE_IMAGE, type BundleImage, parseImageConfig } from '../image/bundle-image.ts'
import { bundleError, tooLargeError } from './bundle-error.ts'
import { BUNDLE_LIMITS } from './bundle-limits.ts'
import { checkNames, FILES_PER_TURN } from './entry-name.ts'
import { BUNDLE_MANIFEST_NAME } from './exclusions.ts'
import { BUNDLE_OUTPUT } from '../contract/build.ts'

/** Version of the bundle format in docs/internals/bundle.md. */
export const BUNDLE_FORMAT = 1

export type BundleFile = z.infer<typeof FILE>

/** A service method, as known when the bundle was packed. */
export interface BundleMethod {
  name: string
  isPublic: boolean
  params?: JsonSchema
  result?: JsonSchema
}

/** The first entry of a bundle, which describes its contents. */
export interface BundleManifest extends Omit<z.infer<typeof MANIFEST>, 'manifest' | 'methods' | 'files'> {
  /**
   * The service's own validated manifest, with name, version and kind filled in. Lists the permissions, secrets and services it requires. For
   * a P2P Core release it has only a name and version.
   */
  manifest: Manifest
  /** The service's methods; undefined if they can only be discovered at run time. */
  methods?: readonly BundleMethod[]
  /** The files, sorted by path in UTF-16 code unit order. The bundle's entries are in the same order. */
  files: readonly BundleFile[]
}

const FILE = z.strictObject({
  /** Path within the service's folder, with "/" as the separator. */
  path: z.string(),
  sizeBytes: z.int().min(0),
  sha256: z.string().regex(/^[0-9a-f]{64}$/),
  isExecutable: z.boolean(),
})

/** A manifest longer than this (about a thousand files) is processed over several event loop turns. */
const LONG_CHARACTERS = 200_000

const SCHEMA = z.record(z.string(), z.json())

const MANIFEST = z.strictObject({
  format: z.literal(BUNDLE_FORMAT),
  /** Service name. It comes from the manifest and defaults to the name of the folder. */
  service: z.string(),
  /** Semantic version (semver.org). It comes from the manifest and defaults to the version in package.json. */
  version: z.string().max(64),
  /** `program` is a P2P Core release packed by `p2p upgrade`. All other kinds are services. */
  kind: z.enum([...SERVICE_KINDS, 'program']),
  manifest: z.record(z.string(), z.unknown()),
  methods: z
    .array(
      z.strictObject({ name: z.string(), isPublic: z.boolean(), params: SCHEMA.optional(), result: SCHEMA.optional() }),
    )
    .max(128)
    .optional(),
  /** Set for kind `container`. */
  image: BUNDLE_IMAGE.optional(),
  /** Set if a node has yet to build the files. The manifest then has a stand-in for the command, or `image` is one. */
  isSource: z.literal(true).optional(),
  /** Set for the source of an image. */
  bases: z.array(BASE_IMAGE).max(32).optional(),
  /** Set for a program that a node has built. */
  output: BUNDLE_OUTPUT.optional(),
  files: z.array(z.unknown()),
})

/** Encodes the manifest, which is the first entry of a bundle. Equal manifests produce identical bytes. */
export function encodeBundleManifest(manifest: BundleManifest): Uint8Array {
  return utf8(JSON.stringify(manifest))
}

/**
 * Decodes the manifest, which is the first entry of a bundle. Validates everything that can be checked before unpacking: names, counts and
 * sizes.
 * @throws {DeployError} P2P_BUNDLE_INVALID, P2P_BUNDLE_TOO_LARGE, P2P_BUNDLE_ENTRY_FORBIDDEN
 */
export async function decodeBundleManifest(bytes: Uint8Array): Promise<BundleManifest> {
  const manifest = await decodeAcceptedManifest(bytes)
  await checkFiles(manifest.files)
  return manifest
}

/** Like {@link decodeBundleManifest}, for a manifest whose list of files has been validated before. That takes most of the time. */
export async function decodeAcceptedManifest(bytes: Uint8Array): Promise<BundleManifest> {
  const long = await splitLongManifest(bytes)
  const value = long?.value ?? (await parseJson(bytes))
  const format = (value as { format?: unknown } | null)?.format
  if (typeof format === 'number' && format !== BUNDLE_FORMAT) {
    throw invalid(
      'unknown-format',
      `has format ${format}, but this release only reads format ${BUNDLE_FORMAT}. Upgrade P2P Core.`,
    )
  }
  const checked = MANIFEST.safeParse(value)
  if (!checked.success) throw wrongShape(checked.error.issues[0])
  const files = long?.files ?? (await readFiles(checked.data.files))
  const manifest = { ...checked.data, manifest: serviceManifest(checked.data.manifest), files }
  checkService(manifest)
  checkImage(manifest)
  return manifest
}

const LIST_START = '"files":[{"path":'
/** Matches a canonical entry of `files` and the character after it. A valid path has no character that JSON escapes. */
const LIST_ENTRY =
  /\{"path":"([^"\\\p{Cc}]*)","sizeBytes":(0|[1-9]\d{0,14}),"sha256":"([0-9a-f]{64})","isExecutable":(?:(true)|false)\}([,\]])/uy

/**
 * Reads a long list of files in batches, because `JSON.parse` would block the event loop.
 * @returns the files, and the rest of the manifest with an empty list; undefined unless the manifest is long and ends with a canonical list
 */
async function splitLongManifest(bytes: Uint8Array): Promise<{ value: unknown; files: BundleFile[] } | undefined> {
  if (bytes.byteLength <= LONG_CHARACTERS || !isUtf8(bytes)) return undefined
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString()
  const start = text.indexOf(LIST_START)
  if (start < 0) return undefined
  const files: BundleFile[] = []
  let at = text.indexOf('{', start)
  for (let hasMore = true; hasMore; ) {
    if (files.length % (8 * FILES_PER_TURN) === 0) await nextTurn()
    LIST_ENTRY.lastIndex = at
    const match = LIST_ENTRY.exec(text)
    if (!match) return undefined
    const [, path = '', size, sha256 = '', executable, next] = match
    files.push({ path, sizeBytes: Number(size), sha256, isExecutable: executable !== undefined })
    at = LIST_ENTRY.lastIndex
    hasMore = next === ','
  }
  if (text.slice(at) !== '}' || text[start - 1] !== ',') return undefined
  return { value: await parseJson(utf8(`${text.slice(0, start)}"files":[]}`)), files }
}

async function readFiles(list: readonly unknown[]): Promise<BundleFile[]> {
  const files: BundleFile[] = []
  for (const [index, file] of list.entries()) {
    if (index % FILES_PER_TURN === FILES_PER_TURN - 1) await nextTurn()
    const { success, data, error } = FILE.safeParse(file)
    if (!success) throw wrongShape(error.issues[0], 'files', index)
    files.push(data)
  }
  return files
}

function wrongShape(issue: z.core.$ZodIssue | undefined, ...ancestors: readonly PropertyKey[]): Error {
  const place = [...ancestors, ...(issue?.path ?? [])].map(String).join('.')
  return invalid('manifest-shape', `is invalid: ${place}: ${issue?.message}.`)
}

async function parseJson(bytes: Uint8Array): Promise<unknown> {
  let text: string
  let value: unknown
  let written: string
  try {
    text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes)
    // Reject `__proto__`: a field with that name would become the prototype of any object that it is copied to.
    if (text.includes('"__proto__":')) throw new Error('it has a field named __proto__')
    value = JSON.parse(text)
    // Parsing and serialising a long list each take several milliseconds.
    if (text.length > LONG_CHARACTERS) await nextTurn()
    written = JSON.stringify(value)
  } catch (error) {
    throw invalid('manifest-json', `is not valid JSON: ${messageOf(error)}. Pack the service again.`)
  }
  // Only the canonical form is accepted: no duplicate fields, no extra whitespace, nothing that another parser could read differently.
  if (written !== text) {
    throw invalid(
      'manifest-form',
      'is not in canonical form (duplicate fields or extra whitespace). Pack the service again.',
    )
  }
  return value
}

function serviceManifest(value: Record<string, unknown>): Manifest {
  try {
    return parseStoredManifest(value)
  } catch (error) {
    throw invalid('service-manifest', `contains an invalid service manifest: ${messageOf(error)}.`, error)
  }
}

function checkService({ service, version, kind, manifest }: BundleManifest): void {
  if (manifest.name !== service || manifest.version !== version || (manifest.kind ?? 'program') !== kind) {
    throw invalid('manifest-contradiction', "does not match the name, version or kind in the service's own manifest.")
  }
  if (valid(version) !== version) {
    throw invalid(
      'version',
      `has an invalid version ${JSON.stringify(version)}: expected a semantic version, such as 1.4.2 or 2.0.0-rc.1.`,
    )
  }
}

function checkImage({ kind, manifest, image, bases, isSource, output, files }: BundleManifest): void {
  const mayBeBuilt = kind === 'exec' || manifest.pythonService
  if (output && (!mayBeBuilt || files.length > 0))
    throw invalid('output', 'has the layers of a build, so it must be a program without files of its own.')
  if ((kind === 'container') !== (image !== undefined)) {
    throw invalid('image', 'must have an image if and only if its kind is "container". Deploy it with p2p deploy.')
  }
  if (bases && !(image && isSource)) throw invalid('image', 'has base images, so it must be the source of an image.')
  for (const each of image ? [image, ...(bases ?? [])] : []) checkLayers(each)
}

function checkLayers(image: BundleImage): void {
  let diffIds: string[]
  try {
    diffIds = parseImageConfig(image.config).diffIds
  } catch (error) {
    throw invalid('image', `contains an invalid image configuration: ${messageOf(error)}.`, error)
  }
  if (diffIds.join() !== image.layers.map(({ diffId }) => diffId).join()) {
    throw invalid('image', "lists other layers than the image's configuration. Pack the service again.")
  }
}

/** Validates file names, counts and sizes. @throws {DeployError} P2P_BUNDLE_INVALID, P2P_BUNDLE_TOO_LARGE, P2P_BUNDLE_ENTRY_FORBIDDEN */
export async function checkFiles(files: readonly BundleFile[]): Promise<void> {
  if (files.length > BUNDLE_LIMITS.fileCountMax) {
    throw tooLargeError(
      'too-many-files',
      undefined,
      `has ${files.length} files; the limit is ${BUNDLE_LIMITS.fileCountMax}.`,
    )
  }
  let totalBytes = 0
  for (const { path, sizeBytes } of files) {
    totalBytes += sizeBytes
    if (sizeBytes > BUNDLE_LIMITS.fileBytesMax) {
      throw tooLargeError('file-too-large', path, `is ${sizeBytes} bytes; the limit is ${BUNDLE_LIMITS.fileBytesMax}.`)
    }
    if (totalBytes > BUNDLE_LIMITS.totalBytesMax) {
      throw tooLargeError(
        'total-too-large',
        undefined,
        `contains more than ${BUNDLE_LIMITS.totalBytesMax} bytes of files.`,
      )
    }
    if (path === BUNDLE_MANIFEST_NAME) {
      throw bundleError(
        'P2P_BUNDLE_ENTRY_FORBIDDEN',
        'manifest-name',
        path,
        "is reserved for the bundle's own manifest.",
      )
    }
  }
  await checkNames(files.map(({ path }) => path))
  const unsorted = files.findIndex(({ path }, index) => index > 0 && path < (files[index - 1] as BundleFile).path)
  if (unsorted >= 0) {
    throw bundleError(
      'P2P_BUNDLE_INVALID',
      'wrong-order',
      files[unsorted]?.path,
      'is out of order: files must be sorted.',
    )
  }
}

function invalid(reason: string, sentence: string, cause?: unknown): Error {
  return bundleError(
    'P2P_BUNDLE_INVALID',
    reason,
    BUNDLE_MANIFEST_NAME,
    sentence,
    cause === undefined ? undefined : { cause },
  )
}
