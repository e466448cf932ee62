/* Reads what a repository's Compose file says about its apps. It needs no Compose, and ignores the keys that it does not understand. */
import { posix } from 'node:path'
import { parse } from 'yaml'
import { z } from 'zod'
import { shellWord } from '../../base/text/shell-words.ts'
import { DEVELOPMENT_SERVER, imageLayout } from '../../builds/detect/image-layout.ts'
import { has, text as sourceText } from '../../builds/detect/project.ts'
import { COMPOSE_NAMES, COMPOSE_OVERRIDE_NAMES } from '../compose/find-compose-files.ts'

/** Compose also accepts such a key in forms that say nothing about the app. */
const lenient = <T extends z.ZodType>(schema: T) => schema.optional().catch(undefined)

const LINE = z.union([z.string(), z.array(z.coerce.string()).transform((words) => words.map(shellWord).join(' '))])
const MOUNT = z.union([
  z.string().transform((entry) => entry.split(':')),
  z.object({ source: z.string().default(''), target: z.string() }).transform(({ source, target }) => [source, target]),
])
const BUILD = z.object({
  context: z.string().default('.'),
  dockerfile: z.string().default('Dockerfile'),
  target: z.string().optional(),
})

const SERVICE = z.object({
  build: lenient(z.preprocess((value) => (typeof value === 'string' ? { context: value } : value), BUILD)),
  command: lenient(LINE),
  entrypoint: lenient(LINE),
  working_dir: lenient(z.string()),
  volumes: lenient(z.array(MOUNT)),
  ports: lenient(z.array(z.unknown())),
  expose: lenient(z.array(z.unknown())),
  develop: z.unknown().optional(),
  profiles: lenient(z.array(z.string())),
  depends_on: lenient(z.record(z.string(), z.object({ condition: z.string().optional() }))),
})
const FILE = z.object({ services: z.record(z.string(), SERVICE.catch({})).default({}) })

export interface DeclaredService {
  name: string
  /** The context is relative to the repository, and the Dockerfile to the context. */
  build: z.infer<typeof BUILD> | undefined
  command: string | undefined
  entryPoint: string | undefined
  directory: string | undefined
  /** The repository's folders that it mounts, each with its place in the container. */
  mounts: [source: string, destination: string][]
  hasPorts: boolean
  /** Set if another service waits for it to exit. */
  isOneOff: boolean
  isForDevelopment: boolean
}

export interface ComposeEvidence {
  file: string
  /** Whether it has keys that only P2P Core reads. */
  isForCluster: boolean
  /** Those that start without a profile. */
  services: DeclaredService[]
}

/** @returns undefined if the folder has no Compose file. One that cannot be parsed has no services */
export function composeEvidence(folder: string): ComposeEvidence | undefined {
  const [file, override = ''] = [COMPOSE_NAMES, COMPOSE_OVERRIDE_NAMES].map((all) =>
    all.find((name) => has(folder, name)),
  )
  if (file === undefined) return undefined

  const texts = [file, override].map((name) => sourceText(folder, name))
  const merged = new Map<string, z.infer<typeof SERVICE>>()
  for (const [name, keys] of texts.flatMap(servicesIn)) merged.set(name, { ...merged.get(name), ...keys })

  const awaited = [...merged.values()]
    .flatMap(({ depends_on: others = {} }) => Object.entries(others))
    .flatMap(([name, { condition }]) => (condition === 'service_completed_successfully' ? name : []))
  const started = [...merged].filter(([, { profiles = [] }]) => profiles.length === 0)

  return {
    file,
    isForCluster: texts.some((text) => text.includes('x-p2p-')),
    services: started.map(([name, keys]) => serviceOf(name, keys, awaited.includes(name))),
  }
}

function servicesIn(text: string): [string, z.infer<typeof SERVICE>][] {
  try {
    return Object.entries(FILE.parse(parse(text, { merge: true, logLevel: 'silent' })).services)
  } catch {
    return []
  }
}

function serviceOf(name: string, keys: z.infer<typeof SERVICE>, isOneOff: boolean): DeclaredService {
  const { volumes = [], ports = [], expose = [] } = keys
  const context = keys.build && posix.join(keys.build.context, '.')
  const isOwn = context !== undefined && !posix.isAbsolute(context) && !context.startsWith('..')
  const build = keys.build && isOwn ? { context, dockerfile: posix.normalize(keys.build.dockerfile) } : undefined

  const mounts = volumes
    .filter(([source = '']) => source === '.' || source.startsWith('./'))
    .map(([source = '', destination = '']): [string, string] => [posix.join(source, '.'), posix.join(destination, '.')])
  const mountsSource = mounts.some(([source]) => source === context)
  const buildsForDevelopment = [keys.build?.target, keys.build?.dockerfile].some((each) => each?.includes('dev'))
  const isWatched = mountsSource || keys.develop !== undefined
  const [command, entryPoint] = [keys.command, keys.entrypoint].map((line) => line?.trim().replaceAll('$$', '$'))

  return {
    name,
    build,
    command,
    entryPoint,
    directory: keys.working_dir,
    mounts,
    hasPorts: ports.length + expose.length > 0,
    isOneOff,
    isForDevelopment: isWatched || buildsForDevelopment || DEVELOPMENT_SERVER.test(`${entryPoint} ${command}`),
  }
}

/**
 * Lists the services that are built from an app's source.
 * @param path the app's folder in the repository
 */
export function servicesBuilding(
  folder: string,
  compose: ComposeEvidence | undefined,
  path: string,
): DeclaredService[] {
  return (compose?.services ?? []).filter(({ build }) => {
    if (!build) return false

    const { context, dockerfile } = build
    const home = posix.dirname(posix.join(context, dockerfile))
    if (home === path) return true

    // A Dockerfile elsewhere may be for the app, or for its database or proxy.
    const { copies } = imageLayout(posix.join(folder, context), dockerfile)
    const sources = copies.map(([source]) => posix.join(context, source))
    return sources.includes(path) || sources.includes(posix.join(path, 'src'))
  })
}
