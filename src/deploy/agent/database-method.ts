import { z } from 'zod'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { Membership } from '../../base/member.ts'
import { outputOf, runScript } from '../../data/index.ts'
import { method, requireLeader, type ServiceDefinition, type ServiceHost } from '../../service/index.ts'
import { DATABASE_CALL_MS_MAX, DATABASE_CALLS } from '../contract/database-schemas.ts'
import { TOOLS_VARIABLE } from '../databases/recipe.ts'

/** Returns the method with which the leader calls the tools of a database. Such a call is short, so nothing waits for it. */
export function databaseMethods(needs: {
  membership: Membership
  host: Pick<ServiceHost, 'runCommand'>
}): ServiceDefinition['methods'] {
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
      async handler({ service_name: service, call, user, password }, { caller, signal }) {
        requireLeader(caller, 'deploy_agent/call_database', 'orchestrator', needs.membership)
        const env = { P2P_NEW_USER: user, P2P_NEW_PASSWORD: password }
        const output = await outputOf(
          (script) =>
            runScript(
              (command) => needs.host.runCommand(service, command),
              { secrets: { password } },
              { ...script, env },
            ),
          { title: `The client of ${service}`, line: `. "$${TOOLS_VARIABLE}"; ${call}`, signal },
        ).catch((error: unknown) => {
          throw new DeployError('P2P_DEPLOY_REFUSED', messageOf(error), { service }, { cause: error })
        })
        return { output }
      },
    }),
  }
}
