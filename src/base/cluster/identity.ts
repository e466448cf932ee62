/** 1 to 63 characters: lower and upper case letters, digits, `-`, `_` and `.`, beginning with a letter or digit. */
export type NodeId = string

export const ROLES = ['coordinator', 'worker'] as const
export type NodeRole = (typeof ROLES)[number]

const NODE_ID = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/

export function isNodeId(value: string): boolean {
  return NODE_ID.test(value)
}

/** A node's identity, taken from its verified certificate. */
export interface NodeIdentity {
  /** The cluster's ID, which is also the name of its SPIFFE trust domain. */
  cluster: string
  role: NodeRole
  nodeId: NodeId
}

/**
 * Returns `spiffe://<cluster>/node/<role>/<node_id>`. This is the only URI in the subject alternative names of a node certificate (SPIFFE-ID
 * section 2).
 */
export function formatSpiffeId(identity: NodeIdentity): string {
  return `spiffe://${identity.cluster}/node/${identity.role}/${identity.nodeId}`
}

/** @returns undefined when `uri` is not a node identity of the form above */
export function parseSpiffeId(uri: string): NodeIdentity | undefined {
  const match = /^spiffe:\/\/([a-z0-9._-]{1,63})\/node\/(coordinator|worker)\/([^/]+)$/.exec(uri)
  if (!match || !isNodeId(match[3] as string)) return undefined
  return { cluster: match[1] as string, role: match[2] as NodeRole, nodeId: match[3] as string }
}

/**
 * Returns `spiffe://<cluster>/gateway/<node_id>`. This is the only URI in the subject alternative names of a gateway certificate. A gateway
 * identity can open tunnels, but does not count as a node.
 */
export function formatGatewayId({ cluster, nodeId }: Pick<NodeIdentity, 'cluster' | 'nodeId'>): string {
  return `spiffe://${cluster}/gateway/${nodeId}`
}

/** @returns undefined when `uri` is not a gateway's identity of the form above */
export function parseGatewayId(uri: string): Pick<NodeIdentity, 'cluster' | 'nodeId'> | undefined {
  const match = /^spiffe:\/\/([a-z0-9._-]{1,63})\/gateway\/([^/]+)$/.exec(uri)
  if (!match || !isNodeId(match[2] as string)) return undefined
  return { cluster: match[1] as string, nodeId: match[2] as string }
}

/** Roles that determine which calls are allowed. `node` and `coordinator` are for nodes; the others are for users. */
export const ACCESS_ROLES = ['viewer', 'operator', 'admin', 'node', 'coordinator'] as const
export type AccessRole = (typeof ACCESS_ROLES)[number]

/** User roles in ascending order. Each includes the permissions of the roles before it. */
export const USER_ROLES = ['viewer', 'operator', 'admin'] as const satisfies readonly AccessRole[]
export type UserRole = (typeof USER_ROLES)[number]

export function isUserRole(value: unknown): value is UserRole {
  return USER_ROLES.includes(value as UserRole)
}

/** Whether `role` has every permission of `other`. */
export function includesRole(role: UserRole, other: UserRole): boolean {
  return USER_ROLES.indexOf(role) >= USER_ROLES.indexOf(other)
}

/**
 * Rights of a service account. `metrics` can only read metrics. `deploy` has the viewer role and can also deploy. `previews` can only
 * deploy and remove the previews of its projects. `agent` also views those projects, and proposes changes to them.
 * `viewer` and `operator` match the user roles. A service account is never an admin.
 */
export const SERVICE_ACCOUNT_RIGHTS = ['metrics', 'viewer', 'deploy', 'previews', 'agent', 'operator'] as const
export type ServiceAccountRights = (typeof SERVICE_ACCOUNT_RIGHTS)[number]

/** A user's role, and where it applies. */
export interface Grant {
  role: UserRole
  /** Set for a *member*, whose role applies only to these projects. An admin is never a member. */
  projects?: string[] | undefined
  /** Further projects that a member may only view. `*` stands for the whole cluster. */
  views?: string[] | undefined
  /** Those of an operator's `projects` that they own. */
  owns?: string[] | undefined
  /** Set for a member who may create projects, and then owns them. */
  creates?: true | undefined
}

/** The roles in one project, in ascending order. */
export const MEMBER_ROLES = ['viewer', 'operator', 'owner'] as const
export type MemberRole = (typeof MEMBER_ROLES)[number]

/** The roles that a user can be given. A {@link Grant} stores an owner as an operator who `owns` projects. */
export const GRANTED_ROLES = [...MEMBER_ROLES, 'admin'] as const
export type GrantedRole = (typeof GRANTED_ROLES)[number]

export type ReadonlyGrant = { [Key in keyof Grant]: Readonly<Grant[Key]> }

/** Copies the grant out of a user, a session or a caller. */
export function grantOf({ role, projects, views, owns, creates }: Grant): Grant {
  // A sign-in with a lower role keeps `owns`.
  const mayOwn = role === 'operator' && projects !== undefined
  const owned = mayOwn ? (owns ?? []).filter((project) => projects.includes(project)) : []
  return {
    role,
    ...(projects && { projects }),
    ...(views && { views }),
    ...(owned.length > 0 && { owns: owned }),
    ...(mayOwn && creates && { creates }),
  }
}

/** Returns a member's role in each project. The key `*` stands for the whole cluster. */
export function rolesOf({ role, projects = [], views = [], owns = [] }: ReadonlyGrant): Map<string, MemberRole> {
  const roleIn = (project: string): MemberRole =>
    role === 'viewer' ? role : owns.includes(project) ? 'owner' : 'operator'
  return new Map([
    ...views.map((project) => [project, 'viewer'] as const),
    ...projects.map((project) => [project, roleIn(project)] as const),
  ])
}

/** The reverse of {@link rolesOf}. */
export function memberGrant(roles: ReadonlyMap<string, MemberRole>, creates?: true): Grant {
  const named = (...wanted: MemberRole[]): string[] =>
    [...roles].flatMap(([project, role]) => (wanted.includes(role) ? project : []))
  const projects = named('operator', 'owner')
  const views = named('viewer')
  if (projects.length === 0 && !creates)
    return views.includes('*') ? { role: 'viewer' } : { role: 'viewer', projects: views }
  return grantOf({ role: 'operator', projects, ...(views.length > 0 && { views }), owns: named('owner'), creates })
}

/** Returns text such as `operator of shop-staging; viewer of shop`. */
export function grantText(grant: ReadonlyGrant): string {
  if (!grant.projects) return grant.role
  const roles = [...rolesOf(grant)]
  const parts = MEMBER_ROLES.toReversed().flatMap((role) => {
    const names = roles.flatMap(([project, each]) => (each === role ? project : []))
    return names.length === 0 ? [] : `${role} of ${names.includes('*') ? 'all projects' : names.join(', ')}`
  })
  return [...parts, ...(grant.creates ? ['may create projects'] : [])].join('; ') || 'member of no project'
}

/** Whether a user may view nothing outside their own projects. */
export function seesOnlyProjects({ projects, views }: Grant): boolean {
  return projects !== undefined && !views?.includes('*')
}

/** The verified caller of a request: a node (by certificate), or a user or service account (by token). */
export type Principal =
  | { kind: 'anonymous' }
  | { kind: 'node'; nodeId: NodeId; role: NodeRole; service?: string }
  /**
   * `rights` is set for a service account whose permissions do not correspond to a user role. Services see such an account as a viewer.
   * `isLimited` is set for a deploy token that has only some projects or services.
   */
  | ({ kind: 'person'; name: string; rights?: Exclude<ServiceAccountRights, UserRole>; isLimited?: true } & Grant)

export const ANONYMOUS: Principal = { kind: 'anonymous' }

/**
 * The end user on whose behalf a call is made. The subject is set at sign-in, or by a service that has the `subject` permission. It propagates
 * to everything that the call triggers.
 */
export interface Subject {
  readonly user?: string | undefined
  readonly tenant?: string | undefined
  /** BCP 47: `de`, `pt-BR`. */
  readonly language?: string | undefined
}

export const SUBJECT_FIELDS = ['user', 'tenant', 'language'] as const satisfies readonly (keyof Subject)[]

export function isSameSubject(a: Subject | undefined, b: Subject | undefined): boolean {
  return a === b || SUBJECT_FIELDS.every((field) => a?.[field] === b?.[field])
}

/** Returns the caller's label for logs, rate limits and the audit log, such as `node:worker-1`, `person:admin` or `anonymous`. */
export function principalLabel(principal: Principal): string {
  switch (principal.kind) {
    case 'anonymous':
      return 'anonymous'
    case 'node':
      return principal.service ? `node:${principal.nodeId}/${principal.service}` : `node:${principal.nodeId}`
    case 'person':
      return `person:${principal.name}`
  }
}

/**
 * Returns a certificate's URI SAN, or undefined unless it has exactly one.
 * @param names the subject alternative names as Node.js lists them
 */
export function onlyUriOf(names = ''): string | undefined {
  // Node.js quotes names that contain separators. Cluster certificates never have such names, so reject the list rather than parse it.
  if (names.includes('"')) return undefined
  const uris = names.split(', ').filter((name) => name.startsWith('URI:'))
  return uris.length === 1 ? uris[0]?.slice('URI:'.length) : undefined
}
