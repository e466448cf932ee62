import type { Command } from '@commander-js/extra-typings'
import type { ApiNodeStatus } from '../../../api/types.ts'
import { formatBytes } from '../../../base/binary/bytes.ts'
import { P2PError } from '../../../base/errors.ts'
import { dockerUpdateCommand } from '../../../base/system/docker-update.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withReport } from '../../../client/options.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { facts, show, table } from '../../../client/terminal/show.ts'
import { STATUS_STYLES } from '../../../client/terminal/status-style.ts'
import { plain } from '../../../client/terminal/style.ts'
import { NAME, TEXT_WIDTH_MIN } from '../../../client/terminal/table.ts'
import { type Application, readApplications } from '../../../client/session/applications.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { firstNames } from '../../../base/text/first-names.ts'
import { plural } from '../../../base/text/plural.ts'
import { isAdvisory } from '../../../telemetry/contract/advisories.ts'
import { problemRows } from '../../output/problem-text.ts'
import { causesFirst } from '../../output/causes-first.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  statusCommand(command).action(wrap(status))
}

const statusCommand = (command: Command) =>
  withReport(command).addHelpText(
    'after',
    `
Shows the cluster's problems, each project and single service, and the node that responded.
Exits with 0 whenever that node responds. Scripts read "cluster_status" and "applications"
from "p2p status -o json".`,
  )

const LEADER_WAIT_MS = 10_000
const APPLICATIONS_SHOWN = 20

type Status = ApiNodeStatus & {
  applications?: Application[]
  /** Why `applications` is missing. */
  applications_unknown?: string
}

/** `p2p status` */
async function status(cli: CliContext, flags: FlagsOf<typeof statusCommand>): Promise<void> {
  const session = await connect(cli, flags)
  let hasLeader = true
  const node = await session.call('GET /api/status', {
    onHeaders: (headers) => void (hasLeader = !('p2p-no-leader' in headers)),
  })
  // The node's own status is most needed during an outage, so the command does not wait for an election.
  const all = hasLeader
    ? await withApplications(session, node)
    : { ...node, applications_unknown: 'This node knows no leader. See: p2p coordinators' }
  await show(cli, flags.output, all, () =>
    [clusterFacts(cli, all), applicationTable(cli, all), nodeFacts(cli, node)].filter((part) => part !== '').join('\n'),
  )
}

async function withApplications(session: Session, node: ApiNodeStatus): Promise<Status> {
  const signal = AbortSignal.timeout(LEADER_WAIT_MS)
  try {
    return { ...node, ...(await readApplications(session, node, signal)) }
  } catch (error) {
    if (signal.aborted)
      return { ...node, applications_unknown: `The leader did not respond within ${LEADER_WAIT_MS / 1_000} s` }
    if (error instanceof P2PError) return { ...node, applications_unknown: error.message }
    throw error
  }
}

function clusterFacts(cli: CliContext, all: Status): string {
  const { members, waiting_nodes: waiting = [] } = all
  return facts(cli, [
    ['Cluster', all.cluster],
    ['Status', statusText(all)],
    ...attentionLines(all),
    ...advisoryLines(all),
    ...noticeLines(all),
    ['Applications', applicationsText(all)],
    [
      'Updates',
      all.outdated_services && `newer builds for ${plural(all.outdated_services.length, 'service')}: p2p outdated`,
    ],
    ...dataLines(all),
    ['Sandbox', withoutSandboxText(all)],
    ...installationLines(all),
    ['Reboot', rebootText(all)],
    ['Docker', dockerUpdateText(all)],
    ['Members', countsText(members)],
    ['Waiting', waiting.length > 0 ? `${waiting.map(plain).join(', ')} for approval: p2p nodes pending` : undefined],
  ])
}

function applicationsText({ applications, applications_unknown: reason = '' }: Status): string {
  if (!applications) return `unknown: ${plain(reason)}`
  if (applications.length === 0) return 'none; deploy one with: p2p deploy'
  const groups = Map.groupBy(applications, (application) => application.status)
  return [...groups]
    .map(([name, { length }]) => `${length} ${name === 'job' && length > 1 ? 'jobs' : plain(name)}`)
    .join(', ')
}

function applicationTable(cli: CliContext, { applications = [] }: Status): string {
  if (applications.length === 0) return ''
  const more = applications.length - APPLICATIONS_SHOWN
  const rows = table(cli, applications.slice(0, APPLICATIONS_SHOWN), [
    { title: 'APPLICATION', value: (row) => row.name, ...NAME },
    { title: 'STATUS', value: (row) => row.status, style: (row) => STATUS_STYLES[row.status] },
    { title: 'HEALTHY', value: (row) => (row.wanted > 0 ? `${row.healthy}/${row.wanted}` : undefined), align: 'right' },
    { title: 'HOSTS', value: (row) => row.hosts.join(', ') || undefined, widthMin: TEXT_WIDTH_MIN },
  ])
  return more > 0 ? `${rows}and ${more} more: p2p projects, p2p services\n` : rows
}

function nodeFacts(cli: CliContext, node: ApiNodeStatus): string {
  const since = (iso: string): string => relativeTime(Date.parse(iso), cli.wallMs())
  const { healthy, total, degraded } = node.services
  return facts(cli, [
    ['Node', `${node.node_id} (${node.role})`],
    ['Version', node.version],
    ['Started', since(node.started_at)],
    ['Addresses', node.addresses.join(', ')],
    ['Services', `${healthy} healthy of ${total}${degraded > 0 ? `, ${degraded} degraded` : ''} on this node`],
    ['Certificate', node.certificate.not_after && `expires ${since(node.certificate.not_after)}`],
    ['Refused', refusalText(node)],
    ['Memory', node.memory_rss_bytes && formatBytes(node.memory_rss_bytes)],
    ['Storage', node.storage_bytes && formatBytes(node.storage_bytes)],
    ['Cache', cacheText(node)],
    ...backupLines(node, cli.wallMs()),
  ])
}

/** Says "healthy" without qualification only if the whole cluster is known to be healthy. */
function statusText({ status, attention }: ApiNodeStatus): string {
  if (!attention) return `${status} (this node only; the leading coordinator reports on the cluster)`
  if (attention.length === 0) return status
  return `degraded (${attention.length === 1 ? '1 problem' : `${attention.length} problems`} in the cluster)`
}

const PROBLEMS_SHOWN = 5

/** Lists the cluster's problems, each with its parts and the command that says more. */
function attentionLines({ attention = [] }: ApiNodeStatus): [string, string][] {
  const shown = causesFirst(attention).slice(0, PROBLEMS_SHOWN)
  const rows = shown.flatMap((problem): [string, string][] => {
    const { id, cause, title, host, service, node_id: nodeId } = problem
    const subject = cause === 'repository' ? id.split('/')[1] : (host ?? service ?? nodeId)
    const head = plain(subject === undefined ? title : `${title}: p2p why ${subject}`)

    // The step for a consequence would compete with the one for its cause.
    const parts = problem.caused_by === undefined ? problemRows(problem) : []
    return [['Attention', head], ...parts.map(([label, text]): [string, string] => [`  ${label}`, text])]
  })
  const more = attention.length - shown.length
  return more > 0 ? [...rows, ['Attention', `and ${more} more: p2p alerts`]] : rows
}

/** Names every affected service or node, and prints each advisory once. */
function advisoryLines({ notices = [] }: ApiNodeStatus): [string, string][] {
  const advisories = notices.filter(isAdvisory)
  const byAdvice = Map.groupBy(advisories, ({ detail, remedy }) => `${detail} ${remedy}`)
  const lines = [...byAdvice].flatMap(([advice, affected]) => [...affected.map(({ title }) => title), advice])

  return lines.map((line) => ['Security', plain(line)])
}

function noticeLines({ notices = [] }: ApiNodeStatus): [string, string][] {
  const others = notices.filter((notice) => !isAdvisory(notice))
  const groups = Map.groupBy(others, ({ cause }) => (cause === 'repository' ? 'Push' : 'Preview'))
  return [...groups].flatMap(([label, all]) => {
    const lines = all.map(({ id, title, detail, subject }) =>
      label === 'Push' ? `${id.split('/')[1]}: ${detail}` : `${title}: p2p why ${subject.name}`,
    )
    return firstLines(label, lines, 'p2p status -o json')
  })
}

/** @param command shows the lines that are left out */
function firstLines(label: string, lines: readonly string[], command: string): [string, string][] {
  const more = lines.length - PROBLEMS_SHOWN
  const shown = [...lines.slice(0, PROBLEMS_SHOWN), ...(more > 0 ? [`and ${more} more: ${command}`] : [])]
  return shown.map((line) => [label, plain(line)])
}

/** Lists the protection that data lacks, each with its fix. */
function dataLines({ data_reminders: reminders = [] }: ApiNodeStatus): [string, string][] {
  // Those that need attention are already among the problems.
  const lines = reminders
    .filter(({ severity }) => severity === 'info')
    .map(({ title, remedy }) => `${title}. ${remedy}`)
  return firstLines('Service data', lines, 'p2p data check')
}

function withoutSandboxText({ nodes_without_sandbox: names }: ApiNodeStatus): string | undefined {
  return names && `none on ${plain(firstNames(names))}, so programs are not confined: run p2p doctor there`
}

function rebootText({ nodes_needing_reboot: names }: ApiNodeStatus): string | undefined {
  if (!names) return undefined
  const which = names.length > PROBLEMS_SHOWN ? '--all' : plain(names.join(' '))
  return `${plain(firstNames(names))} ${names.length === 1 ? 'needs' : 'need'} a reboot: p2p nodes reboot ${which}`
}

function dockerUpdateText({ nodes_needing_docker_update: names }: ApiNodeStatus): string | undefined {
  if (!names) return undefined
  const which = names.length > PROBLEMS_SHOWN ? '--all' : plain(names.join(' '))
  return `${plain(firstNames(names))} ${names.length === 1 ? 'needs' : 'need'} an update: ${dockerUpdateCommand(which)}`
}

/** Lists what is stale, each with its fix. */
function installationLines({ stale_installations: stale = [] }: ApiNodeStatus): [string, string][] {
  const lines = stale.map(({ title, remedy }) => `${title}. ${remedy}`)
  return firstLines('Installation', lines, 'p2p status -o json')
}

function cacheText({ shared_cache: redis }: ApiNodeStatus): string | undefined {
  if (!redis) return undefined
  const { server, is_ready: isReady, problem } = redis
  if (!isReady) return `in memory; Redis ${plain(server)} is unavailable: ${plain(problem ?? 'connecting')}`
  const trouble = problem === undefined ? '' : `, which is rejecting writes: ${plain(problem)}`
  return `in Redis ${plain(server)}${trouble}`
}

/** The recovery key should be tested once a year. */
const KEY_TRIED_MS = 365 * 86_400_000

function backupLines(
  { backup, recovery_since: restored }: ApiNodeStatus,
  nowMs: number,
): [string, string | undefined][] {
  if (!backup) return []
  const since = (iso: string): string => relativeTime(Date.parse(iso), nowMs)
  const { places, by_hand: byHand, recovery_key_tried: tried, restored_from: source } = backup
  const from = source === undefined ? '' : ` from ${plain(source)}`
  const scheduled = places.map(({ to, last_good: good, entries, failure }): [string, string] => {
    const last =
      good === undefined
        ? source === undefined
          ? 'none yet'
          : 'none since the restore'
        : `${since(good)}, restore tested, ${entries} entries`
    return ['Backup', `${last}, ${plain(to)}${failure === undefined ? '' : `; the last one failed: ${plain(failure)}`}`]
  })
  const isKeyKnown = tried !== undefined && nowMs - Date.parse(tried) < KEY_TRIED_MS
  return [
    ...scheduled,
    ['Backup', byHand && `${since(byHand)}, manual`],
    ['Backup', withoutBundles(backup)],
    [
      'Backup',
      backup.is_missing ? 'none in the last 7 days; set "backup" in the config file to schedule backups' : undefined,
    ],
    [
      'Recovery key',
      isKeyKnown
        ? undefined
        : 'check that you still have it: p2p storage drill --recovery-key --config FILE, on the coordinator (with several, also name a backup)',
    ],
    ['Restored', restored && `${since(restored)}${from}, not yet confirmed: p2p recovery`],
  ]
}

/**
 * Warns about bundles that are stored only on this node. Backups do not include bundles, because a restored coordinator can normally fetch
 * each bundle from a node that runs the service.
 */
function withoutBundles({
  services_only_here: names = [],
  places,
  by_hand: byHand,
}: NonNullable<ApiNodeStatus['backup']>): string | undefined {
  if (names.length === 0 || (places.length === 0 && byHand === undefined)) return undefined
  return `does not include the bundles of ${plain(firstNames(names))}, which no other node runs. Redeploy them after a restore`
}

function refusalText({ certificate: { refused } }: ApiNodeStatus): string | undefined {
  if (!refused) return undefined
  const key = refused.fingerprint === undefined ? '' : `. Key fingerprint: ${refused.fingerprint}`
  return `${plain(refused.reason)}${key}`
}

/** Formats counts as `3 alive, 1 dead`, omitting zero counts except for `alive`. */
function countsText(counts: Record<string, number>): string {
  const parts = Object.entries(counts).filter(([name, count]) => count > 0 || name === 'alive')
  return parts.map(([name, count]) => `${count} ${name}`).join(', ')
}
