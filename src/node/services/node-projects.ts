import { type KnownProjects, ProjectIndex, type ProjectMembers } from '../../base/services/project-index.ts'
import { systemClock } from '../../platform/index.ts'

type ListServices = () => ConstructorParameters<typeof ProjectIndex>[0]

/** The index is needed for every log line, so it is cached. */
const CACHED_MS = 1_000

/** The projects of the services that this node knows. It exists before the plans are loaded, because the log needs it. */
export class NodeProjects {
  #list: ListServices = () => []
  #members: ProjectMembers | undefined
  #index = ProjectIndex.EMPTY
  #expiresMs = Number.NEGATIVE_INFINITY

  readFrom(list: ListServices, members?: ProjectMembers): void {
    this.#members = members
    this.#list = list
  }

  readonly known: KnownProjects = () => {
    const nowMs = systemClock.nowMs()
    if (nowMs >= this.#expiresMs) {
      this.#expiresMs = nowMs + CACHED_MS
      this.#index = new ProjectIndex(this.#list(), this.#members)
    }
    return this.#index
  }
}
