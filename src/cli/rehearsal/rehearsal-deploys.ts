import type { ApiOperation, ApiProjectPlan, ApiProjectRequest } from '../../api/types.ts'
import { assert } from '../../base/assert.ts'
import { codeOf, messageOf, P2PError } from '../../base/errors.ts'
import { MINUTE_MS } from '../../base/time.ts'
import type { CliContext, Output } from '../../client/context.ts'
import { deploymentsFor } from '../../client/session/all-services.ts'
import type { Session } from '../../client/session/connect.ts'
import { plain } from '../../client/terminal/style.ts'
import type { Project } from '../../project-file/project/project.ts'
import {
  deployPrepared,
  type PreparedProject,
  prepareProject,
  refusalsOf,
  requestProjectPlan,
} from '../deploy/deploy-project.ts'
import { hasData, isServer, parseRehearsed, rehearsedOf, withBundles, withOldCode } from './old-code.ts'
import { StepOutput } from './step-output.ts'
import type { Outcome } from './verdict.ts'

const FLAGS = { output: 'table', yes: true, job: true } as const
const SILENT: Output = { write: () => true }
/** How long it waits for the rehearsal of another deploy. */
const TURN_MS_MAX = 30 * MINUTE_MS
const TURN_CHECK_MS = 1_000

interface RehearsalDeploysNeeds {
  cli: CliContext
  session: Session
  project: Project
  params: { project: string; name: string }
  /** Leaves out the uploads and the plan, which would repeat those of the deploy that is rehearsed. */
  isBrief: boolean
}

/** Puts the versions of a project into its rehearsal. Each deploy resolves to undefined if it has succeeded. */
export class RehearsalDeploys {
  /** Set once the change has been deployed. */
  rehearsed: ApiProjectRequest['rehearsed']
  /** When the latest deploy began, by the leader's clock. Earlier logs may be those of another rehearsal. */
  deployedAtMs: number | undefined
  /** Whether the cluster has refused the latest plan. */
  isRefused = false
  /** How the plan says that the rehearsal differs from production, which may explain a failure. */
  differences: readonly string[] = []
  readonly #needs: RehearsalDeploysNeeds
  #signal = AbortSignal.abort()
  #prepared: PreparedProject | undefined
  #old: ApiProjectRequest | undefined
  /** The change, with its bundles in place of its builds. */
  #built: ApiProjectRequest | undefined
  /** Until it is set, a rehearsal of this name is someone else's. */
  #isOwn = false

  constructor(needs: RehearsalDeploysNeeds) {
    this.#needs = needs
  }

  get hasData(): boolean {
    return hasData(this.#change.body)
  }

  /** The services of the change, and whether each is a database or a bucket. */
  get services(): { service: string; isServer: boolean }[] {
    return this.#change.body.services.map((wanted) => ({ service: wanted.service, isServer: isServer(wanted) }))
  }

  /** Uploads the change at once, so that later edits of the folder are not part of it. */
  async prepare(signal: AbortSignal): Promise<void> {
    const { cli, session, project } = this.#needs
    this.#signal = signal
    const packing = this.#needs.isBrief ? Object.create(cli, { stderr: { value: SILENT } }) : cli
    this.#prepared = await prepareProject(packing, session, project, FLAGS)
    signal.throwIfAborted()
    await this.#waitForTurn()
  }

  deployOld(request: string): Promise<Outcome | undefined> {
    this.#old = { ...this.#change.body, ...parseRehearsed(request) }
    return this.#deploy(this.#old, SILENT)
  }

  async deployNew(): Promise<Outcome | undefined> {
    const { cli, session, project } = this.#needs
    const failure = await this.#deploy(this.#change.body, cli.stderr)
    if (failure) return failure

    this.#built = await withBundles(session, project.name, this.#change.body)
    this.rehearsed = rehearsedOf(this.#built)
    return undefined
  }

  returnToOld(): Promise<Outcome | undefined> {
    assert(this.#built && this.#old, 'both versions have been deployed')
    return this.#deploy(withOldCode(this.#built, this.#old), SILENT)
  }

  /** Returns the services whose instances have ended since they were deployed. */
  async exitedServices(): Promise<string[]> {
    const { session, project } = this.#needs
    const { deployments } = await deploymentsFor(session, project.name)
    const own = deployments.filter(({ deployment }) => deployment.project === project.name && !deployment.job)
    const exited = own.filter(({ instances }) =>
      instances.some(({ restarts, state }) => restarts > 0 || state === 'backoff'),
    )
    return exited.map(({ deployment }) => deployment.service)
  }

  /** Rejects if someone has removed this rehearsal and begun another, which the test may then have reached. */
  async requireOwn(): Promise<void> {
    const { session, project } = this.#needs
    await requestProjectPlan(session, project, this.#change).catch((error: unknown) => {
      if (!isNameTaken(error)) return

      this.#isOwn = false
      throw error
    })
  }

  /** Never rejects. If the leader does not get this request, it removes the rehearsal a minute later. */
  async remove(): Promise<void> {
    const { cli, session, params } = this.#needs
    if (this.#isOwn) await this.requireOwn().catch(() => {})
    if (!this.#isOwn) return

    await session.call('DELETE /api/previews/{project}/{name}', { params }).catch((error: unknown) => {
      if (codeOf(error) === 'P2P_DEPLOY_UNKNOWN_SERVICE' || codeOf(error) === 'P2P_RPC_ACCESS_DENIED') return
      cli.stderr.write(`warning: The leader will remove the rehearsal later. ${plain(messageOf(error))}\n`)
    })
  }

  get #change(): PreparedProject {
    assert(this.#prepared, 'the change has been uploaded')
    return this.#prepared
  }

  async #waitForTurn(): Promise<void> {
    const { cli, session, project, params } = this.#needs
    const untilMs = cli.wallMs() + TURN_MS_MAX
    let lastReason = ''
    for (;;) {
      try {
        const plan = await requestProjectPlan(session, project, this.#change)
        this.isRefused = refusalsOf(plan).length > 0
        this.differences = plan.warnings
        return
      } catch (error) {
        const reason = messageOf(error)
        if (codeOf(error) !== 'P2P_DEPLOY_BUSY' || cli.wallMs() > untilMs) throw error

        // An agent must not be able to hold up production.
        const isOfAgent = isNameTaken(error) && error.details['rehearser'] === 'agent'
        if (isOfAgent && session.login.program !== 'agent')
          await session.call('DELETE /api/previews/{project}/{name}', { params })
        else if (reason !== lastReason) cli.stderr.write(`Waiting: ${plain(reason)}\n`)
        lastReason = reason
        await cli.pause(TURN_CHECK_MS, this.#signal)
      }
    }
  }

  async #deploy(body: ApiProjectRequest, shown: Output): Promise<Outcome | undefined> {
    const { cli, session, project } = this.#needs
    let isAccepted = false
    const output = new StepOutput({ write: (text) => (isAccepted || !this.#needs.isBrief) && shown.write(text) })
    const context = { cli: Object.create(cli, { stderr: { value: output } }), session, project, flags: FLAGS }
    const prepared = { ...this.#change, body }

    const wasOwn = this.#isOwn
    const accept = async (): Promise<undefined> => {
      isAccepted = true
      this.#isOwn = true
    }
    const exitCode = await deployPrepared(context, prepared, accept).catch(async (error: unknown) => {
      if (wasOwn || codeOf(error) !== 'P2P_DEPLOY_BUSY') throw error

      // Another rehearsal has begun since the wait.
      this.#isOwn = false
      await this.#waitForTurn()
      return undefined
    })
    this.#signal.throwIfAborted()
    if (exitCode === undefined) return this.#deploy(body, shown)

    this.isRefused = !isAccepted
    const failure = { verdict: 'failed', step: 'deploy', output: output.tail } as const
    if (!isAccepted) return { ...failure, message: refusalText(await requestProjectPlan(session, project, prepared)) }

    const { operations } = await session.call('GET /api/operations', { query: { subject: project.name } })
    this.deployedAtMs = operations[0]?.at_ms
    return exitCode === 0 ? undefined : { ...failure, message: failureText(operations[0]) }
  }
}

function isNameTaken(error: unknown): error is P2PError {
  return error instanceof P2PError && error.details['rehearser'] !== undefined
}

function failureText(operation: ApiOperation | undefined): string {
  const cause = operation?.steps.find(({ state }) => state === 'failed')
  return cause?.message ? `${cause.title}: ${cause.message}` : (operation?.message ?? 'The deploy failed')
}

function refusalText(plan: ApiProjectPlan): string {
  return ['The cluster refused the rehearsal', ...refusalsOf(plan).map(({ message }) => message)].join('. ')
}
