/* The variables of a service's code when it runs outside any node, as for `p2p types` and the migrations of `p2p test`. None reaches production. */
import { delimiter, dirname, resolve } from 'node:path'
import { installedCommands } from '../../builds/detect/development-server.ts'
import { readJsonFile } from '../../builds/packing/read-service.ts'
import type { CliContext } from '../../client/context.ts'
import type { Manifest } from '../../service/index.ts'
import { accessInValue, type KnownHosts } from '../inheritance/production-access.ts'
import type { LocalProject } from '../project/local-project.ts'
import { resolveServices } from '../project/resolve-keys.ts'
import type { ResolvedKeys } from '../project/service-keys.ts'

/** Every host that a file names is outside this machine's test. */
export const NO_OWN_HOSTS: KnownHosts = { isOwn: () => false, ofProduction: [] }

const UNSET = 'unset'
const NOWHERE = { host: 'unset.invalid', port: 1 }
const PLACEHOLDER = /\{(uses|secret|host|volume):([\w.-]+)(\|[\w-]+)?\}/g
const OF_MACHINE =
  /^(PATH|PATHEXT|HOME|USER|LOGNAME|LANG|LC_\w+|TZ|TERM|TMPDIR|TE?MP|SYSTEMROOT|COMSPEC|USERPROFILE|(LOCAL)?APPDATA|LD_LIBRARY_PATH|NODE_OPTIONS|PYTHONPATH|VIRTUAL_ENV|JAVA_HOME|GEM_\w+)$/i
/** Variables that usually go with a database's address, such as its name. */
const OF_DATABASE = /^(PG|POSTGRES_|DB_|DATABASE_)/

/** A server that replaces a service of the project. */
export interface StandIn {
  key: string
  nameInCluster: string
  address: { host: string; port: number }
  /** By their names in `p2p.yaml`. */
  secrets: Readonly<Record<string, string>>
}

export interface StandInVariables {
  folder: string
  keys: ResolvedKeys
  manifest: Manifest
  /** The whole environment for its commands. */
  all: Record<string, string>
  /** Those with which it reaches a stand-in. */
  connecting: Record<string, string>
  /** Expands the placeholders of a command. */
  expand: (line: string) => string
}

/** Expands a service's variables. Secrets, credentials and the addresses of other servers get values that lead nowhere. */
export async function standInVariables(
  cli: CliContext,
  project: LocalProject,
  key: string,
  standIns: readonly StandIn[] = [],
): Promise<StandInVariables> {
  const services = Object.fromEntries(project.services.map((service) => [service.key, service.keys]))
  const keys = resolveServices(services).get(key)?.keys as ResolvedKeys
  const folder = resolve(project.folder, keys.path ?? '.')
  const manifest: Manifest = await readJsonFile(folder, 'manifest.json')

  const uses = { ...manifest.uses, ...keys.uses }
  const secrets = new Map(standIns.flatMap((server) => Object.entries(server.secrets)))
  const secretOf = (name: string): string | undefined => secrets.get(keys.secrets?.[name] ?? name)
  const serverOf = (name: string): StandIn | undefined => {
    const [target] = uses[name.replace(/\.(host|port)$/, '')]?.split(':') ?? []
    return standIns.find((server) => server.key === target || server.nameInCluster === target)
  }

  const expand = (_: string, kind: string, name: string): string => {
    // The passwords of stand-ins need no encoding.
    if (kind === 'secret') return secretOf(name) ?? UNSET
    if (kind !== 'uses') return kind === 'host' ? NOWHERE.host : UNSET

    const { host, port } = serverOf(name)?.address ?? NOWHERE
    return name.endsWith('.host') ? host : name.endsWith('.port') ? String(port) : `${host}:${port}`
  }
  const isConnecting = (name: string, text: string): boolean =>
    [...text.matchAll(PLACEHOLDER)].some(([, kind, used = '']) =>
      kind === 'uses' ? serverOf(used) : secretOf(used),
    ) || standIns.some((server) => String(services[key]?.env?.[name]).includes(`{url:${server.key}.`))

  const ofSecrets = Object.keys(keys.secrets ?? {}).flatMap((name) =>
    name.includes('.') ? [] : [[name, `{secret:${name}}`]],
  )
  const written = { ...Object.fromEntries(ofSecrets), ...manifest.exec?.env, ...manifest.env, ...keys.env }
  const variables = Object.entries(written).map(([name, value]) => {
    const text = String(value)
    const connects = isConnecting(name, text)
    const isHarmless = connects || accessInValue(name, text, NO_OWN_HOSTS).length === 0
    return { name, connects, value: isHarmless ? text.replace(PLACEHOLDER, expand) : withoutAccess(text) }
  })

  const hasServer = variables.some(({ connects }) => connects)
  const connecting = variables.filter(({ name, connects }) => connects || (hasServer && OF_DATABASE.test(name)))
  const byName = (list: typeof variables) => Object.fromEntries(list.map(({ name, value }) => [name, value]))
  const all = { ...byName(variables), ...machineVariables(cli, installedCommands(folder, project.folder)) }
  return {
    folder,
    keys,
    manifest,
    all,
    connecting: byName(connecting),
    expand: (line) => line.replace(PLACEHOLDER, expand),
  }
}

function withoutAccess(text: string): string {
  const scheme = /^[\w+:]+:\/\//.exec(text)?.[0]
  return scheme === undefined ? NOWHERE.host : `${scheme}${NOWHERE.host}/${UNSET}`
}

/** The shell's other variables may be production's. */
function machineVariables({ environment }: CliContext, commands: readonly string[]): Record<string, string> {
  const kept = Object.entries(environment).flatMap(([name, value]) =>
    value !== undefined && OF_MACHINE.test(name) ? [[name.toUpperCase(), value] as const] : [],
  )
  const variables = Object.fromEntries(kept)
  const PATH = [...commands, variables['PATH'], dirname(process.execPath)].filter(Boolean).join(delimiter)
  return { ...variables, PATH }
}
