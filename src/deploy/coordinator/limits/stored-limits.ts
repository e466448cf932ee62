import { SerialQueue } from '../../../base/async/serial-queue.ts'
import { DeployError, messageOf } from '../../../base/errors.ts'
import type { Logger } from '../../../base/logging/log.ts'
import { type Clock, HOUR_MS, MINUTE_MS, type Timer, waitAtMost } from '../../../base/time.ts'
import {
  amountText,
  type Excess,
  type Amounts,
  type LimitsChange,
  type LimitsStatus,
  type ProjectLimits,
  RESOURCES,
} from '../../contract/project-limits.ts'
import { deploymentOf } from '../../plan/index.ts'
import { CLAIMED, instanceToRestart, memoryOf, totalOf } from '../../plan/project-use.ts'
import { type LimitChecks, limitText, raiseAdvice, REDUCE } from './limit-checks.ts'
import { ceilingsOf, type LimitRecord, type LimitStore } from './limit-store.ts'
import type { ProjectUsage, UsageMeter } from './usage-meter.ts'

const MEASURE_EVERY_MS = 5_000
const STATUS_AGE_MS_MAX = 1_000
/** Measuring data reads the disks, so it may take only a small part of the time. */
const DISK_PAUSE = { msMin: MINUTE_MS, factor: 50 }
/** How long a new disk limit waits for its first measurement. */
const DISK_WAIT_MS = 5_000
/** An excess that a new limit has tolerated may not return once the project has been within the limit for this long. */
const TOLERANCE_ENDS_MS = HOUR_MS
/** How long a restart for exceeding the memory limit remains a problem. */
const RESTART_SHOWN_MS = 10 * MINUTE_MS

export interface StoredLimitsNeeds {
  clock: Clock
  log: Logger
  store: LimitStore
  checks: LimitChecks
  meter: UsageMeter
}

/** Sets the limits of projects, measures their use, and restarts an instance when a project really uses more memory than it may. */
export class StoredLimits implements ProjectLimits {
  readonly #needs: StoredLimitsNeeds
  readonly #changes = new SerialQueue()
  readonly #diskScans = new SerialQueue()
  readonly #measuring = new Map<string, Promise<ProjectUsage>>()
  /** When each project that has a tolerated excess was last over a limit, or this leader first saw it. */
  readonly #lastOverMs = new Map<string, number>()
  readonly #restarts = new Map<string, { service: string; usedMb: number; atMs: number }>()
  #diskDueMs = 0
  #timer: Timer | undefined

  constructor(needs: StoredLimitsNeeds) {
    this.#needs = needs
  }

  start(): void {
    this.#timer = this.#needs.clock.every(MEASURE_EVERY_MS, () => this.#tick(), { coalesce: true })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    this.#needs.meter.stop()
    await this.#changes.settled
  }

  has(project: string): boolean {
    return this.#needs.store.byName.has(project)
  }

  async status(project: string): Promise<LimitsStatus> {
    const { clock, checks } = this.#needs
    this.#requireOriginal(project)
    if (clock.nowMs() - (checks.usage.get(project)?.atMs ?? -Infinity) > STATUS_AGE_MS_MAX) await this.#measure(project)
    return this.#statusOf(project)
  }

  async change(project: string, change: LimitsChange, by: string): Promise<LimitsStatus> {
    const { store, clock, log } = this.#needs
    this.#requireOriginal(project)
    await this.#changes.run(async () => {
      const { isComplete } = await this.#measure(project)
      const use: Amounts = totalOf(this.#needs.checks.claimsOf(project))
      const record: LimitRecord = structuredClone(store.get(project)) ?? { limits: {}, tolerated: {} }
      for (const { resource } of RESOURCES) {
        const limit = change[resource]
        const used = use[resource] ?? 0
        if (limit === undefined) continue
        if (limit === null) delete record.limits[resource]
        else record.limits[resource] = limit
        if (limit === null || used <= limit) delete record.tolerated[resource]
        else record.tolerated[resource] = used
        if (resource === 'memoryMb') record.isUnmeasured = limit !== null && !isComplete ? true : undefined
      }
      await store.set(project, record)
      this.#lastOverMs.delete(project)
      if (change.memoryMb !== undefined) this.#restarts.delete(project)
      log.info('The limits of a project were changed', { project, ...record.limits, by })
    })
    if (typeof change.diskMb === 'number') await waitAtMost(clock, DISK_WAIT_MS, this.#measureDisks())
    return this.#statusOf(project)
  }

  excesses(): Excess[] {
    return [...this.#needs.store.byName].flatMap(([project, { limits }]) => {
      const { use, services } = this.#useOf(project)
      const own = services.filter((each) => each.project === project)
      return RESOURCES.flatMap(({ resource, noun }): Excess[] => {
        const limit = limits[resource]
        const used = use[resource] ?? 0
        const restart = resource === 'memoryMb' ? this.#restarts.get(project) : undefined
        if (limit === undefined || (used <= limit && !restart)) return []
        const largest = (all: typeof services) =>
          resource === 'diskMb' ? all : all.toSorted((a, b) => b[resource] - a[resource])
        const parts =
          resource === 'diskMb'
            ? []
            : largest(services).map((each) => `${each.service} ${amountText(resource, each[resource])}`)
        const most = parts.length > 1 ? ` (${parts.slice(0, 3).join(', ')})` : ''
        const restarted = restart ? ` An instance of ${restart.service} was restarted at ${restart.usedMb} MB.` : ''
        return [
          {
            project,
            resource,
            title: `The project ${project} ${used > limit ? 'is' : 'was'} over its ${noun} limit`,
            detail: `It uses ${amountText(resource, used)}${most}, and its limit is ${amountText(resource, limit)}.${restarted}`,
            remedy: `${REDUCE[resource]}, or ${raiseAdvice(project, resource)}`,
            service: (largest(own)[0] ?? largest(services)[0])?.service,
          },
        ]
      })
    })
  }

  #useOf(project: string): Pick<LimitsStatus, 'use' | 'services'> {
    const { checks, store } = this.#needs
    const claims = checks.claimsOf(project)
    const disk = store.get(project)?.limits.diskMb === undefined ? undefined : checks.disks.get(project)
    return {
      use: { ...totalOf(claims), ...(disk && { diskMb: disk.diskMb }) },
      services: [...claims].map(([service, claim]) => ({ service, ...claim })),
    }
  }

  #statusOf(project: string): LimitsStatus {
    const { checks, store } = this.#needs
    const { limits = {} } = store.get(project) ?? {}
    const { use, services } = this.#useOf(project)
    const over = RESOURCES.flatMap(({ resource, title }) => {
      const limit = limits[resource] ?? Infinity
      const used = use[resource] ?? 0
      return used > limit
        ? `${title}: ${amountText(resource, used)} is over the limit of ${amountText(resource, limit)}`
        : []
    })
    const current = checks.instanceLimitsOf(project)
    const held = checks.plansOf(project).filter((plan) => {
      const { projectLimits: own } = deploymentOf(plan)
      return (['memoryMb', 'cpus'] as const).some((key) => (own?.[key] ?? Infinity) < (current?.[key] ?? Infinity))
    })
    const notes = [
      ...(services.length === 0 ? [`${project} has no services. Its limits apply once it is deployed`] : []),
      ...(checks.usage.get(project)?.notes ?? []),
      ...(limits.diskMb === undefined
        ? []
        : (checks.disks.get(project)?.notes ?? ['Its data is still being measured'])),
      ...held.map(
        ({ service }) =>
          `${service} keeps an earlier, lower limit until it is deployed or restarted: p2p restart ${service}`,
      ),
    ]
    return { project, limits, use, services, over, notes }
  }

  #tick(): void {
    const { clock, store, checks, log } = this.#needs
    for (const [project, { atMs }] of checks.usage)
      if (!this.has(project) && clock.nowMs() - atMs > MINUTE_MS) checks.usage.delete(project)
    for (const [project, { atMs }] of this.#restarts)
      if (clock.nowMs() - atMs > RESTART_SHOWN_MS) this.#restarts.delete(project)
    for (const project of store.byName.keys())
      void this.#measure(project)
        .then(() => this.#changes.run(() => this.#enforce(project)))
        .catch((error: unknown) =>
          log.warning("Failed to enforce a project's limits", { project, reason: messageOf(error) }),
        )
    const hasDiskLimit = store.byName.values().some(({ limits }) => limits.diskMb !== undefined)
    if (hasDiskLimit && clock.nowMs() >= this.#diskDueMs) void this.#measureDisks()
  }

  async #enforce(project: string): Promise<void> {
    const { clock, store, checks, meter, log } = this.#needs
    const record = store.get(project)
    const usage = checks.usage.get(project)
    if (!record || !usage) return
    const use = totalOf(checks.claimsOf(project))
    const { limits, tolerated } = record
    if (
      !this.#lastOverMs.has(project) ||
      CLAIMED.some((key) => key in tolerated && use[key] > (limits[key] ?? Infinity))
    )
      this.#lastOverMs.set(project, clock.nowMs())
    if (record.isUnmeasured) {
      const found = use.memoryMb > (limits.memoryMb ?? Infinity) && { memoryMb: use.memoryMb }
      if (usage.isComplete) await store.set(project, { limits, tolerated: { ...tolerated, ...found } })
      return
    }
    const withinMs = clock.nowMs() - (this.#lastOverMs.get(project) ?? 0)
    if (Object.keys(tolerated).length > 0 && withinMs >= TOLERANCE_ENDS_MS)
      return store.set(project, { limits, tolerated: {} })
    if (limits.memoryMb === undefined) return
    const deployments = new Map(checks.plansOf(project).map((plan) => [plan.service, deploymentOf(plan)]))
    const instances = usage.instances.flatMap((instance) => {
      const own = deployments.get(instance.service)
      return own ? { ...instance, reservedMb: own.reserve.memoryMb, isPreview: own.project !== project } : []
    })
    const chosen = instanceToRestart(instances, ceilingsOf(record).memoryMb ?? Infinity)
    // One measurement justifies one restart.
    if (!chosen || (this.#restarts.get(project)?.atMs ?? -Infinity) >= usage.atMs) return
    const { service, memoryMb } = chosen
    const usedMb = memoryOf(instances)
    await meter.restart(
      chosen,
      `memory limit exceeded: ${limitText(project, 'memoryMb', limits.memoryMb)}, and it used ${usedMb} MB, of which this instance used ${Math.ceil(memoryMb)} MB`,
    )
    this.#restarts.set(project, { service, usedMb, atMs: clock.nowMs() })
    log.info('Restarted an instance of a project that is over its memory limit', { project, service, usedMb })
  }

  #measure(project: string): Promise<ProjectUsage> {
    const { checks, meter } = this.#needs
    const measuring =
      this.#measuring.get(project) ??
      meter.measure(checks.plansOf(project), checks.usage.get(project)).then((usage) => {
        this.#measuring.delete(project)
        checks.usage.set(project, usage)
        return usage
      })
    this.#measuring.set(project, measuring)
    return measuring
  }

  /** Never rejects. */
  #measureDisks(): Promise<void> {
    const { clock, store, checks, meter, log } = this.#needs
    this.#diskDueMs = Infinity
    return this.#diskScans.run(async () => {
      const startedMs = clock.nowMs()
      const limited = [...store.byName].flatMap(([project, { limits }]) => (limits.diskMb === undefined ? [] : project))
      try {
        const sizes = await meter.measureDisks((project) => limited.find((each) => each === checks.ownerOf(project)))
        checks.disks.clear()
        for (const project of limited) checks.disks.set(project, sizes.get(project) ?? { diskMb: 0, notes: [] })
      } catch (error) {
        log.warning('Failed to measure the data of projects', { reason: messageOf(error) })
      }
      this.#diskDueMs = clock.nowMs() + Math.max(DISK_PAUSE.msMin, DISK_PAUSE.factor * (clock.nowMs() - startedMs))
    })
  }

  #requireOriginal(project: string): void {
    const original = this.#needs.checks.ownerOf(project)
    if (original === project) return
    const message = `${project} is a preview, which counts towards the limits of its project. See: p2p projects limit ${original}`
    throw new DeployError('P2P_DEPLOY_INVALID', message, { project })
  }
}
