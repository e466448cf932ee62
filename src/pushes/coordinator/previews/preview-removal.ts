import { messageOf } from '../../../base/errors.ts'
import { ProjectErasure, type ProjectErasureNeeds } from '../../../deploy/coordinator/deletion/project-erasure.ts'
import type { PreviewRecord } from './preview-store.ts'

/** One leader's work on the removal of a preview. Every part can be repeated, so the next leader starts from the beginning. */
export class PreviewRemoval {
  readonly #erasure: ProjectErasure
  readonly #project: string
  readonly #removal: NonNullable<PreviewRecord['removal']>
  #hasNoServices = false
  /** Set once it waits only for nodes that are not known to have any of its data. A new preview may then take its name. */
  isNameFree = false
  problem: string | undefined

  constructor(needs: ProjectErasureNeeds, project: string, removal: NonNullable<PreviewRecord['removal']>) {
    this.#erasure = new ProjectErasure(needs, { project, by: removal.by })
    this.#project = project
    this.#removal = removal
  }

  /** @returns whether nothing is left. Otherwise {@link problem} says why */
  async attempt(signal: AbortSignal): Promise<boolean> {
    try {
      if (!this.#hasNoServices) {
        await this.#erasure.removeServices(this.#removal.hosts)
        await this.#erasure.deleteSettings([this.#project])
        this.#hasNoServices = true
      }

      const problems = await this.#erasure.eraseData(signal)
      if (!this.isNameFree) this.isNameFree = await this.#erasure.forgetData()
      this.problem = problems.join('; ') || undefined
    } catch (error) {
      this.problem = messageOf(error)
    }
    return this.problem === undefined
  }
}
