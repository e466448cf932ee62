import { grantText, type Principal, principalLabel } from '../../base/cluster/identity.ts'
import { RpcError } from '../../base/errors.ts'
import { ACCESS, accessRoleOf, type RouteKey, type RouteRule } from './access-table.ts'

/**
 * Says which job a caller may not do, and who can do it.
 * @param summary the route's, whose first clause names the job unless the access table does
 */
export function accessDenied(key: RouteKey, principal: Principal, summary = 'Do this'): RpcError {
  const rule = ACCESS[key] as RouteRule
  const [clause = ''] = summary.split(/[.;:] |, (?:and|or|which|with|even|newest|busiest|including|such|whether)\b/)
  const job = rule.job ?? clause.charAt(0).toLowerCase() + clause.slice(1)
  const details = { roles: rule.roles, role: accessRoleOf(principal), caller: principalLabel(principal) }
  const sentences = [`Only ${whoCan(rule, principal)} can ${job}`, callerText(principal)]
  const isToken = principal.kind === 'person' && principal.rights !== undefined
  const message = (isToken ? sentences.toReversed() : sentences).join('. ')
  return new RpcError('P2P_RPC_ACCESS_DENIED', message, details)
}

function whoCan({ roles, owners, check }: RouteRule, principal: Principal): string {
  if (!roles.includes('admin')) return 'a node'
  if (owners) return "the project's owner or an admin"
  if (!roles.includes('operator')) return 'an admin'
  const isLimited = principal.kind === 'person' && (principal.projects ?? principal.isLimited) !== undefined
  const where = isLimited && !check ? ' of the whole cluster' : ''
  return roles.includes('viewer') ? `a viewer, an operator or an admin${where}` : `an admin or an operator${where}`
}

function callerText(principal: Principal): string {
  if (principal.kind !== 'person') return `The caller is ${principalLabel(principal)}`
  const { name, rights } = principal
  // The token lacks the projects that its user has created since they signed in.
  if (principal.creates) return `${name} has a role only in their own projects`
  if (rights === undefined) return `${name} has the role ${grantText(principal)}`
  return `${name} is a service account that can only ${TOKEN_JOBS[rights]}`
}

const TOKEN_JOBS = {
  metrics: 'read metrics',
  deploy: 'deploy and view',
  previews: 'deploy and remove previews',
  agent: 'view its project, deploy previews, and propose a deploy or rollback of the whole project',
}
