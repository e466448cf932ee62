import type { Command } from '@commander-js/extra-typings'
import type { NodeStatus } from '../../api/types.ts'
import { formatBytes } from '../../base/bytes.ts'
import type { CliContext } from '../context.ts'
import { type ActionWrapper, type FlagsOf, withConnection, withOutput } from '../options.ts'
import { relativeTime } from '../../base/relative-time.ts'
import { facts, show } from '../output/show.ts'
import { plain } from '../output/style.ts'
import { connect } from '../session/connect.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  statusCommand(command).action(wrap(status))
}

const statusCommand = (command: Command) => withOutput(withConnection(command))

/** `p2p status` */
async function status(cli: CliContext, flags: FlagsOf<typeof statusCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const node = await session.call('GET /api/status')
  const since = (iso: string): string => relativeTime(Date.parse(iso), cli.wallMs())
  const { members, services, waiting_nodes: waiting = [] } = node
  await show(cli, flags.output, node, () =>
    facts(cli, [
      ['Node', `${node.node_id} (${node.role})`],
      ['Cluster', node.cluster],
      ['Status', statusText(node)],
      ...attentionLines(node),
      ['Version', node.version],
      ['Started', since(node.started_at)],
      ['Addresses', node.addresses.join(', ')],
      ['Members', countsText(members)],
      [
        'Services',
        `${services.healthy} healthy of ${services.total}${services.degraded > 0 ? `, ${services.degraded} degraded` : ''}`,
      ],
      ['Certificate', node.certificate.not_after && `expires ${since(node.certificate.not_after)}`],
      ['Refused', refusalText(node)],
      ['Waiting', waiting.length > 0 ? `${waiting.map(plain).join(', ')} for approval: p2p nodes pending` : undefined],
      ['Memory', node.memory_rss_bytes && formatBytes(node.memory_rss_bytes)],
      ['Storage', node.storage_bytes && formatBytes(node.storage_bytes)],
      ['Cache', cacheText(node)],
      ...backupLines(node, cli.wallMs()),
      ['Service data', withoutBackupText(node)],
    ]),
  )
}

/** Says "healthy" without qualification only if the whole cluster is known to be healthy. */
function statusText({ status, attention }: NodeStatus): string {
  if (status !== 'healthy' || attention?.length === 0) return status
  if (!attention) return 'healthy (this node only; the leading coordinator reports on the cluster)'
  return `degraded (${attention.length === 1 ? '1 problem' : `${attention.length} problems`} in the cluster, none on this node)`
}

const PROBLEMS_SHOWN = 5

/** Lists the cluster's problems, each with the command that explains it. */
function attentionLines({ attention = [] }: NodeStatus): [string, string][] {
  const lines = attention.slice(0, PROBLEMS_SHOWN).map(({ title, host, service, node_id: nodeId }) => {
    const subject = host ?? service ?? nodeId
    return plain(subject === undefined ? title : `${title}: p2p why ${subject}`)
  })
  const more = attention.length - lines.length
  return [...lines, ...(more > 0 ? [`and ${more} more: p2p alerts`] : [])].map((line) => ['Attention', line])
}

function withoutBackupText({ data_without_backup: names }: NodeStatus): string | undefined {
  if (!names) return undefined
  const more = names.length > PROBLEMS_SHOWN ? ` and ${names.length - PROBLEMS_SHOWN} more` : ''
  return `no backups of ${names.slice(0, PROBLEMS_SHOWN).map(plain).join(', ')}${more}: p2p backups set NAME --to DESTINATION`
}

function cacheText({ shared_cache: redis }: NodeStatus): string | undefined {
  if (!redis) return undefined
  const { server, is_ready: isReady, problem } = redis
  if (!isReady) return `in memory; Redis ${plain(server)} is unavailable: ${plain(problem ?? 'connecting')}`
  const trouble = problem === undefined ? '' : `, which is rejecting writes: ${plain(problem)}`
  return `in Redis ${plain(server)}${trouble}`
}

/** The recovery key should be tested once a year. */
const KEY_TRIED_MS = 365 * 86_400_000

function backupLines({ backup, recovery_since: restored }: NodeStatus, nowMs: number): [string, string | undefined][] {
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
      isKeyKnown ? undefined : 'check that you still have it: p2p storage drill --recovery-key --config FILE',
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
}: NonNullable<NodeStatus['backup']>): string | undefined {
  if (names.length === 0 || (places.length === 0 && byHand === undefined)) return undefined
  const shown = names.slice(0, 5).map(plain).join(', ')
  return `does not include the bundles of ${shown}${names.length > 5 ? ` and ${names.length - 5} more` : ''}, which exist only on this node. Redeploy them after a restore`
}

function refusalText({ certificate: { refused } }: NodeStatus): string | undefined {
  if (!refused) return undefined
  const key = refused.fingerprint === undefined ? '' : `. Key fingerprint: ${refused.fingerprint}`
  return `${plain(refused.reason)}${key}`
}

/** Formats counts as `3 alive, 1 dead`, omitting zero counts except for `alive`. */
function countsText(counts: Record<string, number>): string {
  const parts = Object.entries(counts).filter(([name, count]) => count > 0 || name === 'alive')
  return parts.map(([name, count]) => `${count} ${name}`).join(', ')
}
