import { type ControlStore, getJson, jsonValue, type StoreWrite } from '../../base/store/control-store.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline, type Member, type Membership } from '../../base/cluster/member.ts'
import { parseUse } from '../../base/services/uses.ts'
import { type Clock, DAY_MS } from '../../base/time.ts'
import type { ServiceBackups } from '../../backups/contract/service-backups.ts'
import { isAppLine, type LogLine, type LogReader, serviceOfLogger } from '../contract/log-line.ts'
import type { Finding, ProblemCause, ProblemList, ProblemSource } from '../contract/problem.ts'
import type { DeployedService } from '../timeline/deployment-events.ts'
import { serviceExitOf } from '../timeline/log-events.ts'
import { AbsentNodes } from './absent-nodes.ts'
import { backupProblems, withRestoreRemedy } from './backup-problems.ts'
import { bucketProblems, repeatsBucketProblem } from './bucket-problems.ts'
import { folderRemedy, remedyOf, remedyOfExit } from './causes.ts'
import { copyProblems } from './copy-problems.ts'
import { type Crash, CRASHES_KEPT_MS, CrashLoops } from './crash-loops.ts'
import type { DatabaseWatch } from './database-watch.ts'
import { ErrorIntervals } from './error-intervals.ts'
import { ErrorSpikes } from './error-spikes.ts'
import { isExpectedAtFirst, type OperationList } from './first-deploy.ts'
import { serviceAdvisories } from './image-advisories.ts'
import { isErrorLine } from './logged-errors.ts'
import { MemoryShortages } from './memory-shortages.ts'
import { type ExampleFinder, ProblemTracker } from './problem-list.ts'
import type { ProblemPeriod } from './problem-history.ts'
import { RecentHangs } from './recent-hangs.ts'
import { ServiceErrors } from './service-errors.ts'
import { deploymentProblems, withExplanation, withLeaseRemedy } from './service-problems.ts'
import { outsideDataProblems } from './outside-data-problems.ts'

export interface ClusterProblemsNeeds {
  clock: Clock
  store: ControlStore
  membership: Pick<Membership, 'members'>
  deployments: {
    list(services?: readonly string[]): readonly DeployedService[]
    /** Returns the drained nodes, on which no services may be placed. */
    drains(): ReadonlyMap<NodeId, unknown>
  }
  operations?: OperationList
  databases?: Pick<DatabaseWatch, 'explain'>
  logs?: Pick<LogReader, 'query'>
  /** Returns the step that undoes a service's recent change. The usual advice to roll back is wrong after a change of variables. */
  changeRemedy?: (service: string) => string | undefined
  exampleOf?: ExampleFinder
  serviceBackups?: Pick<ServiceBackups, 'list'>
  /** Whether the node was revoked or removed, so that its absence is expected. */
  isRevoked: (nodeId: NodeId) => boolean
  /** Returns what other components have found: in the nodes' reports, in backups and among the coordinators. */
  findings: () => readonly Finding[]
}

const NODES = 'alerts/nodes'
const HISTORY = 'alerts/history'
/** Log lines that are already this old when they arrive are not counted. */
const LATE_MS = 300_000
const EARLIER_EXITS_MAX = 500
const EARLIER_ERRORS_MAX = 500
/** For this long, a dead node explains why a site that ran there has no instance. */
const REPLACEMENT_MS = 300_000

const MACHINE_CAUSES: ReadonlySet<ProblemCause> = new Set([
  'node-down',
  'node-suspect',
  'node-left',
  'node-silent',
  'node-duplicate',
  'node-certificate',
  'no-path',
  'disk',
  'out-of-memory',
  'clock',
])

const FAILING_CAUSES: ReadonlySet<ProblemCause> = new Set([
  'exit',
  'out-of-memory',
  'limit',
  'health-check',
  'hung',
  'dependency',
  'calls-failing',
  'log-errors',
  'trial-failed',
])

/** The one list of what is wrong in the cluster. It is computed from the current state on every call, so that all readers agree. */
export class ClusterProblems implements ProblemSource {
  readonly errorIntervals = new ErrorIntervals()
  readonly #needs: ClusterProblemsNeeds
  readonly #sources: ClusterProblemsNeeds['findings'][]
  readonly #tracker: ProblemTracker
  readonly #errors = new ErrorSpikes()
  readonly #serviceErrors = new ServiceErrors()
  readonly #crashLoops = new CrashLoops()
  readonly #hangs = new RecentHangs()
  readonly #shortages = new MemoryShortages()
  /** The IDs of the previews' problems, which may outlast their service. */
  #ofPreviews = new Set<string>()
  #absent = new AbsentNodes({})

  constructor(needs: ClusterProblemsNeeds) {
    this.#needs = needs
    this.#tracker = new ProblemTracker(needs.exampleOf)
    this.#sources = [needs.findings]
  }

  addSource(findings: () => readonly Finding[]): void {
    this.#sources.push(findings)
  }

  async load(): Promise<void> {
    this.#absent = new AbsentNodes((await getJson<Record<NodeId, number>>(this.#needs.store, NODES)) ?? {})
    this.#tracker.history.load((await getJson<ProblemPeriod[]>(this.#needs.store, HISTORY)) ?? [])

    // Every coordinator stores the log, so a new leader knows the earlier crashes. It must also start if its log is damaged.
    const { logs, clock } = this.#needs
    const filter = { level: 'WARNING', search: 'service-ended', sinceMs: clock.wallMs() - CRASHES_KEPT_MS } as const
    const page = await logs?.query(filter, { limit: EARLIER_EXITS_MAX }).catch(() => undefined)
    for (const line of page?.lines ?? []) {
      const exit = serviceExitOf(line)
      if (exit?.hasEnded) this.#crashLoops.addCrash(exit.service, line.timeMs, exit)
    }

    const errors = { level: 'ERROR', logger: 'Service.', sinceMs: clock.wallMs() - DAY_MS } as const
    const earlier = await logs?.query(errors, { limit: EARLIER_ERRORS_MAX }).catch(() => undefined)
    for (const line of earlier?.lines.toSorted((a, b) => a.timeMs - b.timeMs) ?? [])
      if (isAppLine(line)) this.#countError(line)
    this.#serviceErrors.forgetBaseline(clock.wallMs())
  }

  crashesOf(service: string): readonly Crash[] {
    return this.#crashLoops.crashesOf(service)
  }

  /** Notes which nodes have left. @returns whether {@link toStore} has changed */
  trackAbsences(): boolean {
    const { membership, deployments, isRevoked, clock } = this.#needs
    const drained = new Set(deployments.drains().keys())
    return this.#absent.update(membership.members(), { drained, isRevoked }, clock.wallMs())
  }

  /** @returns whether a problem has begun or ended since the last call, which changes {@link toStore} */
  takeHistoryChange(): boolean {
    return this.#tracker.history.takeChange()
  }

  /** Returns the problems of the last day, oldest first. */
  history(): readonly ProblemPeriod[] {
    return this.#tracker.history.periods
  }

  /** Returns the store operations that save the state needed after a restart. */
  toStore(): StoreWrite[] {
    return [
      { type: 'put', key: NODES, value: jsonValue(this.#absent.toStore()) },
      { type: 'put', key: HISTORY, value: jsonValue(this.history()) },
    ]
  }

  /** Counts a cluster log line of level `WARNING` or above. */
  count(line: LogLine): void {
    const { nodeId, timeMs } = line
    // A node that was offline may deliver log lines that are days old. Those lines must not count as a current spike in errors.
    if (this.#needs.clock.wallMs() - timeMs >= LATE_MS) return
    this.errorIntervals.add(line)
    const exit = serviceExitOf(line)
    if (exit?.hasEnded && exit.cause === 'hung') this.#hangs.add(exit.service, { nodeId, timeMs, reason: exit.reason })
    if (exit?.hasEnded) this.#crashLoops.add(exit.service, timeMs, exit)
    else if (exit?.isMemoryShortage) this.#shortages.add(nodeId, exit.service, timeMs)
    else if (!this.#isOfPreview(exit?.service)) this.#countError(line)
  }

  /** A service's errors count for that service, and all others for their node. */
  #countError(line: LogLine): void {
    if (!isErrorLine(line)) return

    const service = serviceOfLogger(line.logger)
    if (service === undefined) {
      if (line.level !== 'WARNING') this.#errors.add(line.nodeId, line.timeMs)
    } else if (isAppLine(line) && !this.#isOfPreview(service)) this.#serviceErrors.add(service, line)
  }

  /** Only the services of previews have `callsOnly`. */
  #isOfPreview(service: string | undefined): boolean {
    return service !== undefined && this.#needs.deployments.list([service])[0]?.deployment.callsOnly !== undefined
  }

  deployed(): readonly DeployedService[] {
    return this.#needs.deployments.list()
  }

  list(): ProblemList {
    const { clock, membership, deployments } = this.#needs
    const nowMs = clock.wallMs()
    const members = membership.members()
    const dead = members.filter(({ status }) => status === 'dead')
    const backups = this.#needs.serviceBackups?.list() ?? []
    const lost = backups.filter(({ restore_node: node }) => node !== undefined)
    const deployed = new Map(
      deployments
        .list()
        .map((status) => [status.deployment.service, withLeaseRemedy(withRestoreRemedy(status, lost, dead))]),
    )
    const ofDeployments = [...deployed.values()].flatMap((status) => [
      ...copyProblems(status),
      ...bucketProblems(status),
      ...deploymentProblems(status, nowMs),
      ...outsideDataProblems(status.deployment.service, status.outsideData ?? [], nowMs),
      ...serviceAdvisories(status.deployment.service, status),
    ])
    // A node reports a job's failed run as a failing instance. That is the same problem, and the job is not a service that is down.
    const failedJobs = new Set(
      ofDeployments.flatMap(({ cause, service }) => (cause === 'job-failed' ? `service/${service}` : [])),
    )
    const engines = new Map(
      members.map(({ record, status }) => [record.nodeId, status === 'alive' && record.engineOutage]),
    )
    const reported = this.#sources
      .flatMap((findings) => findings())
      .filter(({ id, node_id: nodeId }) => nodeId === undefined || !failedJobs.has(id))
      .filter((finding) => !repeatsBucketProblem(finding, deployed.get(finding.service ?? '')))
      .map((finding): Finding => {
        const { id, cause, service, node_id: nodeId } = finding
        const outage = id === `service/${service}` && engines.get(nodeId ?? '')
        if (outage && deployed.get(service ?? '')?.deployment.requires?.includes('containers'))
          return {
            ...finding,
            cause: 'engine-down',
            detail: outage.reason,
            reason: outage.reason,
            causedBy: [`engine/${nodeId}`],
          }
        if (cause === 'no-instance') return withRecentLosses(finding, dead, nowMs)
        if (cause === 'stopped') return withProjectStart(finding, deployed)
        if (cause !== 'unknown' || service === undefined || nodeId !== undefined) return finding
        return withExplanation(finding, deployed.get(service), nodesThatRan(service, dead))
      })
      .filter((finding) => !isExpectedAtFirst(finding, deployed, this.#needs.operations))
    const ids = new Set(reported.map(({ id }) => id))
    const spikes = this.#errors.findings(nowMs).map((spike) => {
      const member = members.find(({ record }) => record.nodeId === spike.node_id)
      const services = [
        ...reported.flatMap(({ service, node_id: nodeId }) => (nodeId === spike.node_id ? (service ?? []) : [])),
        ...(member ? servicesOf(member) : []),
      ]
      const own = reported.filter(({ service }) => service !== undefined && services.includes(service))
      return { ...spike, causedBy: [...own.map(({ id }) => id), `node/${spike.node_id}`] }
    })
    const crashLoops = this.#crashLoops
      .findings(nowMs, (service) => ids.has(`service/${service}`))
      .map((loop): Finding => {
        // The other instances still serve every request.
        const { wanted = 0, healthy = 0 } = deployed.get(loop.service ?? '') ?? {}
        return wanted > 1 && healthy > 0 ? { ...loop, severity: 'warning' } : loop
      })
    const ofBackups = backups.flatMap((status) => backupProblems(status, nowMs))
    const ofNodes = [...this.#absent.findings(nowMs), ...this.#shortages.findings(nowMs)]
    const withHangs = this.#hangs.explain(reported, nowMs)
    const found = [...withHangs, ...ofDeployments, ...ofBackups, ...crashLoops, ...ofNodes, ...spikes]
    const explained = this.#needs.databases?.explain(found, deployed) ?? found
    const ofLogs = this.#serviceErrors
      .findings(nowMs, { deployed, isWorker: (service) => !listensOnPort(service, members) })
      .map((errors) => withLikelyCauses(errors, explained, deployed))
    const all = [...explained, ...ofLogs].map(({ servedBy, ...finding }): Finding => {
      const status = deployed.get(finding.service ?? servedBy ?? '')
      return (status ? status.deployment.callsOnly : this.#ofPreviews.has(finding.id))
        ? { ...finding, is_of_preview: true }
        : finding
    })
    this.#ofPreviews = new Set(all.flatMap((finding) => (finding.is_of_preview ? finding.id : [])))
    return this.#tracker.update(
      all
        .map((finding) => this.#withChangeRemedy(withFolderRemedy(finding, members, deployed)))
        .map((finding) => withMachineEffect(this.#serviceErrors.withException(finding, nowMs), members, deployed)),
      nowMs,
      (service) => isServing(deployed.get(service)),
    )
  }

  #withChangeRemedy(finding: Finding): Finding {
    const { cause, service, remedy } = finding
    if (cause !== 'exit' || service === undefined || remedy !== undefined || remedyOfExit(finding)) return finding
    return { ...finding, remedy: this.#needs.changeRemedy?.(service) }
  }
}

function withFolderRemedy(
  finding: Finding,
  members: readonly Member[],
  deployed: ReadonlyMap<string, DeployedService>,
): Finding {
  const { cause, service, remedy, node_id: nodeId } = finding
  if (service === undefined || deployed.has(service) || remedy !== undefined || remedyOfExit(finding)) return finding

  const nodeIds = nodesThatRan(service, members)
  if (nodeIds.length === 0) return finding
  return { ...finding, remedy: folderRemedy(cause, service, nodeId ?? (nodeIds.length === 1 ? nodeIds[0] : undefined)) }
}

/** A service of a stopped project would not work if it were started alone. */
function withProjectStart(finding: Finding, deployed: ReadonlyMap<string, DeployedService>): Finding {
  const { project } = deployed.get(finding.service ?? '')?.deployment ?? {}
  if (project === undefined) return finding

  const members = [...deployed.values()].filter(({ deployment }) => deployment.project === project)
  if (!members.every(({ deployment }) => deployment.isStopped)) return finding
  return { ...finding, remedy: remedyOf({ ...finding, service: project }) }
}

function isServing(status: DeployedService | undefined): boolean {
  return !status || (status.healthy !== 0 && !status.hold && !status.deployment.isStopped)
}

/** While the replacement of a lost instance starts, its service has no problem that could link the site's outage to the node. */
function withRecentLosses(outage: Finding, dead: readonly Member[], nowMs: number): Finding {
  const { service = '', causedBy = [] } = outage
  const recent = dead.filter(({ sinceMs }) => nowMs - sinceMs < REPLACEMENT_MS)
  const losses = nodesThatRan(service, recent).map((nodeId) => `node/${nodeId}`)
  return { ...outage, causedBy: [...causedBy, ...losses] }
}

/** A service that is failing in another way logs errors about that, as does one whose database is failing. */
function withLikelyCauses(
  errors: Finding,
  others: readonly Finding[],
  deployed: ReadonlyMap<string, DeployedService>,
): Finding {
  const { uses = {}, dependsOn = [] } = deployed.get(errors.service ?? '')?.deployment ?? {}
  const needed = [...dependsOn, ...Object.values(uses).map(parseUse)].map(({ service }) => service)

  const explains = ({ service = '', cause, impact = 'indirect' }: Finding): boolean => {
    if (service !== errors.service) return needed.includes(service) && impact === 'service-down'
    return cause !== 'slow' && (impact !== 'indirect' || FAILING_CAUSES.has(cause))
  }
  return { ...errors, causedBy: others.filter(explains).map(({ id }) => id) }
}

function listensOnPort(service: string, members: readonly Member[]): boolean {
  return members.some(({ record }) => record.services.some(({ name, ports }) => name === service && ports))
}

function nodesThatRan(service: string, members: readonly Member[]): NodeId[] {
  return members.filter((member) => servicesOf(member).includes(service)).map(({ record }) => record.nodeId)
}

/** A problem of a machine affects the services that run there, and those whose data it has. */
function withMachineEffect(
  { forOthers, ...finding }: Finding,
  members: readonly Member[],
  deployed: ReadonlyMap<string, DeployedService>,
): Finding {
  const { cause, service, node_id: nodeId } = finding
  if (nodeId === undefined || service !== undefined || !MACHINE_CAUSES.has(cause)) return finding
  // The record of a lost node still lists the services that have moved since.
  const running = members.filter((member) => member.record.nodeId === nodeId && isOnline(member)).flatMap(servicesOf)
  const stored = [...deployed].flatMap(([name, { data }]) => (data?.nodeIds?.includes(nodeId) ? name : []))
  const onAll = { ...forOthers, services: [...new Set([...running, ...stored])] }
  return { ...finding, effects: [...(finding.effects ?? []), onAll] }
}

function servicesOf({ record }: Member): string[] {
  return record.services.map(({ name }) => name)
}
