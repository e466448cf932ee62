import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdtemp, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { messageOf } from '../../../base/errors.ts'
import { isDiskFull } from '../../../base/system-errors.ts'
import { checkBuildContext, DOCKERFILES, parseImageConfig } from '../../../bundles/index.ts'
import type { ContainerProgram } from '../../../service/index.ts'
import type { CliContext } from '../../context.ts'
import { buildArguments, isRemoteContext } from './build-arguments.ts'
import { type EngineCommand, toolFailed } from './engine-command.ts'
import { KnownImages } from './known-images.ts'
import { SavedArchive, type SavedImage } from './saved-image.ts'

/** How an export shows that the engine lacks a layer. It then leaves out the image's configuration too. */
const INCOMPLETE = /^blobs\/\S+ is missing|content digest .* not found/

export interface ImageRequest {
  container: ContainerProgram
  service: string
  folder: string
  /** Such as `linux/arm64`, optionally followed by a variant. */
  platform: string
  pull: boolean
  /** An empty directory for the exported image. */
  directory: string
  /** Whether the cluster has all layers of an image, which then need not be exported. */
  isStored: (diffIds: readonly string[]) => Promise<boolean>
}

/**
 * Builds or pulls an image with the user's engine, and exports it if necessary.
 * @throws {CliError} P2P_CLI_TOOL_FAILED
 */
export async function obtainImage(cli: CliContext, engine: EngineCommand, request: ImageRequest): Promise<SavedImage> {
  const { container, service } = request
  if (container.image !== undefined) {
    // Without a tag, `save` would export every tag of the repository.
    const name = /[:@][^/]*$/.test(container.image) ? container.image : `${container.image}:latest`
    const id = (request.pull ? undefined : await idOf(engine, name)) ?? (await pull(engine, name, request))
    return knownOrSaved(cli, engine, { name, id }, request)
  }
  await engine.requireEngine()
  // The fixed tag keeps the build cache. The random tag cannot be moved by another deploy that builds at the same time.
  const repository = `localhost/p2p-build/${service.toLowerCase().replaceAll(/[_-]+/g, '-').replace(/-$/, '')}`
  const tag = `${repository}:${randomBytes(8).toString('hex')}`
  await build(cli, engine, [`${repository}:latest`, tag], request)
  try {
    return await knownOrSaved(cli, engine, { name: tag, id: await idOf(engine, tag) }, request)
  } finally {
    await engine.run(['rmi', tag]).catch(() => undefined)
  }
}

/** @returns undefined if the engine does not have the image */
async function idOf(engine: EngineCommand, name: string): Promise<string | undefined> {
  const { isOk, output } = await engine.run(['image', 'inspect', '--format={{.Id}}', name])
  return (isOk && output.trim()) || undefined
}

async function knownOrSaved(
  cli: CliContext,
  engine: EngineCommand,
  { name, id }: { name: string; id: string | undefined },
  request: ImageRequest,
): Promise<SavedImage> {
  const known = new KnownImages(cli.environment)
  const key = `${id} ${request.platform}`
  const config = await known.configOf(key)
  if (config) {
    const facts = parseImageConfig(config)
    if (await request.isStored(facts.diffIds)) return { config, facts, layerFiles: facts.diffIds.map(() => undefined) }
  }
  const image = await save(engine, name, request)
  // The name may have passed to another image in the meantime. Only in the classic image store does the export show the ID.
  if (id !== undefined && (id === image.facts.id || id === (await idOf(engine, name))))
    await known.remember(key, image.config)
  return image
}

/** @returns the image's ID */
async function pull(engine: EngineCommand, name: string, { platform }: ImageRequest): Promise<string | undefined> {
  await engine.requireEngine()
  const { isOk, reason } = await engine.run(['pull', '--platform', platform, name], { isShown: true })
  if (isOk) return idOf(engine, name)
  throw toolFailed(
    `Cannot pull ${name} for ${platform}: ${reason.split('; ').at(-1)}. Check the name. If the image is private, run "${engine.name} login" for its registry`,
  )
}

async function build(
  cli: CliContext,
  engine: EngineCommand,
  tags: readonly string[],
  request: ImageRequest,
): Promise<void> {
  const { folder, platform, container } = request
  const { build: settings = {} } = container
  const { context: written = '.' } = settings
  const context = isRemoteContext(written) ? written : resolve(folder, written)
  const file = await dockerfileOf(context, request).catch(async (error: unknown) => {
    // The Dockerfile may be in a submodule.
    await checkBuildContext(context)
    throw error
  })
  // A remote context is no path, and the engine fetches its submodules itself.
  await checkBuildContext(context, file)
  for (const other of Object.values(settings.contexts ?? {})) await checkBuildContext(resolve(folder, other))
  const { options, env } = buildArguments(settings, folder, cli.environment)
  const isPodman = await engine.isPodman()
  // Only Buildx has this option. Its drivers, except for the default one, otherwise keep the image in their cache.
  const canLoad = !isPodman && (await engine.run(['build', '--help'], { env })).output.includes('--load')
  const { isOk } = await engine.run(
    [
      'build',
      // Podman's default format has no HEALTHCHECK.
      ...(isPodman ? ['--format=docker'] : []),
      ...(canLoad ? ['--load'] : []),
      ...(request.pull || settings.pull ? ['--pull'] : []),
      `--platform=${platform}`,
      `--file=${file}`,
      ...tags.map((tag) => `--tag=${tag}`),
      ...options,
      context,
    ],
    { isShown: true, env },
  )
  if (!isOk)
    throw toolFailed(
      `The build of ${file} for ${platform} failed; nothing was deployed. Fix the error above and deploy again`,
    )
}

async function dockerfileOf(context: string, { container, service, directory }: ImageRequest): Promise<string> {
  const { dockerfile, inline } = container.build ?? {}
  if (inline !== undefined) {
    const path = join(directory, 'Dockerfile')
    await writeFile(path, inline)
    return path
  }
  if (isRemoteContext(context)) return dockerfile ?? 'Dockerfile'
  const candidates =
    dockerfile === undefined ? DOCKERFILES.map((name) => join(context, name)) : [resolve(context, dockerfile)]
  const file = candidates.find((path) => existsSync(path))
  if (file !== undefined) return file
  throw toolFailed(`Cannot build ${service}: ${candidates[0]} does not exist. Create it, or name an image`)
}

async function save(engine: EngineCommand, name: string, request: ImageRequest): Promise<SavedImage> {
  const { platform, directory, container, service } = request
  const shown = container.image ?? `the image of ${service}`
  const attempt = async (options: readonly string[]): Promise<SavedImage[]> => {
    const archive = new SavedArchive(directory)
    const { isOk, reason } = await engine.run(['save', ...options, name], { read: (output) => archive.spool(output) })
    if (!isOk) throw new Error(reason)
    return archive.images()
  }
  // Docker 28 and later can hold one image for several platforms. Earlier versions reject the option.
  const exported = async (): Promise<SavedImage[]> =>
    (await engine.maySavePlatform())
      ? attempt([`--platform=${platform}`]).catch((error: unknown) =>
          isDiskFull(error) ? Promise.reject(error) : attempt([]),
        )
      : attempt([])
  const images = await exported()
    .catch((error: unknown) =>
      INCOMPLETE.test(messageOf(error))
        ? fetchMissingLayers(engine, name, request).then(exported)
        : Promise.reject(error),
    )
    .catch((error: unknown) => {
      if (isDiskFull(error)) throw error
      const fix = INCOMPLETE.test(messageOf(error))
        ? `Docker's containerd image store does not pull a layer that it has already unpacked. Remove this image and those that share its layers, and deploy again`
        : 'Deploy with --pull to download it again'
      throw toolFailed(`Cannot export ${shown}: ${messageOf(error)}. ${fix}`)
    })
  const image = images.find(({ facts }) => facts.platform === withoutVariant(platform))
  if (image) return image
  throw toolFailed(
    `Wrong architecture: ${shown} is for ${images.map(({ facts }) => facts.platform).join(', ')}, but the nodes need ${platform}. Deploy with --pull, or build it with "${engine.name} build --platform ${platform}"`,
  )
}

/**
 * Docker's containerd image store does not pull a layer that it has unpacked from another compression, and then cannot export the image.
 * A build that starts from the image downloads the layer.
 */
async function fetchMissingLayers(
  engine: EngineCommand,
  name: string,
  { platform, directory }: ImageRequest,
): Promise<void> {
  const context = await mkdtemp(join(directory, 'fetch-'))
  await writeFile(join(context, 'Dockerfile'), `FROM ${name}\n`)
  // The builder that shares the engine's store is named after the context.
  const builder = (await engine.run(['context', 'show'])).output.trim()
  const tag = `localhost/p2p-fetch:${randomBytes(8).toString('hex')}`
  await engine.run(['build', `--builder=${builder}`, `--platform=${platform}`, `--tag=${tag}`, context])
  await engine.run(['rmi', tag])
}

export function withoutVariant(platform: string): string {
  return platform.split('/', 2).join('/')
}
