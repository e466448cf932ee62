import type { PageStates } from '../../../base/services/page-state.ts'
import { type CheckedSite, overrideAdvice, type Page, pagesOf } from '../../../base/services/pages.ts'
import type { Deployment } from '../../contract/deployment.ts'
import type { HostRoute } from '../../contract/host-steps.ts'
import type { OperationKind } from '../../contract/operation.ts'
import { usedServices } from '../../plan/index.ts'
import type { DesiredState } from '../desired-state.ts'
import type { NewOperation } from '../operations/operation-runner.ts'
import {
  firstVisitOf,
  type PlannedStep,
  type StepContext,
  type StepResult,
  type StepRunners,
  stepsOf,
  type StoredOperation,
  withAwaited,
} from '../operations/operation.ts'
import { migrationAdvice } from './migration-advice.ts'
import { eventualHosts, type SiteHosts } from './site-hosts.ts'
import type { SiteVisits } from './site-visits.ts'
import { keptText } from '../undo/revert-steps.ts'

const GATED_KINDS: readonly OperationKind[] = ['deploy', 'rollback', 'variables', 'secret', 'route']
const CHANGES: readonly PlannedStep['action'][] = ['deploy', 'renew', 'route', 'unroute', 'remove']
/** An app may need a while to reconnect to a service that was replaced. Only a failure waits this long. */
const LAST_VISIT_MS = 40_000

type RolloutContext = StepContext<'deploy'> | StepContext<'renew'>

export interface OperationGateNeeds {
  state: Pick<DesiredState, 'plan' | 'deployment' | 'history'>
  visits: SiteVisits
}

/**
 * Visits a project's hosts before an operation's first rollout and after its last change. That finds what no node sees when it compares two
 * versions of one service: a host that changes its service, a migration that breaks both versions, and a service that breaks another.
 */
export class OperationGate {
  readonly #needs: OperationGateNeeds
  /** The first visits that are in progress, by operation. */
  readonly #visiting = new Map<number, Promise<void>>()

  constructor(needs: OperationGateNeeds) {
    this.#needs = needs
  }

  /** Adds the checks to the steps of a new operation, whose indexes stay the same. */
  plan({ kind, subject, service, steps }: NewOperation): NewOperation['steps'] {
    const { visits } = this.#needs
    if (!GATED_KINDS.includes(kind)) return steps

    const hosts = visits.hosts()
    // A preview yields its hostname in any case.
    const isMove = (route: HostRoute): boolean =>
      !route.displaces && (hosts.holderOf(route.host) ?? route).service !== route.service
    const marked = steps.map((step) =>
      step.action === 'route' && isMove(step.route) ? { ...step, isChecked: true } : step,
    )

    // An operation that only follows a rollout comes too late for a first visit.
    const startsRollout = steps.some((step) => step.action === 'renew' || (step.action === 'deploy' && step.request))
    if (!startsRollout && service !== undefined) return marked

    if (!hosts.servicesOf(subject).some((each) => visits.checkingNodes(each).length > 0)) return marked

    const after = steps.flatMap(({ action }, index) => (CHANGES.includes(action) ? index : []))
    return [...this.#receiversFirst(marked, hosts), { action: 'check-pages', title: 'Check the pages', after }]
  }

  /** Returns the runners of the checks. The first visit is part of whichever rollout begins first, so it follows the builds. */
  steps({
    deploy,
    renew,
  }: Pick<StepRunners, 'deploy' | 'renew'>): Pick<StepRunners, 'deploy' | 'renew' | 'check-pages'> {
    return {
      deploy: {
        ...deploy,
        run: async (step, context) => {
          if (step.request && !step.isUndo) await this.#visitFirst(context)
          return deploy.run(step, context)
        },
      },
      renew: {
        run: (step, context) => {
          // A secret may wait long for its turn, and the pages count as they are then.
          const claim: StepContext['claim'] = async (target) => {
            await context.claim(target)
            await this.#visitFirst(context)
          }
          return renew.run(step, { ...context, claim })
        },
      },
      'check-pages': { run: (_step, context) => this.#visitLast(context) },
    }
  }

  /** A service's new version may lack the host that it gives up, so it waits until the service that takes the host works. */
  #receiversFirst(steps: NewOperation['steps'], hosts: SiteHosts): NewOperation['steps'] {
    const ordered = [...steps]
    const indexOf = (service: string | undefined): number =>
      steps.findIndex((step) => step.action === 'deploy' && step.service === service)

    for (const { host, service } of steps.flatMap((step) => (step.action === 'route' ? step.route : []))) {
      const receiver = indexOf(service)
      const giver = indexOf(hosts.holderOf(host)?.service)
      const step = ordered[giver]
      if (step?.action !== 'deploy' || receiver === -1 || withAwaited(ordered, [receiver]).has(giver)) continue

      // The receiver may need the giver's migration, or a port that the giver still holds.
      const current = this.#needs.state.deployment(step.service)
      if (step.request?.release || current?.release || current?.ports?.length) continue
      ordered[giver] = { ...step, needs: [...new Set(step.needs).add(receiver)] }
    }
    return ordered
  }

  async #visitFirst(context: RolloutContext): Promise<void> {
    const operation = context.operation()
    const { id } = operation
    const begun = this.#visiting.get(id)
    if (begun) return context.waitFor(begun)
    if (firstVisitOf(operation) || stepsOf(operation, 'check-pages').length === 0) return

    const visiting = this.#storeFirstVisit(context).finally(() => this.#visiting.delete(id))
    this.#visiting.set(id, visiting)
    await visiting
  }

  /** The result is durable before any rollout begins, because a new leader could not repeat the visit after a migration. */
  async #storeFirstVisit(context: RolloutContext): Promise<void> {
    const { visits } = this.#needs
    const operation = context.operation()
    const hosts = visits.hosts((routed) => eventualHosts(routed, [operation]))
    const rollouts = stepsOf(operation, 'deploy')
    const services = new Set([...hosts.servicesOf(operation.subject), ...rollouts.map(({ service }) => service)])

    const visitService = (service: string): Promise<PageStates> => {
      const { request } = rollouts.find((step) => step.service === service) ?? {}
      const kept = request?.isComplete ? undefined : visits.checkOf(service)
      const check = request?.check === true ? undefined : (request?.check ?? kept)
      return visits.visitFirst(publicPages(hosts, service, check), operation.kind === 'rollback')
    }
    const states = await context.waitFor(Promise.all([...services].map(visitService)))
    await context.save({ firstVisit: Object.assign({}, ...states) })
  }

  async #visitLast(context: StepContext<'check-pages'>): Promise<StepResult> {
    const { visits } = this.#needs
    const operation = context.operation()
    const { kind, subject } = operation
    const before = firstVisitOf(operation) ?? {}
    const hosts = visits.hosts()
    const services = hosts.servicesOf(subject)
    const migrations = await this.#migrationsOf(operation)
    const changed = stepsOf(operation, 'deploy', 'renew', 'remove').flatMap((step) =>
      step.state === 'succeeded' ? step.service : [],
    )

    // The nodes have judged each service's own change. For a deploy of one service, that includes its migration.
    const isAffected = (service: string): boolean =>
      service !== operation.service && (migrations.length > 0 || changed.some((other) => other !== service))
    const findBroken = (service: string): Promise<string | undefined> => {
      const pages = publicPages(hosts, service, visits.checkOf(service))
      return visits.findBroken({ service, pages, before, routes: hosts.routesOf(service), limitMs: LAST_VISIT_MS })
    }

    const affected = services.filter(isAffected)
    const used = this.#usedBy(affected)
    await context.waitFor(visits.waitForOldInstances(changed.filter((service) => used.has(service))))
    const broken = (await context.waitFor(Promise.all(affected.map(findBroken)))).find(Boolean)

    // A deploy ends with the results of all services, which must not date from an earlier one.
    const rechecked = visits.recheck(services.filter((service) => broken || !changed.includes(service)))
    if (kind === 'deploy') await context.waitFor(rechecked)
    if (broken === undefined) return { state: 'succeeded' }

    if (migrations.length > 0) return { state: 'failed', message: `${broken}. ${migrationAdvice(migrations)}` }

    // Variables, secrets and updates ask the verdict after any failure.
    const sentences = [broken, `That page worked before ${changed.join(', ')} changed`]
    if (!operation.isAtomic && (kind === 'deploy' || kind === 'rollback')) {
      const kept = keptText(operation, 'failure')
      if (kept !== undefined) sentences.push(kept)
      if (kept === undefined && onlyReplacesVersions(operation)) await context.save({ isReversible: true })
      else sentences.push(`To go back: p2p rollback ${subject}`)
    }
    return { state: 'failed', message: [...sentences, overrideAdvice(kind === 'rollback')].join('. ') }
  }

  /** Returns the services to which these connect, directly or through others. */
  #usedBy(services: readonly string[]): Set<string> {
    const usesOf = (service: string): string[] => usedServices(this.#needs.state.deployment(service) ?? {})
    const used = new Set(services.flatMap(usesOf))
    for (const service of used) for (const other of usesOf(service)) used.add(other)
    return used
  }

  /** Lists the operation's deployments that may have changed data. */
  async #migrationsOf(operation: StoredOperation): Promise<Deployment[]> {
    const { state } = this.#needs
    const migrations: Deployment[] = []
    for (const { service, generation, releasedAtMs } of stepsOf(operation, 'deploy')) {
      const history = (await state.history(service)).map(({ deployment }) => deployment)
      const known = [...(state.plan(service)?.deployments ?? []), ...history]
      const deployment = known.find((each) => each.generation === generation)
      if (deployment && (releasedAtMs !== undefined || deployment.job?.kind === 'once')) migrations.push(deployment)
    }
    return migrations
  }
}

/** Whether the previous versions would restore the site. They may not if hosts or services have come or gone. */
function onlyReplacesVersions(operation: StoredOperation): boolean {
  const done = stepsOf(operation, 'deploy', 'route', 'unroute', 'remove').filter(({ state }) => state === 'succeeded')
  return done.every((step) => step.action === 'deploy' && step.from !== undefined)
}

function publicPages(all: SiteHosts, service: string, check: CheckedSite['check']): Page[] {
  const hosts = all.hostsOf(service)
  return hosts.length === 0 ? [] : pagesOf({ hosts, check, routes: all.routesOf(service) })
}
