import type { Command } from '@commander-js/extra-typings'
import type { ApiChangedCoordinators, ApiCoordinators } from '../../../api/types.ts'
import { codeOf, type ErrorCode, P2PError, usageError } from '../../../base/errors.ts'
import { isNodeId } from '../../../base/cluster/identity.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withOutput, withReport } from '../../../client/options.ts'
import { facts, type OutputFormat, show, table } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { checkedUrl } from '../../../client/session/checked-url.ts'
import { connect, type ConnectionFlags, hasEnvironmentLogin } from '../../../client/session/connect.ts'
import { LeaderFinder, NoLeaderError } from '../../../client/session/leader-finder.ts'
import { DEFAULT_PROFILE, readLogin } from '../../../client/session/sign-in/login-file.ts'
import { recoverCommand, recoverCoordinator } from './recover-coordinator.ts'

/** Each new member has to start etcd and copy the state, and etcd accepts one change every 5 s. */
const CHANGE_MS = 5 * 60_000
const ATTEMPTS_MAX = 3
/** Gives a coordinator that has no standby yet time to restart. */
const RETRY_MS = 5_000
/** A change can be repeated safely, so the command continues with the next leader after these errors. */
const INTERRUPTIONS: ReadonlySet<ErrorCode | undefined> = new Set([
  'P2P_CLUSTER_NO_LEADER',
  'P2P_STORAGE_OUTCOME_UNKNOWN',
  'P2P_CLI_UNREACHABLE',
] as const)

const STORES: Readonly<Record<ApiCoordinators['store'], string>> = {
  vault: "the coordinator's vault",
  etcd: 'etcd, run by the coordinators',
  'external-etcd': 'an external etcd cluster',
}

export function register(command: Command, wrap: ActionWrapper): void {
  withReport(command).action(wrap(listCoordinators))
  addCommand(command).action(wrap(addCoordinators))
  removeCommand(command).action(wrap(removeCoordinators))
  recoverCommand(command).action(wrap(recoverCoordinator))
  command.addHelpText(
    'after',
    `
With three coordinators, any one machine may fail. Each of them needs etcd 3.4.23 or
later, unless etcd_endpoints names an existing etcd cluster. Use apt install etcd-server
or, on Ubuntu 22.04, a binary from https://github.com/etcd-io/etcd/releases.

Examples:
  p2p coordinators add worker-1 worker-2          go from one coordinator to three
  p2p coordinators add worker-1 --voter pi        use a small third machine for the quorum
  p2p coordinators remove worker-1 worker-2       go back to one
`,
  )
}

/** `p2p coordinators` */
async function listCoordinators(cli: CliContext, flags: FlagsOf<typeof withReport>): Promise<void> {
  const view = await connect(cli, flags)
    .then((session) => session.call('GET /api/coordinators'))
    .catch((error: unknown) => viewFromRefusal(cli, flags, error))
  await show(cli, flags.output, view, () => textOf(cli, view))
}

/** Signing in and renewing a login need a leader, but a survivor's refusal lists the members if it recognises the credential. */
async function viewFromRefusal(cli: CliContext, flags: ConnectionFlags, error: unknown): Promise<ApiCoordinators> {
  if (!(error instanceof P2PError)) throw error
  const needsLeader = error.code === 'P2P_CLUSTER_NO_LEADER' || error.code === 'P2P_HTTP_COORDINATOR_ONLY'
  const state = error.details.state ?? (needsLeader && (await stateForExpiredLogin(cli, flags)))
  if (state) {
    cli.stderr.write(
      'The details need a leader or a signed-in coordinator. This shows only which members are reachable\n',
    )
    return state as ApiCoordinators
  }
  throw error instanceof NoLeaderError ? error.withoutAdvice : error
}

/** Sends the stored access token although it has expired, which `connect` never does. */
async function stateForExpiredLogin(cli: CliContext, flags: ConnectionFlags): Promise<unknown> {
  const profile = flags.profile ?? DEFAULT_PROFILE
  const login = flags.profile === undefined && hasEnvironmentLogin(cli) ? undefined : readLogin(cli, profile)
  if (!login) return undefined
  const chosen = checkedUrl(flags.url)
  const finder = new LeaderFinder(cli, chosen ? { url: chosen, isChosen: true } : { url: login.url, profile })
  return finder
    .call({ caCertificate: login.ca_certificate, accessToken: login.access_token }, 'GET /api/coordinators')
    .catch((error: unknown) => (error instanceof P2PError ? error.details.state : undefined))
}

const addCommand = (command: Command) =>
  withOutput(subcommand(command, 'add [nodes...]', 'Promote workers to coordinators while the cluster runs')).option(
    '--voter <node>',
    'a worker that runs etcd for the quorum, but never leads and cannot read the state (repeatable)',
    (node: string, earlier: string[] | undefined) => [...(earlier ?? []), node],
  )

/** `p2p coordinators add NODE…` */
async function addCoordinators(cli: CliContext, nodes: string[], flags: FlagsOf<typeof addCommand>): Promise<void> {
  const voters = flags.voter ?? []
  if (nodes.length + voters.length === 0) {
    throw usageError('No node was given. Name the workers to promote: p2p coordinators add worker-1 worker-2')
  }
  checkNames([...nodes, ...voters])
  const session = await connect(cli, flags)
  cli.stderr.write(`Adding ${[...nodes, ...voters].join(', ')}. This can take a minute; services keep running\n`)
  await change(cli, flags.output, () =>
    session.call('POST /api/coordinators/add', { body: { nodes, voters }, timeoutMs: CHANGE_MS }),
  )
}

const removeCommand = (command: Command) =>
  withOutput(
    subcommand(command, 'remove <nodes...>', 'Demote coordinators to workers, including the leader or a failed one'),
  ).option('-y, --yes', 'skip the confirmation prompt')

/** `p2p coordinators remove NODE…` */
async function removeCoordinators(
  cli: CliContext,
  nodes: string[],
  flags: FlagsOf<typeof removeCommand>,
): Promise<void> {
  checkNames(nodes)
  const session = await connect(cli, flags)
  if (!flags.yes) {
    const { coordinators } = await session.call('GET /api/coordinators')
    const remaining = coordinators.map(({ node_id: nodeId }) => nodeId).filter((nodeId) => !nodes.includes(nodeId))
    const question = `Remove ${nodes.join(', ')} from the coordinators? Remaining: ${plain(remaining.join(', ')) || 'none'}.`
    await confirm(cli, question)
  }
  await change(cli, flags.output, () =>
    session.call('POST /api/coordinators/remove', { body: { nodes }, timeoutMs: CHANGE_MS }),
  )
}

/** @throws {CliError} P2P_CLI_USAGE */
function checkNames(nodes: readonly string[]): void {
  for (const [index, nodeId] of nodes.entries()) {
    if (!isNodeId(nodeId)) {
      const message = `"${plain(nodeId)}" is not a node ID. Use the names that "p2p nodes" lists, separated by spaces`
      throw usageError(message)
    }
    if (nodes.indexOf(nodeId) < index) {
      throw usageError(`${nodeId} is named twice. Name each node once`)
    }
  }
}

async function change(
  cli: CliContext,
  format: OutputFormat,
  request: () => Promise<ApiChangedCoordinators>,
): Promise<void> {
  const changed = await withRetries(cli, request)
  await show(cli, format, changed, () => textOf(cli, changed))
  for (const note of changed.notes) cli.stderr.write(`${plain(note)}\n`)
}

async function withRetries<T>(cli: CliContext, request: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await request()
    } catch (error) {
      if (attempt === ATTEMPTS_MAX || !INTERRUPTIONS.has(codeOf(error))) throw error
      const why =
        codeOf(error) === 'P2P_CLUSTER_NO_LEADER' ? 'There is no leader' : 'The leader did not complete the change'
      cli.stderr.write(`${why}. Retrying\n`)
      await cli.pause(RETRY_MS, new AbortController().signal)
    }
  }
}

function textOf(cli: CliContext, view: ApiCoordinators): string {
  const { leader, term, store, coordinators } = view
  const summary = facts(cli, [
    ['Leader', leader === null ? 'none: services keep running, but nothing can be changed' : plain(leader)],
    ['Term', store === 'vault' ? undefined : term],
    ['State stored in', STORES[store]],
    ['Failures tolerated', view.failures_tolerated],
  ])
  const rows = table(cli, coordinators, [
    { title: 'NODE', value: (row) => row.node_id },
    { title: 'STATE', value: (row) => row.state },
    { title: 'ADDRESS', value: (row) => row.address },
    { title: 'ETCD', value: (row) => row.etcd_version ?? '–' },
  ])
  const problems = coordinators.flatMap(({ node_id: nodeId, problems: own }) =>
    own.map((problem) => `${plain(problem.startsWith(nodeId) ? problem : `${nodeId}: ${problem}`)}\n`),
  )
  return [summary, rows, ...(problems.length > 0 ? [problems.join('')] : [])].join('\n')
}
