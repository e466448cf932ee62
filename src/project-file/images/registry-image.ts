import { join } from 'node:path'
import { z } from 'zod'
import { tryParseJson } from '../../base/json/parse-json.ts'
import type { CliContext } from '../../client/context.ts'
import { type ImageReference, parseImageReference } from '../../builds/registry/image-reference.ts'
import type { ImageRequest, ObtainedImage } from './image-request.ts'
import { KnownImages } from './known-images.ts'
import type { RegistryClient } from '../../builds/registry/registry-client.ts'
import { checkedFacts, DESCRIPTOR, lookUpImage } from '../../builds/registry/look-up-image.ts'

const FOUND = z.object({ config: z.string(), layers: z.array(DESCRIPTOR) })
const LOOKUP = z.object({ digests: z.object({ named: z.string(), image: z.string() }), found: FOUND })

type Found = z.infer<typeof FOUND>

interface RegistryRequest extends Pick<ImageRequest, 'platform' | 'directory' | 'signal'> {
  /** Set for an update, which often follows its own dry run. The registry is then asked only whether the image has changed. */
  remembersLookup?: boolean
}

/**
 * Looks an image up in its registry, and downloads a layer only when it is asked for.
 * @throws {CliError} P2P_CLI_TOOL_FAILED
 */
export async function registryImage(cli: CliContext, name: string, request: RegistryRequest): Promise<ObtainedImage> {
  const { platform, directory, signal } = request
  const reference = parseImageReference(name)
  const { RegistryClient } = await import('../../builds/registry/registry-client.ts')
  const client = new RegistryClient(cli, reference, signal)

  cli.stderr.write(`Pulling ${name} for ${platform} from ${reference.host}\n`)
  const pulled = await lookUp(cli, client, reference, request)
  const { config, layers } = pulled
  return {
    config,
    facts: checkedFacts(name, pulled, platform),
    async layerFile(index, layerSignal, onProgress) {
      const layer = layers[index] as Found['layers'][number]
      const file = join(directory, `layer-${index}`)
      await client.download(layer, file, layerSignal, (bytes) => onProgress(bytes, layer.size))
      return file
    },
  }
}

async function lookUp(
  cli: CliContext,
  client: RegistryClient,
  reference: ImageReference,
  { platform, remembersLookup }: RegistryRequest,
): Promise<Found> {
  const known = remembersLookup ? new KnownImages(cli.environment) : undefined
  const key = `lookup ${reference.host}/${reference.repository} ${reference.version} ${platform}`
  const earlier = LOOKUP.safeParse(tryParseJson((await known?.get(key)) ?? '')).data

  const lookup = await lookUpImage(client, reference, { platform, earlier, describe: (image) => image })
  if (lookup !== earlier) await known?.remember(key, JSON.stringify(lookup))
  return lookup.found
}
