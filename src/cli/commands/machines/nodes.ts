import type { Command } from '@commander-js/extra-typings'
import type { ApiPendingNode } from '../../../api/types.ts'
import { type CliError, usageError } from '../../../base/errors.ts'
import { plural } from '../../../base/text/plural.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withOutput, withReport } from '../../../client/options.ts'
import { nodeColumns } from '../../output/node-table.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { warnOfUnusedData } from '../../../client/session/left-data.ts'
import { countTasks, heldTasksText } from '../../../client/session/node-tasks.ts'
import { checkNodes, checkNodesCommand } from './nodes-check.ts'
import { freeSpace, freeSpaceCommand } from './nodes-free-space.ts'
import { registerReboot } from './nodes-reboot.ts'

export type ListFlags = FlagsOf<typeof listNodesCommand>

export function register(command: Command, wrap: ActionWrapper): void {
  listNodesCommand(command).action(wrap(listNodes))
  checkNodesCommand(command).action(wrap(checkNodes))
  listPendingCommand(command).action(wrap(listPending))
  approveNodeCommand(command).action(wrap(approveNode))
  rejectNodeCommand(command).action(wrap(rejectNode))
  revokeNodeCommand(command).action(wrap(revokeNode))
  removeNodeCommand(command).action(wrap(removeNode))
  registerReboot(command, wrap)
  freeSpaceCommand(command).action(wrap(freeSpace))
  banNodeCommand(command).action(wrap(banNode))
  unbanNodeCommand(command).action(wrap(unbanNode))
  listBannedCommand(command).action(wrap(listBanned))
  command.addHelpText(
    'after',
    `
Examples:
  p2p nodes                                       list nodes as a table
  p2p nodes --output json                         list nodes as JSON
  p2p nodes --watch                               update live (one line per change when piped)
  p2p nodes check                                 predict the loss of each node
  p2p nodes pending
  p2p nodes approve worker-3 --fingerprint 5f3a0c91d2e4b768
`,
  )
}

const listNodesCommand = (command: Command) =>
  withReport(command)
    .option('-w, --watch', 'watch for changes until Ctrl-C (one per line with --output json)')
    .option('--all', 'also list the built-in services')

/** `p2p nodes` */
async function listNodes(cli: CliContext, flags: ListFlags): Promise<void> {
  if (flags.watch) {
    const { watchNodes } = await import('./watch-nodes.ts')
    return watchNodes(cli, flags)
  }
  const session = await connect(cli, flags)
  const { nodes } = await session.call('GET /cluster/nodes')
  await showRows(cli, flags.output, nodes, nodeColumns(cli, nodes, flags.all), 'No nodes')
}

const listPendingCommand = (command: Command) =>
  withOutput(subcommand(command, 'pending', 'List nodes waiting for approval'))

/** `p2p nodes pending` */
async function listPending(cli: CliContext, flags: FlagsOf<typeof listPendingCommand>): Promise<void> {
  const pending = await pendingNodes(await connect(cli, flags))
  await showRows(
    cli,
    flags.output,
    pending,
    [
      { title: 'NODE', value: (node) => node.node_id },
      { title: 'ROLE', value: (node) => node.role },
      { title: 'FROM', value: (node) => node.remote_address },
      { title: 'REQUESTED', value: (node) => relativeTime(node.requested_at_ms, cli.wallMs()) },
      { title: 'FINGERPRINT', value: (node) => node.fingerprint },
    ],
    'No nodes are waiting for approval',
  )
}

async function pendingNodes(session: Session): Promise<ApiPendingNode[]> {
  return (await session.call('GET /api/nodes/pending')).pending
}

const FINGERPRINT_DIGITS_MIN = 16

const approveNodeCommand = (command: Command) =>
  subcommand(command, 'approve <id>', 'Approve a pending node').option(
    '--fingerprint <hex>',
    "the node's key fingerprint, at least the first 16 digits (prompts if omitted)",
  )

/**
 * `p2p nodes approve ID`. Approves a specific key rather than a name. If a new join request has replaced the request that the user checked,
 * the coordinator therefore refuses the approval.
 */
async function approveNode(cli: CliContext, id: string, flags: FlagsOf<typeof approveNodeCommand>): Promise<void> {
  const requested = flags.fingerprint === undefined ? undefined : normalFingerprint(flags.fingerprint)
  const session = await connect(cli, flags)
  const waiting = (await pendingNodes(session)).filter((node) => node.node_id === id || node.request_id === id)
  const [node, ...others] = waiting.filter(
    (candidate) => requested === undefined || candidate.fingerprint.startsWith(requested),
  )
  if (!node) throw nothingToApprove(id, waiting)
  if (others.length > 0) {
    throw usageError(
      `Several pending requests match ${id}. Select one with --fingerprint ${waiting.map((each) => each.fingerprint).join(' | ')}`,
    )
  }
  if (requested === undefined) {
    cli.stderr.write(
      `${plain(node.node_id)} (${node.role}) is requesting to join from ${plain(node.remote_address)}. Key fingerprint:\n  ${node.fingerprint}\n`,
    )
    await confirm(cli, 'Does this match the fingerprint shown on the node?', '--fingerprint HEX')
  }
  await session.call('POST /api/nodes/{id}/approve', {
    params: { id: node.request_id },
    body: { fingerprint: node.fingerprint },
  })
  cli.stderr.write(`Approved: ${plain(node.node_id)} will now receive its certificate\n`)
  await warnOfGateway(cli, session, node.node_id, { isOnlyFormer: true })
}

function nothingToApprove(id: string, waiting: readonly ApiPendingNode[]): CliError {
  const [found] = waiting
  if (!found) return usageError(`No pending node matches ${id}. List pending nodes with "p2p nodes pending"`)
  return usageError(
    `Fingerprint mismatch: the pending request for ${id} has key ${found.fingerprint}. Nothing was approved`,
  )
}

/** Normalises a fingerprint that contains colons, spaces or upper-case letters. */
function normalFingerprint(text: string): string {
  const digits = text.toLowerCase().replace(/[\s:]/g, '')
  if (/^[0-9a-f]+$/.test(digits) && digits.length >= FINGERPRINT_DIGITS_MIN && digits.length <= 64) return digits
  throw usageError(`--fingerprint must be ${FINGERPRINT_DIGITS_MIN} to 64 hexadecimal digits`)
}

const rejectNodeCommand = (command: Command) => subcommand(command, 'reject <id>', 'Reject a pending node')

/** `p2p nodes reject ID` */
async function rejectNode(cli: CliContext, id: string, flags: FlagsOf<typeof rejectNodeCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const node = await session.call('POST /api/nodes/{id}/reject', { params: { id } })
  cli.stderr.write(`Rejected: ${plain(node.node_id)}, key ${node.fingerprint}\n`)
}

const revokeNodeCommand = (command: Command) =>
  subcommand(command, 'revoke <id>', 'Revoke all certificates of a node, disconnecting it within seconds').option(
    '-y, --yes',
    'skip the confirmation prompt',
  )

/** `p2p nodes revoke ID` */
async function revokeNode(cli: CliContext, id: string, flags: FlagsOf<typeof revokeNodeCommand>): Promise<void> {
  const session = await connect(cli, flags)
  if (!flags.yes) {
    await warnOfTasks(cli, session, id)
    await confirm(cli, `${id} will be disconnected within seconds and must rejoin. Continue?`)
  }
  const { revoked } = await session.call('DELETE /api/nodes/{id}/certificates', { params: { id } })
  cli.stderr.write(`Revoked ${plural(revoked.length, 'certificate')} of ${id}\n`)
  cli.stderr.write(orphanedServicesText(id))
  await warnOfGateway(cli, session, id)
  await warnOfMembership(cli, session, id)
}

/** Returns the notice shown after a node is revoked or banned. It warns that the cluster can no longer stop services on that machine. */
function orphanedServicesText(id: string): string {
  return `Its services will start on other nodes. They also keep running on ${plain(id)} until you stop P2P Core there\nTasks stored on that node cannot reach other nodes until it rejoins\n`
}

/** Warns that a revoked coordinator or voter keeps its place in etcd. The revocation has succeeded, so a failure to find out is ignored. */
async function warnOfMembership(cli: CliContext, session: Session, id: string): Promise<void> {
  const view = await session.call('GET /api/coordinators').catch(() => undefined)
  if (!view || view.store === 'vault' || !view.coordinators.some(({ node_id: nodeId }) => nodeId === id)) return
  cli.stderr.write(
    `warning: ${plain(id)} is still a coordinator or voter. It keeps its access to etcd, but counts as failed. Run: p2p coordinators remove ${plain(id)}\n`,
  )
}

/** Warns that a revocation ends a node's gateway. The removal may still be in progress. A failure to find out is ignored. */
async function warnOfGateway(
  cli: CliContext,
  session: Session,
  id: string,
  { isOnlyFormer = false } = {},
): Promise<void> {
  const { gateways = [], former = [] } = (await session.call('GET /api/gateways').catch(() => undefined)) ?? {}
  if (![...former, ...(isOnlyFormer ? [] : gateways)].some(({ node_id: nodeId }) => nodeId === id)) return
  cli.stderr.write(
    `warning: ${plain(id)} is no longer a gateway. Remove its address from DNS or, once it or its replacement has joined, run: p2p gateways add ${plain(id)}\n`,
  )
}

const TASKS_RESPONSE_MS_MAX = 3_000

/** Warns about tasks stored on the node. With `--yes` the warning is skipped, so that a compromised node is disconnected without delay. */
async function warnOfTasks(cli: CliContext, session: Session, id: string): Promise<void> {
  const held = heldTasksText(await countTasks(session, id, TASKS_RESPONSE_MS_MAX))
  if (held !== undefined)
    cli.stderr.write(`${held}. To move its tasks to another node, first run: p2p drain ${plain(id)}\n`)
}

/** Says what the cluster loses with a node. A failure to find out must not prevent the removal. */
async function warnOfLosses(cli: CliContext, session: Session, id: string): Promise<void> {
  const { directories = [] } = (await session.call('GET /api/backups').catch(() => undefined)) ?? {}
  const { coordinators = [] } = (await session.call('GET /api/coordinators').catch(() => undefined)) ?? {}
  const repair = await session.call('POST /api/repairs/plan', { body: { nodes: [id] } }).catch(() => undefined)
  const warnings = directories.flatMap(({ name, node_id: nodeId, has_data: hasData, cover, restore_node: target }) => {
    if (nodeId !== id || !hasData)
      return cover?.node_id === id
        ? `${id} stores the backups of ${name}, which are lost with it. See: p2p backups`
        : []
    const advice = repair?.directories.find((each) => each.name === name)?.advice
    if (advice !== undefined) return `${id} has the primary of ${name}. ${advice}`
    if (cover && cover.state !== 'elsewhere') return `${id} has the only copy of ${name}, which has no backup elsewhere`
    return `${id} has the data of ${name}${cover ? `. Restore it with: p2p backups restore ${name} --node ${target ?? 'NODE'}` : ''}`
  })
  if (coordinators.some(({ node_id: nodeId, state }) => nodeId === id && state === 'unreachable'))
    warnings.push(
      `${id} is a coordinator or voter, and ${coordinators.length - 1} will remain. To replace it, run p2p setup again with an empty machine and --replace ${id}`,
    )
  for (const warning of warnings) cli.stderr.write(`warning: ${plain(warning)}\n`)
}

/** A coordinator has to leave etcd first. */
const REMOVAL_MS_MAX = 120_000

const removeNodeCommand = (command: Command) =>
  subcommand(command, 'remove <id>', 'Remove a permanently lost node from all lists and alerts').option(
    '-y, --yes',
    'skip the confirmation prompt',
  )

/** `p2p nodes remove ID` */
async function removeNode(cli: CliContext, id: string, flags: FlagsOf<typeof removeNodeCommand>): Promise<void> {
  const session = await connect(cli, flags)
  await warnOfLosses(cli, session, id)
  await warnOfUnusedData(cli, session, id)
  if (!flags.yes) {
    await warnOfTasks(cli, session, id)
    await confirm(cli, `${id} will be permanently removed from the cluster. Continue?`)
  }
  await session.call('DELETE /api/nodes/{id}', { params: { id }, timeoutMs: REMOVAL_MS_MAX })
  cli.stderr.write(
    `Removed: ${plain(id)}. Any tasks on its own disk will not run. To be used again, the node must rejoin the cluster\n`,
  )
  await warnOfGateway(cli, session, id)
}

const banNodeCommand = (command: Command) =>
  subcommand(command, 'ban <id>', 'Disconnect a node and block its name and keys from rejoining')
    .option('--reason <text>', 'reason to show in the ban list')
    .option('--fingerprint <hex>', 'additional key to ban')
    .option('-y, --yes', 'skip the confirmation prompt')

/** `p2p nodes ban ID` */
async function banNode(cli: CliContext, id: string, flags: FlagsOf<typeof banNodeCommand>): Promise<void> {
  const { reason, fingerprint } = flags
  const session = await connect(cli, flags)
  if (!flags.yes) {
    await warnOfTasks(cli, session, id)
    await confirm(
      cli,
      `${id} will be disconnected within seconds, and its name and keys will be blocked from rejoining. Continue?`,
    )
  }
  const body = {
    ...(reason !== undefined && { reason }),
    ...(fingerprint !== undefined && { fingerprint: fullFingerprint(fingerprint) }),
  }
  const ban = await session.call('POST /api/nodes/{id}/ban', { params: { id }, body })
  const keys = ban.key_fingerprints.length
  cli.stderr.write(`Banned: ${plain(id)}${keys === 0 ? '' : `, with ${plural(keys, 'key')}`}\n`)
  cli.stderr.write(orphanedServicesText(id))
  await warnOfGateway(cli, session, id)
  await warnOfMembership(cli, session, id)
}

function fullFingerprint(text: string): string {
  const digits = normalFingerprint(text)
  if (digits.length === 64) return digits
  throw usageError('--fingerprint must be the full key fingerprint (64 hexadecimal digits)')
}

const unbanNodeCommand = (command: Command) => subcommand(command, 'unban <id>', 'Lift a ban')

/** `p2p nodes unban ID` */
async function unbanNode(cli: CliContext, id: string, flags: FlagsOf<typeof unbanNodeCommand>): Promise<void> {
  const session = await connect(cli, flags)
  await session.call('DELETE /api/nodes/{id}/ban', { params: { id } })
  cli.stderr.write(`Unbanned: ${plain(id)}. To rejoin, it needs a new join token or approval\n`)
}

const listBannedCommand = (command: Command) => withOutput(subcommand(command, 'banned', 'List banned nodes'))

/** `p2p nodes banned` */
async function listBanned(cli: CliContext, flags: FlagsOf<typeof listBannedCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { banned } = await session.call('GET /api/nodes/banned')
  await showRows(
    cli,
    flags.output,
    banned,
    [
      { title: 'NODE', value: (ban) => ban.node_id },
      { title: 'BANNED', value: (ban) => relativeTime(ban.banned_at_ms, cli.wallMs()) },
      { title: 'KEYS', value: (ban) => ban.key_fingerprints.length, align: 'right' },
      { title: 'REASON', value: (ban) => ban.reason ?? '' },
    ],
    'No banned nodes',
  )
}
