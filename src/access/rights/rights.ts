import { RpcError } from '../../base/errors.ts'
import { type Grant, grantOf, type Principal, seesOnlyProjects } from '../../base/cluster/identity.ts'
import type { DeployRights } from '../../deploy/contract/rights.ts'
import { HostTable, parseHost } from '../../gateway/index.ts'
import type { Audience } from '../../telemetry/contract/audience.ts'
import { coordinatorOnly } from '../../base/cluster/coordinator-only.ts'
import { ACCESS, type AccessRule, isAllowed, type RouteKey } from './access-table.ts'
import { hideNames } from './hide-names.ts'
import { projectsText, Permit } from './permit.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { UserServices } from '../coordinator/user-services.ts'
import { withoutPreview } from '../../base/services/project-index.ts'
import type { ProjectDeletions } from '../../deploy/contract/project-deletion.ts'
import type { Projects } from '../../deploy/contract/project.ts'
import type { Previews } from '../../pushes/contract/previews.ts'
import { DEPLOY_REHEARSAL, REHEARSAL_ACCOUNT_PREFIX } from '../../pushes/contract/rehearsals.ts'
import type { Repositories } from '../../pushes/contract/repository.ts'
import type { GatewayAdmin } from '../../gateway/contract/gateway-admin.ts'
import type { ServiceBackups } from '../../backups/contract/service-backups.ts'
import { encodePath } from '../../base/net/web-paths.ts'

/** The state from which rights are computed. Only the leader has the optional parts. */
export interface RightsNeeds {
  membership: Membership
  people?: Pick<UserServices, 'admin'>
  projects?: Pick<Projects, 'get' | 'list' | 'owners'>
  deletions?: Pick<ProjectDeletions, 'hasRecord' | 'deletedAtMs' | 'whySecretIsNeeded'>
  previews?: Pick<Previews, 'list' | 'settings'>
  repositories?: Pick<Repositories, 'list'>
  gatewayAdmin?: Pick<GatewayAdmin, 'hosts'>
  serviceBackups?: Pick<ServiceBackups, 'list'>
}

/**
 * Decides what a caller may view and change within the routes that the access table allows. Each permit is computed from the current state, so
 * a stream asks again for every batch. See docs/adr/0061-members.md.
 */
export class Rights {
  readonly caller: Principal
  readonly #needs: RightsNeeds

  constructor(needs: RightsNeeds, caller: Principal) {
    this.caller = caller
    this.#needs = needs
  }

  /** Creating a project does not end the user's sessions, so their token may lack it. Every other change to the account does end them. */
  get #user(): (Principal & { kind: 'person' }) | undefined {
    const { caller } = this
    if (caller.kind !== 'person') return undefined
    // Only the leader knows an agent's projects. On any other node, it has none.
    if (caller.rights === 'agent')
      return { ...caller, projects: this.#needs.people?.admin.grantOf(caller.name)?.projects ?? [] }
    const account = caller.creates && this.#needs.people?.admin.grantOf(caller.name)
    return account?.creates ? { ...caller, ...account } : caller
  }

  /** The user's role and projects, including those that they have created since they signed in. */
  get grant(): Grant | undefined {
    return this.#user && grantOf(this.#user)
  }

  get isAdmin(): boolean {
    return this.#user?.role === 'admin'
  }

  get isAgent(): boolean {
    return this.#user?.rights === 'agent'
  }

  /** Also true for an agent, which sees what a member sees. */
  get isMember(): boolean {
    return this.#user?.projects !== undefined
  }

  /** Whether the caller is a member or a limited deploy token, which views what a member of its projects views. */
  get viewsAsMember(): boolean {
    return this.isMember || this.#user?.isLimited === true
  }

  get seesAll(): boolean {
    if (this.#user?.isLimited) return false
    return !this.#user || !(seesOnlyProjects(this.#user) || this.#user.rights === 'previews')
  }

  /** Whether the caller may use a route, and if a service is named, for that service. */
  may(key: RouteKey, service?: string): boolean {
    return isAllowed(key, this.caller) && (service === undefined || this.#permitOf(key).hasService(service))
  }

  /** What the caller may view. */
  visible(): Permit {
    if (this.seesAll) return Permit.CLUSTER
    const { projects, views = [], isLimited } = this.#user ?? {}
    if (isLimited) return this.#viewOfToken()
    return projects ? this.#ofMember([...projects, ...views]) : this.own()
  }

  /** Returns from when the caller may view the history of a project or service. Before that, a deleted project had its name. */
  historyStartMs(name: string): number {
    const { deletions } = this.#needs
    if (!deletions || this.seesAll) return 0
    return Math.max(deletions.deletedAtMs(name) ?? 0, deletions.deletedAtMs(withoutPreview(name)) ?? 0)
  }

  /** Where the caller's role or token applies. */
  own(): Permit {
    const { name = '', rights, projects } = this.#user ?? {}
    if (projects) return this.#ofMember(projects)
    return rights === 'deploy' || rights === 'previews' ? this.#ofToken(name, rights) : Permit.CLUSTER
  }

  /** Where the caller may do an owner's work. */
  owned(): Permit {
    if (this.isAdmin) return Permit.CLUSTER
    const { name = 'The caller', owns = [] } = this.#user ?? {}
    const text =
      owns.length === 0
        ? `${name} is neither an admin nor an owner of a project`
        : `${name} owns only ${projectsText(owns)}`
    return this.#ofMember(owns, text)
  }

  /** Returns the caller as a service or a host sees them: with the lowest role that they have on any of these services. */
  actingOn(services: readonly string[]): Principal | undefined {
    if (this.#user?.isLimited) return services.every(this.visible().hasService) ? this.caller : undefined
    if (!this.#user?.projects) return this.caller
    const { kind, name, role } = this.#user
    if (services.every(this.own().hasService)) return { kind, name, role }
    return services.every(this.visible().hasService) ? { kind, name, role: 'viewer' } : undefined
  }

  /** Returns the rights for a deploy or a rollback. A member gets those of a token for that one project. */
  toDeploy(project: string | undefined): DeployRights {
    const { limits, hasProject } = this.own()
    if (!limits) return this.isAdmin ? 'admin' : 'operator'
    const { isMember } = this
    if (project === undefined || !hasProject(project)) return { services: isMember ? [] : limits.services }
    const services = isMember ? (this.#needs.projects?.get(project)?.services ?? []) : limits.services
    return { services, project, isMember: isMember && !this.isAgent, expectedProjects: expectedProjects(this.#needs) }
  }

  /**
   * Checks the name in a route's path. What a member may not view gets the same response whether it exists or not.
   * @throws {RpcError} P2P_RPC_ACCESS_DENIED or "not found"; P2P_HTTP_COORDINATOR_ONLY, because only the leader knows the projects
   */
  requireTarget(key: RouteKey, name: string): void {
    const rule: AccessRule = ACCESS[key]
    if (rule === 'open' || rule.check === undefined || rule.check === 'shared') return
    const permit = this.#permitOf(key)
    if (!permit.limits || (rule.check === 'handler' && !this.viewsAsMember)) return
    if (!this.#needs.people) throw coordinatorOnly(this.#needs.membership, 'know the projects of users')
    if (rule.check === 'handler' || this.has(permit, rule.check, name)) return
    if (!this.viewsAsMember || !key.startsWith('GET ') || this.has(this.visible(), rule.check, name))
      throw permit.denial(`cannot change ${name}${rule.owners ? '. Ask its owner or an admin' : ''}`)
    const code =
      key.startsWith('GET /services/') || key.includes('/dashboard/')
        ? 'P2P_SERVICE_NOT_FOUND'
        : 'P2P_DEPLOY_UNKNOWN_SERVICE'
    throw new RpcError(
      rule.check === 'host' ? 'P2P_HTTP_NOT_FOUND' : code,
      `${name} was not found. ${this.visible().limits?.text}`,
    )
  }

  /** Whether everything that a name may refer to is within a permit. */
  has(permit: Permit, kind: 'service' | 'project' | 'host' | 'data', name: string): boolean {
    if (!permit.limits || kind === 'service') return permit.hasService(name)
    if (kind === 'project') return permit.hasProject(name)
    if (kind === 'host') {
      const place = parseHost(name)
      const hosts = this.#needs.gatewayAdmin?.hosts() ?? []
      const exact = hosts.find((host) => host.name === place.name && host.path === place.path)
      const host = exact ?? new HostTable(hosts).find(place.name, encodePath(place.path))
      return host !== undefined && permit.hasHost(host, hosts)
    }
    const named = (this.#needs.serviceBackups?.list() ?? []).filter(
      (each) => each.name === name || each.services.includes(name),
    )
    return named.length > 0
      ? named.every((each) => permit.hasDirectory(each))
      : permit.hasService(name) || permit.hasProject(name)
  }

  /** Returns a permit as the reader of problems and alerts. */
  audience(permit = this.visible()): Audience {
    const { hasService, hasProject } = permit
    return {
      hasService,
      hasProject,
      hasHost: (host) => this.has(permit, 'host', host),
      hide: (value) => this.withoutForeignNames(value),
    }
  }

  /**
   * Returns the project that an owner's request is for.
   * @throws {RpcError} P2P_RPC_ACCESS_DENIED; P2P_RPC_INVALID_PARAMS if the request names none, and the caller owns several
   */
  ownedProject(named: string | undefined, job: string): string {
    const { owns = [] } = this.#user ?? {}
    const project = named ?? (owns.length === 1 ? owns[0] : undefined)
    if (project !== undefined && owns.includes(project)) return project
    if (project === undefined && owns.length > 0)
      throw new RpcError('P2P_RPC_INVALID_PARAMS', `You own ${projectsText(owns)}. Name one with --project`)
    throw this.owned().denial(
      `cannot ${job}${project === undefined ? '' : ` for ${project}`}. Ask the project's owner or an admin`,
    )
  }

  /**
   * Hides the names of other projects, and of their services and hosts, in the explanations within a value.
   * @param request what the caller has sent, whose words need no hiding
   */
  withoutForeignNames<Value>(value: Value, request?: unknown): Value {
    if (this.seesAll || !this.viewsAsMember) return value
    const permit = this.visible()
    const { hasService, hasProject } = permit
    const own = new Set<string>()
    const foreign = new Set<string>()
    for (const [service, project] of this.#needs.projects?.owners() ?? []) {
      ;(hasService(service) ? own : foreign).add(service)
      if (project !== undefined) (hasProject(project) ? own : foreign).add(project)
    }
    const hosts = this.#needs.gatewayAdmin?.hosts() ?? []
    for (const host of hosts) (permit.hasHost(host, hosts) ? own : foreign).add(host.name)
    return hideNames(value, foreign.difference(own), request)
  }

  #permitOf(key: RouteKey): Permit {
    const rule: AccessRule = ACCESS[key]
    if (rule !== 'open' && rule.owners) return this.owned()
    return rule === 'open' || rule.roles.includes('viewer') ? this.visible() : this.own()
  }

  #ofMember(granted: readonly string[], text = `${this.#user?.name} is limited to ${projectsText(granted)}`): Permit {
    const projects = [...granted, ...this.#previewsOf(granted)]
    const services = [...(this.#needs.projects?.owners() ?? [])].flatMap(([service, project = '']) =>
      projects.includes(project) ? service : [],
    )
    return new Permit({
      text,
      isMember: true,
      creates: this.#user?.creates === true,
      projects,
      services,
      previewsOf: granted,
      rehearses: this.isAgent ? [] : granted,
    })
  }

  #ofToken(name: string, rights: 'deploy' | 'previews'): Permit {
    const { people, previews, projects: store } = this.#needs
    // An account that cannot be looked up has nothing.
    const { services, projects: granted = [] } = people?.admin.limitsOf(name) ?? { services: [] }
    if (!services) return Permit.CLUSTER
    const isPreview = (project: string): boolean => previews?.list().some(({ runsAs }) => runsAs === project) ?? false
    const isRehearser = name.startsWith(REHEARSAL_ACCOUNT_PREFIX)
    const deployed = rights === 'deploy' ? granted.filter((each) => !isPreview(each)) : []
    const previewsOf = rights === 'previews' && !isRehearser ? granted : []
    const rehearses = isRehearser ? granted : deployed

    const projects = [...deployed, ...this.#previewsOf(previewsOf), ...this.#previewsOf(rehearses, DEPLOY_REHEARSAL)]
    const what =
      rights === 'previews'
        ? `the ${isRehearser ? 'rehearsal' : 'previews'} of ${granted.join(', ')}`
        : deployed.length > 0
          ? projectsText(deployed)
          : services.join(', ')
    return new Permit({
      text: `Service account ${name} is limited to ${what || 'no services'}`,
      projects,
      services: [...services, ...projects.flatMap((project) => store?.get(project)?.services ?? [])],
      previewsOf,
      rehearses,
    })
  }

  /** A token that has each of a project's services may deploy that project, so it views the project too. */
  #viewOfToken(): Permit {
    const own = this.own()
    if (!own.limits) return own

    const owners = [...(this.#needs.projects?.owners() ?? [])]
    const partlyForeign = new Set(owners.flatMap(([service, project]) => (own.hasService(service) ? [] : project)))
    const whole = owners.flatMap(([, project]) => (project === undefined || partlyForeign.has(project) ? [] : project))
    const ofMember = this.#ofMember([...new Set([...own.limits.projects, ...whole])]).limits

    const services = [...new Set([...own.limits.services, ...(ofMember?.services ?? [])])]
    return new Permit({ ...own.limits, ...ofMember, text: own.limits.text, isMember: false, services })
  }

  /** @param only the name of one preview */
  #previewsOf(projects: readonly string[], only?: string): string[] {
    return (this.#needs.previews?.list() ?? []).flatMap(({ project, name, runsAs }) =>
      projects.includes(project) && name === (only ?? name) ? runsAs : [],
    )
  }
}

/** Returns the readers of a project's notification targets. */
export function projectAudience(needs: RightsNeeds, project: string): Audience {
  return new Rights(needs, { kind: 'person', name: project, role: 'viewer', projects: [project] }).audience()
}

/** Returns the projects that have a token, a member or a repository. They may not have been deployed yet. */
export function expectedProjects({ people, repositories }: RightsNeeds): string[] {
  return [
    ...(people?.admin.list().flatMap((user) => user.projects ?? []) ?? []),
    ...(repositories?.list().map(({ name }) => name) ?? []),
  ]
}

/** Returns the projects that are deployed, are expected, or may have previews. */
export function knownProjects(needs: RightsNeeds): string[] {
  const deployed = needs.projects?.list().map(({ name }) => name) ?? []
  const previewed = needs.previews?.settings().map(({ project }) => project) ?? []
  return [...new Set([...deployed, ...previewed, ...expectedProjects(needs)])]
}
