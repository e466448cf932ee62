/* Turns a `p2p.yaml` into the file that `p2p dev` deploys to its own node, and says what that changes. */
import { databaseTitle, serverLabel, serverLabels } from '../../base/services/databases.ts'
import { serverOf } from '../../databases/engines/engines.ts'
import { parseDatabaseKey } from '../project/database-keys.ts'
import { type ParsedFile, parseProjectFile } from '../project/project-file.ts'
import type { ServiceKeys } from '../project/service-keys.ts'
import { localHost, mainHostname, withLocalAddresses } from './local-hosts.ts'

/** The environment that `p2p dev` applies, if the file has it. `dev` and `development` are often deployed to clusters. */
export const LOCAL_ENVIRONMENT = 'local'

/** These choose machines, pace a rollout or protect production's data. */
const CLUSTER_KEYS = [
  'count',
  'every',
  'copies',
  'label',
  'spread-by',
  'per-node',
  'memory',
  'cpus',
  'platform',
  'pull',
  'strategy',
  'batch',
  'watch',
  'healthy-for',
  'check',
  'backup',
  'keep',
] as const satisfies (keyof ServiceKeys)[]

export interface LocalMachine {
  /** The port at which browsers reach the sites. */
  sitePort: number
  hasEngine: boolean
  /** The installed database servers, such as `postgres:17.2`. */
  servers: readonly string[]
}

/** Parses the file with its local environment. The project keeps the name that it has in production. @throws {CliError} P2P_CLI_USAGE */
export function parseLocalFile(text: string, path: string): ParsedFile {
  const production = parseProjectFile(text, path)
  if (!production.environments.includes(LOCAL_ENVIRONMENT)) return production
  return { ...parseProjectFile(text, path, LOCAL_ENVIRONMENT), name: production.name }
}

/** @returns also a sentence for each difference from a deploy */
export function localFile(written: ParsedFile, machine: LocalMachine): { file: ParsedFile; notes: string[] } {
  const notes: string[] = []
  const unused = new Set<string>((['backup', 'undo'] as const).filter((key) => written[key] !== undefined))
  const main = mainHostname(written.services)

  const services = Object.entries(written.services).map(([key, original]) => {
    const keys = withLocalAddresses(original, machine.sitePort, 'http')
    for (const name of CLUSTER_KEYS) {
      if (keys[name] !== undefined) unused.add(name)
      delete keys[name]
    }
    if (original.count === 0) keys.count = 0

    if (keys.hosts !== undefined) keys.hosts = [keys.hosts].flat().map((host) => localHost(host, main))
    if (keys.database !== undefined && !machine.hasEngine)
      keys.database = installedDatabase(key, keys.database, machine, notes)

    const isJob = keys.once === true || keys.cron !== undefined
    return [key, { ...keys, ...(!isJob && { 'healthy-for': '0s' }) }] as const
  })

  if (unused.size > 0) notes.unshift(`These keys apply only to a cluster: ${[...unused].join(', ')}`)
  const { backup: _backup, undo: _undo, ...file } = written
  return { file: { ...file, services: Object.fromEntries(services) }, notes }
}

/** Falls back to the newest installed version of the same server. */
function installedDatabase(key: string, database: string, { servers }: LocalMachine, notes: string[]): string {
  const wanted = parseDatabaseKey(database)
  if (serverLabel(wanted) in serverLabels(servers)) return database

  const [newest] = servers
    .filter((server) => server.startsWith(`${wanted.kind}:`))
    .sort((a, b) => b.localeCompare(a, 'en', { numeric: true }))
  if (newest === undefined) return database

  // The other numbers change with the system's updates.
  const version = parseDatabaseKey(newest).version.split('.').slice(0, serverOf(wanted.kind).format.numbers).join('.')
  const installed = databaseTitle({ ...wanted, version })
  notes.push(
    `${key} runs the installed ${installed}, because this machine has neither version ${wanted.version} nor a container engine`,
  )
  return `${wanted.kind}:${version}`
}
