import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdtemp, readFile, realpath, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { messageOf } from '../../base/errors.ts'
import { isDiskFull } from '../../base/system/system-errors.ts'
import { checkBuildContext } from '../../builds/packing/build-context.ts'
import { copyContext, copySources, privateContextFiles } from '../../builds/packing/copied-files.ts'
import { DOCKERFILES } from '../../builds/detect/detect-service.ts'
import { CutExportError, parseImageConfig, SavedArchive, type SavedImage } from '../../bundles/index.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import { buildArguments, isRemoteContext } from './build-arguments.ts'
import { type EngineCommand, toolFailed } from './engine-command.ts'
import { imageError, withoutVariant } from '../../builds/registry/image-reference.ts'
import type { ImageRequest, ObtainedImage } from './image-request.ts'
import { KnownImages } from './known-images.ts'

/** How an export shows that the engine lacks a layer. It then leaves out the image's configuration too. */
const INCOMPLETE = /^blobs\/\S+ is missing|content digest .* not found/

/** Builds an image with the user's engine. @throws {CliError} P2P_CLI_TOOL_FAILED */
export async function builtImage(
  cli: CliContext,
  engine: EngineCommand,
  request: ImageRequest,
): Promise<ObtainedImage> {
  const { service } = request
  await engine.requireEngine()
  // The fixed tag keeps the build cache. The random tag cannot be moved by another deploy that builds at the same time.
  const repository = `localhost/p2p-build/${service.toLowerCase().replaceAll(/[_-]+/g, '-').replace(/-$/, '')}`
  const tag = `${repository}:${randomBytes(8).toString('hex')}`
  await build(cli, engine, [`${repository}:latest`, tag], request)
  try {
    return await exportedImage(cli, engine, { name: tag, id: await idOf(engine, tag) }, request)
  } finally {
    await engine.run(['rmi', tag]).catch(() => undefined)
  }
}

/** @returns undefined if the engine is not running, or has no image of this name for any platform */
export async function findInEngine(
  engine: EngineCommand,
  name: string,
  platform: string,
): Promise<{ id: string; hasPlatform: boolean | undefined } | undefined> {
  const [id, shown] = await inspect(engine, name)
  if (!id) return undefined
  // The containerd image store shows no platform while it lacks a layer.
  if (shown === '/') return { id, hasPlatform: undefined }
  const wanted = withoutVariant(platform)
  // Of an image for several platforms, Docker shows that of this machine by default.
  const hasPlatform = shown === wanted || (await inspect(engine, `--platform=${platform}`, name))[1] === wanted
  return { id, hasPlatform }
}

/** Whether the engine's image came from a registry, and was built before the given time. A build from the cache keeps its old time. */
export async function isOlderPull(engine: EngineCommand, name: string, created: string | undefined): Promise<boolean> {
  if (name.startsWith('localhost/')) return false
  const { output } = await engine.run(['image', 'inspect', '--format={{json .Created}} {{json .RepoDigests}}', name])
  const [, time = '', digests = ''] = /^"(.*?)" (.*)/.exec(output) ?? []
  return /"(?!localhost\/)[^"]+@sha256:/.test(digests) && Date.parse(time) < Date.parse(created ?? '')
}

async function idOf(engine: EngineCommand, name: string): Promise<string | undefined> {
  return (await inspect(engine, name))[0] || undefined
}

/** @returns the image's ID and platform, or nothing */
async function inspect(engine: EngineCommand, ...args: string[]): Promise<string[]> {
  const { isOk, output } = await engine.run(['image', 'inspect', '--format={{.Id}} {{.Os}}/{{.Architecture}}', ...args])
  return isOk ? output.trim().split(' ') : []
}

/** Exports an image, unless it is known and the cluster has its layers. */
export async function exportedImage(
  cli: CliContext,
  engine: EngineCommand,
  image: { name: string; id: string | undefined },
  request: ImageRequest,
): Promise<ObtainedImage> {
  const { config, facts, layerFiles } = await knownOrSaved(cli, engine, image, request)
  const layerFile = async (index: number): Promise<string> => {
    const file = layerFiles[index]
    if (file !== undefined) return file
    const shown = request.container.image ?? request.service
    throw toolFailed(
      `The engine exported ${shown} without its layer ${index + 1}. Deploy with --pull to download it again`,
    )
  }
  return { config, facts, layerFile }
}

async function knownOrSaved(
  cli: CliContext,
  engine: EngineCommand,
  { name, id }: { name: string; id: string | undefined },
  request: ImageRequest,
): Promise<SavedImage> {
  const known = new KnownImages(cli.environment)
  const key = `${id} ${request.platform}`
  const config = await known.get(key)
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

/** @param failure the error to throw if the pull fails, instead of the engine's */
export async function pulledImage(
  cli: CliContext,
  engine: EngineCommand,
  name: string,
  request: ImageRequest,
  failure?: Error,
): Promise<ObtainedImage> {
  const { platform } = request
  const { isOk, reason } = await engine.run(['pull', '--platform', platform, name], { isShown: true })
  if (isOk) return exportedImage(cli, engine, { name, id: await idOf(engine, name) }, request)
  const fix = `Check the name. If the image is private, run "${engine.name} login" for its registry`
  throw failure ?? imageError(`Cannot pull ${name} for ${platform}: ${reason.split('; ').at(-1)}. ${fix}`)
}

async function build(
  cli: CliContext,
  engine: EngineCommand,
  tags: readonly string[],
  request: ImageRequest,
): Promise<void> {
  // A build's options can read and write any file of this computer.
  if (cli.root !== undefined)
    throw imageError('p2p mcp builds no image on this computer. Set "build: true", so that a node builds it')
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
      isRemoteContext(context) ? context : await withoutPrivateFiles(cli, context, file, request),
    ],
    { isShown: true, env },
  )
  if (!isOk)
    throw toolFailed(
      `The build of ${file} for ${platform} failed; nothing was deployed. Fix the error above and deploy again`,
    )
}

/** Returns the context, or a duplicate of it without the private files that the Dockerfile would put into the image. */
async function withoutPrivateFiles(
  cli: CliContext,
  context: string,
  dockerfile: string,
  { service, directory }: ImageRequest,
): Promise<string> {
  const leftOut = await privateContextFiles(context, dockerfile, copySources(await readFile(dockerfile, 'utf8')))
  if (leftOut.length === 0) return context

  const note = `The build of ${service} does not get ${leftOut.slice(0, 8).join(', ')}, which may hold credentials. If it needs one of them, name that in a COPY line. Otherwise add them to .dockerignore`
  cli.stderr.write(`${plain(note)}\n`)

  const duplicate = join(await mkdtemp(join(directory, 'context-')), 'files')
  await copyContext(await realpath(context), dockerfile, leftOut, duplicate)
  return duplicate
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
      const lacksLayer = INCOMPLETE.test(messageOf(error))
      if (error instanceof CutExportError && !lacksLayer) throw toolFailed(`Cannot export ${shown}: ${error.message}`)

      const fix = lacksLayer
        ? `Docker's containerd image store does not pull a layer that it has already unpacked. Remove this image and those that share its layers, and deploy again`
        : 'Deploy with --pull to download it again'
      throw toolFailed(`Cannot export ${shown}: ${messageOf(error)}. ${fix}`)
    })
  const image = images.find(({ facts }) => facts.platform === withoutVariant(platform))
  if (image) return image
  throw imageError(
    `Wrong architecture: ${shown} is for ${images.map(({ facts }) => facts.platform).join(', ')}, but the nodes need ${platform}. Build it with "${engine.name} build --platform ${platform}"`,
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
