import { setImmediate as nextTurn } from 'node:timers/promises'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { Component } from '../../base/component.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { DockerUpdate } from '../../base/system/docker-update.ts'
import { HOUR_MS, MINUTE_MS, type Timer } from '../../base/time.ts'
import { type ImageConfig, parseImageConfig } from '../../bundles/index.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import type { Orchestrator } from '../../deploy/contract/orchestrator.ts'
import type { Projects, ServiceUpdate } from '../../deploy/contract/project.ts'
import type { Finding } from '../../telemetry/contract/problem.ts'
import type { OutdatedItem, PulledImage, Updates, UpdateFilter } from '../contract/updates.ts'
import { compareImages, type ImageSummary, type LookupResult, type UsedImage } from '../plan/compare-images.ts'
import { dockerItems } from './docker-items.ts'
import { imageKey, Inventory, type InventoryNeeds, type ServiceParts, summaryOf } from './inventory.ts'
import { compareNode, machineItems } from './nodejs-versions.ts'
import { replaceImages, type ReplaceNeeds } from './replace-images.ts'
import { type CheckNeeds, type Dated, UpdateChecks, type WantedImage } from './update-checks.ts'

/** A new leader has more urgent work, and a cluster for a test or a demo never gets this old. */
const FIRST_CHECK_AFTER_MS = 6 * HOUR_MS
const REVIEW_EVERY_MS = 10 * MINUTE_MS
/** What a program's command contains if it uses a runtime without naming it. */
const RUNTIME_SIGNS: Partial<Record<string, RegExp>> = {
  python: /python|venv|gunicorn|uvicorn|celery|flask/,
  ruby: /ruby|bundle|rails|puma/,
}
const EVERYTHING: UpdateFilter = { hasService: () => true, hasNodes: false }

export interface UpdateNeeds extends CheckNeeds, InventoryNeeds, ReplaceNeeds {
  log: Logger
  membership: Pick<Membership, 'get' | 'members'>
  deployments: Pick<Orchestrator, 'list'>
  projects: Pick<Projects, 'sourceOf' | 'servicesOf'>
  isPreviewService: (service: string) => boolean
  dockerUpdateOf?: (nodeId: string) => DockerUpdate | undefined
}

interface Service extends ServiceParts {
  deployment: Deployment
  /** Why no update may change it. */
  obstacle?: string | undefined
}

/** Lists what has a newer build, checks that weekly, and prepares the bundles of an update. */
export class ClusterUpdates implements Updates, Component {
  readonly name = 'update checks'
  readonly #needs: UpdateNeeds
  readonly #isWeekly: boolean
  readonly #inventory: Inventory
  readonly #checks: UpdateChecks
  readonly #packing = new SerialQueue()
  readonly #stopped = new AbortController()
  /** By service, as of its last listing. */
  readonly #findings = new Map<string, Finding>()
  #timer: Timer | undefined
  #reviewing: Promise<void> | undefined

  constructor(needs: UpdateNeeds, { isWeekly }: { isWeekly: boolean }) {
    this.#needs = needs
    this.#isWeekly = isWeekly
    this.#inventory = new Inventory(needs)
    this.#checks = new UpdateChecks(needs)
  }

  async start(): Promise<void> {
    const { clock, log } = this.#needs
    await this.#checks.load()

    const firstCheckMs = this.#isWeekly ? clock.nowMs() + FIRST_CHECK_AFTER_MS : Infinity
    const report = (error: unknown): void => {
      if (!this.#stopped.signal.aborted) log.warning('Failed to check for newer builds', { reason: messageOf(error) })
    }
    this.#timer = clock.every(REVIEW_EVERY_MS, () => {
      if (this.#reviewing) return
      this.#reviewing = this.#review(clock.nowMs() >= firstCheckMs)
        .catch(report)
        .finally(() => (this.#reviewing = undefined))
    })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    this.#stopped.abort(new DeployError('P2P_ARTIFACT_UNAVAILABLE', 'The leader is stopping. Try again'))
  }

  findings(): Finding[] {
    return [...this.#findings.values()]
  }

  async list(filter: UpdateFilter): Promise<OutdatedItem[]> {
    const items: OutdatedItem[] = []
    const services = await this.#services(filter)
    for (const service of services) {
      const { project, service: name } = service.deployment
      const own = this.#itemsOf(service, (image) => this.#checks.image({ ...image, project }))
      this.#noteFinding(name, own)
      items.push(...own)
      await nextTurn()
    }

    const commands = services.map(({ command }) => command).join()
    const isUsed = (runtime: string): boolean => RUNTIME_SIGNS[runtime]?.test(commands) ?? commands.includes(runtime)
    for (const { record, status } of filter.hasNodes ? this.#needs.membership.members() : []) {
      if (status !== 'left') items.push(...machineItems(record, this.#checks.nodejsVersions(), isUsed))
      if (status !== 'left') items.push(...dockerItems(record.nodeId, this.#needs.dockerUpdateOf?.(record.nodeId)))
      await nextTurn()
    }
    return items
  }

  async check(filter: UpdateFilter, mayReachPrivate: boolean): Promise<void> {
    const { signal } = this.#stopped
    const services = await this.#services(filter)
    const checks = [this.#checks.checkImages(imagesOf(services), mayReachPrivate, signal)]
    if (filter.hasNodes || services.some(({ node }) => node)) checks.push(this.#checks.checkNode(signal))
    await Promise.all(checks)

    for (const { deployment } of services) if (!signal.aborted) await this.#inventory.askServer(deployment)
  }

  async prepare(project: string, images: readonly PulledImage[]): ReturnType<Updates['prepare']> {
    const pulled = new Map<string, PulledImage & { found: ImageSummary }>()
    for (const image of images) {
      const config = configOf(image)
      pulled.set(imageKey({ name: image.name, platform: config.platform }), { ...image, found: summaryOf(config) })
    }

    const updates: ServiceUpdate[] = []
    const items: OutdatedItem[] = []
    for (const service of await this.#services({ ...EVERYTHING, project })) {
      const offered = service.images.flatMap((image) => pulled.get(imageKey(image)) ?? [])
      const own = this.#itemsOf(
        service,
        (image) => pulled.get(imageKey(image)) ?? this.#checks.image({ ...image, project }),
      )
      const isAvailable = ({ kind, name }: OutdatedItem): boolean =>
        kind === 'runtime' || offered.some((image) => image.name === name)
      const outdated = own.filter((item) => item.state === 'outdated' && isAvailable(item))

      items.push(...own)
      if (outdated.length > 0) updates.push(await this.#updateOf(service, outdated, offered))
    }
    return { updates, items }
  }

  async #updateOf(
    { deployment, bundle }: Service,
    outdated: readonly OutdatedItem[],
    offered: readonly PulledImage[],
  ): Promise<ServiceUpdate> {
    const images = offered.filter((image) => outdated.some(({ name }) => name === image.name))
    const pack = (): Promise<string> => replaceImages(this.#needs, bundle, images, this.#stopped.signal)
    return {
      service: deployment.service,
      from: deployment.artifact,
      to: images.length > 0 ? await this.#packing.run(pack) : bundle,
      changes: outdated.map(({ name, running = '', newest = '' }) => ({
        subject: name,
        current: running,
        after: newest,
      })),
    }
  }

  /** Runs the checks that are due, and brings the findings up to date with the deploys since the last review. */
  async #review(mayCheck: boolean): Promise<void> {
    const checks = this.#checks
    const { signal } = this.#stopped
    if (!mayCheck && !checks.hasAnswers) return

    const listedAtMs = this.#needs.clock.wallMs()
    const services = await this.#services(EVERYTHING)
    const images = imagesOf(services)
    await checks.keepOnly(images, listedAtMs)

    if (mayCheck) {
      const due = images.filter((image) => checks.isDue(checks.image(image)))
      await checks.checkImages(due, false, signal)

      // By itself, the leader asks only about what the services have downloaded.
      const usesNpm = services.some(({ node }) => node)
      if (usesNpm && checks.isDue(checks.nodejsVersions())) await checks.checkNode(signal)
    }

    const listed = new Set((await this.list(EVERYTHING)).map(({ service }) => service))
    for (const service of this.#findings.keys()) if (!listed.has(service)) this.#findings.delete(service)
  }

  /** Previews are short-lived, and a one-off job would run again, so both are left out. */
  async #services({ project, hasService }: UpdateFilter): Promise<Service[]> {
    const { deployments, projects, isPreviewService } = this.#needs
    const statuses = deployments.list(project === undefined ? undefined : projects.servicesOf(project))
    const services: Service[] = []
    const jobs: Service[] = []

    for (const status of statuses) {
      const { deployment } = status
      if (!hasService(deployment.service) || isPreviewService(deployment.service)) continue

      const group = deployment.job?.kind === 'once' ? jobs : services
      group.push({ deployment, ...(await this.#inventory.partsOf(status, this.#stopped.signal)) })
      await nextTurn()
    }

    const jobsOf = Map.groupBy(jobs, ({ deployment }) => deployment.project)
    return services.map((each) => ({ ...each, obstacle: obstacleOf(each, jobsOf.get(each.deployment.project) ?? []) }))
  }

  #itemsOf(
    { deployment, images, node, unchecked, obstacle }: Service,
    newestOf: (image: UsedImage) => Dated<LookupResult<ImageSummary>>,
  ): OutdatedItem[] {
    const owner = { project: deployment.project, service: deployment.service }
    const items = images.map((image): OutdatedItem => {
      const newest = newestOf(image)
      return { ...owner, kind: image.kind, name: image.name, ...compareImages(image, newest), checkedAtMs: newest.atMs }
    })

    if (node) {
      const versions = this.#checks.nodejsVersions()
      const verdict = compareNode(node.version, node.range, versions)
      items.push({ ...owner, kind: 'runtime', name: `Node.js ${node.range}`, ...verdict, checkedAtMs: versions.atMs })
    }
    if (unchecked) items.push({ ...owner, ...unchecked, state: 'unknown' })

    if (obstacle === undefined) return items
    return items.map(({ pullFor: _platform, ...item }) =>
      item.state === 'outdated' ? { ...item, state: 'manual', reason: obstacle } : item,
    )
  }

  /** The finding is informational, because the service works. */
  #noteFinding(service: string, items: readonly OutdatedItem[]): void {
    const newer = items.filter(({ newest }) => newest !== undefined)
    const [first] = newer
    if (!first) return void this.#findings.delete(service)

    this.#findings.set(service, {
      id: `newer-build/${service}`,
      cause: 'newer-build',
      severity: 'info',
      service,
      title: `${service} can get a newer build of ${newer.map(({ name }) => name).join(', ')}`,
      detail: 'Newer builds often have security fixes.',
      remedy: first.reason ?? `Install it with p2p update ${first.project}`,
    })
  }
}

function imagesOf(services: readonly Service[]): WantedImage[] {
  return services.flatMap(({ deployment: { project }, images }) =>
    images.map(({ name, platform }) => ({ project, name, platform })),
  )
}

/** @param jobs the one-off jobs of the service's project */
function obstacleOf({ deployment, images }: Service, jobs: readonly Service[]): string | undefined {
  if (deployment.project === undefined) return 'It belongs to no project. Deploy it again with --pull'
  if (deployment.isStopped) return 'It is stopped, so an update could not be checked. Start it first'

  const app = images.find(({ kind }) => kind === 'image')
  const job = jobs.find((each) => each.images.some(({ kind, name }) => kind === 'image' && name === app?.name))
  return (
    job &&
    `The one-off job ${job.deployment.service} has the same image, and may have to migrate data for it. Run: p2p deploy --pull`
  )
}

function configOf({ name, config }: PulledImage): ImageConfig {
  try {
    return parseImageConfig(config)
  } catch (cause) {
    throw new DeployError(
      'P2P_DEPLOY_INVALID',
      `The configuration of ${name} is invalid. Pull the image again`,
      {},
      { cause },
    )
  }
}
