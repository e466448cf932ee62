/* Reads what a repository's Compose file says about its apps. It needs no Compose, and ignores the keys that it does not understand. */
import { posix } from 'node:path'
import { parse } from 'yaml'
import { z } from 'zod'
import { tryOr } from '../../base/try-or.ts'
import { shellWord } from '../../base/text/shell-words.ts'
import { DEVELOPMENT_SERVER, imageLayout } from '../../builds/detect/image-layout.ts'
import { has, text as sourceText } from '../../builds/detect/project.ts'
import { COMPOSE_NAMES, COMPOSE_OVERRIDE_NAMES } from '../compose/find-compose-files.ts'

const PROXY_NAMES = ['proxy', 'nginx', 'caddy', 'traefik', 'httpd', 'cloudflared', 'tailscale']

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

const CONDITIONS = z.record(z.string(), z.object({ condition: z.string().optional() }))

const SERVICE = z.object({
  build: lenient(z.preprocess((value) => (typeof value === 'string' ? { context: value } : value), BUILD)),
  command: lenient(LINE),
  entrypoint: lenient(LINE),
  working_dir: lenient(z.string()),
  volumes: lenient(z.array(MOUNT)),
  ports: lenient(z.array(z.unknown())),
  expose: lenient(z.array(z.unknown())),
  develop: z.unknown().optional(),
  image: lenient(z.string()),
  labels: z.unknown().optional(),
  networks: z.unknown().optional(),
  network_mode: lenient(z.string()),
  profiles: lenient(z.array(z.string())),
  depends_on: lenient(
    z.union([
      CONDITIONS,
      z
        .array(z.string())
        .transform((names): z.infer<typeof CONDITIONS> => Object.fromEntries(names.map((name) => [name, {}]))),
    ]),
  ),
})
const FILE = z.object({ services: z.record(z.string(), SERVICE.catch({})).default({}) })

export interface DeclaredService {
  name: string
  /** The context is relative to the repository, and the Dockerfile to the context. */
  build: z.infer<typeof BUILD> | undefined
  /** Without its registry, owner and tag. */
  image: string | undefined
  dependencies: string[]
  command: string | undefined
  entryPoint: string | undefined
  directory: string | undefined
  /** The repository's folders that it mounts, each with its place in the container. */
  mounts: [source: string, destination: string][]
  hasPorts: boolean
  /** Set if it may get requests without listing a port: from a service that depends on it, a proxy that reads its labels, or another network. */
  mayBeReached: boolean
  /** Set if another service waits for it to exit. */
  isOneOff: boolean
  isForDevelopment: boolean
}

export interface ComposeEvidence {
  file: string
  /** Whether it has keys that only P2P Core reads. */
  isForCluster: boolean
  /** Whether it runs a reverse proxy, which needs no service to list its port. */
  hasProxy: boolean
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

  const dependencies = [...merged.values()].flatMap(({ depends_on: others = {} }) => Object.entries(others))
  const conditionsOn = (name: string) =>
    dependencies.filter(([other]) => other === name).map(([, { condition }]) => condition)
  const started = [...merged].filter(([, { profiles = [] }]) => profiles.length === 0)

  return {
    file,
    isForCluster: texts.some((text) => text.includes('x-p2p-')),
    hasProxy: started.some(([name, { image = '' }]) => PROXY_NAMES.some((each) => `${name} ${image}`.includes(each))),
    services: started.map(([name, keys]) => serviceOf(name, keys, conditionsOn(name))),
  }
}

function servicesIn(text: string): [string, z.infer<typeof SERVICE>][] {
  return tryOr(() => Object.entries(FILE.parse(parse(text, { merge: true, logLevel: 'silent' })).services), [])
}

/** @param conditions one for each service that depends on it */
function serviceOf(name: string, keys: z.infer<typeof SERVICE>, conditions: (string | undefined)[]): DeclaredService {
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
    image: keys.image?.split('/').at(-1)?.split(':')[0],
    dependencies: Object.keys(keys.depends_on ?? {}),
    command,
    entryPoint,
    directory: keys.working_dir,
    mounts,
    hasPorts: ports.length + expose.length > 0,
    mayBeReached: conditions.length > 0 || (keys.labels ?? keys.networks ?? keys.network_mode) !== undefined,
    isOneOff: conditions.includes('service_completed_successfully'),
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
    const { copiedPaths } = imageLayout(posix.join(folder, context), dockerfile)
    const sources = copiedPaths.map(([source]) => posix.join(context, source))
    return sources.includes(path) || sources.includes(posix.join(path, 'src'))
  })
}
