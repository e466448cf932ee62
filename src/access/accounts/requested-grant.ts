import { type Grant, grantOf, type GRANTED_ROLES } from '../../base/cluster/identity.ts'
import { RpcError } from '../../base/errors.ts'
import { didYouMean } from '../../base/text/did-you-mean.ts'
import { type RightsNeeds, knownProjects } from '../rights/rights.ts'
import type { User } from './user.ts'

/** The role and the projects that a caller asks to give a user. */
export interface GrantRequest extends Pick<Grant, 'views' | 'owns' | 'creates'> {
  role: (typeof GRANTED_ROLES)[number]
  /** Null asks for the role in the whole cluster. */
  projects?: string[] | null | undefined
  /** Accepts projects that do not exist yet. */
  allow_new?: boolean | undefined
}

/** @throws {RpcError} P2P_RPC_INVALID_PARAMS if a part of the request would have no effect */
export function requestedGrant({ role, projects: named, views, owns, creates }: GrantRequest): Grant {
  const invalid = (message: string): RpcError => new RpcError('P2P_RPC_INVALID_PARAMS', message)
  const projects = named ?? (creates && role === 'owner' ? [] : undefined)
  if (creates && (!projects || role === 'viewer' || role === 'admin'))
    throw invalid('--create-projects needs the owner role, or the operator role with --project')
  if (role === 'owner' && !projects) throw invalid('An owner needs a project. Name it with --project')
  if (projects?.length === 0 && !creates) throw invalid('A member needs a project. Name it with --project')
  if (owns?.some((project) => role !== 'operator' || !projects?.includes(project)))
    throw invalid('"owns" can name only projects of an operator')
  return grantOf(
    role === 'owner'
      ? { role: 'operator', projects, views, owns: projects, creates }
      : { role, projects, views, owns, creates },
  )
}

/** Returns a user's next grant, or undefined if they already have the role. A member keeps their projects unless the request names others. */
export function changedGrant(user: User, request: GrantRequest): Grant | undefined {
  const { role, projects, views, owns, creates } = request
  if (projects !== undefined || views) return requestedGrant(request)
  if (!owns && !creates && !user.owns && !user.creates && role === (user.program ?? user.role)) return undefined
  return requestedGrant(
    user.program ? request : { ...request, projects: user.projects?.slice(), views: user.views?.slice() },
  )
}

/** Catches a mistyped project in a request. @throws {RpcError} P2P_RPC_INVALID_PARAMS */
export function requireKnownProjects(
  needs: RightsNeeds,
  users: readonly User[],
  { projects, views = [], allow_new: allowsNew }: GrantRequest,
): void {
  const known = [...knownProjects(needs), ...users.flatMap((user) => user.views ?? [])]
  const project = [...(projects ?? []), ...views].find((name) => name !== '*' && !known.includes(name))
  if (project === undefined || allowsNew) return

  const meant = didYouMean(project, known)
  const hint = meant === undefined ? 'List the projects with p2p projects.' : `Did you mean ${meant}?`
  throw new RpcError(
    'P2P_RPC_INVALID_PARAMS',
    `Unknown project ${project}. ${hint} To grant it before its first deploy, add --allow-new`,
    { project },
  )
}
