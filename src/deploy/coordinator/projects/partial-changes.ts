import { SerialQueue } from '../../../base/async/serial-queue.ts'
import { cutText } from '../../../base/text/cut-text.ts'
import type { ComparisonRow } from '../../contract/comparison.ts'
import type { Deployment, ReleaseCommandDecision } from '../../contract/deployment.ts'
import type { ReplacementEvent } from '../../plan/data-history.ts'
import type { StepContext } from '../operations/operation.ts'
import { compareStates } from './compare-states.ts'
import { newRevision, type RevisionNeeds } from './new-revision.ts'
import type { ProjectNeeds } from './project-needs.ts'
import {
  currentState,
  type ProjectState,
  type ProjectStateNeeds,
  withHost,
  withReplacedData,
  withService,
} from './project-state.ts'
import type { Revision } from './project-store.ts'
import { withUndoRow } from '../../contract/undo-verdict.ts'
import { type ChangeDetails, effectsOfChange } from '../undo/change-effects.ts'

type PartialChangeNeeds = ProjectStateNeeds &
  RevisionNeeds &
  Pick<ProjectNeeds, 'artifacts' | 'orchestrator' | 'scopes'>

/**
 * Turns a command that names one service, secret, host or backup into the next state of its project, so that it is
 * compared and recorded like a change of the whole project.
 */
export class PartialChanges {
  readonly #needs: PartialChangeNeeds
  /** The steps of a secret's operation begin together, and share one revision. */
  readonly #secretRevisions = new SerialQueue()

  constructor(needs: PartialChangeNeeds) {
    this.#needs = needs
  }

  /** Returns undefined for a service without a project. @param details omitted for a rollback */
  compareService(
    deployment: Deployment,
    release: ReleaseCommandDecision | undefined,
    details?: ChangeDetails,
  ): ComparisonRow[] | undefined {
    const { project } = deployment
    if (project === undefined) return undefined

    const rows = this.#compare(project, (state) => withService(state, deployment, release))
    const revision = details && rows.length > 0 ? this.serviceRevision(deployment, '', release, details) : undefined
    return revision?.undo === 'auto' ? withUndoRow(rows, revision.effects ?? []) : rows
  }

  holdsTasks(service: string): boolean {
    return this.#needs.scopes.places.holdsTasks(service)
  }

  compareHost(project: string, host: string, service: string | undefined): ComparisonRow[] {
    return this.#compare(project, (state) => withHost(state, host, service))
  }

  compareRestore(project: string, replacements: readonly ReplacementEvent[]): ComparisonRow[] {
    return this.#compare(project, (state) => withReplacedData(state, replacements))
  }

  /** Returns the revision for a change of one service, unless it has no project with revisions. */
  serviceRevision(
    deployment: Deployment,
    by: string,
    release?: ReleaseCommandDecision,
    details?: ChangeDetails,
  ): Revision | undefined {
    const { project, service } = deployment
    if (project === undefined || this.#needs.records.revisions(project).length === 0) return undefined

    const current = currentState(this.#needs, project)
    const next = withService(current, deployment, release)
    const effects = effectsOfChange(this.#needs, current, next, details)
    const reason = cutText(`${service}: ${deployment.reason}`, 200)
    return newRevision(this.#needs, { kind: 'service', current, next, effects, by, reason, changedServices: [service] })
  }

  /** Gives the operation of new secrets its revision. It may have waited for other changes, so that happens in its turn. */
  recordSecrets(names: readonly string[], context: StepContext<'renew'>): Promise<void> {
    const { records } = this.#needs
    return this.#secretRevisions.run(async () => {
      const { subject: project, by, revision: number } = context.operation()
      const [latest] = records.revisions(project)
      if (!latest || latest.number === number) return

      const revision = this.#secretRevision(project, names, by)
      // In the other order, a change of leader could leave a running revision that no operation ends.
      await context.assignRevision(revision.number, revision.effects)
      await records.saveRevision(project, revision)
    })
  }

  #secretRevision(project: string, names: readonly string[], by: string): Revision {
    const { orchestrator, secrets } = this.#needs
    const current = currentState(this.#needs, project)
    const secretVersions: Record<string, number> = {}
    const changedServices: string[] = []

    let next = current
    for (const deployment of current.deployments) {
      const outdated = orchestrator.outdatedSecrets(deployment.service, names)
      if (outdated.length === 0) continue

      const latest = Object.fromEntries(outdated.map((name) => [name, secrets.version(name) ?? 0]))
      next = withService(next, { ...deployment, secretVersions: { ...deployment.secretVersions, ...latest } })
      Object.assign(secretVersions, latest)
      changedServices.push(deployment.service)
    }

    const reason = cutText(`set the secret ${Object.keys(secretVersions).join(', ')}`, 200)
    const effects = effectsOfChange(this.#needs, current, next)
    return newRevision(this.#needs, {
      kind: 'secrets',
      current,
      next,
      effects,
      by,
      reason,
      changedServices,
      secretVersions,
    })
  }

  #compare(project: string, change: (state: ProjectState) => ProjectState): ComparisonRow[] {
    const { artifacts, records } = this.#needs
    const current = currentState(this.#needs, project)
    return compareStates(current, change(current), { artifacts, revisions: records.revisions(project) })
  }
}
