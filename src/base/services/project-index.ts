/** Returns the projects that each member can add to. */
export type ProjectMembers = () => ReadonlyMap<string, ReadonlySet<string>>

/** Says which project's share of a store or queue a service uses. It is no basis for access decisions, because it may guess. */
export class ProjectIndex {
  static readonly EMPTY = new ProjectIndex([])
  /** Previews are listed under their original. A service without a project is its own. */
  readonly projects: ReadonlyMap<string, string>
  /** Only the leader knows them. */
  readonly members: ProjectMembers | undefined
  readonly #names: ReadonlySet<string>

  constructor(services: Iterable<readonly [service: string, project: string | undefined]>, members?: ProjectMembers) {
    this.members = members
    this.projects = new Map([...services].map(([service, project]) => [service, withoutPreview(project ?? service)]))
    this.#names = new Set(this.projects.values())
  }

  /** Returns the project of a listed service, or the project after which another one is named, such as that of a removed preview. */
  find(service: string): string | undefined {
    const listed = this.projects.get(service)
    if (listed !== undefined) return listed
    for (let end = service.lastIndexOf('-'); end > 0; end = service.lastIndexOf('-', end - 1))
      if (this.#names.has(service.slice(0, end))) return service.slice(0, end)
    return undefined
  }

  of(service: string): string {
    return this.find(service) ?? guessProject(service)
  }
}

/** Returns the services that a node knows at the moment. If it is omitted, projects are guessed. */
export type KnownProjects = () => ProjectIndex

/** Returns the first word of the name. Members, tokens and pushes can only add services that are named PROJECT-KEY. */
export function guessProject(service: string): string {
  const end = service.indexOf('-')
  return end < 0 ? service : service.slice(0, end)
}

/** Returns the original of a preview, or any other project unchanged. */
export function withoutPreview(project: string): string {
  return project.replace(/-preview-.*/, '')
}
