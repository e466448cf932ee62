/* What every layer knows about the databases that the key `database` of p2p.yaml describes. How each works is in data/databases/. */
import { isProductionName } from './environments.ts'

export const DATABASE_KINDS = ['postgres', 'mysql', 'mariadb', 'redis', 'valkey'] as const
export type DatabaseKind = (typeof DATABASE_KINDS)[number]

/** A `program` is the server that is installed on the node. */
export const DATABASE_FORMS = ['container', 'program'] as const
export type DatabaseForm = (typeof DATABASE_FORMS)[number]

export interface DatabaseVersion {
  kind: DatabaseKind
  /** One to three numbers, such as `17` or `11.4`. */
  version: string
}

export type DatabaseVersions = Partial<Record<DatabaseKind, string>>

export const DATABASE_VERSION = /^[1-9]\d?(\.\d{1,3}){0,2}$/

/** The name of a database within its server. It needs no escaping in SQL, a shell or a URL. */
export const DATABASE_NAME = /^\w[\w-]{0,39}$/

export const DATABASE_TITLES: Readonly<Record<DatabaseKind, string>> = {
  postgres: 'PostgreSQL',
  mysql: 'MySQL',
  mariadb: 'MariaDB',
  redis: 'Redis',
  valkey: 'Valkey',
}

/** Whether apps migrate a database of this kind. */
export const HAS_SCHEMA: Readonly<Record<DatabaseKind, boolean>> = {
  postgres: true,
  mysql: true,
  mariadb: true,
  redis: false,
  valkey: false,
}

/** The names under which a database's service receives its secrets. */
export const DATABASE_SECRETS = { admin: 'admin.password', user: 'app.user', password: 'app.password' } as const

/** Apps sign in as one of these. Where a login can have only one password, a rotation changes to the other. */
export const DATABASE_LOGINS = ['app_1', 'app_2'] as const

/** A primary and two standbys. With one standby, its loss would stop all writes until a leader had recorded that. */
export const DATABASE_COPIES = 3

const TASK_DATABASE_KIND: DatabaseKind = 'postgres'

/** The service that stores the tasks of all that have no PostgreSQL with copies of their own. The leader creates it. */
export const SHARED_TASK_DATABASE = 'cluster_tasks'

/** Its secrets. They are in no folder, so that no project can own them. */
export const SHARED_TASK_SECRETS = {
  admin: `${SHARED_TASK_DATABASE}.admin-password`,
  user: `${SHARED_TASK_DATABASE}.user`,
  password: `${SHARED_TASK_DATABASE}.password`,
} as const

export function isSharedTaskSecret(name: string): boolean {
  return Object.values<string>(SHARED_TASK_SECRETS).includes(name)
}

/** Formats a kind and version: `PostgreSQL 17`. */
export function databaseTitle({ kind, version }: DatabaseVersion): string {
  return `${DATABASE_TITLES[kind]} ${version}`
}

/** Begins the labels that the planner gives to a node for its installed servers. */
export const SERVER_LABEL_PREFIX = 'installed-server/'

export function serverLabel({ kind, version }: DatabaseVersion): string {
  return `${SERVER_LABEL_PREFIX}${kind}:${version}`
}

/**
 * Returns a node's labels for its servers. Version 11.4.2 also counts as 11.4 and as 11.
 * @param servers such as `mariadb:11.4.2`
 */
export function serverLabels(servers: readonly string[] = []): Record<string, string> {
  const names = servers.flatMap((server) =>
    server.split('.').map((_, index, parts) => SERVER_LABEL_PREFIX + parts.slice(0, index + 1).join('.')),
  )
  return Object.fromEntries(names.map((name) => [name, 'true']))
}

/** Returns the free disk space that a standby needs to clone a database of this size. */
export function cloneBytes(dataBytes: number): number {
  return Math.ceil(dataBytes * 1.1) + 64 * 2 ** 20
}

/** Returns the keys of a new database as one line of YAML. @param database such as `postgres:17` */
export function newDatabaseText(database: string): string {
  return `{ database: ${JSON.stringify(database)} }`
}

/** Whether a server can keep its project's tasks. */
export function canHoldTasks(server: { kind: string } | undefined): boolean {
  return server?.kind === TASK_DATABASE_KIND
}

/** The keys that can tie a server to one node. */
interface PlacingKeys {
  volumes?: string | readonly string[] | undefined
  ports?: object | undefined
  container?: unknown
}

/** Says why the keys of a service allow only one copy, as a clause. */
export function fileObstacleToCopies(
  { volumes = [], ports = {}, container }: PlacingKeys,
  environment: string | undefined,
): string | undefined {
  if (environment !== undefined && !isProductionName(environment)) return 'its environment is not production'
  if (volumes.length > 0) return 'it has "volumes", which other services may share'
  const { network, volumes: mounted } = (container || {}) as { network?: unknown; volumes?: object }
  if (network !== undefined || Object.keys(mounted ?? {}).length > 1)
    return 'its container has a "network" or several "volumes", which tie it to one node'
  // Its clients would lose it whenever the primary changes.
  if (Object.values(ports).some((port) => port !== 0)) return 'it has a fixed port'
  return undefined
}
