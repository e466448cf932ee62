import { RpcError } from '../../base/errors.ts'
import type { Host } from '../../gateway/contract/gateway-admin.ts'
import { previewPrefixOf, previewProjectOf } from '../../pushes/contract/previews.ts'
import { DEPLOY_REHEARSAL } from '../../pushes/contract/rehearsals.ts'

/** The only parts of the cluster that a caller may view, or may change. */
export interface Limits {
  /** Begins every refusal, such as "ada is limited to the project shop". */
  text: string
  isMember?: boolean
  /** Whether the member may create projects. */
  creates?: boolean
  /** Includes the previews that it has. */
  projects: readonly string[]
  /** Includes the services of its projects. */
  services: readonly string[]
  /** The projects whose previews it may deploy and remove. */
  previewsOf: readonly string[]
  /** The projects whose deploys it may rehearse, which needs no right to their previews. */
  rehearses?: readonly string[]
}

type RoutedHost = Pick<Host, 'name' | 'service' | 'project'>

const CREATE_FIRST = '. If it is new, first run: p2p projects create NAME'

/** Says which projects and services a caller has at one moment. */
export class Permit {
  static readonly CLUSTER = new Permit(undefined)
  /** Undefined for the whole cluster. */
  readonly limits: Limits | undefined

  constructor(limits: Limits | undefined) {
    this.limits = limits
  }

  readonly hasService = (service: string | undefined): boolean => this.limits?.services.includes(service ?? '') ?? true

  readonly hasProject = (project: string | undefined): boolean => this.limits?.projects.includes(project ?? '') ?? true

  /** A redirect belongs to its project. Members also have those without one, on a hostname that only their services share. */
  hasHost({ name, service, project }: RoutedHost, all: readonly RoutedHost[]): boolean {
    if (!this.limits || service !== undefined) return this.hasService(service)
    if (project !== undefined || !this.limits.isMember) return this.hasProject(project)
    const beside = all.flatMap((host) => (host.name === name ? (host.service ?? []) : []))
    return beside.length > 0 && beside.every(this.hasService)
  }

  hasPreviewsOf(project: string): boolean {
    return this.limits?.previewsOf.includes(project) ?? true
  }

  /** Whether it is trusted with the project's production, so that the rehearsal of its deploy is too. */
  rehearsesDeploy({ project, name }: { project: string; name: string }): boolean {
    return name === DEPLOY_REHEARSAL && (!this.limits || this.limits.rehearses?.includes(project) === true)
  }

  hasDirectory({
    name,
    project,
    services,
  }: {
    name: string
    project?: string | undefined
    services: readonly string[]
  }): boolean {
    return this.hasProject(project) || [name, ...services].some(this.hasService)
  }

  /** This method and those below throw P2P_RPC_ACCESS_DENIED. */
  requireService(service: string): void {
    if (!this.hasService(service)) throw this.denial(`cannot change ${service}`)
  }

  /** Also allows a service that one of its projects or previews may be about to add. */
  requireBundle(service: string, isDeployed: boolean): void {
    const { projects = [], previewsOf = [], rehearses = [], isMember } = this.limits ?? {}
    const rehearsals = rehearses.map((project) => previewProjectOf(project, DEPLOY_REHEARSAL))
    const prefixes = [...projects, ...previewsOf.map(previewPrefixOf), ...rehearsals]
    if (this.hasService(service) || (!isDeployed && prefixes.some((prefix) => service.startsWith(`${prefix}-`)))) return
    // The name is not in the request, so it would be hidden from a member or a token if another project has it.
    if (isMember)
      throw this.denial(`cannot deploy the services of another project${this.limits?.creates ? CREATE_FIRST : ''}`)
    throw this.denial(isDeployed ? 'cannot deploy other services' : `cannot change ${service}`)
  }

  /**
   * Having each of a project's services is enough to update them.
   * @param current the project's services, including the containers without a project in its network
   */
  requireProject(project: string, current: readonly string[]): void {
    if (this.hasProject(project) || (current.length > 0 && current.every(this.hasService))) return
    throw this.denial(`cannot deploy the project ${project}${this.limits?.creates ? CREATE_FIRST : ''}`)
  }

  requirePreviews(project: string): void {
    if (this.hasPreviewsOf(project)) return
    // An agent counts as a member, and must not be pointed to a token with fewer limits.
    const fix = this.limits?.isMember
      ? 'Ask an admin for access to that project'
      : `Ask an admin for a token: p2p users add NAME --program previews --project ${project}`
    throw this.denial(`cannot change the previews of ${project}. ${fix}`)
  }

  requirePreview(preview: { project: string; name: string }): void {
    if (!this.rehearsesDeploy(preview)) this.requirePreviews(preview.project)
  }

  /** Who can lift the limit, after "ask". A member is an operator already. */
  get superior(): string {
    return this.limits?.isMember ? 'an admin' : 'an operator'
  }

  denial(consequence: string): RpcError {
    return new RpcError(
      'P2P_RPC_ACCESS_DENIED',
      `${this.limits?.text}, so ${this.limits?.isMember ? 'they' : 'it'} ${consequence}`,
    )
  }
}

export function projectsText(projects: readonly string[]): string {
  if (projects.length === 0) return 'the projects that they create'
  return `the ${projects.length === 1 ? 'project' : 'projects'} ${projects.join(', ')}`
}
