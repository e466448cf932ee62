import { type Command, Option } from '@commander-js/extra-typings'
import { CliError, codeOf, messageOf, usageError } from '../../../base/errors.ts'
import { tryParseJson } from '../../../base/json/parse-json.ts'
import { plural } from '../../../base/text/plural.ts'
import type { CliContext } from '../../../client/context.ts'
import {
  type ActionWrapper,
  countOption,
  type FlagsOf,
  optionSet,
  subcommand,
  withOutput,
  withReport,
} from '../../../client/options.ts'
import { TIMEOUT_MS_MAX } from '../../../client/session/call-method.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { plain } from '../../../client/terminal/style.ts'
import type { TaskChange } from '../../../tasks/contract/task-admin.ts'
import type { TaskPage, TaskCriteria } from '../../../tasks/contract/task-schemas.ts'
import {
  STATE_CHOICES,
  type StateChoice,
  statesIn,
  TASK_CURSOR,
  TASK_ID_PATTERN,
  TASKS_PER_PAGE_MAX,
} from '../../../tasks/contract/task-filters.ts'
import { showCounts, showTask, showTasks, unknownText } from './tasks-output.ts'

const LIMIT_DEFAULT = 1_000
const LIMIT_MAX = 100_000
const DONE: Record<TaskChange, string> = { retry: 'retried', cancel: 'cancelled', drop: 'dropped' }

const withFilters = optionSet((command) =>
  command
    .addOption(
      new Option('--state <state>', 'only tasks in this state; "dead-lettered" and "aside" mean "dead"').choices([
        ...STATE_CHOICES,
        'dead-lettered',
        'aside',
      ]),
    )
    .option('--project <name>', "only tasks for this project's services, or queued by them")
    .option('--service <name>', 'only tasks for this service')
    .addOption(new Option('--method <service/method>', 'only tasks for this method').conflicts('service'))
    .option('--tenant <tenant>', 'only tasks of this tenant')
    .option('--id <id>', 'only tasks that were queued with this "id", or have this task ID')
    .option('--node <id>', "only tasks on this node's disk, or in a database whose primary it has"),
)
type FilterFlags = FlagsOf<typeof withFilters>

export function register(command: Command, wrap: ActionWrapper): void {
  listTasksCommand(command).action(wrap(listTasks))
  showTaskCommand(command).action(wrap(showOneTask))
  retryTasksCommand(command).action(wrap(changeTasks('retry')))
  cancelTasksCommand(command).action(wrap(changeTasks('cancel')))
  signalTaskCommand(command).action(wrap(signalTask))
  dropTasksCommand(command).action(wrap(changeTasks('drop')))
  command.addHelpText(
    'after',
    `
Examples:
  p2p tasks                     unfinished and dead-lettered tasks, with the reason
  p2p tasks --state all --project shop --tenant acme
  p2p tasks --id refund-1042    in any state
  p2p tasks show TASK           its parameters, steps, attempts and error
  p2p tasks signal TASK approval '{"by":"finance"}'
  p2p tasks retry --all         all dead letters, once the cause is fixed
  p2p tasks cancel --all --state waiting --method mail/send
`,
  )
}

const listTasksCommand = (command: Command) =>
  withFilters(withReport(command))
    .addOption(countOption('--limit <count>', 'maximum number of tasks, 1000 by default', 1, LIMIT_MAX))
    .option('--cursor <cursor>', 'cursor for the next page')
    .addOption(new Option('--count', 'show only the number of tasks on each node').conflicts(['limit', 'cursor']))

/** `p2p tasks` */
async function listTasks(cli: CliContext, flags: FlagsOf<typeof listTasksCommand>): Promise<void> {
  const { cursor, limit = LIMIT_DEFAULT } = flags
  if (cursor !== undefined && !TASK_CURSOR.test(cursor))
    throw usageError('Invalid --cursor: use the value printed after the previous page')

  const selection = selectionOf(flags, flags.id === undefined ? 'unfinished' : 'all')
  const page = await readPages(await connect(cli, flags), selection, cursor, flags.count ? 1 : limit)
  const { tasks, unknown, next_cursor: next } = page
  if (flags.count) {
    for (const store of unknown) if (store.database !== undefined) cli.stderr.write(`${unknownText(store)}\n`)
    return showCounts(cli, flags.output, page, selection.state)
  }

  const what = hasFilter(flags) || cursor !== undefined ? 'matching' : 'unfinished'
  const empty = `No ${what} tasks${unknown.length > 0 ? ' found, but the list is incomplete' : ''}`
  await showTasks(cli, flags.output, tasks, empty)

  for (const store of unknown) cli.stderr.write(`${unknownText(store)}\n`)
  if (next === undefined) return

  const total = statesIn(selection.state).reduce((sum, state) => sum + page.counts[state], 0)
  cli.stderr.write(`Showing ${tasks.length} of ${total} tasks. To see the next page, add: --cursor ${plain(next)}\n`)
}

async function readPages(
  session: Session,
  selection: TaskCriteria,
  start: string | undefined,
  limit: number,
): Promise<TaskPage> {
  const tasks: TaskPage['tasks'] = []
  const unknown = new Map<string | undefined, TaskPage['unknown'][number]>()
  for (let cursor = start; ; ) {
    const query = { ...selection, cursor, limit: Math.min(TASKS_PER_PAGE_MAX, limit - tasks.length) }
    const page = await session.call('GET /api/tasks', { query }).catch(asUsageError)
    tasks.push(...page.tasks)
    for (const store of page.unknown) unknown.set(store.database ?? store.node_id, store)

    cursor = page.next_cursor
    if (cursor === undefined || tasks.length >= limit) return { ...page, tasks, unknown: [...unknown.values()] }
  }
}

const showTaskCommand = (command: Command) =>
  withOutput(subcommand(command, 'show <task>', "Show a task's parameters, steps, attempts and error"))

/** `p2p tasks show TASK` */
async function showOneTask(cli: CliContext, task: string, flags: FlagsOf<typeof showTaskCommand>): Promise<void> {
  const params = paramsOf(task)
  const session = await connect(cli, flags)
  await showTask(cli, flags.output, await session.call('GET /api/tasks/{task}', { params }).catch(asUsageError))
}

const signalTaskCommand = (command: Command) =>
  subcommand(command, 'signal <task> <name> [data]', 'Send a signal to a task, with optional data as JSON')

/** `p2p tasks signal TASK NAME [DATA]` */
async function signalTask(
  cli: CliContext,
  task: string,
  name: string,
  json: string | undefined,
  flags: FlagsOf<typeof signalTaskCommand>,
): Promise<void> {
  const params = paramsOf(task)
  const data = json === undefined ? undefined : tryParseJson(json)
  if (json !== undefined && data === undefined)
    throw usageError(`The signal's data is not valid JSON. Write an object as '{"by":"ada"}', and a string as '"yes"'`)

  const session = await connect(cli, flags)
  await session.call('POST /api/tasks/{task}/signal', { params, body: { name, data } }).catch(asUsageError)
  cli.stderr.write(`Signal "${plain(name)}" sent to task ${task}\n`)
}

const retryTasksCommand = (command: Command) =>
  withFilters(subcommand(command, 'retry [task]', 'Run a task now, even a cancelled one')).option(
    '--all',
    'retry all matching tasks (dead-lettered tasks unless --state is set)',
  )

const cancelTasksCommand = (command: Command) =>
  withFilters(subcommand(command, 'cancel [task]', 'Stop a task, and keep its record')).option(
    '--all',
    'cancel all matching tasks (requires --state)',
  )

const dropTasksCommand = (command: Command) =>
  withFilters(subcommand(command, 'drop [task]', 'Delete a task')).option(
    '--all',
    'drop all matching tasks (dead-lettered tasks unless --state is set)',
  )

/** `p2p tasks retry|cancel|drop [TASK]` */
function changeTasks(change: TaskChange) {
  return async (cli: CliContext, task: string | undefined, flags: FlagsOf<typeof retryTasksCommand>): Promise<void> => {
    if ((task === undefined) !== (flags.all === true))
      throw usageError(`Specify either a task ID from "p2p tasks", or --all to ${change} all matching tasks`)
    if (task !== undefined && hasFilter(flags))
      throw usageError('Filters such as --state and --node require --all, and cannot be used with a task ID')
    if (change === 'cancel' && flags.all && flags.state === undefined)
      throw usageError('--all requires --state: waiting, running, sleeping, or unfinished for all three')

    const params = task === undefined ? undefined : paramsOf(task)
    const body = selectionOf(flags, 'dead')
    const session = await connect(cli, flags)
    const request = params
      ? session.call(`POST /api/tasks/{task}/${change}`, { params })
      : session.call(`POST /api/tasks/${change}`, { body, timeoutMs: TIMEOUT_MS_MAX })
    const { changed, unknown } = await request.catch(asUsageError)

    const texts = unknown.map((store) => unknownText(store, ', not included'))
    const isNodeUnknown = flags.node !== undefined && changed === 0 && unknown.some(({ database }) => !database)
    if (isNodeUnknown) throw new CliError('P2P_CLI_UNREACHABLE', texts.join('\n'))
    cli.stderr.write([...texts, `${plural(changed, 'task')} ${DONE[change]}\n`].join('\n'))
  }
}

function hasFilter({ state, project, service, method, tenant, id, node }: FilterFlags): boolean {
  return (state ?? project ?? service ?? method ?? tenant ?? id ?? node) !== undefined
}

/** @throws {CliError} P2P_CLI_USAGE */
function selectionOf(flags: FilterFlags, defaultState: StateChoice): TaskCriteria {
  const { state = defaultState, project, service, method, tenant, id, node } = flags
  if (method !== undefined && !/^[^/]+\/[^/]+$/.test(method))
    throw usageError(`Invalid --method "${method}": expected SERVICE/METHOD, such as mail/send`)
  if (service !== undefined && !/^[^/]+$/.test(service))
    throw usageError(`Invalid --service "${service}": expected a service name, such as mail`)

  // An empty variable in a script must not select every task.
  const [empty] = Object.entries({ project, tenant, id, node }).find(([, value]) => value === '') ?? []
  if (empty !== undefined) throw usageError(`--${empty} is empty. Give it a value, or leave it out`)

  const isDead = state === 'dead-lettered' || state === 'aside'
  return { state: isDead ? 'dead' : state, project, method: method ?? service, tenant, id, node }
}

/** @throws {CliError} P2P_CLI_USAGE */
function paramsOf(task: string): { task: string } {
  if (TASK_ID_PATTERN.test(task)) return { task }
  throw usageError(`Invalid task ID "${plain(task)}". Use an ID from "p2p tasks", or search with --id`)
}

/** A name that does not exist is a usage error, with its exit code. */
function asUsageError(error: unknown): never {
  const isMissing = codeOf(error) === 'P2P_TASK_NOT_FOUND' || codeOf(error) === 'P2P_NETWORK_NODE_UNKNOWN'
  throw isMissing ? usageError(messageOf(error)) : error
}
