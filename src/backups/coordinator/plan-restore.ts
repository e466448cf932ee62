import { DeployError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { nodeList } from '../../base/cluster/peer-paths.ts'
import { spanText } from '../../base/text/relative-time.ts'
import { periodsText } from '../contract/backup-progress.ts'
import type { RestorePlan, RestoreRequest } from '../contract/restores.ts'
import { type BackupFormat, type ServiceBackup, unloggedNotes } from '../contract/service-backups.ts'
import { engineOfFormat } from '../../databases/engines/engines.ts'
import { chainOf } from '../plan/object-chains.ts'
import { hasSeparateData, noBackups, refusal } from './data-directories.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import { isAfter } from './log-periods.ts'
import { type BucketTimeline, lackNotes, planRewind } from './plan-rewind.ts'
import { planSeparateRestore } from './plan-separate-restore.ts'
import { baseFor, periodOf, type Recoverable } from './recoverable.ts'
import { type BackupsByName, chooseBackups } from './restore-points.ts'

const OTHER_VERSION = 'Deploy a service with that version, and restore into it with --into'

/** What the planner needs to know about the cluster. */
export interface RestoreFacts {
  wallMs: number
  directories: ReadonlyMap<string, DataDirectory>
  /** Of every directory that has any, even if its services have been removed. */
  backups: BackupsByName
  /** @throws {DeployError} if no deployed service uses the directory */
  directory(name: string): DataDirectory
  /** @throws {DeployError} with another node to use, if the directory's own is offline */
  onlineNode(directory: DataDirectory): NodeId
  isOnline(nodeId: NodeId): boolean
  isUnavailable(directory: DataDirectory): boolean
  /**
   * Says what a directory's backups can restore into another, or into itself.
   * @param isFlushed whether the period of a running server reaches the present
   */
  recoverable(name: string, target: DataDirectory, isFlushed?: boolean): Recoverable
  isOfDeletedProject(name: string, id: string): boolean
  bucketTimeline(name: string, at: string): BucketTimeline
  /** Lists the variables that hold a database's accounts, if they differ between two directories' services. */
  differingAccounts(source: DataDirectory, target: DataDirectory): string[]
  /** Says how a database that is restored from a backup of this format differs from the original. */
  differences(target: DataDirectory, format: BackupFormat, isOtherService: boolean): string[]
  /** Lists the other directories with data that have to be on the same node. */
  groupOf(directory: DataDirectory): DataDirectory[]
}

/** One backup, and the directory and node that receive it. */
export interface RestorePart {
  name: string
  backup: ServiceBackup
  target: DataDirectory
  nodeId: NodeId
  /** The node to leave, if the services have separate files on several. */
  from?: NodeId | undefined
  /** Set if the log is replayed after the backup, or a bucket returns to a time. */
  replay?: { until: string; changed?: string | undefined } | undefined
}

/** Returns the data directories of a service or, if no service has that name, of a project. */
export function directoriesNamed(
  { directories, backups }: Pick<RestoreFacts, 'directories' | 'backups'>,
  name: string,
): string[] {
  const all = [...directories.values()]
  const ofService = all.filter((each) => each.name === name || each.services.includes(name))
  const found = ofService.length > 0 ? ofService : all.filter(({ deployment }) => deployment.project === name)
  if (found.length > 0) return found.map((each) => each.name).sort()
  if (backups.has(name)) return [name]
  const message = `No service or project is named ${name}. List them with: p2p services`
  throw new DeployError('P2P_DEPLOY_UNKNOWN_SERVICE', message, { service: name })
}

/**
 * Decides which backup goes where, and words what the user loses.
 * @param names the directories whose backups are restored
 * @param into the directories that receive them, if those are others
 */
export function planRestore(
  facts: RestoreFacts,
  request: RestoreRequest,
  names: readonly string[],
  into: readonly string[] | undefined,
): { parts: RestorePart[] } & Pick<RestorePlan, 'consequences' | 'summary' | 'warnings'> {
  const { name, id, node, at } = request
  if (id !== undefined && at !== undefined) throw refusal(name, 'Give either the ID of a backup or --at, not both')
  const available = new Map([...facts.backups].filter(([each]) => names.includes(each)))
  if (available.size === 0) throw noBackups(name)
  const targetOf = (source: string): DataDirectory =>
    facts.directory(into ? counterpart(facts, source, into, available.size) : source)
  const isFlushed = at !== undefined || id !== undefined
  const choices = new Map(
    [...available.keys()].map((each) => [each, facts.recoverable(each, targetOf(each), isFlushed)]),
  )
  const buckets = [...available].flatMap(([each, [newest]]) => (newest?.format === 'objects' ? each : []))
  const rewinds = new Map(
    at === undefined
      ? []
      : buckets.map((each) => [each, planRewind(each, facts.bucketTimeline(each, at), at, facts.wallMs)]),
  )
  const chosen: ReturnType<typeof chooseBackups> =
    at !== undefined
      ? chooseAt(name, choices, rewinds, at)
      : id !== undefined
        ? chooseBackups(available, id, choices)
        : new Map([...choices].map(([each, choice]) => [each, { backup: latestOf(each, choice), isGuess: false }]))
  if (!chosen) throw unknownBackup(name, id)
  const consequences = id !== undefined && chosen.size > 1 ? [`The backups of ${id} have IDs of their own`] : []
  const warnings: string[] = []
  const warn = (text: string): void => {
    consequences.push(text)
    warnings.push(text)
  }
  const parts: RestorePart[] = []
  const confirmedBackup = (source: string, preferred: ServiceBackup): ServiceBackup => {
    const confirmed = request.backups?.[source] ?? preferred.id
    const backup = facts.backups.get(source)?.find((each) => each.id === confirmed)
    if (!backup) throw unknownBackup(source, confirmed)
    return backup
  }
  const add = (source: string, backup: ServiceBackup, target: DataDirectory, nodeId: NodeId, from?: NodeId): void => {
    requireSameAccounts(facts, source, backup, target)
    const choice = facts.recoverable(source, target, isFlushed)
    if (choice.unusable.has(backup.id)) throw unusableBackup(source, choice, backup.id)
    const period = periodOf(choice, backup)
    const rewind = rewinds.get(source)
    const until = id === undefined && (period || rewind) ? (at ?? period?.to) : chosen.get(source)?.until
    const part = {
      name: source,
      backup,
      target,
      nodeId,
      replay: until === undefined ? until : { until },
      ...(from !== undefined && { from }),
    }
    const age = ageText(facts, [part])
    const log = until === undefined ? '' : ` and its log up to ${until}`
    const owner = backup.node_id === undefined || backup.node_id === nodeId ? '' : ` from ${backup.node_id}`
    const what = rewind ? `its objects as of ${until}` : `backup ${backup.id}${owner}${log}`
    const place = isNodeByNode(backup, target) ? ` on ${nodeId}` : ''
    parts.push(part)
    consequences.push(
      source === target.name
        ? `${source}${place} goes back to ${what}, and loses the changes of the last ${age}`
        : `All data of ${target.name}${place} is replaced with ${rewind ? 'the objects' : what} of ${source}, which ${rewind ? 'are' : 'is'} ${age} old`,
      ...facts.differences(target, backup.format, source !== target.name),
    )
    if (facts.isOfDeletedProject(source, backup.id))
      warn(`Warning: this is the data of an earlier ${source}, whose project was deleted`)
    for (const text of unloggedNotes(source, backup.server)) warn(`Warning: ${text}`)
    const chain = chainOf(facts.backups.get(source) ?? [], backup) ?? []
    for (const text of rewind?.warnings ?? lackNotes(source, chain)) warn(text)
  }
  for (const [source, { backup: preferred, isGuess }] of [...chosen].sort(([a], [b]) => a.localeCompare(b))) {
    const target = targetOf(source)
    const backup = confirmedBackup(source, preferred)
    if (isGuess)
      warn(
        at === undefined
          ? `Warning: ${source} was not backed up together with ${id}, so it gets its nearest backup`
          : `Warning: ${source} has no continuous backup, so it gets its backup of ${backup.time}`,
      )
    if (isNodeByNode(backup, target)) {
      const backups = available.get(source) ?? []
      const { restores, untouched } = planSeparateRestore({ ...facts, request, backups, chosen: backup, target })
      for (const each of restores) add(source, each.backup, target, each.nodeId, each.from)
      if (untouched.length > 0) warn(`The files of ${target.name} on ${nodeList(untouched)} stay as they are`)
      continue
    }

    const nodeId = nodeFor(facts, target, node)
    add(source, backup, target, nodeId)
    if (target.deployment.bucket?.copies)
      warn(
        `${target.name} continues with one copy on ${nodeId}, from which two other nodes are then filled, if they are online`,
      )
  }
  if (at === undefined) for (const text of laggingBuckets(facts, parts)) warn(text)
  const mentioned = new Set(parts.map(({ target }) => target.name))
  for (const { target, nodeId } of parts.slice()) {
    const isAvailable = !facts.isUnavailable(target)
    if (isAvailable && target.nodes.includes(nodeId)) continue
    const others = facts.groupOf(target).filter((other) => !mentioned.has(other.name))
    if (isAvailable && target.nodes.length > 0 && others.length > 0) {
      const sharing = `${target.name} shares its node with ${others.map((other) => other.name).join(', ')}`
      throw refusal(target.name, `${sharing}. Move them first: p2p move ${target.deployment.service} ${nodeId}`)
    }
    for (const other of others) {
      const newest = facts.backups.has(other.name) && latestOf(other.name, facts.recoverable(other.name, other))
      mentioned.add(other.name)
      warn(`${other.name} must be on the same node${newest ? '' : ', and has no backup, so it starts empty'}`)
      if (newest) add(other.name, confirmedBackup(other.name, newest), other, nodeId)
    }
  }
  const skipped = names.filter(
    (each) => !chosen.has(each) && !mentioned.has(each) && mayHaveData(facts.directories.get(each)),
  )
  if (skipped.length > 0)
    warn(`These have no known backup, so any data of theirs stays as it is: ${skipped.join(', ')}`)
  const unavailable = parts.filter(({ target }) => facts.isUnavailable(target))
  for (const nodeId of new Set(
    unavailable.flatMap(({ target }) => target.nodes.filter((each) => !facts.isOnline(each))),
  ))
    warn(switchOffText(nodeId))
  const replaced = [...new Set(parts.map(({ target }) => target.name))].join(', ')
  const age = ageText(facts, parts)
  const summary = parts.every((part) => part.name === part.target.name)
    ? `The changes of the last ${age} are lost in ${replaced}`
    : `All data in ${replaced} is replaced with data of ${name} that is ${age} old`
  return { parts, consequences, summary, warnings }
}

/** Whether the service has separate files on several nodes, or had them at the time of the backup. */
function isNodeByNode(backup: ServiceBackup, target: DataDirectory): boolean {
  return backup.node_id !== undefined || hasSeparateData(target)
}

/** A database's log or backup may be later than a bucket's backup. */
function laggingBuckets(facts: RestoreFacts, parts: readonly RestorePart[]): string[] {
  const databases = parts.filter(({ backup }) => engineOfFormat(backup.format))
  const rowTimes = databases.map(({ backup, replay }) => replay?.until ?? backup.time)

  return parts.flatMap(({ name, backup, target }) => {
    if (backup.format !== 'objects') return []

    const { latest } = facts.recoverable(name, target)
    const time = latest?.backup.id === backup.id ? latest.time : backup.time
    const isBehind = rowTimes.some((rows) => isAfter(rows, time))
    return isBehind ? `Warning: ${laggingText(name, time)}` : []
  })
}

export function laggingText(bucket: string, time: string): string {
  return `${bucket} lacks any object that was uploaded after ${time}, although restored rows may name those`
}

/** A working bucket with copies stays on its nodes, even if the rest of its project is restored on another. */
function nodeFor(facts: RestoreFacts, target: DataDirectory, requested: NodeId | undefined): NodeId {
  if (requested === undefined) return facts.onlineNode(target)

  const stays = target.plan.bucketLayout && !facts.isUnavailable(target) && facts.isOnline(requested)
  return stays && !target.nodes.includes(requested) ? facts.onlineNode(target) : requested
}

export function switchOffText(nodeId: NodeId): string {
  return `Make sure that ${nodeId} is switched off. If it is only cut off, it keeps accepting writes, which are not merged`
}

/** Formats the age of the oldest data that is restored. */
function ageText({ wallMs }: RestoreFacts, parts: readonly RestorePart[]): string {
  return spanText(Math.max(0, ...parts.map(({ backup, replay }) => wallMs - Date.parse(replay?.until ?? backup.time))))
}

/** A directory that is no bucket and has no continuous backups gets its last backup before the time, or else its first. */
function chooseAt(
  name: string,
  choices: ReadonlyMap<string, Recoverable>,
  rewinds: ReadonlyMap<string, { backup: ServiceBackup }>,
  at: string,
): ReturnType<typeof chooseBackups> {
  const hasLog = ({ periods, unusable }: Recoverable): boolean => periods.length > 0 || unusable.size > 0
  if (rewinds.size === 0 && ![...choices.values()].some(hasLog))
    throw refusal(
      name,
      `${name} has no continuous backup, which --at needs and only PostgreSQL and buckets can have. Choose a backup from: p2p backups ${name}`,
    )
  const chosen = [...choices].map(([each, choice]) => {
    const rewind = rewinds.get(each)
    if (rewind) return [each, { backup: rewind.backup, isGuess: false }] as const

    const earlier = choice.backups.find(({ time }) => Date.parse(time) <= Date.parse(at)) ?? choice.backups.at(-1)
    const backup = hasLog(choice) ? baseFor(choice, at) : earlier
    if (!backup) throw outsidePeriods(each, at, choice)
    return [each, { backup, isGuess: !hasLog(choice) }] as const
  })
  return new Map(chosen)
}

/** @throws {DeployError} if there is no backup that the service can read */
export function latestOf(name: string, choice: Recoverable): ServiceBackup {
  const [id] = choice.unusable.keys()
  if (choice.latest) return choice.latest.backup
  throw id === undefined ? noBackups(name) : unusableBackup(name, choice, id)
}

/**
 * Says how far to replay the log after a backup.
 * @param isLatest whether to go on after `until`, if more has been stored since
 * @throws {DeployError} if the log does not reach that time
 */
export function replayFor(
  name: string,
  choice: Recoverable,
  backup: ServiceBackup,
  until: string,
  isLatest = false,
): RestorePart['replay'] {
  const period = periodOf(choice, backup)
  if (!period || isAfter(until, period.to)) throw outsidePeriods(name, until, choice)
  return { until: isLatest ? period.to : until, changed: period.changed }
}

function unusableBackup(name: string, { unusable }: Recoverable, id: string): DeployError {
  return refusal(name, `Backup ${id} of ${name} cannot be restored, because ${unusable.get(id)}. ${OTHER_VERSION}`)
}

function outsidePeriods(name: string, at: string, { shown, unusable }: Recoverable): DeployError {
  const covered =
    shown.length > 0 ? `covers ${periodsText(shown)}. Choose a time from that, or` : 'covers no time. Choose'
  const [[id, reason] = []] = unusable
  const others = id === undefined ? '' : ` Backup ${id} is left out, because ${reason}. ${OTHER_VERSION}.`
  return refusal(
    name,
    `${name} cannot be restored to ${at}.${others} Its log ${covered} a backup from: p2p backups ${name}`,
  )
}

/** The files of a database hold its accounts, which would lock the other service out. */
function requireSameAccounts(
  facts: RestoreFacts,
  source: string,
  { id, format }: ServiceBackup,
  target: DataDirectory,
): void {
  const original = facts.directories.get(source)
  const differing = format === 'files' && original ? facts.differingAccounts(original, target) : []
  if (differing.length === 0) return
  throw refusal(
    source,
    `Backup ${id} holds the files of a database with its accounts, but ${target.name} has other values for ${differing.join(', ')}. Give it the same values, or back up the running database without --files`,
  )
}

/** A service with volumes usually keeps nothing in its own directory. Any other may only be empty because the cluster is new. */
function mayHaveData(directory: DataDirectory | undefined): boolean {
  const { hasData, deployment, plan } = directory ?? {}
  return hasData === true || !deployment?.volumes || plan?.data?.some(({ hasOwnData }) => hasOwnData) === true
}

/** The directories of two projects are matched by the rest of their names. */
function counterpart({ directories }: RestoreFacts, source: string, into: readonly string[], sources: number): string {
  const localName = (name: string): string => {
    const { project = '' } = directories.get(name)?.deployment ?? {}
    return name.startsWith(project) ? name.slice(project.length) : name
  }
  const target = into.find((each) => (sources === 1 && into.length === 1) || localName(each) === localName(source))
  if (target !== undefined) return target
  throw refusal(
    source,
    `Nothing corresponds to ${source}. Deploy its service or volume there too, or restore one directory at a time. The receiver has: ${into.join(', ')}`,
  )
}

function unknownBackup(name: string, id: string | undefined): DeployError {
  return refusal(name, `${name} has no backup ${id}. List them with: p2p backups ${name}`)
}
