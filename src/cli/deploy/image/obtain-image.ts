import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { messageOf } from '../../../base/errors.ts'
import { isDiskFull } from '../../../base/system-errors.ts'
import { DOCKERFILES } from '../../../deploy/index.ts'
import type { ContainerProgram } from '../../../service/index.ts'
import type { CliContext } from '../../context.ts'
import { type EngineCommand, toolFailed } from './engine-command.ts'
import { SavedArchive, type SavedImage } from './saved-image.ts'

export interface ImageRequest {
  container: ContainerProgram
  service: string
  folder: string
  /** Such as `linux/arm64`, optionally followed by a variant. */
  platform: string
  pull: boolean
  /** An empty directory for the exported image. */
  directory: string
}

/**
 * Builds or pulls an image with the user's engine, and exports it.
 * @throws {CliError} P2P_CLI_TOOL_FAILED
 */
export async function obtainImage(cli: CliContext, engine: EngineCommand, request: ImageRequest): Promise<SavedImage> {
  await engine.requireEngine()
  const { container, service } = request
  if (container.image !== undefined) return save(engine, await pull(engine, container.image, request), request)
  // The fixed tag keeps the build cache. The random tag cannot be moved by another deploy that builds at the same time.
  const repository = `localhost/p2p-build/${service.toLowerCase().replaceAll(/[_-]+/g, '-').replace(/-$/, '')}`
  const tag = `${repository}:${randomBytes(8).toString('hex')}`
  await build(cli, engine, [`${repository}:latest`, tag], request)
  try {
    return await save(engine, tag, request)
  } finally {
    await engine.run(['rmi', tag]).catch(() => undefined)
  }
}

async function pull(engine: EngineCommand, image: string, { platform, pull }: ImageRequest): Promise<string> {
  // Without a tag, `save` would export every tag of the repository.
  const name = /[:@][^/]*$/.test(image) ? image : `${image}:latest`
  if (!pull && (await engine.run(['image', 'inspect', name])).isOk) return name
  const { isOk, reason } = await engine.run(['pull', '--platform', platform, name], { isShown: true })
  if (isOk) return name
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
  const { context: written = '.', dockerfile, target, args = {} } = request.container.build ?? {}
  const context = resolve(request.folder, written)
  const candidates =
    dockerfile === undefined ? DOCKERFILES.map((name) => join(context, name)) : [resolve(context, dockerfile)]
  const file = candidates.find((path) => existsSync(path))
  if (file === undefined)
    throw toolFailed(`Cannot build ${request.service}: ${candidates[0]} does not exist. Create it, or name an image`)
  // Values go through the environment, which other users cannot see, unless that would reconfigure the command itself.
  const isHidden = ([name, value]: [string, string]): boolean =>
    (cli.environment[name] ?? value) === value && !/^(DOCKER|BUILD|CONTAINER|LD_|XDG_)|_PROXY$/i.test(name)
  const { isOk } = await engine.run(
    [
      'build',
      // Podman's default format has no HEALTHCHECK.
      ...(engine.isPodman ? ['--format=docker'] : []),
      ...(request.pull ? ['--pull'] : []),
      `--platform=${request.platform}`,
      `--file=${file}`,
      ...tags.map((tag) => `--tag=${tag}`),
      ...(target === undefined ? [] : [`--target=${target}`]),
      ...Object.entries(args).map((pair) => `--build-arg=${isHidden(pair) ? pair[0] : pair.join('=')}`),
      context,
    ],
    { isShown: true, env: Object.fromEntries(Object.entries(args).filter(isHidden)) },
  )
  if (!isOk)
    throw toolFailed(
      `The build of ${file} for ${request.platform} failed; nothing was deployed. Fix the error above and deploy again`,
    )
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
  const images = await attempt([`--platform=${platform}`])
    .catch((error: unknown) => (isDiskFull(error) ? Promise.reject(error) : attempt([])))
    .catch((error: unknown) => {
      if (isDiskFull(error)) throw error
      throw toolFailed(`Cannot export ${shown}: ${messageOf(error)}. Deploy with --pull to download it again`)
    })
  const image = images.find(({ facts }) => facts.platform === withoutVariant(platform))
  if (image) return image
  throw toolFailed(
    `Wrong architecture: ${shown} is for ${images.map(({ facts }) => facts.platform).join(', ')}, but the nodes need ${platform}. Deploy with --pull, or build it with "${engine.name} build --platform ${platform}"`,
  )
}

export function withoutVariant(platform: string): string {
  return platform.split('/', 2).join('/')
}
