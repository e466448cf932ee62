import type { Membership } from '../../../base/cluster/member.ts'
import { DeployError, messageOf } from '../../../base/errors.ts'
import type { Logger } from '../../../base/logging/log.ts'
import { GRANT_ALL, GRANTS_MAX, mayCall, mayHear, type ServiceScope } from '../../../base/services/scope.ts'
import { type ControlStore, getJson, jsonValue, put } from '../../../base/store/control-store.ts'
import { didYouMean } from '../../../base/text/did-you-mean.ts'
import { topicPatternOf } from '../../../service/index.ts'
import type { AccessChange, AccessStatus, ProjectAccess } from '../../contract/project-access.ts'
import { deploymentOf } from '../../plan/index.ts'
import type { CallerLedger } from '../caller-ledger.ts'
import type { DesiredState } from '../desired-state.ts'
import type { ProjectStore } from '../projects/project-store.ts'

/** Holds the projects that had deployers when a release with scopes first led the cluster. */
const INHERITED_KEY = 'deploy/inherited-access'

/** Knows who can deploy a project without having the whole cluster. */
export interface Deployers {
  /** Returns the projects that have a member who may deploy, an owner, or a deploy token. */
  projects(): ReadonlySet<string>
  /** @returns a function that unsubscribes */
  onChange(listener: () => void): () => void
}

export interface ConfinementNeeds {
  log: Logger
  store: ControlStore
  membership: Pick<Membership, 'members'>
  state: DesiredState
  records: ProjectStore
  callers: Pick<CallerLedger, 'calls'>
  deployers?: Deployers | undefined
  isPreview: (project: string) => boolean
  /** Has the nodes' plans computed again. */
  onChange: () => void
}

/** Decides which projects' code is confined, and keeps what admins have granted. */
export class ProjectConfinement implements ProjectAccess {
  readonly #needs: ConfinementNeeds
  #withDeployers: ReadonlySet<string> = new Set()
  #inherited: ReadonlySet<string> = new Set()
  #isInheritanceStored = false
  #unsubscribe: (() => void) | undefined

  constructor(needs: ConfinementNeeds) {
    this.#needs = needs
  }

  /** Call it after the projects' records are loaded. */
  async load(): Promise<void> {
    const { store, records, deployers } = this.#needs
    this.#withDeployers = deployers?.projects() ?? new Set()

    const stored = await getJson<string[]>(store, INHERITED_KEY)
    const earlier = records
      .all()
      .flatMap(({ name, scope, knownServices }) => (!scope && knownServices.length > 0 ? name : []))
    this.#inherited = new Set(stored ?? earlier.filter((project) => this.#withDeployers.has(project)))
    this.#isInheritanceStored = stored !== undefined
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

  hasDeployers(project: string): boolean {
    return this.#withDeployers.has(project) || this.#needs.records.get(project).access?.hasHadDeployers === true
  }

  /** Whether a project reaches everything only because it did before 3.20. A successor with its name has an ID, and inherits nothing. */
  isInherited(project: string): boolean {
    const { scope, access, knownServices } = this.#needs.records.get(project)
    return this.#inherited.has(project) && knownServices.length > 0 && !scope?.id && !access?.grants
  }

  inheritedProjects(): string[] {
    return [...this.#inherited].filter((project) => this.isInherited(project))
  }

  of(project: string): Pick<ServiceScope, 'isConfined' | 'grants'> {
    const { grants: all = [] } = this.#needs.records.get(project).access ?? {}
    const grants = all.filter((name) => name !== GRANT_ALL)
    const isConfined = this.hasDeployers(project) && !all.includes(GRANT_ALL) && !this.isInherited(project)
    return { ...(isConfined && { isConfined }), ...(grants.length > 0 && { grants }) }
  }

  status(project: string): AccessStatus {
    const { records, callers, isPreview } = this.#needs
    const { grants = [] } = records.get(project).access ?? {}
    const confined = { project, isConfined: true, grants } as const

    const outside = callers.calls().filter(({ caller, service }) => {
      return this.#projectOf(caller) === project && this.#projectOf(service) !== project
    })
    const outsideCalls = outside.map(({ caller, service, method }) => {
      const other = this.#projectOf(service)
      const to = { service, scope: other === undefined ? undefined : { project: other } }
      const isGranted = grants.includes(GRANT_ALL) || mayCall({ service: caller, scope: confined }, to)
      return { caller, method: `${service}/${method}`, isGranted }
    })

    const isConfined = isPreview(project) || this.of(project).isConfined === true
    return {
      project,
      isConfined,
      grants,
      isInherited: this.isInherited(project),
      outsideCalls,
      ...this.#eventsOf(project),
    }
  }

  /** Publishers are not announced, so this cannot tell which events really cross projects. */
  #eventsOf(project: string): Pick<AccessStatus, 'subscriptions' | 'hasOutsideSubscribers'> {
    const { membership, records, isPreview } = this.#needs
    const running = membership.members().flatMap(({ record }) => record.services)
    const own = running.filter(({ name }) => this.#projectOf(name) === project)
    const patterns = own.flatMap(({ events = [] }) => events.map(topicPatternOf))

    const { production, environment } = records.get(project).scope ?? {}
    const scope = {
      project,
      production,
      environment,
      ...this.of(project),
      ...(isPreview(project) && { isPreview: true as const }),
    }
    const publishers = own.filter(({ methods, privateMethods }) => methods.length > 0 || privateMethods)
    const outside = running.filter(({ name, events }) => events && this.#projectOf(name) !== project)
    const hasOutsideSubscribers = outside.some((subscriber) =>
      publishers.some(({ name }) =>
        mayHear({ service: name, scope }, { service: subscriber.name, scope: subscriber.scope }),
      ),
    )
    return { subscriptions: [...new Set(patterns)].sort(), hasOutsideSubscribers }
  }

  async change(project: string, { allow = [], remove = [] }: AccessChange, by: string): Promise<AccessStatus> {
    const { records, log, isPreview, onChange } = this.#needs
    if (isPreview(project)) throw invalid(`${project} is a preview, and a preview reaches only its own services`)
    for (const name of allow) this.#requireKnown(project, name)

    await records.update(project, ({ access }) => {
      const before = access?.grants ?? []
      const missing = remove.find((name) => name !== GRANT_ALL && !before.includes(name))
      if (missing !== undefined)
        throw invalid(`${project} has no grant for ${missing}. Its grants: ${before.join(', ') || 'none'}`)

      const kept = remove.includes(GRANT_ALL) ? [] : before.filter((name) => !remove.includes(name))
      const grants = [...new Set([...kept, ...allow])].sort()
      if (grants.length > GRANTS_MAX)
        throw invalid(`A project can have ${GRANTS_MAX} grants. Name projects instead of their services`)
      return { access: { ...access, grants } }
    })

    const status = this.status(project)
    log.info("Changed what a project's code may reach", { project, grants: status.grants, by })
    onChange()
    return status
  }

  #projectOf(service: string): string | undefined {
    const plan = this.#needs.state.plan(service)
    return plan && deploymentOf(plan).project
  }

  /** A name that nothing has yet could be taken by someone whom the admin did not mean. */
  #requireKnown(project: string, name: string): void {
    const { state, membership } = this.#needs
    const deployed = state.plans().flatMap((plan) => [plan.service, deploymentOf(plan).project ?? plan.service])
    const running = membership.members().flatMap(({ record }) => record.services.map((service) => service.name))
    const known = [...new Set([...deployed, ...running])]
    if (name === project) throw invalid(`${project} always reaches its own services`)
    if (name === GRANT_ALL || known.includes(name)) return

    const meant = didYouMean(name, known)
    throw invalid(`No project or service is named ${name}. ${meant ? `Did you mean ${meant}?` : 'Deploy it first'}`)
  }

  /** Never rejects. A failure is repeated by the next change of the users, and by the next leader. */
  async #store(): Promise<void> {
    const { store, records, log } = this.#needs
    try {
      if (!this.#isInheritanceStored) await put(store, INHERITED_KEY, jsonValue([...this.#inherited]))
      this.#isInheritanceStored = true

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

/** Whoever takes one of these names next must not be open to the projects that could reach its predecessor. */
export async function withdrawGrants(records: ProjectStore, names: readonly string[]): Promise<void> {
  const holders = records.all().filter(({ access }) => access?.grants?.some((name) => names.includes(name)))
  for (const { name: project } of holders)
    await records.update(project, ({ access }) => ({
      access: { ...access, grants: access?.grants?.filter((name) => !names.includes(name)) },
    }))
}

function invalid(message: string): DeployError {
  return new DeployError('P2P_DEPLOY_INVALID', message)
}
