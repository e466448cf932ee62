import { z } from 'zod'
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

/** Finds the image that a name now means for a platform. It downloads no layer. */
export async function lookUpImage(
  client: RegistryClient,
  { name, version }: ImageReference,
  platform: string,
): Promise<FoundImage> {
  let document = tryParseJson(String(await client.manifest(version)))
  for (let depth = 0; depth < INDEX_DEPTH_MAX; depth++) {
    const entries = INDEX.safeParse(document).data?.manifests
    if (!entries) break
    const entry = entryFor(entries, platform)
    if (!entry) {
      // Attestations are listed with the platform unknown/unknown.
      const offered = entries.flatMap((each) => (each.platform?.os === 'unknown' ? [] : platformOf(each)))
      throw wrongPlatform(name, offered, platform)
    }
    document = tryParseJson(String(await client.manifest(entry.digest)))
  }
  const { data: manifest } = MANIFEST.safeParse(document)
  if (!manifest) throw notAnImage(name)
  return { config: String(await client.blob(manifest.config)), layers: manifest.layers ?? [] }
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
  let facts: ImageConfig
  try {
    facts = parseImageConfig(config)
  } catch {
    throw notAnImage(name)
  }
  if (facts.diffIds.length !== layers.length) throw notAnImage(name)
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
