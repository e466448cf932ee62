import { posix } from 'node:path'
import type { ServiceSpec } from '../../runtime/index.ts'
import { type Manifest, programOf } from '../../service/index.ts'
import type { DatabaseEngine, PackedService } from './engine.ts'
import { ENGINES, engineOfKind } from './engines.ts'

/** Recognises a database server by its image or its command, or one behind a start script by a variable. */
export function engineOf(service: PackedService): DatabaseEngine | undefined {
  const { manifest } = service
  const { kind } = manifest.managedDatabase ?? {}
  if (kind !== undefined) return engineOfKind(kind)
  const { command, args = [] } = programOf(manifest) ?? {}
  // Bitnami's images have their own paths and variables, and a new member of a replica set accepts no writes.
  if (manifest.container?.image?.includes('bitnami') || args.some((arg) => arg.includes('--replSet'))) return undefined
  const program = posix.basename(command ?? args[0] ?? '')
  const found =
    serverIn(service) ??
    ENGINES.find(({ signs }) => signs.image.test(imageNameOf(manifest)) || signs.command.test(program))
  const env = { ...manifest.exec?.env, ...manifest.env }
  return found ?? ENGINES.find(({ signs }) => env[signs.programVariable ?? '']?.startsWith('{data}'))
}

export function isDatabase(service: PackedService): boolean {
  return engineOf(service) !== undefined
}

/** Every status of every service asks this, and a bundle never changes. */
const activityByManifest = new WeakMap<Manifest, boolean>()

/** Whether the service is a database whose sessions and queries can be read. */
export function hasActivity(service: PackedService | undefined): boolean {
  if (!service) return false

  const has = activityByManifest.get(service.manifest) ?? engineOf(service)?.activity !== undefined
  activityByManifest.set(service.manifest, has)
  return has
}

/** Tools such as those for backups are built from a database's image too, so the container must also run the server. */
function serverIn({ manifest, image }: PackedService): DatabaseEngine | undefined {
  const { command, args = [] } = manifest.container ?? {}
  const { env = {}, command: usual = '' } = image?.program ?? {}
  // The official entrypoints pass options on to the server.
  const isUsual = command === undefined && (args[0]?.startsWith('-') ?? true)
  // A shell's line may end in the server.
  const programs = isUsual
    ? [usual]
    : [command ?? '', args[0] ?? '', /\bexec (?:\S*entrypoint\S* )?(\S+)/.exec(args.join(' '))?.[1] ?? '']
  return ENGINES.find(
    ({ signs }) =>
      Object.keys(env).some((key) => signs.variable.test(key)) &&
      programs.some((program) => signs.command.test(posix.basename(program))),
  )
}

function imageNameOf({ container }: Manifest): string {
  return posix.basename((container?.image ?? '').replace(/@.*/, '')).replace(/:.*/, '')
}

function variablesOf({ manifest, image }: PackedService): Partial<Record<string, string>> {
  return { ...image?.program?.env, ...manifest.container?.env, ...manifest.env }
}

/** Returns the major version of a server whose data belongs to one, if that is known. */
export function majorVersionOf(service: PackedService | undefined): number | undefined {
  return service && engineOf(service)?.upgrade?.majorOf(service)
}

/** Whether a database's container keeps its files at a path inside it. */
export function isDatabasePath(service: PackedService, written: string): boolean {
  const database = engineOf(service)
  if (database === undefined) return false
  const chosen = variablesOf(service)[database.signs.dataVariable ?? '']
  return database.signs.paths.test(posix.resolve('/', written)) || (chosen !== undefined && contains(written, chosen))
}

/**
 * Returns where a database's container would keep its data although nothing is mounted there.
 * @param env the deployment's variables
 */
export function unmountedDataPath(service: PackedService, env: ServiceSpec['env']): string | undefined {
  const database = serverIn(service)
  const { args = [], volumes, mounts, tmpfs } = service.manifest.container ?? {}
  if (database === undefined) return undefined
  const [, inArguments] =
    /(?:^| )(?:-D ?|--(?:datadir|dbpath|dir)[= ]|data_directory=)(\/\S+)/.exec(args.join(' ')) ?? []
  const { dataVariable } = database.signs
  const inVariables = dataVariable && { ...variablesOf(service), ...env }[dataVariable]
  const paths = [inArguments, inVariables ?? database.signs.dataPath].filter((path) => path !== undefined)
  const mounted = Object.keys({ ...volumes, ...mounts, ...tmpfs })
  // PostgreSQL's -D may name only the directory of its settings.
  const candidates = dataVariable ? paths : paths.slice(0, 1)
  return candidates.some((path) => mounted.some((each) => contains(each, path))) ? undefined : paths[0]
}

function contains(directory: string, path: string): boolean {
  return `${posix.resolve('/', path)}/`.startsWith(`${posix.resolve('/', directory)}/`)
}

/** Returns the volumes of a database's container that its dump does not cover. There are none if the database's own volume is unknown. */
export function volumesBesideDatabase(service: PackedService): Record<string, string> {
  const all = Object.entries(service.manifest.container?.volumes ?? {})
  const others = all.filter(([path]) => !isDatabasePath(service, path))
  return others.length < all.length ? Object.fromEntries(others) : {}
}

/** Whether a database keeps its files in this one of its service's data directories. Any of a container's may hold an unknown path. */
export function holdsDatabase(
  directory: string,
  service: PackedService,
  { name, volumes = {}, env }: Pick<ServiceSpec, 'name' | 'volumes' | 'env'>,
): boolean {
  const { manifest } = service
  const holds = (volume = ''): boolean => (volumes[volume]?.directory ?? name) === directory
  if (manifest.container) {
    const own = Object.entries(manifest.container.volumes ?? {}).filter(([path]) => isDatabasePath(service, path))
    return own.length === 0 || own.some(([, volume]) => holds(volume))
  }
  const settings = JSON.stringify([env, manifest.env, manifest.exec])
  return holds(/(?:PGDATA|-D|--datadir|--dbpath|--dir)\W{0,3}\{volume:([\w.-]+)\}/.exec(settings)?.[1])
}
