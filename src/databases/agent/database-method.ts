import { z } from 'zod'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { Membership } from '../../base/cluster/member.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import type { NodeActivity } from './node-activity.ts'
import type { NodeDatabases } from './node-databases.ts'
import { method, requireLeader, type ServiceDefinition } from '../../service/index.ts'
import { ACTIVITY_CALL_MS_MAX, DATABASE_ACTIVITY, END_TARGET, ENDED_SESSION, SESSION_ID } from '../contract/activity.ts'
import { DATABASE_CALL_MS_MAX, DATABASE_CALLS } from '../contract/database-schemas.ts'
import { DATABASE_WRITES } from '../contract/writes.ts'

const INTERNAL = { public: true, requiredRole: 'admin', timeoutMs: ACTIVITY_CALL_MS_MAX } as const

/** Returns the methods with which the leader asks a database. Such a call is short, so nothing waits for it. */
export function databaseMethods(
  membership: Membership,
  databases: Pick<NodeDatabases, 'call'>,
  activity: NodeActivity,
): ServiceDefinition['methods'] {
  return {
    call_database: method({
      ...INTERNAL,
      description: "Describes a database on this node, or changes its apps' accounts; called by the leader",
      timeoutMs: DATABASE_CALL_MS_MAX,
      params: z.strictObject({
        service_name: z.string().max(63),
        call: z.enum(DATABASE_CALLS),
        user: z.string().default(''),
        password: z.string().default(''),
        process: z.int().positive().optional(),
      }),
      result: z.object({ output: z.string() }),
      async handler({ service_name: service, call, ...login }, { caller, signal }) {
        requireLeader(caller, 'deploy_agent/call_database', 'orchestrator', membership)
        const output = await databases.call(service, call, login, signal).catch(refuse(service))
        return { output }
      },
    }),

    read_activity: method({
      ...INTERNAL,
      description: 'Reads the sessions, locks and statistics of a database on this node; called by the leader',
      params: z.object({
        service_name: z.string().max(63),
        clients: z.array(z.string().max(63)).default([]),
        queries: z.boolean().default(false),
        tables: z.boolean().default(false),
        values: z.boolean().default(false),
      }),
      result: DATABASE_ACTIVITY,
      async handler({ service_name: service, clients, ...parts }, { caller, signal }) {
        requireLeader(caller, 'deploy_agent/read_activity', 'orchestrator', membership)
        return toSnakeCase(await activity.read(service, parts, clients, signal).catch(refuse(service)))
      },
    }),

    read_writes: method({
      ...INTERNAL,
      description: 'Counts what has been written to a database on this node; called by the leader',
      params: z.object({ service_name: z.string().max(63) }),
      result: DATABASE_WRITES,
      async handler({ service_name: service }, { caller, signal }) {
        requireLeader(caller, 'deploy_agent/read_writes', 'orchestrator', membership)
        return toSnakeCase(await activity.writes(service, signal).catch(refuse(service)))
      },
    }),

    end_session: method({
      ...INTERNAL,
      description: 'Ends a session of a database on this node; called by the leader',
      params: z.strictObject({ service_name: z.string().max(63), id: SESSION_ID, scope: END_TARGET.optional() }),
      result: ENDED_SESSION,
      async handler({ service_name: service, id, scope: target }, { caller, signal }) {
        requireLeader(caller, 'deploy_agent/end_session', 'orchestrator', membership)
        return { was_open: await activity.endSession(service, id, signal, target).catch(refuse(service)) }
      },
    }),
  }
}

function refuse(service: string): (error: unknown) => never {
  return (error) => {
    throw new DeployError('P2P_DEPLOY_REFUSED', messageOf(error), { service }, { cause: error })
  }
}
