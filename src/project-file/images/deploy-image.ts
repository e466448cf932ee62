import { setMaxListeners } from 'node:events'
import { mkdtemp } from 'node:fs/promises'
import { join } from 'node:path'
import { formatBytes } from '../../base/binary/bytes.ts'
import { CliError, usageError } from '../../base/errors.ts'
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import { plural } from '../../base/text/plural.ts'
import type { StoredLayer } from '../../bundles/contract/artifact-uploads.ts'
import type { ContainerOptions, LocalImage } from '../../builds/packing/pack-container.ts'
import { imageSource } from '../../builds/dockerfile/image-source.ts'
import type { ContainerProgram } from '../../service/index.ts'
import type { CliContext } from '../../client/context.ts'
import { relativeTime } from '../../base/text/relative-time.ts'
import { specOf } from '../service/deploy-flags.ts'
import { matchingNodes } from '../service/matching-nodes.ts'
import { plain } from '../../client/terminal/style.ts'
import { allDeployments } from '../../client/session/all-services.ts'
import type { Session } from '../../client/session/connect.ts'
import { currentDeployment, type PackFlags } from '../service/check-options.ts'
import { type DeployedImages, findDeployedImage } from './deployed-image.ts'
import type { ObtainedImage } from './image-request.ts'
import { layerSender } from './layer-sender.ts'
import { buildsOnNode } from './choose-builder.ts'
import { obtainImage } from './obtain-image.ts'
import { withoutVariant } from '../../builds/registry/image-reference.ts'
import { registryImage } from './registry-image.ts'

/** Maximum number of layers in one query, which keeps its URL short. */
const LAYERS_PER_QUERY = 32

export interface ImageNeeds {
  cli: CliContext
  session: Session
  flags: PackFlags
  /** A directory that is removed after the deploy. */
  temporary: string
  /** In a project, it also aborts when the service has been packed or has failed. */
  signal: AbortSignal
  shared?: SharedImages
}

/** What the services of a project are uploading or have uploaded. If an upload fails, it yields undefined, and the next service tries. */
export interface SharedImages {
  project: string
  deployed?: Promise<DeployedImages>
  images: Map<string, Promise<{ config: string; layers: StoredLayer[] } | undefined>>
  /** By diff ID. */
  layers: Map<string, Promise<StoredLayer | undefined>>
  /** The names of the images that nodes will build. */
  builtTags: Set<string>
  /** Rejects if the caller may not deploy. */
  access?: Promise<unknown>
}

/** Waits for the service that uploads the same thing. If there is none, the caller has to upload it, and to report the result. */
async function joinUpload<T>(
  uploads: Map<string, Promise<T | undefined>> | undefined,
  key: string,
  signal: AbortSignal,
): Promise<{ known?: T; report?: (result: T) => void }> {
  if (!uploads) return {}
  for (let other = uploads.get(key); other; other = uploads.get(key)) {
    const known = await other
    if (known) return { known }
    if (uploads.get(key) === other) break
  }
  signal.throwIfAborted()
  const { promise, resolve } = Promise.withResolvers<T | undefined>()
  const giveUp = (): void => resolve(undefined)
  signal.addEventListener('abort', giveUp, { once: true })
  uploads.set(
    key,
    promise.finally(() => signal.removeEventListener('abort', giveUp)),
  )
  return { report: resolve }
}

/** Builds or pulls a service's image for the platform of the nodes that will run it. */
export async function localImage(
  needs: ImageNeeds,
  ...[container, service, folder]: Parameters<ContainerOptions['imageOf']>
): Promise<LocalImage> {
  const { cli, session, flags, signal } = needs
  const current = needs.shared
    ? (await allDeployments(session)).find(({ deployment }) => deployment.service === service)?.deployment
    : await currentDeployment(session, service)
  const platform = await platformOf(needs, service, current?.placement.labels ?? {})
  const pull = flags.pull === true
  const { image: name } = container
  const isOnNode = name === undefined && needs.shared !== undefined && (await buildsOnNode(needs, service))
  const mayHaveImages = name !== undefined || current?.project !== undefined
  const images = mayHaveImages ? await deployedImages(needs, service, current) : []
  const deployed = name === undefined || pull ? undefined : findDeployedImage(images, { service, name, platform })
  const key = JSON.stringify([name ?? [folder, container.build], platform, pull, deployed?.facts.id])
  const obtain = async (): Promise<Pick<LocalImage, 'config' | 'upload'>> => {
    const { known, report } = await joinUpload(needs.shared?.images, key, signal)
    if (known) return { config: known.config, upload: async () => known.layers }
    const directory = await mkdtemp(join(needs.temporary, 'image-'))
    let found: Map<string, StoredLayer> | undefined
    const isStored = async (diffIds: readonly string[]): Promise<boolean> => {
      const layers = await storedLayers(session, diffIds)
      if (diffIds.every((diffId) => layers.has(diffId))) found = layers
      return found !== undefined
    }
    const bases = images.filter((each) => each.service === service)
    const request = { container, service, folder, platform, pull, deployed, bases, directory, isStored, signal }
    const image = await obtainImage(cli, request)
    const upload = async (): Promise<StoredLayer[]> => {
      const layers = await uploadLayers(needs, image, container.image ?? service, found)
      report?.({ config: image.config, layers })
      return layers
    }
    return { config: image.config, upload }
  }
  const image = await (isOnNode ? unbuiltImage(needs, container.build ?? {}, { service, folder, platform }) : obtain())
  // In a project, the file says everything.
  const stored =
    current && !needs.shared
      ? await session
          .call('GET /api/artifacts/{digest}', { params: { digest: current.artifact } })
          .catch(() => undefined)
      : undefined
  const storedPort = container.ports ? undefined : stored?.artifact?.container?.port
  if (flags.port === undefined && storedPort !== undefined) cli.stderr.write(`Keeping --port ${storedPort}\n`)
  return {
    ...image,
    port: flags.port ?? storedPort,
    isJob: flags.once === true || flags.cron !== undefined || (flags.job && current?.job !== undefined),
  }
}

/**
 * Gives the cluster the image that a name now means in its registry. The user's engine is left alone, because the next
 * deploy would take its image, even after a dry run or a refused update.
 */
export async function pullIntoCluster(
  needs: Omit<ImageNeeds, 'flags'>,
  name: string,
  platform: string,
): Promise<{ config: string; layers: StoredLayer[] }> {
  const directory = await mkdtemp(join(needs.temporary, 'image-'))
  const request = { platform, directory, remembersLookup: true, signal: needs.signal }
  const image = await registryImage(needs.cli, name, request)
  return { config: image.config, layers: await uploadLayers(needs, image, name, undefined) }
}

/** Collects the source of an image that a node will build. Its base images are obtained and uploaded like any other. */
async function unbuiltImage(
  needs: ImageNeeds,
  build: NonNullable<ContainerProgram['build']>,
  { service, folder, platform }: { service: string; folder: string; platform: string },
): Promise<Pick<LocalImage, 'config' | 'source' | 'upload'>> {
  const { flags, shared } = needs
  const untagged = (name: string): string => name.replace(/:latest$/, '')
  const ofBases = { ...needs, flags: { ...flags, ...(build.pull && { pull: true as const }) } }
  const storeBase = async (image: string) => {
    if (shared?.builtTags.has(untagged(image))) {
      const message = `Cannot build ${service} on a node: it needs ${image}, which another service builds. Make that a stage of its own Dockerfile, or deploy from a machine with Docker or Podman`
      throw new CliError('P2P_DEPLOY_REFUSED', message)
    }
    const base = await localImage(ofBases, { image }, service, folder)
    return { config: base.config, layers: await base.upload() }
  }
  const source = await imageSource(build, { folder, platform, reserved: flags.reserved ?? [], storeBase })
  for (const tag of build.tags ?? []) shared?.builtTags.add(untagged(tag))
  return { config: source.config, source, upload: async () => [] }
}

/** One request serves a whole project, except for a service that it is about to adopt. */
function deployedImages(
  { session, shared }: ImageNeeds,
  service: string,
  current: { project?: string | undefined } | undefined,
): Promise<DeployedImages> {
  const list = async (query: { service: string } | { project: string }): Promise<DeployedImages> =>
    (await session.call('GET /api/images', { query })).images
  if (!shared || (current && current.project !== shared.project)) return list({ service })
  return (shared.deployed ??= list({ project: shared.project }))
}

/** @throws {CliError} P2P_DEPLOY_REFUSED if no node can run the image; P2P_CLI_USAGE if the nodes differ */
async function platformOf(
  { session, flags }: ImageNeeds,
  service: string,
  { [ENGINE_LABEL]: current, ...retained }: Readonly<Record<string, string>>,
): Promise<string> {
  const { nodes } = await session.call('GET /cluster/nodes')
  const withEngine = nodes.filter(({ metadata, status }) => ENGINE_LABEL in metadata.labels && status !== 'left')
  const suitable = matchingNodes(withEngine, specOf(flags).label ?? retained)
  // If the labels match no node, the plan explains that.
  const found = [
    ...new Set(
      (suitable.length > 0 ? suitable : withEngine).map(({ metadata }) => metadata.labels[ENGINE_LABEL] as string),
    ),
  ]
  if (flags.platform !== undefined && (flags.force || found.includes(withoutVariant(flags.platform))))
    return flags.platform
  if (found.length === 0) {
    const message = `Cannot place ${service}: no node has a container engine. Install and start Docker or Podman on a node, set container_engine in its configuration, and restart the node. To deploy a folder without its Dockerfile, set "build: { dockerfile: false }" in p2p.yaml or, if there is none, add "container": false to manifest.json`
    throw new CliError('P2P_DEPLOY_REFUSED', message)
  }
  const platforms = plain(found.sort().join(', '))
  if (flags.platform !== undefined) {
    const message = `Cannot place ${service}: no eligible node has an engine for ${flags.platform}. Choose one of these platforms: ${platforms}`
    throw new CliError('P2P_DEPLOY_REFUSED', message)
  }
  const platform = found.length === 1 ? found[0] : found.find((each) => each === current)
  if (platform !== undefined) return platform
  throw usageError(`The nodes have different platforms (${platforms}). Choose one with --platform`)
}

async function uploadLayers(
  needs: Omit<ImageNeeds, 'flags'>,
  image: ObtainedImage,
  name: string,
  found: Map<string, StoredLayer> | undefined,
): Promise<StoredLayer[]> {
  const { cli, session, shared } = needs
  const { facts } = image
  const known = found ?? (await storedLayers(session, facts.diffIds))
  const failed = new AbortController()
  const signal = AbortSignal.any([needs.signal, failed.signal])
  const send = layerSender({ ...needs, signal }, image)
  const sent: number[] = []
  const provide = async (diffId: string): Promise<void> => {
    const joined = await joinUpload(shared?.layers, diffId, signal)
    const layer = joined.known ?? (await send(diffId))
    known.set(diffId, layer)
    joined.report?.(layer)
    if (!joined.known) sent.push(layer.sizeBytes)
  }
  const missing = [...new Set(facts.diffIds)].filter((diffId) => !known.has(diffId))
  // Each missing layer listens to the signal.
  setMaxListeners(0, signal)
  await Promise.all(missing.map((diffId) => provide(diffId).catch((error: unknown) => failed.abort(error))))
  failed.signal.throwIfAborted()
  const layers = facts.diffIds.map((diffId) => known.get(diffId) as StoredLayer)
  // Reproducible builds set the time to zero.
  const builtMs = Date.parse(facts.created ?? '')
  const built = builtMs > 0 ? `, built ${relativeTime(builtMs, cli.wallMs())}` : ''
  const count = plural(layers.length, 'layer')
  const bytes = formatBytes(sent.reduce((sum, each) => sum + each, 0))
  cli.stderr.write(`${name}${built}, ${facts.platform}: ${count}, ${sent.length} new, ${bytes} sent\n`)
  return layers
}

/** Returns the layers that the coordinator has, by diff ID. */
async function storedLayers(session: Session, diffIds: readonly string[]): Promise<Map<string, StoredLayer>> {
  const known = new Map<string, StoredLayer>()
  for (let at = 0; at < diffIds.length; at += LAYERS_PER_QUERY) {
    const query = { diff_ids: diffIds.slice(at, at + LAYERS_PER_QUERY).join() }
    const { layers } = await session.call('GET /api/layers', { query })
    for (const { diff_id: diffId, digest, size_bytes: sizeBytes } of layers)
      known.set(diffId, { diffId, digest, sizeBytes })
  }
  return known
}
