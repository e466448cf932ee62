/* The one answer to "is my data safe?". The status, deploys, setup and the dashboard show parts of it. See ADR 95. */
import { backupCommand } from '../../backups/plan/backup-advice.ts'
import { type BackedUpData, backupCover, storeNode } from '../../backups/plan/backup-cover.ts'
import { destinationOf } from '../../backups/contract/service-backups.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import { nodeList } from '../../base/cluster/peer-paths.ts'
import { DATABASE_COPIES } from '../../base/services/databases.ts'
import { homeFilesFix } from '../../base/services/home-files.ts'
import { plural } from '../../base/text/plural.ts'
import { usesNodeFolders } from '../../deploy/plan/data-problem.ts'
import type { DataLoss, DataRisk, DataSafety } from '../contract/data-safety.ts'
import { backupFix, costOfLosing, costOfTotalLoss, type DataFacts, NO_LOSS } from './data-loss.ts'
import { taskFix, type TaskRiskFacts } from './task-risks.ts'

export interface SafetyFacts extends DataFacts, TaskRiskFacts {
  /** False while a new leader has not heard from the nodes. */
  isInformed: boolean
  /** The directories, apart from those of previews. They may be empty. */
  directories: readonly BackedUpData[]
  /** The projects that can queue tasks, each with the database that has them, if any. */
  queues: readonly { project: string | undefined; database: string | undefined }[]
  /** Whether every online node has reported the tasks on its disk. */
  knowsTasks: boolean
  /** Undefined unless the service has one copy, and its file allows more. The obstacle is a clause, and absent if it can get more now. */
  growthOf(service: string): { obstacle: string | undefined } | undefined
  /** Whether a service's file says `backup: false`. */
  declinesBackups(service: string): boolean
  /** Whether the cluster has a default destination, or several machines and nobody has cleared the default. */
  canBackUp: boolean
  /** The services with files in a home that is not part of their data directory. */
  unkeptHomes: ReadonlySet<string>
}

type Copies = DataSafety['copies'] & { problem?: { text: string; remedy: string } | undefined }

const UNKNOWN_LOSS: DataLoss = { extent: 'unknown', text: 'unknown' }
/** Nodes do not watch volumes, so one that was empty may have got files since. */
const EMPTY_LOSS: DataLoss = { extent: 'unknown', text: 'nothing if it is still empty' }
const WORST_FIRST: readonly DataLoss['extent'][] = ['all', 'part', 'unknown', 'recent', 'nothing']

export function dataSafety(facts: SafetyFacts): DataSafety[] {
  // A restored coordinator may lack the bundle by which a database is recognised.
  const directories = facts.directories.map((data) =>
    facts.deployments.get(data.name)?.database ? { ...data, kind: 'database' as const } : data,
  )

  // Most services never write to their own data directory.
  const used = directories.filter(
    ({ name, kind, hasData }) => kind !== 'files' || hasData || facts.unkeptHomes.has(name),
  )
  const stored = used.map((data) => safetyOfDirectory(data, facts))

  const projects = new Set([...facts.queues, ...(facts.tasks ?? [])].map(({ project }) => project))
  const queues = [...projects].map((project) => safetyOfTasks(project, stored, facts))
  return [...stored, ...queues].sort((a, b) => (a.name < b.name ? -1 : 1))
}

/** Says how a database or a bucket with one copy gets more. */
export function copiesFix(
  service: string,
  { deployments, growthOf }: Pick<SafetyFacts, 'deployments' | 'growthOf'>,
): string {
  const growth = growthOf(service)
  const { project } = deployments.get(service) ?? {}
  if (growth?.obstacle !== undefined) return `${service} cannot get more copies now, because ${growth.obstacle}`
  if (growth) return `Add the copies, which restarts each server once: p2p data protect ${project}`
  return `Add "copies: ${DATABASE_COPIES}" to ${service} in p2p.yaml, so that another machine takes over`
}

function safetyOfDirectory(data: BackedUpData, facts: SafetyFacts): DataSafety {
  const { name, kind, services, schedule, verification, hasData, stores } = data
  const { problem, ...copies } = copiesOf(data, facts)
  const growth = facts.growthOf(name)
  const mayGrow = growth !== undefined && growth.obstacle === undefined
  const risks = [...copyRisks(name, { ...copies, problem }), ...homeRisks(data, facts)]
  if (hasData || kind !== 'files') risks.push(...backupRisks(data, copies, facts))
  if (mayGrow)
    risks.push({
      cause: 'copies-possible',
      text: `${name} has one copy, and could have ${DATABASE_COPIES}`,
      fix: copiesFix(name, facts),
    })

  const lacksBackups = wantsDefaultBackups(data, facts)
  const mayGetBackups = lacksBackups && facts.defaultDestination !== undefined && copies.complete !== 0
  const totalLoss = seemsEmpty(data) ? EMPTY_LOSS : costOfTotalLoss(data, facts)
  const isUnknown = copies.complete === undefined || totalLoss.extent === 'unknown'
  return {
    name,
    kind: kind === 'files' ? 'volume' : kind,
    project: facts.deployments.get(services[0] ?? '')?.project,
    services: [...services],
    has_data: hasData || facts.unkeptHomes.has(name),
    state: risks.length > 0 ? 'at-risk' : isUnknown ? 'unknown' : 'safe',
    copies,
    machine_loss: facts.isInformed ? worstLoss(data, copies, facts) : UNKNOWN_LOSS,
    total_loss: totalLoss,
    backups_to: schedule && stores[0]?.to,
    tested_restore: verification && { time: verification.time, is_good: verification.is_good },
    risks,
    lacks: protections(lacksBackups, growth !== undefined),
    offers: protections(mayGetBackups, mayGrow),
  }
}

function protections(hasBackups: boolean, hasCopies: boolean): DataSafety['offers'] {
  return [...(hasBackups ? ['backups' as const] : []), ...(hasCopies ? ['copies' as const] : [])]
}

function seemsEmpty({ kind, hasData }: BackedUpData): boolean {
  return kind === 'volume' && !hasData
}

function worstLoss(data: BackedUpData, { complete, wanted }: Copies, facts: SafetyFacts): DataLoss {
  if (seemsEmpty(data)) return EMPTY_LOSS
  // The plan still lists copies, but none of them is known to have the data.
  if (wanted > 1 && complete === 0) return UNKNOWN_LOSS

  const losses = data.nodes.map((nodeId) => costOfLosing(nodeId, data, facts))
  return losses.sort((a, b) => WORST_FIRST.indexOf(a.extent) - WORST_FIRST.indexOf(b.extent))[0] ?? UNKNOWN_LOSS
}

function copiesOf({ name, nodes, isLost, services: [service = name] }: BackedUpData, facts: SafetyFacts): Copies {
  const { database, bucket, isStopped, count } = facts.deployments.get(name) ?? {}
  const wanted = (database ?? bucket)?.copies ?? 1
  const status = wanted > 1 ? (facts.copies?.get(name) ?? facts.buckets?.get(name)) : undefined
  const places = status?.copies.length ? status.copies.map(({ nodeId }) => nodeId) : [...nodes]
  // Only running servers can say whether their copies agree.
  if (!facts.isInformed || (wanted > 1 && (isStopped || count === 0))) return { wanted, nodes: places }

  if (status) {
    const complete = status.copies.filter(
      (copy) => (copy.state === 'serving' || copy.state === 'streaming') && !('isComplete' in copy && !copy.isComplete),
    )
    return { complete: complete.length, wanted, nodes: places, problem: status.problem }
  }

  const offline = nodes.filter((nodeId) => !isOnline(facts.nodes.find((node) => node.nodeId === nodeId)))
  if (offline.length === 0 && !isLost) return { complete: 1, wanted, nodes: places }

  const text = isLost ? 'Its node no longer has it' : `It is on ${nodeList(offline)}, which is offline`
  return { complete: 0, wanted, nodes: places, problem: { text, remedy: `See: p2p why ${service}` } }
}

function copyRisks(name: string, { complete, wanted, problem }: Copies): DataRisk[] {
  if (complete === undefined || complete >= wanted) return []

  const text = `${name} has ${complete} of ${wanted} ${wanted === 1 ? 'copy' : 'copies'}${problem ? `. ${problem.text}` : ''}`
  return [{ cause: 'missing-copies', text, fix: problem?.remedy ?? `See: p2p why ${name}` }]
}

function homeRisks(data: BackedUpData, facts: SafetyFacts): DataRisk[] {
  const { name } = data
  if (!facts.unkeptHomes.has(name)) return []

  const text = `The files in the home folder of ${name} are neither moved nor backed up`
  return [{ cause: 'no-backup', text, fix: homeFilesFix(name), ...actionFor(data, facts) }]
}

/** Missing backups are no fault if they are impossible or declined, or if a running deploy may still schedule them. */
function actionFor(
  { name, kind, services, isUnset }: BackedUpData,
  facts: SafetyFacts,
): Pick<DataRisk, 'needs_action'> {
  if (!facts.canBackUp) return {}

  const isDeclined = isUnset || services.every((service) => facts.declinesBackups(service))
  const isDeploying = services.some((service) => facts.planOf(service)?.rollout.state === 'running')
  // A container that mounts a folder of its node counts as having data, but that folder belongs to the user.
  const deployment = facts.deployments.get(name)
  const hasOnlyFolders = kind === 'files' && deployment !== undefined && usesNodeFolders(deployment)
  return isDeclined || isDeploying || hasOnlyFolders ? {} : { needs_action: true }
}

function backupRisks(data: BackedUpData, copies: Copies, facts: SafetyFacts): DataRisk[] {
  const { name, schedule, verification, stores } = data
  // Data with several copies outlives any one node, so each may store its backups.
  const holders: readonly NodeId[] = copies.wanted > 1 ? [] : data.nodes
  if (!schedule) {
    const fix =
      holders.length > 1 && data.kind === 'database'
        ? `It has separate data on ${nodeList(holders)}, but the backups of a database need one place. Run it on one node`
        : backupFix(data, holders, facts)
    return [{ cause: 'no-backup', text: `The data of ${name} is not backed up`, fix, ...actionFor(data, facts) }]
  }

  const risks: DataRisk[] = []
  const [store = { to: '' }] = stores
  const cover = backupCover({ nodes: holders, stores }, facts.nodes)
  const seeBackups = `For the cause, run: p2p backups ${name}`
  if (schedule.isFailing || (facts.isInformed && cover.state === 'unavailable'))
    risks.push({
      cause: 'backup-failing',
      text: `The backups of ${name} are failing, late or unavailable`,
      fix: seeBackups,
    })
  else if (cover.state === 'none' && !seemsEmpty(data))
    risks.push({
      cause: 'first-backup',
      text: `${name} has no backup yet`,
      fix: `Make one now: p2p backups run ${name}`,
    })

  if (data.inconsistency) risks.push({ cause: 'backup-inconsistent', needs_action: true, ...data.inconsistency })
  if (verification?.is_good === false)
    risks.push({
      cause: 'test-failed',
      text: `The last test restore of ${name} failed`,
      fix: `Repeat it: p2p backups verify ${name}`,
    })

  const storedOn = storeNode(store)
  if (storedOn !== undefined && holders.includes(storedOn) && cover.state !== 'none') {
    const text = `The data of ${name} and its backups are both on ${storedOn}`
    risks.push({ cause: 'backup-beside-data', text, fix: backupFix(data, holders, facts) })
  } else if (storedOn !== undefined) {
    const text = `The backups on ${storedOn} would not survive the loss of all machines`
    risks.push({ cause: 'backup-in-cluster', text, fix: outsideFix(data, facts) })
  }
  return risks
}

function outsideFix(data: BackedUpData, { defaultDestination: to }: SafetyFacts): string {
  if (data.schedule?.isFromFile) return 'To store them elsewhere, change "to" under "backup" in p2p.yaml'
  if (to !== undefined && destinationOf(to).kind !== 'node' && to !== data.stores[0]?.to)
    return `Store them at ${to}: ${backupCommand(data)}`
  return 'Choose a destination outside the cluster, and then check again: p2p backups default --to DESTINATION'
}

/** A user's decision against backups stands, and a database with separate data on several nodes cannot have any. */
function wantsDefaultBackups(data: BackedUpData, facts: SafetyFacts): boolean {
  const { kind, schedule, isUnset, isLost, nodes, services } = data
  if (schedule || isUnset || isLost) return false
  return (kind !== 'database' || nodes.length <= 1) && !services.every((service) => facts.declinesBackups(service))
}

/** Tasks in a database are as safe as that is. Those on a disk have one copy, and no backup. */
function safetyOfTasks(project: string | undefined, stored: readonly DataSafety[], facts: SafetyFacts): DataSafety {
  const name = project === undefined ? 'tasks' : `${project}/tasks`
  const common = { name, kind: 'tasks' as const, project, services: [], lacks: [], offers: [] }
  const held = facts.tasks?.filter((each) => each.project === project) ?? []
  const { database = facts.taskDatabaseOf?.(project) } = facts.queues.find((each) => each.project === project) ?? {}
  const holder = stored.find((each) => each.name === database)
  if (holder && held.length === 0) return { ...holder, ...common, stored_in: holder.name }

  const counts = held.map(({ count }) => count)
  const isKnown = facts.isInformed && facts.knowsTasks
  const lossOf = (count: number, extent: DataLoss['extent']): DataLoss => {
    if (!isKnown) return UNKNOWN_LOSS
    return count === 0 ? NO_LOSS : { extent, text: plural(count, 'task') }
  }
  const total = counts.reduce((sum, count) => sum + count, 0)
  const isReachable = held.every(({ nodeId }) => isOnline(facts.nodes.find((node) => node.nodeId === nodeId)))
  const fix = taskFix(project, { ...facts, taskDatabaseOf: () => holder?.name })
  const text = `Tasks of ${project ?? 'services outside projects'} wait on the disk of one machine, without a backup`
  return {
    ...common,
    stored_in: holder?.name,
    has_data: total > 0,
    state: 'at-risk',
    copies: { complete: isKnown ? Number(isReachable) : undefined, wanted: 1, nodes: held.map(({ nodeId }) => nodeId) },
    machine_loss: lossOf(Math.max(0, ...counts), held.length > 1 || holder ? 'part' : 'all'),
    total_loss: lossOf(total, holder ? 'part' : 'all'),
    risks: [{ cause: 'tasks-on-disk', text, fix }, ...(holder?.risks ?? [])],
  }
}
