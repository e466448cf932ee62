import { hash } from 'node:crypto'
import { z } from 'zod'
import { tryOr } from '../../base/try-or.ts'
import { formatBytes } from '../../base/binary/bytes.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { plain } from '../../base/text/plain.ts'
import { BUNDLE_LIMITS, type ImageConfig, parseImageConfig } from '../../bundles/index.ts'
import { DIGEST, type ImageReference, pullFailed, withoutVariant } from './image-reference.ts'
import type { Descriptor, RegistryClient } from './registry-client.ts'

/** An index may list other indexes. */
const INDEX_DEPTH_MAX = 4
/** The variants that every CPU of an architecture runs, best first. An entry without a variant comes before them. */
const BASELINE_VARIANTS: Readonly<Record<string, readonly string[]>> = {
  amd64: ['v1'],
  arm64: ['v8'],
  arm: ['v7', 'v6', 'v5'],
}

export const DESCRIPTOR = z.object({ digest: z.string().regex(DIGEST), size: z.int().min(0) })
const PLATFORM = z.object({ os: z.string(), architecture: z.string(), variant: z.string().nullish() })
const INDEX = z.object({ manifests: z.array(DESCRIPTOR.extend({ platform: PLATFORM.nullish() })) })
const MANIFEST = z.object({ config: DESCRIPTOR, layers: z.array(DESCRIPTOR).nullish() })

type IndexEntry = z.infer<typeof INDEX>['manifests'][number]

interface FoundImage {
  config: string
  layers: Descriptor[]
}

/** The result of a lookup, with what tells the next one whether it still holds. */
export interface ImageLookup<Found> {
  /** Of the manifest or index that the name means, and of the manifest for the platform. */
  digests: { named: string; image: string }
  found: Found
}

interface LookupOptions<Found> {
  platform: string
  /** Reduces the image to what the caller stores. */
  describe: (image: FoundImage) => Found
  /** Of the same name and platform. */
  earlier?: ImageLookup<Found> | undefined
}

/**
 * Finds the image that a name now means for a platform. It downloads no layer. Docker Hub counts the download of a manifest as a pull, so one
 * that an earlier lookup has read is not downloaded again.
 */
export async function lookUpImage<Found>(
  client: RegistryClient,
  { name, version }: ImageReference,
  { platform, describe, earlier }: LookupOptions<Found>,
): Promise<ImageLookup<Found>> {
  if (earlier && (await client.digestOf(version)) === earlier.digests.named) return earlier

  const content = await client.manifest(version)
  const named = `sha256:${hash('sha256', content)}`
  const digests = { named, image: named }
  if (named === earlier?.digests.named) return earlier

  let document = tryParseJson(String(content))
  for (let depth = 0; depth < INDEX_DEPTH_MAX; depth++) {
    const entries = INDEX.safeParse(document).data?.manifests
    if (!entries) break
    const entry = entryFor(entries, platform)
    if (!entry) {
      // Attestations are listed with the platform unknown/unknown.
      const offered = entries.flatMap((each) => (each.platform?.os === 'unknown' ? [] : platformOf(each)))
      throw wrongPlatform(name, offered, platform)
    }

    digests.image = entry.digest
    // An index also changes with the builds for other platforms.
    if (entry.digest === earlier?.digests.image) return { digests, found: earlier.found }
    document = tryParseJson(String(await client.manifest(entry.digest)))
  }

  const { data: manifest } = MANIFEST.safeParse(document)
  if (!manifest) throw notAnImage(name)

  const config = String(await client.blob(manifest.config))
  return { digests, found: describe({ config, layers: manifest.layers ?? [] }) }
}

function entryFor(entries: readonly IndexEntry[], platform: string): IndexEntry | undefined {
  const [, architecture = '', variant] = platform.split('/')
  const base = withoutVariant(platform)
  const baseline = BASELINE_VARIANTS[architecture] ?? []
  const compatible = variant === undefined ? baseline : baseline.slice(Math.max(0, baseline.indexOf(variant)))
  // An entry without a platform may be for any. Its configuration is checked later.
  return [platform, base, ...compatible.map((each) => `${base}/${each}`), '']
    .map((wanted) => entries.find((entry) => platformOf(entry) === wanted))
    .find((entry) => entry !== undefined)
}

function platformOf({ platform }: IndexEntry): string {
  return [platform?.os, platform?.architecture, platform?.variant].filter(Boolean).join('/')
}

/** @throws {CliError} P2P_CLI_TOOL_FAILED if the nodes could not run the image */
export function checkedFacts(name: string, { config, layers }: FoundImage, platform: string): ImageConfig {
  const facts = tryOr(() => parseImageConfig(config), undefined)
  if (facts?.diffIds.length !== layers.length) throw notAnImage(name)
  if (facts.platform !== withoutVariant(platform)) throw wrongPlatform(name, [facts.platform], platform)
  if (layers.every(({ size }) => size <= BUNDLE_LIMITS.layerBytesMax)) return facts
  throw pullFailed(name, `it has a layer of more than ${formatBytes(BUNDLE_LIMITS.layerBytesMax)}. Split that layer`)
}

function wrongPlatform(name: string, offered: readonly string[], platform: string): Error {
  const platforms = plain([...new Set(offered)].join(', ')) || 'no platform'
  return pullFailed(
    name,
    `it is for ${platforms}, but the nodes need ${platform}. Choose another tag, or build it for ${platform}`,
  )
}

function notAnImage(name: string): Error {
  return pullFailed(name, 'it is not a container image in the OCI or current Docker format. Check the name')
}
