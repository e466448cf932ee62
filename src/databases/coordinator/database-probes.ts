import { messageOf } from '../../base/errors.ts'
import type { ConnectionUse } from '../../deploy/plan/free-connections.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { type DatabaseActivities, type DatabaseActivity, NO_FREE_CONNECTION } from '../contract/activity.ts'
import type { Databases } from '../contract/database.ts'
import { serverOf } from '../engines/engines.ts'
import {
  migrationInActivity,
  migrationInProcesses,
  type MigrationSigns,
  type MigrationState,
} from '../plan/migration-sessions.ts'
import { callDatabase, type DatabaseCallNeeds } from './database-calls.ts'

/** What a rollout asks one database. Each method rejects if the server does not respond. */
export interface DatabaseProbe {
  database: string
  connections(client: string): Promise<ConnectionUse>
  migration(signs: MigrationSigns): Promise<MigrationState>
  cancelStatement(id: string): Promise<unknown>
  endSession(id: string): Promise<unknown>
}

/** @returns undefined unless the service is a database whose sessions can be read */
export function probeOf(
  needs: DatabaseCallNeeds,
  databases: Pick<Databases, 'activity' | 'facts'>,
  database: string,
): DatabaseProbe | undefined {
  if (databases.activity.supports(database)) return activityProbe(databases.activity, database)

  const plan = needs.state.plan(database)
  const kind = plan && deploymentOf(plan).database?.kind
  if (!kind || !serverOf(kind).listsProcesses) return undefined

  return {
    database,
    async connections() {
      const { connections, connectionsMax = Infinity } = await databases.facts(database)
      return { database, own: connections, free: Math.max(0, connectionsMax - connections) }
    },
    migration: async (signs) => migrationInProcesses(database, await callDatabase(needs, database, 'processes'), signs),
    cancelStatement: (id) => callDatabase(needs, database, 'cancel_process', { process: Number(id) }),
    endSession: (id) => callDatabase(needs, database, 'end_process', { process: Number(id) }),
  }
}

/** Counts a database's connections. One that refuses even the admin is full, and its holders are unknown. */
export async function connectionUse(probe: DatabaseProbe, client: string): Promise<ConnectionUse> {
  try {
    return await probe.connections(client)
  } catch (error) {
    const isFull = [NO_FREE_CONNECTION, 'Too many connections'].some((text) => messageOf(error).includes(text))
    if (!isFull) throw error
    return { database: probe.database, free: 0, own: Infinity }
  }
}

function activityProbe(activity: DatabaseActivities, database: string): DatabaseProbe {
  return {
    database,
    async connections(client) {
      return { database, ...connectionsOf(client, await activity.read(database)) }
    },
    migration: async (signs) => migrationInActivity(database, await activity.read(database), signs),
    cancelStatement: (id) => activity.endSession(database, id, 'statement'),
    endSession: (id) => activity.endSession(database, id),
  }
}

function connectionsOf(client: string, { connections }: DatabaseActivity): Omit<ConnectionUse, 'database'> {
  const { used, allowed, holders } = connections
  const others = holders.flatMap(({ service = client, count }) => (service === client ? [] : { service, count }))
  const ofOthers = others.reduce((sum, { count }) => sum + count, 0)
  return { free: Math.max(0, allowed - used), own: used - ofOthers, other: others[0] }
}
