import { type Command, Option } from '@commander-js/extra-typings'
import type { ApiClusterNode } from '../../../api/types.ts'
import { CliError, messageOf, usageError } from '../../../base/errors.ts'
import { plural } from '../../../base/text/plural.ts'
import type { TaskList } from '../../../node/index.ts'
import type { CliContext } from '../../../client/context.ts'
import {
  type ActionWrapper,
  countOption,
  type FlagsOf,
  optionSet,
  subcommand,
  withReport,
} from '../../../client/options.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { type OutputFormat, showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { callMethod } from '../../../client/session/call-method.ts'
import { connect, type ConnectionFlags, type Session } from '../../../client/session/connect.ts'
import {
  absenceOf,
  countsText,
  type NodeTaskList,
  readTasks,
  type TaskQuery,
} from '../../../client/session/node-tasks.ts'

type FilterFlags = FlagsOf<typeof withFilters> & ConnectionFlags

const LIMIT_DEFAULT = 1_000

const LIMIT_MAX = 100_000

const withFilters = optionSet((command) =>
  command
    .option('--node <id>', "only tasks on this node's disk, or in a database whose primary it has")
    .addOption(
      new Option('--state <state>', 'only tasks in this state; "aside" is the JSON name of "dead-lettered"').choices([
        'waiting',
        'dead-lettered',
        'aside',
      ]),
    )
    .option('--service <name>', 'only tasks for this service')
    .addOption(new Option('--method <service/method>', 'only tasks for this method').conflicts('service')),
)

export function register(command: Command, wrap: ActionWrapper): void {
  listTasksCommand(command).action(wrap(listTasks))
  retryTasksCommand(command).action(wrap(retryTasks))
  dropTasksCommand(command).action(wrap(dropTasks))
  command.addHelpText(
    'after',
    `
Examples:
  p2p tasks                     waiting and dead-lettered tasks, with the reason
  p2p tasks --count
  p2p tasks --state dead-lettered --service mail
  p2p tasks retry worker-1:17
  p2p tasks retry --all         all dead letters, once the cause is fixed
  p2p tasks drop --all --node worker-1 --state waiting
`,
  )
}

const listTasksCommand = (command: Command) =>
  withFilters(withReport(command))
    .addOption(countOption('--limit <count>', 'maximum tasks per node, 1000 by default', 1, LIMIT_MAX))
    .option('--cursor <cursor>', 'cursor for the next page (requires --node)')
    .addOption(new Option('--count', 'show only the number of tasks on each node').conflicts(['limit', 'cursor']))

/** `p2p tasks` */
async function listTasks(cli: CliContext, flags: FlagsOf<typeof listTasksCommand>): Promise<void> {
  const { cursor, limit = LIMIT_DEFAULT } = flags
  if (cursor !== undefined && (flags.node === undefined || !/^(aside|waiting):\d{1,15}(:[\w-]+)?$/.test(cursor))) {
    throw usageError('Invalid --cursor: use the --node and --cursor values printed after the previous page')
  }
  const filter = filterOf(flags)
  const query = { ...filter, cursor, limit: flags.count ? 1 : limit }
  const session = await connect(cli, flags)
  const lists = await Promise.all(
    (await selectNodes(session, flags.node)).map(async ({ node_id: node, status }): Promise<NodeTaskList> => {
      const unknown = absenceOf(status)
      return unknown === undefined ? readTasks(session, node, query) : { node, unknown }
    }),
  )
  for (const list of lists) for (const line of 'unknown' in list ? [] : unknownDatabases(list)) cli.stderr.write(line)
  if (flags.count) return showCounts(cli, flags.output, lists)
  const isKnown = lists.every((list) => !('unknown' in list) && unknownDatabases(list).length === 0)
  const isFiltered = (filter.state ?? filter.method ?? cursor) !== undefined
  const empty = `No ${isFiltered ? 'matching ' : ''}tasks${isKnown ? '' : ' found, but the list is incomplete'}`
  await showTasks(
    cli,
    flags.output,
    lists.flatMap((list) => ('unknown' in list ? [] : list.tasks)),
    empty,
  )
  for (const list of lists) cli.stderr.write(footer(list, cursor !== undefined))
}

function showTasks(cli: CliContext, format: OutputFormat, tasks: TaskList['tasks'], empty: string): Promise<void> {
  const since = (ms: number): string => relativeTime(ms, cli.wallMs())
  return showRows(
    cli,
    format,
    tasks,
    [
      { title: 'TASK', value: ({ task }) => task },
      { title: 'METHOD', value: ({ method }) => method },
      {
        title: 'STATE',
        value: ({ state }) => (state === 'aside' ? 'dead-lettered' : state),
        style: ({ state }) => (state === 'aside' ? 'red' : undefined),
      },
      { title: 'SINCE', value: (task) => since(task.added_at_ms) },
      { title: 'FAILED', value: ({ attempts }) => attempts },
      { title: 'NEXT', value: (task) => (task.state === 'aside' ? undefined : since(task.next_at_ms)) },
      { title: 'REASON', value: ({ reason }) => reason || undefined },
    ],
    empty,
  )
}

function unknownDatabases({ databases = [] }: TaskList): string[] {
  return databases.flatMap(({ service, unknown }) =>
    unknown === undefined ? [] : `Tasks in ${plain(service)}: unknown (${plain(unknown)})\n`,
  )
}

/** Returns a note on any tasks missing from a node's list, or an empty string if the list is complete. */
function footer(list: NodeTaskList, isLaterPage: boolean): string {
  const node = plain(list.node)
  if ('unknown' in list) return `Tasks on ${node}: unknown (${plain(list.unknown)})\n`
  const shown = `Showing ${list.tasks.length} of ${countsText(list)} on ${node}`
  if (list.next_cursor !== undefined) {
    return `${shown}. To see the next page, add: --node ${node} --cursor ${plain(list.next_cursor)}\n`
  }
  return !isLaterPage && list.tasks.length < list.waiting + list.aside ? `${shown}. Raise --limit to see more\n` : ''
}

/** `p2p tasks --count`: one row per node. Unknown counts are null. */
function showCounts(cli: CliContext, format: OutputFormat, lists: NodeTaskList[]): Promise<void> {
  const rows = lists.map((list) => {
    if ('unknown' in list) return { node_id: list.node, waiting: null, aside: null, reason: list.unknown }
    return { node_id: list.node, waiting: list.waiting, aside: list.aside, reason: '' }
  })
  return showRows(
    cli,
    format,
    rows,
    [
      { title: 'NODE', value: (row) => row.node_id },
      { title: 'WAITING', value: ({ waiting }) => waiting ?? 'unknown', align: 'right' },
      { title: 'DEAD-LETTERED', value: ({ aside }) => aside ?? 'unknown', align: 'right' },
      { title: 'REASON', value: ({ reason }) => reason || undefined },
    ],
    'No nodes',
  )
}

type Filter = Pick<TaskQuery, 'state' | 'method'>

/** @throws {CliError} P2P_CLI_USAGE */
function filterOf({ state, service, method }: FilterFlags): Filter {
  if (method !== undefined && !/^[^/]+\/[^/]+$/.test(method)) {
    throw usageError(`Invalid --method "${method}": expected SERVICE/METHOD, such as mail/send`)
  }
  if (service !== undefined && !/^[^/]+$/.test(service)) {
    throw usageError(`Invalid --service "${service}": expected a service name, such as mail`)
  }
  return { state: state === 'dead-lettered' ? 'aside' : state, method: method ?? service }
}

/** Returns all members, or only the named node. @throws {CliError} P2P_CLI_USAGE if the node does not exist */
async function selectNodes(session: Session, name: string | undefined): Promise<ApiClusterNode[]> {
  const { nodes } = await session.call('GET /cluster/nodes')
  const selected = nodes.filter(({ node_id: id }) => name === undefined || id === name)
  if (name === undefined || selected.length > 0) return selected
  throw usageError(`Unknown node "${name}". List nodes with "p2p nodes"`)
}

type ChangeFlags = FlagsOf<typeof retryTasksCommand>

const retryTasksCommand = (command: Command) =>
  withFilters(subcommand(command, 'retry [task]', 'Run a task now')).option(
    '--all',
    'retry all matching tasks (dead-lettered tasks unless --state is set)',
  )

/** `p2p tasks retry [TASK]` */
function retryTasks(
  cli: CliContext,
  task: string | undefined,
  flags: FlagsOf<typeof retryTasksCommand>,
): Promise<void> {
  return change(cli, task, flags, { method: 'system/retry_tasks', done: 'retried' })
}

const dropTasksCommand = (command: Command) =>
  withFilters(subcommand(command, 'drop [task]', 'Delete a task')).option(
    '--all',
    'drop all matching tasks (dead-lettered tasks unless --state is set)',
  )

/** `p2p tasks drop [TASK]` */
function dropTasks(cli: CliContext, task: string | undefined, flags: FlagsOf<typeof dropTasksCommand>): Promise<void> {
  return change(cli, task, flags, { method: 'system/drop_tasks', done: 'dropped' })
}

async function change(
  cli: CliContext,
  task: string | undefined,
  flags: ChangeFlags,
  { method, done }: { method: string; done: string },
): Promise<void> {
  if ((task === undefined) !== (flags.all === true)) {
    throw usageError('Specify either a task ID from "p2p tasks", or --all for all dead-lettered tasks')
  }
  const [, store, number] = /^(.+):(\d+)$/.exec(task ?? '') ?? []
  if (task !== undefined && store === undefined) {
    throw usageError(`Invalid task ID "${task}": expected NODE:NUMBER or DATABASE:NUMBER, such as worker-1:17`)
  }
  const filter = filterOf(flags)
  if (task !== undefined && (filter.state ?? filter.method ?? flags.node) !== undefined) {
    throw usageError('--node, --state, --service and --method require --all and cannot be used with a task ID')
  }
  const session = await connect(cli, flags)
  const ask = async (node: string, params: object): Promise<number> => {
    const result = (await callMethod(session, { method, params, node })) as { changed: number; unknown?: string[] }
    const texts = (result.unknown ?? []).map(
      (service) => `Tasks in ${plain(service)}: unknown, not included. See: p2p why ${plain(service)}`,
    )
    if (task !== undefined && texts.length > 0) throw new CliError('P2P_CLI_UNREACHABLE', texts.join('\n'))
    for (const text of texts) cli.stderr.write(`${text}\n`)
    return result.changed
  }

  const holder = store === undefined ? undefined : await holderOf(session, store)
  const changed = holder
    ? await ask(holder.node, { number: Number(number), database: holder.database })
    : await changeAll(cli, await selectNodes(session, flags.node), (target) => ask(target, filter))
  if (changed === 0 && task !== undefined) {
    throw usageError(`Task ${task} not found. It may have completed or been dropped`)
  }
  cli.stderr.write(`${plural(changed, 'task')} ${done}\n`)
}

/** Finds the node that has a task. @param store the part of its ID before the colon */
async function holderOf(session: Session, store: string): Promise<{ node: string; database?: string }> {
  const nodes = await selectNodes(session, undefined)
  if (nodes.some(({ node_id: id }) => id === store)) return { node: store }

  const online = nodes.filter(({ status }) => absenceOf(status) === undefined)
  const lists = await Promise.all(online.map(({ node_id: id }) => readTasks(session, id, { limit: 1 })))
  const found = lists.find((list) => !('unknown' in list) && list.databases?.some(({ service }) => service === store))
  if (found) return { node: found.node, database: store }
  throw usageError(
    `${store} is neither a node nor a database whose tasks an online node runs. List the tasks with "p2p tasks"`,
  )
}

/** Applies a change on every node, and reports the nodes on which the change fails. @returns the number of tasks changed */
async function changeAll(
  cli: CliContext,
  nodes: ApiClusterNode[],
  apply: (node: string) => Promise<number>,
): Promise<number> {
  const counts = await Promise.all(
    nodes.map(async ({ node_id: node, status }) => {
      let reason = absenceOf(status)
      try {
        if (reason === undefined) return await apply(node)
      } catch (error) {
        reason = messageOf(error)
      }
      const text = `Tasks on ${plain(node)}: unknown, not included (${plain(reason)})`
      if (nodes.length === 1) throw new CliError('P2P_CLI_UNREACHABLE', text)
      cli.stderr.write(`${text}\n`)
      return 0
    }),
  )
  return counts.reduce((sum, count) => sum + count, 0)
}
