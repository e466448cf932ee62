import { isOnline, type Membership, type ServiceRecord } from '../../../base/cluster/member.ts'
import { messageOf } from '../../../base/errors.ts'
import { mayCall, mayHear, type Party } from '../../../base/services/scope.ts'
import { isBuiltInService } from '../../../base/services/service-name.ts'
import type { Clock } from '../../../base/time.ts'
import type { Deployment } from '../../../deploy/contract/deployment.ts'
import type { CallerLedger } from '../../../deploy/coordinator/caller-ledger.ts'
import type { DesiredState } from '../../../deploy/coordinator/desired-state.ts'
import type { OrchestratorArtifacts } from '../../../deploy/coordinator/orchestrator-artifacts.ts'
import type { RecordedCall } from '../../../deploy/coordinator/private-calls.ts'
import type { ProjectScopes } from '../../../deploy/coordinator/scopes/project-scopes.ts'
import { deploymentOf } from '../../../deploy/plan/index.ts'
import { matchesTopic, topicPatternOf } from '../../../service/index.ts'
import type { Migration } from '../migrations.ts'
import { scanBundle, type ScannedCode, UNKNOWN_SOURCE } from './source-scan.ts'
import { addUnconfirmedGrants, type GrantNeeds } from './unconfirmed-grants.ts'

export const SEPARATE_PROJECTS = 2

/** How long the migration waits for nodes and services that do not start. */
const WAIT_MS_MAX = 5 * 60_000

export interface SeparateProjectsNeeds extends GrantNeeds {
  clock: Clock
  membership: Pick<Membership, 'members'>
  state: DesiredState
  callers: Pick<CallerLedger, 'calls'>
  artifacts: Pick<OrchestratorArtifacts, 'get' | 'read'>
  scopes: Pick<ProjectScopes, 'partyOf' | 'projectOf' | 'hasOwnCode' | 'hasCallers' | 'isStopped'>
}

type Grant = [project: string, name: string]

/**
 * Before 4.0, productions heard each other's events, and could call environments and the private methods on their node. Unmarked Python methods
 * were public. This turns what each production relies on into grants. Until it is recorded, the plans keep productions under the earlier rule.
 */
export function separateProjects(needs: SeparateProjectsNeeds): Migration {
  const { clock, records, scopes } = needs
  const deadlineMs = clock.nowMs() + WAIT_MS_MAX
  const hasCode = (): boolean => records.all().some(({ name }) => scopes.hasCallers(name))

  return {
    number: SEPARATE_PROJECTS,
    title: 'Grant productions the calls and events that they rely on',
    // Only a running service announces its subscriptions.
    isReady: () => !hasCode() || isEverythingRunning(needs) || clock.nowMs() >= deadlineMs,
    async apply(signal) {
      if (!hasCode()) return

      const reliance = new Reliance(needs, signal)
      const grants = [...(await reliance.eventGrants()), ...(await reliance.callGrants())]
      for (const [project, own] of Map.groupBy(grants, ([holder]) => holder)) {
        const names = own.map(([, name]) => name)
        await addUnconfirmedGrants(needs, project, names)
      }
    },
  }
}

function isEverythingRunning({ membership, state, scopes }: SeparateProjectsNeeds): boolean {
  const online = membership.members().filter(isOnline)
  const instances = online.flatMap(({ record }) => record.services)
  const running = new Set(instances.flatMap(({ name, health }) => (health === 'healthy' ? name : [])))

  const wanted = state.plans().map((plan) => deploymentOf(plan))
  const isAwaited = (each: Deployment): boolean =>
    scopes.hasOwnCode(each) && !each.job && !scopes.isStopped(each.service) && !running.has(each.service)
  const isStartingFolder = ({ name, health }: ServiceRecord): boolean => health === 'starting' && !state.plan(name)
  const isAway = (nodeId: string): boolean => !online.some(({ record }) => record.nodeId === nodeId)

  return !wanted.some(isAwaited) && !instances.some(isStartingFolder) && !state.sentNodes().some(isAway)
}

/** Finds the messages that the earlier rule allows, that the new rule refuses, and that a production seems to need. */
class Reliance {
  readonly #needs: SeparateProjectsNeeds
  readonly #signal: AbortSignal
  /** The instances in gossip, by service. Those of nodes that are away count too. */
  readonly #instances: ReadonlyMap<string, ServiceRecord[]>
  readonly #sources = new Map<string, ScannedCode>()

  constructor(needs: SeparateProjectsNeeds, signal: AbortSignal) {
    const instances = needs.membership.members().flatMap(({ record }) => record.services)
    this.#needs = needs
    this.#signal = signal
    this.#instances = Map.groupBy(instances, ({ name }) => name)
  }

  /** No node records who publishes what, so the publisher's source decides whether a subscriber can have heard it. */
  async eventGrants(): Promise<Grant[]> {
    const parties = this.#servicesWithCode().map((service) => this.#needs.scopes.partyOf(service))
    const productions = parties.filter(isProduction)

    const grants: Grant[] = []
    for (const subscriber of productions) {
      const patterns = this.#patternsOf(subscriber)
      if (patterns.length === 0) continue

      for (const publisher of productions) {
        if (!mayHear(publisher, subscriber) || mayHear(separated(publisher), separated(subscriber))) continue

        const { topics } = await this.#sourceOf(publisher.service)
        if (topics && !patterns.some((pattern) => topics.values().some((topic) => matchesTopic(pattern, topic))))
          continue

        if (subscriber.scope) grants.push([subscriber.scope.project, publisher.scope?.project ?? publisher.service])
        else if (publisher.scope) grants.push([publisher.scope.project, subscriber.service])
      }
    }
    return grants
  }

  async callGrants(): Promise<Grant[]> {
    const grants: Grant[] = []
    for (const call of this.#needs.callers.calls()) grants.push(...(await this.#grantsFor(call)))
    return grants
  }

  async #grantsFor({ caller, service, method: name }: RecordedCall): Promise<Grant[]> {
    const { scopes, state } = this.#needs
    const from = scopes.partyOf(caller)
    const to = scopes.partyOf(service)
    const method = `${service}/${name}`

    const isRemoved = !state.plan(caller) && scopes.projectOf(caller) !== undefined
    const isWithinProject = from.scope?.project === to.scope?.project
    if (isRemoved || isWithinProject || !isProduction(from) || !mayCall(from, to, method)) return []

    const grants: Grant[] = []
    if (from.scope && !mayCall(separated(from), to, method)) grants.push([from.scope.project, service])

    const holder = to.scope ?? from.scope
    if (holder && isProduction(to) && (await this.#isPrivate(to, name))) grants.push([holder.project, method])
    return grants
  }

  async #isPrivate({ service, scope }: Party, method: string): Promise<boolean> {
    const instances = this.#instances.get(service) ?? []
    const isUnlisted = ({ methods, privateMethods, hasMoreMethods }: ServiceRecord): boolean =>
      privateMethods?.includes(method) ?? (hasMoreMethods === true && !methods.includes(method))
    if (instances.some(isUnlisted)) return true

    const isPython = this.#needs.artifacts.get(this.#deploymentOf(service)?.artifact ?? '')?.manifest.pythonService
    return scope !== undefined && isPython === true && !(await this.#sourceOf(service)).markedMethods.has(method)
  }

  #servicesWithCode(): string[] {
    const { state, scopes } = this.#needs
    const deployed = state.plans().flatMap((plan) => (scopes.hasOwnCode(deploymentOf(plan)) ? plan.service : []))
    const inFolders = [...this.#instances].flatMap(([name, instances]) => {
      const hasMethods = instances.some(({ methods, hasMoreMethods }) => methods.length > 0 || hasMoreMethods)
      return hasMethods && !state.plan(name) && !isBuiltInService(name) ? name : []
    })
    return [...deployed, ...inFolders]
  }

  /** The methods with `on` are also stored, so they count while their service is stopped. */
  #patternsOf({ service, scope }: Party): string[] {
    const announced = (this.#instances.get(service) ?? []).flatMap(({ events = [] }) => events.map(topicPatternOf))
    const stored = scope && this.#needs.records.get(scope.project).eventMethods?.[service]
    return [...announced, ...(stored?.methods ?? []).map(({ pattern }) => pattern)]
  }

  async #sourceOf(service: string): Promise<ScannedCode> {
    const facts = this.#sources.get(service) ?? (await this.#scan(service))
    this.#sources.set(service, facts)
    return facts
  }

  /** The coordinator has no code of a service from a node's folder, and a build's output is not among a bundle's files. */
  async #scan(service: string): Promise<ScannedCode> {
    const { artifacts, log } = this.#needs
    const bundle = artifacts.get(this.#deploymentOf(service)?.artifact ?? '')
    if (!bundle || bundle.output || !artifacts.read) return UNKNOWN_SOURCE

    try {
      return await scanBundle(artifacts.read(bundle.digest, this.#signal), bundle, this.#signal)
    } catch (error) {
      this.#signal.throwIfAborted()
      log.warning('Failed to read a bundle, so its service may publish any event', {
        service,
        reason: messageOf(error),
      })
      return UNKNOWN_SOURCE
    }
  }

  #deploymentOf(service: string): Deployment | undefined {
    const plan = this.#needs.state.plan(service)
    return plan && deploymentOf(plan)
  }
}

/** Users and the services outside projects count as production. */
function isProduction({ scope }: Party): boolean {
  return scope?.environment === undefined && !scope?.isPreview
}

function separated({ service, scope }: Party): Party {
  return { service, scope: scope && { ...scope, isSeparate: true } }
}
