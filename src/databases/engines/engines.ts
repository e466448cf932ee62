import type { DatabaseKind } from '../../base/services/databases.ts'
import type { BackupFormat } from '../../backups/contract/service-backups.ts'
import type { DatabaseEngine, ManagedServer, PhysicalBackups, WriteAheadLog } from './engine.ts'
import { MONGODB } from './mongodb/engine.ts'
import { MYSQL } from './mysql/engine.ts'
import { POSTGRES } from './postgres/engine.ts'
import { REDIS } from './redis/engine.ts'

export const ENGINES: readonly DatabaseEngine[] = [POSTGRES, MYSQL, MONGODB, REDIS]
export const SERVERS: readonly ManagedServer[] = ENGINES.flatMap(({ servers }) => servers)

/** The tasks of a continuous backup do not name their engine, because only one has a log. */
export const WRITE_AHEAD_LOG = POSTGRES.log as WriteAheadLog

export function serverOf(kind: DatabaseKind): ManagedServer {
  return SERVERS.find((server) => server.kind === kind) as ManagedServer
}

export function engineOfKind(kind: DatabaseKind): DatabaseEngine {
  return ENGINES.find(({ servers }) => servers.includes(serverOf(kind))) as DatabaseEngine
}

/** Returns the engine whose own tools make and restore a format. */
export function engineOfFormat(format: BackupFormat): DatabaseEngine | undefined {
  return ENGINES.find(({ name, physical }) => name === format || physical?.format === format)
}

/** Returns undefined unless the format is a physical backup. */
export function physicalBackupsOf(format: BackupFormat): PhysicalBackups | undefined {
  return ENGINES.find(({ physical }) => physical?.format === format)?.physical
}

/** @param parts each is inserted as it is */
export function databaseUrl(
  kind: DatabaseKind,
  parts: Record<'user' | 'password' | 'address' | 'name', string>,
): string {
  const { url, database } = serverOf(kind)
  return `${url.scheme}://${parts.user}:${parts.password}@${parts.address}${database.variables.length > 0 ? `/${parts.name}` : ''}`
}
