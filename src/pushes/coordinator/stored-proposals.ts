import { hash } from 'node:crypto'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { DeployError, deployRefusal } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { ControlStore } from '../../base/store/control-store.ts'
import { type Clock, DAY_MS } from '../../base/time.ts'
import { APPROVERS } from '../../deploy/contract/deployment-schemas.ts'
import type { Orchestrator } from '../../deploy/contract/orchestrator.ts'
import { type ProjectPlan, type ProjectRequest, type Projects, requireAccepted } from '../../deploy/contract/project.ts'
import type { Previews } from '../contract/previews.ts'
import type { ProposalStatus, ProposalPlanner, Proposals, ProposedChange } from '../contract/proposal.ts'
import { APPROVER_TEXTS } from '../contract/push-text.ts'
import type { PushQuestion } from '../plan/pushes.ts'
import { questionsOf, withService } from '../plan/questions.ts'
import { hasSameCode, type SameCodeNeeds } from './same-code.ts'
import { Records } from '../../deploy/coordinator/records.ts'

const PREFIX = 'deploy/proposal/'
const LIFETIME_MS = 7 * DAY_MS
const PER_PROJECT_MAX = 10
const BYTES_MAX = 512 * 1_024
const ID_BYTES = 6

interface StoredProposal extends Omit<ProposalStatus, 'isStale'> {
  change: ProposedChange
  /** Identifies the request, with the digests of its bundles, and what it changes. */
  digest: string
  approved: readonly PushQuestion[]
  bundles: readonly string[]
}

interface ProposalNeeds extends SameCodeNeeds {
  clock: Clock
  random: Random
  store: ControlStore
  projects: Pick<Projects, 'revisions' | 'servicesOf'>
  previews: Pick<Previews, 'list'>
  orchestrator: Pick<Orchestrator, 'list'>
}

type Planner = ProposalPlanner<{ plan: ProjectPlan }>

/** Keeps each agent's latest proposal for a project. Its questions are those of a push, and an approval lifts only them. */
export class StoredProposals implements Proposals {
  readonly #needs: ProposalNeeds
  readonly #records: Records<StoredProposal>
  readonly #changes = new SerialQueue()

  constructor(needs: ProposalNeeds) {
    this.#needs = needs
    this.#records = new Records(needs.store, PREFIX)
  }

  load(): Promise<void> {
    return this.#records.load()
  }

  bundles(): string[] {
    return this.#waiting().flatMap(({ bundles }) => bundles)
  }

  list(): ProposalStatus[] {
    return this.#waiting().map((record) => this.#view(record))
  }

  get(project: string, id: string): ProposalStatus & { change: ProposedChange } {
    const record = this.#require(project, id)
    return { ...this.#view(record), change: record.change }
  }

  remove(id: string): Promise<void> {
    return this.#changes.run(() => this.#records.delete(id))
  }

  async plan(request: ProjectRequest, planned: Planner): Promise<ProjectPlan> {
    const { plan, approved } = await review(request, planned)
    const warnings = approved.map(
      ({ service, message, approver }) =>
        `${APPROVER_TEXTS[approver]} must approve this: ${withService(service, message)}`,
    )
    return { ...plan, warnings: [...plan.warnings, ...warnings] }
  }

  async propose(change: ProposedChange, request: ProjectRequest, by: string, planned: Planner) {
    const { clock, random } = this.#needs
    const { project, source, reason } = request
    const afterRevision = this.#latestRevision(project)
    const { plan, approved } = await review(request, planned)
    requireAccepted(plan, 'proposed')
    const removed = request.prune ? plan.unlisted : []
    const isChanged = plan.services.some(
      ({ changes, nodes }) => changes.length > 0 || nodes.some(({ from, to, replaces }) => from !== to || replaces),
    )
    if (!isChanged && removed.length === 0) return undefined
    const atMs = clock.wallMs()
    const record: StoredProposal = {
      id: Buffer.from(random.bytes(ID_BYTES)).toString('hex'),
      project,
      by,
      atMs,
      expiresAtMs: atMs + LIFETIME_MS,
      afterRevision,
      source,
      ...('rollbackTo' in change ? change : { reason, preview: this.#previewOf(request, by) }),
      plan,
      approval: {
        approver: APPROVERS.findLast((rank) => approved.some(({ approver }) => approver === rank)) ?? 'member',
        reasons: [
          ...approved.map(({ service, message }) => withService(service, message)),
          ...removed.map((service) => `${service} is removed. Its data is kept`),
          ...(plan.restored ?? []),
        ],
      },
      change,
      approved,
      digest: digestOf(request, plan),
      bundles: request.services.flatMap(({ request: { artifact } }) => artifact ?? []),
    }
    if (Buffer.byteLength(JSON.stringify(record)) > BYTES_MAX)
      throw deployRefusal(`The proposal is larger than ${BYTES_MAX / 1_024} KiB. Move large values into files`)
    return this.#changes.run(async () => {
      for (const old of this.#records.all())
        if (old.expiresAtMs <= atMs || (old.project === project && old.by === by)) await this.#records.delete(old.id)
      if (this.#waiting().filter((each) => each.project === project).length >= PER_PROJECT_MAX)
        throw deployRefusal(
          `${project} already has ${PER_PROJECT_MAX} proposals. Ask an operator to approve or reject one`,
        )
      await this.#records.set(record.id, record)
      return this.#view(record)
    })
  }

  async confirm<Result extends { plan: ProjectPlan }>(
    { project, id }: ProposalStatus,
    requestOf: () => ProjectRequest,
    planned: ProposalPlanner<Result>,
  ): Promise<Result> {
    const { afterRevision, approved, digest } = this.#require(project, id)
    const stale = (cause: string): DeployError =>
      new DeployError(
        'P2P_DEPLOY_STALE_PROPOSAL',
        `Proposal ${id} is stale, because ${cause}. Nothing was changed. Ask the agent to propose it again`,
      )
    const latest = this.#latestRevision(project)
    if (latest !== afterRevision) throw stale(`${project} has got revision ${latest} since it was planned`)
    const request = requestOf()
    const result = await planned({ ...withApproval(request, approved), afterRevision })
    requireAccepted(result.plan)
    if (digestOf(request, result.plan) !== digest) throw stale(`${project} has changed, so its plan is now different`)
    return result
  }

  /** Newest first. The next proposal deletes those that have expired. */
  #waiting(): StoredProposal[] {
    const nowMs = this.#needs.clock.wallMs()
    return this.#records
      .all()
      .filter(({ expiresAtMs }) => expiresAtMs > nowMs)
      .sort((a, b) => b.atMs - a.atMs)
  }

  #require(project: string, id: string): StoredProposal {
    const found = this.#waiting().find((each) => each.id === id && each.project === project)
    if (found) return found
    throw new DeployError(
      'P2P_DEPLOY_UNKNOWN_PROPOSAL',
      `${project} has no proposal ${id}. It may have been decided or replaced, or have expired. List the proposals with: p2p repos`,
    )
  }

  #view({
    change: _change,
    digest: _digest,
    approved: _approved,
    bundles: _bundles,
    ...shown
  }: StoredProposal): ProposalStatus {
    // Once the preview has been deployed again, its hosts may show other code.
    const isCurrent = this.#needs.previews
      .list()
      .some(({ name, deployedAtMs }) => name === shown.preview?.name && deployedAtMs === shown.preview.deployedAtMs)
    const preview = isCurrent && shown.preview?.hasSameCode ? shown.preview : undefined

    return { ...shown, preview, isStale: shown.afterRevision !== this.#latestRevision(shown.project) }
  }

  #latestRevision(project: string): number {
    return this.#needs.projects.revisions(project)[0]?.number ?? 0
  }

  /** Returns the agent's latest preview that has the request's code. */
  #previewOf(request: ProjectRequest, by: string): ProposalStatus['preview'] {
    const { previews, projects, orchestrator } = this.#needs
    const [latest] = previews
      .list()
      .filter((each) => each.project === request.project && each.by === by && each.state !== 'removing')
      .filter(({ runsAs }) => hasSameCode(this.#needs, runsAs, request))
      .sort((a, b) => b.deployedAtMs - a.deployedAtMs)
    if (!latest) return undefined
    const { name, state, problem, hosts, deployedAtMs, runsAs } = latest
    // After a failed deploy, the pages are those of the version before it.
    const running = state === 'ready' ? orchestrator.list(projects.servicesOf(runsAs)) : []
    return {
      name,
      state,
      problem,
      hosts,
      deployedAtMs,
      hasSameCode: true,
      pages: running.flatMap(({ pages }) => pages?.results ?? []),
    }
  }
}

/** Returns the plan that an approval would deploy, and the questions that the approval answers. */
async function review(request: ProjectRequest, planned: Planner) {
  if (request.force || request.emptyVolumes)
    throw deployRefusal('An agent cannot use --force or --empty-volumes in production. Ask an operator to deploy this')
  // Its plan would also reveal whether a guessed value is the stored one.
  const [secret] = request.services.flatMap(({ secretValues = [] }) => secretValues)
  if (secret)
    throw deployRefusal(`An agent cannot set the secret ${secret.name} in production. Ask an operator to deploy this`)
  const { plan } = await planned(withApproval(request, []))
  // Starting without data is never approved: the plan's refusal stands.
  const approved = plan.services.flatMap(({ confirmations = [], ...each }) =>
    questionsOf({ ...each, confirmations: confirmations.filter(({ code }) => code !== 'EMPTY_VOLUMES') }),
  )
  return { approved, plan: approved.length > 0 ? (await planned(withApproval(request, approved))).plan : plan }
}

function withApproval(request: ProjectRequest, approved: readonly PushQuestion[]): ProjectRequest {
  return { ...request, push: { approved, setsBackups: false } }
}

function digestOf({ services }: ProjectRequest, plan: ProjectPlan): string {
  const changes = plan.services.map((each) => [each.service, each.changes, each.confirmations])
  return hash('sha256', JSON.stringify([services, changes, plan.unlisted, plan.restored]))
}
