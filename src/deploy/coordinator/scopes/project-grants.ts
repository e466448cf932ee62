import type { Membership } from '../../../base/cluster/member.ts'
import { DeployError } from '../../../base/errors.ts'
import type { Logger } from '../../../base/logging/log.ts'
import { GRANT_ALL, GRANTS_MAX, mayCall, mayHear, METHOD_GRANTS_MAX } from '../../../base/services/scope.ts'
import { isBuiltInService } from '../../../base/services/service-name.ts'
import { didYouMean } from '../../../base/text/did-you-mean.ts'
import { serviceOf, topicPatternOf } from '../../../service/index.ts'
import type { AccessChange, AccessStatus, ProjectAccess, UnconfirmedGrants } from '../../contract/project-access.ts'
import { deploymentOf } from '../../plan/index.ts'
import type { CallerLedger } from '../caller-ledger.ts'
import type { DesiredState } from '../desired-state.ts'
import type { ProjectStore } from '../projects/project-store.ts'
import type { ProjectScopes } from './project-scopes.ts'
import type { StoredAccess } from './stored-scope.ts'

export interface ProjectGrantsNeeds {
  log: Logger
  membership: Pick<Membership, 'members'>
  state: DesiredState
  records: ProjectStore
  callers: Pick<CallerLedger, 'calls'>
  scopes: Pick<ProjectScopes, 'ruleScopeOf' | 'partyOf'>
  isPreview: (project: string) => boolean
  /** Has the nodes' plans computed again. */
  onChange: () => void
}

/** Shows and changes what admins have granted to projects. */
export class ProjectGrants implements ProjectAccess {
  readonly #needs: ProjectGrantsNeeds

  constructor(needs: ProjectGrantsNeeds) {
    this.#needs = needs
  }

  status(project: string): AccessStatus {
    const { records, callers, scopes, isPreview } = this.#needs
    const { access } = records.get(project)
    const { unconfirmed = [] } = access ?? {}
    const grants = grantsOf(access)
    const scope = scopes.ruleScopeOf(project)

    const outside = callers.calls().filter(({ caller, service }) => {
      return this.#projectOf(caller) === project && this.#projectOf(service) !== project
    })
    const outsideCalls = outside.map(({ caller, service, method: name }) => {
      const method = `${service}/${name}`
      const confined = { service: caller, scope: { ...scope, isConfined: true as const } }
      const isNamed = grants.includes(GRANT_ALL) || grants.includes(method)
      return { caller, method, isGranted: isNamed || mayCall(confined, scopes.partyOf(service), method) }
    })

    return {
      project,
      isConfined: isPreview(project) || scope.isConfined === true,
      ...(scope.environment !== undefined && { environment: scope.environment }),
      grants,
      ...(unconfirmed.length > 0 && { unconfirmed }),
      isInherited: unconfirmed.includes(GRANT_ALL),
      outsideCalls,
      ...this.#eventsOf(project),
    }
  }

  /** Returns the grants that wait for an admin's decision, by project. */
  unconfirmed(): UnconfirmedGrants[] {
    return this.#needs.records
      .all()
      .flatMap(({ name, access }) => (access?.unconfirmed?.length ? { project: name, names: access.unconfirmed } : []))
  }

  async change(project: string, { allow = [], remove = [] }: AccessChange, by: string): Promise<AccessStatus> {
    const { records, log, isPreview, onChange } = this.#needs
    if (isPreview(project)) throw invalid(`${project} is a preview, and a preview reaches only its own services`)

    await records.update(project, ({ access }) => {
      const before = grantsOf(access)
      for (const name of allow) if (!before.includes(name)) this.#requireKnown(project, name)

      const missing = remove.find((name) => name !== GRANT_ALL && !before.includes(name))
      if (missing !== undefined)
        throw invalid(`${project} has no grant for ${missing}. Its grants: ${before.join(', ') || 'none'}`)

      // An admin who names what a project needs does not want it to keep everything.
      const isReplaced = (name: string): boolean => name === GRANT_ALL && access?.unconfirmed?.includes(name) === true
      const kept = remove.includes(GRANT_ALL)
        ? []
        : before.filter((name) => !remove.includes(name) && !isReplaced(name))
      const unconfirmed = access?.unconfirmed?.filter((name) => !allow.includes(name))
      const next = withGrants({ ...access, unconfirmed }, [...kept, ...allow])

      if ((next.grants?.length ?? 0) > GRANTS_MAX)
        throw invalid(`A project can have ${GRANTS_MAX} grants. Name projects instead of their services`)
      if ((next.methods?.length ?? 0) > METHOD_GRANTS_MAX)
        throw invalid(`A project can have ${METHOD_GRANTS_MAX} grants of methods. Mark the methods as public instead`)
      return { access: next }
    })

    const status = this.status(project)
    log.info("Changed what a project's code may reach", { project, grants: status.grants, by })
    onChange()
    return status
  }

  /** Publishers are not announced, so this cannot tell which events really cross projects. */
  #eventsOf(project: string): Pick<AccessStatus, 'subscriptions' | 'hasOutsideSubscribers'> {
    const { membership, scopes } = this.#needs
    const running = membership.members().flatMap(({ record }) => record.services)
    const own = running.filter(({ name }) => this.#projectOf(name) === project)
    const patterns = own.flatMap(({ events = [] }) => events.map(topicPatternOf))

    const publishers = own.filter(({ methods, privateMethods }) => methods.length > 0 || privateMethods)
    const outside = running.filter(({ name, events }) => events && this.#projectOf(name) !== project)
    const hasOutsideSubscribers = outside.some((subscriber) =>
      publishers.some(({ name }) => mayHear(scopes.partyOf(name), scopes.partyOf(subscriber.name))),
    )
    return { subscriptions: [...new Set(patterns)].sort(), hasOutsideSubscribers }
  }

  #projectOf(service: string): string | undefined {
    const plan = this.#needs.state.plan(service)
    return plan && deploymentOf(plan).project
  }

  /** A name that nothing has yet could be taken by someone whom the admin did not mean. */
  #requireKnown(project: string, name: string): void {
    if (name === GRANT_ALL) return
    if (name === project) throw invalid(`${project} always reaches its own services`)
    if (isMethodGrant(name)) return this.#requireMethod(project, name)

    const { state, membership } = this.#needs
    const deployed = state.plans().flatMap((plan) => [plan.service, deploymentOf(plan).project ?? plan.service])
    const running = membership.members().flatMap(({ record }) => record.services.map((service) => service.name))
    const known = [...new Set([...deployed, ...running])]
    if (known.includes(name)) return

    const meant = didYouMean(name, known)
    throw invalid(`No project or service is named ${name}. ${meant ? `Did you mean ${meant}?` : 'Deploy it first'}`)
  }

  #requireMethod(project: string, method: string): void {
    const service = serviceOf(method)
    this.#requireKnown(project, service)
    if (isBuiltInService(service))
      throw invalid(`A built-in service is granted as a whole: p2p projects allow ${project} ${service}`)

    const owner = this.#projectOf(service) ?? project
    if (owner !== project)
      throw invalid(
        `${method} belongs to the project ${owner}. Mark the method as public, or run: p2p projects allow ${owner} ${method}`,
      )

    const records = this.#needs.membership.members().flatMap(({ record }) => record.services)
    const instances = records.filter(({ name }) => name === service)
    const names = instances.flatMap(({ methods, privateMethods = [] }) => [...methods, ...privateMethods])
    const known = names.map((name) => `${service}/${name}`)
    if (known.includes(method) || instances.some(({ hasMoreMethods }) => hasMoreMethods)) return

    const meant = didYouMean(method, known)
    throw invalid(
      `No running service has the method ${method}. ${meant ? `Did you mean ${meant}?` : 'Deploy it first'}`,
    )
  }
}

/** Returns every name that a project is granted. */
export function grantsOf({ grants = [], methods = [] }: StoredAccess = {}): string[] {
  return [...grants, ...methods]
}

/** Replaces a project's grants. A name stays unconfirmed only if it is among them. */
export function withGrants(access: StoredAccess | undefined, granted: readonly string[]): StoredAccess {
  const names = [...new Set(granted)].sort()
  return {
    ...access,
    grants: names.filter((name) => !isMethodGrant(name)),
    methods: names.filter(isMethodGrant),
    unconfirmed: access?.unconfirmed?.filter((name) => names.includes(name)),
  }
}

/** Whoever takes one of these names next must not be open to the projects that could reach its predecessor. */
export async function withdrawGrants(records: ProjectStore, names: readonly string[]): Promise<void> {
  const isWithdrawn = (name: string): boolean => names.includes(isMethodGrant(name) ? serviceOf(name) : name)
  const holders = records.all().filter(({ access }) => grantsOf(access).some(isWithdrawn))

  for (const { name: project } of holders)
    await records.update(project, ({ access }) => {
      const kept = grantsOf(access).filter((name) => !isWithdrawn(name))
      return { access: withGrants(access, kept) }
    })
}

function isMethodGrant(name: string): boolean {
  return name.includes('/')
}

function invalid(message: string): DeployError {
  return new DeployError('P2P_DEPLOY_INVALID', message)
}
