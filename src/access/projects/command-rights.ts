import type { Principal } from '../../base/cluster/identity.ts'
import { RpcError } from '../../base/errors.ts'
import type { Projects } from '../../deploy/contract/project.ts'
import type { Previews } from '../../pushes/contract/previews.ts'
import type { Rights } from '../rights/rights.ts'

interface CommandRightsNeeds {
  projects?: Pick<Projects, 'owners'>
  previews?: Pick<Previews, 'isOfAgent'>
}

/**
 * Returns the caller as the node that runs a command sees them. An agent counts as an operator of the previews into which it could deploy the
 * same command. The route's `check` has already kept it to its projects.
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED
 */
export function commandCaller({ projects, previews }: CommandRightsNeeds, rights: Rights, service: string): Principal {
  const { caller } = rights
  if (caller.kind !== 'person' || !rights.isAgent) return caller

  const project = projects?.owners().get(service)
  if (project !== undefined && previews?.isOfAgent(project))
    return { kind: 'person', name: caller.name, role: 'operator' }

  const message = `An agent cannot run a command in ${service}, which is not in a preview that only agents have deployed. Use a service of your own rehearsal or preview`
  throw new RpcError('P2P_RPC_ACCESS_DENIED', message, { service })
}
