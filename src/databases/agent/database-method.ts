import { z } from 'zod'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { NodeDatabases } from './node-databases.ts'
import { method, requireLeader, type ServiceDefinition } from '../../service/index.ts'
import { DATABASE_CALL_MS_MAX, DATABASE_CALLS } from '../contract/database-schemas.ts'

/** Returns the method with which the leader calls the library of a database. Such a call is short, so nothing waits for it. */
export function databaseMethods(
  membership: Membership,
  databases: Pick<NodeDatabases, 'call'>,
): ServiceDefinition['methods'] {
  return {
    call_database: method({
      description: "Describes a database on this node, or changes its apps' accounts; called by the leader",
      public: true,
      requiredRole: 'admin',
      timeoutMs: DATABASE_CALL_MS_MAX,
      params: z.strictObject({
        service_name: z.string().max(63),
        call: z.enum(DATABASE_CALLS),
        user: z.string().default(''),
        password: z.string().default(''),
      }),
      result: z.object({ output: z.string() }),
      async handler({ service_name: service, call, ...login }, { caller, signal }) {
        requireLeader(caller, 'deploy_agent/call_database', 'orchestrator', membership)
        const output = await databases.call(service, call, login, signal).catch((error: unknown) => {
          throw new DeployError('P2P_DEPLOY_REFUSED', messageOf(error), { service }, { cause: error })
        })
        return { output }
      },
    }),
  }
}
