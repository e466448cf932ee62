import { lstatSync, existsSync } from 'node:fs'
import { readFile, realpath } from 'node:fs/promises'
import { join, relative, resolve } from 'node:path'
import { utf8 } from '../../base/binary/bytes.ts'
import type { ContainerProgram } from '../../service/index.ts'
import { unbuildableError } from '../../bundles/archive/bundle-error.ts'
import { fileOnDisk, generatedFile, type PackedFile } from '../../bundles/archive/packed-file.ts'
import { applyReserved, type ReservedFile } from '../packing/reserved-files.ts'
import { innerTarget } from '../tool/links.ts'
import { type BuildSourceFiles, findSource, slashed } from '../tool/source-files.ts'
import type { ImageBuild } from '../../bundles/contract/build.ts'
import { DOCKERFILES } from '../detect/detect-service.ts'
import { checkBuildContext, contextRules } from '../packing/build-context.ts'
import { type BaseImage, type ImageConfig, parseImageConfig } from '../../bundles/image/bundle-image.ts'
import { type Dockerfile, planDockerfile } from './stages.ts'
import { WANTS_VARIABLES, wordsOf } from './syntax.ts'
import { GENERATED_MARK, generatedContext } from '../languages/generated-context.ts'

/** In the source bundle of an image, these hold the build context and the {@link ContextSettings}. The other files are the container's mounts. */
export const CONTEXT_FOLDER = '.p2p/context/'
export const CONTEXT_SETTINGS_PATH = '.p2p/context.json'

export interface ContextSettings {
  dockerfile: Dockerfile
  /** Targets by path, because a bundle cannot hold links. */
  links: Record<string, string>
}

/** What a node needs in order to build an image. */
export interface ImageSource {
  /** A placeholder for the image's configuration. It has the platform, ports, volumes and health check that the image will have. */
  config: string
  files: PackedFile[]
  bases: BaseImage[]
  build: ImageBuild
  /** The arguments that get the values of the service's variables. */
  variables: string[] | undefined
  notes: string[]
}

interface SourceRequest {
  folder: string
  platform: string
  reserved: readonly ReservedFile[]
  /** Stores a base image in the cluster. */
  storeBase: (name: string) => Promise<Omit<BaseImage, 'name'>>
}

/** The others need the deployer's machine, or would give the build more power than a container has. */
const SUPPORTED = ['context', 'dockerfile', 'inline', 'target', 'args', 'labels', 'noCache', 'pull', 'tags']
const DOCKERFILE_BYTES_MAX = 256 * 1_024

/** @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID; the errors of `storeBase` */
export async function imageSource(
  build: NonNullable<ContainerProgram['build']>,
  { folder, platform, reserved, storeBase }: SourceRequest,
): Promise<ImageSource> {
  const { context = '.', target, args = {}, labels = {}, noCache } = build
  const isSet = (value: unknown): boolean =>
    typeof value === 'object' ? Object.keys(value ?? {}).length > 0 : value !== undefined && value !== 'default'
  const elsewhere = 'or build the image on a machine with Docker or Podman'
  const [option] = Object.entries(build).find(([key, value]) => !SUPPORTED.includes(key) && isSet(value)) ?? []
  if (option === 'secrets')
    throw unbuildableError(
      option,
      `are not sent to a node. List secrets of the cluster in "build.secrets" of p2p.yaml, ${elsewhere}`,
    )
  if (option !== undefined)
    throw unbuildableError(option, `is a build option that a node does not support. Remove it, ${elsewhere}`)
  const root = await realpath(resolve(folder, context)).catch(() => {
    throw unbuildableError(
      context,
      `is not a folder, which a node needs as the build context. Correct it, ${elsewhere}`,
    )
  })
  const candidates = (build.dockerfile === undefined ? DOCKERFILES : [build.dockerfile]).map((name) =>
    resolve(root, name),
  )
  const path = build.inline === undefined ? (candidates.find((each) => existsSync(each)) ?? candidates[0]) : undefined
  await checkBuildContext(root, path)
  const name = path === undefined ? 'the inline Dockerfile' : slashed(relative(root, path))
  const text =
    build.inline ??
    (await readFile(path as string, 'utf8').catch(() => {
      throw unbuildableError(name, 'cannot be read. Create it, or name an image')
    }))
  if (text.length > DOCKERFILE_BYTES_MAX)
    throw unbuildableError(name, 'is larger than 256 KiB. Move its scripts into files')

  const source = await (build.inline?.endsWith(GENERATED_MARK) ? generatedContext(root) : ownContext(root, path))
  const { files, links, leftOut } = contextFiles(source, reserved)
  const dockerfile = { name, text, target, platform }
  const bases = new Map<string, BaseImage>()
  const baseOf = async (image: string): Promise<{ tag: string; config: ImageConfig }> => {
    const base = bases.get(image) ?? { name: image, ...(await storeBase(image)) }
    bases.set(image, base)
    return { tag: image, config: parseImageConfig(base.config) }
  }
  const { declared, stages } = await planDockerfile(dockerfile, { args, baseOf })
  const declaredArguments = stages
    .flatMap(({ steps }) => steps)
    .filter(({ keyword }) => keyword === 'ARG')
    .flatMap((step) => wordsOf(step.text))
  const variables = text.includes(WANTS_VARIABLES)
    ? [...new Set(declaredArguments.map((word) => word.replace(/=.*/s, '')))]
    : undefined
  const notes: string[] = []
  if (leftOut.length > 0)
    notes.push(`The build does not get ${leftOut.slice(0, 8).join(', ')}, which may hold credentials`)
  const [os, architecture] = platform.split('/')
  const settings: ContextSettings = { dockerfile, links }
  return {
    config: JSON.stringify({ os, architecture, rootfs: {}, config: declared }),
    files: [...files, generatedFile(CONTEXT_SETTINGS_PATH, utf8(JSON.stringify(settings)))],
    bases: [...bases.values()],
    build: { args, labels, ...(noCache && { cache: false }) },
    variables,
    notes,
  }
}

/** Selects what any build would get, less what the Dockerfile's ignore file excludes. */
async function ownContext(root: string, dockerfile: string | undefined): Promise<BuildSourceFiles> {
  const { isIgnored } = await contextRules(root, dockerfile)
  const source = await findSource(root, root)
  const isWanted = (path: string): boolean => !isIgnored(path)
  return { ...source, paths: source.paths.filter(isWanted), leftOut: source.leftOut.filter(isWanted) }
}

function contextFiles(source: BuildSourceFiles, reserved: readonly ReservedFile[]) {
  const { root } = source
  const links: ContextSettings['links'] = {}
  const leftOut = new Set(source.leftOut)
  const selection = { files: new Map<string, PackedFile>(), leftOut, packages: [] }
  for (const path of source.paths) {
    const stats = lstatSync(join(root, path))
    const name = path.normalize('NFC')
    if (stats.isFile()) selection.files.set(name, fileOnDisk(CONTEXT_FOLDER + name, join(root, path), stats))
    else links[name] = innerTarget(root, path) ?? refuseLink(path)
  }
  applyReserved(root, selection, {}, reserved)
  return { files: [...selection.files.values()], links, leftOut: [...leftOut] }
}

function refuseLink(path: string): never {
  throw unbuildableError(
    path,
    'is a symbolic link that leaves the folder. Replace it with what it points to, or add it to .dockerignore',
  )
}
