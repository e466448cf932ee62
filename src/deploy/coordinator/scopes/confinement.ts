import { messageOf } from '../../../base/errors.ts'
import type { Logger } from '../../../base/logging/log.ts'
import { GRANT_ALL, type ServiceScope } from '../../../base/services/scope.ts'
import type { ProjectStore } from '../projects/project-store.ts'

/** Knows who can deploy a project without having the whole cluster. */
export interface Deployers {
  /** Returns the projects that have a member who may deploy, an owner, or a deploy token. */
  projects(): ReadonlySet<string>
  /** @returns a function that unsubscribes */
  onChange(listener: () => void): () => void
}

export interface ConfinementNeeds {
  log: Logger
  records: ProjectStore
  deployers?: Deployers | undefined
  /** Whether the productions have the grants that they relied on before 4.0. */
  isMigrated: () => boolean
  /** Has the nodes' plans computed again. */
  onChange: () => void
}

/** Decides which projects' code is confined. */
export class ProjectConfinement {
  readonly #needs: ConfinementNeeds
  #withDeployers: ReadonlySet<string> = new Set()
  #unsubscribe: (() => void) | undefined

  constructor(needs: ConfinementNeeds) {
    this.#needs = needs
  }

  load(): void {
    this.#withDeployers = this.#needs.deployers?.projects() ?? new Set()
  }

  start(): void {
    const { deployers, onChange } = this.#needs
    this.#unsubscribe = deployers?.onChange(() => {
      const before = this.#withDeployers
      this.#withDeployers = deployers.projects()
      if (before.symmetricDifference(this.#withDeployers).size === 0) return

      onChange()
      void this.#store()
    })
    if (deployers) void this.#store()
  }

  stop(): void {
    this.#unsubscribe?.()
  }

  get isMigrated(): boolean {
    return this.#needs.isMigrated()
  }

  hasDeployers(project: string): boolean {
    return this.#withDeployers.has(project) || this.#needs.records.get(project).access?.hasHadDeployers === true
  }

  of(project: string): Pick<ServiceScope, 'isConfined' | 'grants'> {
    const { grants = [] } = this.#needs.records.get(project).access ?? {}
    const isConfined = this.hasDeployers(project) && !grants.includes(GRANT_ALL)
    return { ...(isConfined && { isConfined }), ...(grants.length > 0 && { grants }) }
  }

  /** Never rejects. A failure is repeated by the next change of the users, and by the next leader. */
  async #store(): Promise<void> {
    const { records, log } = this.#needs
    try {
      const unmarked = records
        .all()
        .filter(({ name, access }) => this.#withDeployers.has(name) && !access?.hasHadDeployers)
      for (const { name } of unmarked)
        await records.update(name, ({ access }) => ({ access: { ...access, hasHadDeployers: true } }))
    } catch (error) {
      log.warning('Failed to record which projects have members', { reason: messageOf(error) })
    }
  }
}
