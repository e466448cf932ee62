import type { Command } from '@commander-js/extra-typings'
import type { ApiDeploymentStatus, ApiServiceInstance } from '../../../api/types.ts'
import { codeOf } from '../../../base/errors.ts'
import { UNVERSIONED } from '../../../bundles/contract/artifact.ts'
import { versionText } from '../../../deploy/contract/deployment.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withReport } from '../../../client/options.ts'
import { finishingText } from '../../../base/services/running-work.ts'
import { isBuiltInService } from '../../../base/services/service-name.ts'
import { actorName } from '../../../base/text/actor-name.ts'
import { relativeTime, spanText } from '../../../base/text/relative-time.ts'
import { facts, show, showRows, table } from '../../../client/terminal/show.ts'
import { STATUS_STYLES } from '../../../client/terminal/status-style.ts'
import { plain, styler } from '../../../client/terminal/style.ts'
import { type Column, NAME, TEXT_WIDTH_MIN } from '../../../client/terminal/table.ts'
import { allServices, findDeployment } from '../../../client/session/all-services.ts'
import { connect } from '../../../client/session/connect.ts'
import { type DescribedService, findService } from '../../../client/session/find-service.ts'

type Flags = FlagsOf<typeof servicesCommand>

export function register(command: Command, wrap: ActionWrapper): void {
  servicesCommand(command).action(wrap(services))
}

const servicesCommand = (command: Command) =>
  withReport(command.argument('[name]')).option('--all', 'also list the built-in services')

/** `p2p services [NAME]` */
async function services(cli: CliContext, name: string | undefined, flags: Flags): Promise<void> {
  if (name === undefined) await listServices(cli, flags)
  else await showService(cli, name, flags)
}

const NODES_SHOWN_MAX = 2

async function listServices(cli: CliContext, flags: Flags): Promise<void> {
  const all = await allServices(await connect(cli, flags))
  const found =
    flags.all || flags.output !== 'table'
      ? all
      : all.filter((row) => !isBuiltInService(row.service) || row.status !== 'healthy')
  await showRows(
    cli,
    flags.output,
    found,
    [
      { title: 'SERVICE', value: (row) => row.service, ...NAME },
      { title: 'STATUS', value: (row) => row.status, style: (row) => STATUS_STYLES[row.status] },
      {
        title: 'HEALTHY',
        value: (row) => (row.status === 'job' ? undefined : `${row.healthy}/${row.wanted}`),
        align: 'right',
      },
      { title: 'VERSION', value: (row) => row.versions.map(versionText).join(', ') },
      { title: 'RESTARTS', value: (row) => row.restarts, align: 'right', isOptional: true },
      {
        title: 'NODES',
        value: ({ nodes }) =>
          (nodes.length > NODES_SHOWN_MAX ? `${nodes.length} nodes` : nodes.join(', ')) || undefined,
        widthMin: TEXT_WIDTH_MIN,
      },
      {
        title: 'DESCRIPTION',
        value: (row) => row.description || undefined,
        widthMin: TEXT_WIDTH_MIN,
        isOptional: true,
      },
    ],
    all.length === 0 ? 'No services are running' : 'Only built-in services are running. List them with --all',
  )
  if (flags.output !== 'table') return
  const style = styler(cli.stderr, cli.environment)
  for (const { service, problems, finishing = [] } of found) {
    for (const instance of finishing) cli.stderr.write(`${plain(finishingText(instance, instance.node_id))}\n`)
    for (const problem of problems) {
      // Some messages already start with the service name.
      const text = problem.startsWith(`${service} `) ? problem.slice(service.length + 1) : problem
      const name = text === problem ? `${service}:` : service
      cli.stderr.write(`${style('yellow', plain(name))} ${plain(text)}\n`)
    }
  }
}

/** Shows a service. The deployment is fetched from the coordinator; the status and methods are fetched from a node that runs the service. */
async function showService(cli: CliContext, name: string, flags: Flags): Promise<void> {
  const session = await connect(cli, flags)
  const deployment = await findDeployment(session, name)
  let service: DescribedService | undefined
  try {
    service = await findService(session, name)
  } catch (error) {
    // A deployed service may currently have no instances.
    if (!deployment || codeOf(error) !== 'P2P_CLI_USAGE') throw error
  }
  await show(cli, flags.output, { ...service, ...(deployment && { deployment }) }, () =>
    [
      service && serviceFacts(cli, service),
      deployment ? deployed(cli, deployment) : ownInstances(cli, service?.runtime?.instances ?? []),
      service && methods(cli, name, service),
    ]
      .filter((part) => part !== undefined && part !== '')
      .join('\n'),
  )
}

function serviceFacts(cli: CliContext, { info, status, health, runtime }: DescribedService): string {
  const { metadata, version, description } = info
  const started = metadata.started_at
  return facts(cli, [
    ['Service', plain(info.name)],
    ['Version', plain(versionText(version))],
    ['Status', `${status}${health === null ? '' : `, ${health}`}`],
    ['Failure', metadata.failure === null ? undefined : plain(metadata.failure)],
    ['Runs as', runtime && `${runtime.kind}, ${ORIGINS[runtime.origin] ?? runtime.origin}`],
    ['Started', started === null ? undefined : relativeTime(Date.parse(started), cli.wallMs())],
    ['Description', plain(description) || undefined],
  ])
}

const ORIGINS: Readonly<Record<string, string>> = {
  builtin: 'built in',
  folder: "from the node's services directory",
  deployed: 'deployed',
}

function moveFacts({ move, last_move: last }: ApiDeploymentStatus): (readonly [string, string])[] {
  const rows: [string, string][] = []
  if (move?.state === 'copying') {
    rows.push(['Move', `to ${move.to}: ${move.phase ?? 'copying'}${move.reason ? `; ${move.reason}` : ''}`])
  } else if (move?.state === 'cancelled') rows.push(['Move', `rolling back to ${move.from}`])
  if (last)
    rows.push(['Last move', `${last.from} to ${last.to}${last.failure ? `, rolled back: ${last.failure}` : ''}`])
  for (const note of last?.notes ?? []) rows.push(['Note', note])
  return rows.map(([title, text]) => [title, plain(text)])
}

function deployed(cli: CliContext, status: ApiDeploymentStatus): string {
  const { deployment, healthy, running, wanted, instances, finishing = [], problems, data } = status
  const { version } = deployment
  const head = facts(cli, [
    ['Deployed', `${version === UNVERSIONED ? '' : `${plain(version)}, `}generation ${deployment.generation}`],
    ['By', `${plain(actorName(deployment.by))}, ${relativeTime(deployment.at_ms, cli.wallMs())}`],
    ['Reason', deployment.reason === '' ? undefined : plain(deployment.reason)],
    [
      'Instances',
      `${healthy} healthy, ${running} running, ${wanted} desired${deployment.is_stopped ? '; stopped' : ''}`,
    ],
    ...finishing.map((instance) => ['Note', plain(finishingText(instance, instance.node_id))] as const),
    ['Data', data && `on ${data.node_ids.map(plain).join(', ')}`],
    ...moveFacts(status),
    ...Object.entries(deployment.uses ?? {}).map(([name, target]) => ['Uses', plain(`${name}=${target}`)] as const),
    ...problems.map((problem) => ['Problem', plain(problem)] as const),
  ])
  if (instances.length === 0) return head
  return `${head}\n${table<ApiDeploymentStatus['instances'][number]>(cli, instances, [
    { title: 'INSTANCE', value: (instance) => instance.id, ...NAME },
    { title: 'NODE', value: (instance) => instance.node_id, ...NAME },
    { title: 'VERSION', value: (instance) => versionText(instance.version) },
    { title: 'GENERATION', value: (instance) => instance.generation, align: 'right', isOptional: true },
    ...stateColumns(instances),
  ])}`
}

function ownInstances(cli: CliContext, instances: readonly ApiServiceInstance[]): string {
  if (instances.length === 0) return ''
  return table<ApiServiceInstance>(cli, instances, [
    { title: 'INSTANCE', value: (instance) => instance.id, ...NAME },
    { title: 'PID', value: (instance) => instance.pid, align: 'right' },
    ...stateColumns(instances),
  ])
}

type InstanceState = Pick<
  ApiDeploymentStatus['instances'][number],
  'state' | 'health' | 'restarts' | 'reason' | 'ports'
>

/** Returns the instance state columns, plus a ports column if any instance has ports. */
function stateColumns(instances: readonly InstanceState[]): Column<InstanceState>[] {
  const hasPorts = instances.some(({ ports }) => ports)
  return hasPorts ? [{ title: 'PORTS', value: portsText }, ...STATE_COLUMNS] : STATE_COLUMNS
}

/** Formats ports as `web 43217`. */
function portsText({ ports = {} }: InstanceState): string | undefined {
  const texts = Object.entries(ports).map(([name, port]) => `${plain(name)} ${port}`)
  return texts.length === 0 ? undefined : texts.join(', ')
}

const STATE_COLUMNS: Column<InstanceState>[] = [
  { title: 'STATE', value: (instance: InstanceState) => instance.state },
  {
    title: 'HEALTH',
    value: (instance: InstanceState) => instance.health,
    style: (instance: InstanceState) => STATUS_STYLES[instance.health],
  },
  {
    title: 'RESTARTS',
    value: (instance: InstanceState) => instance.restarts,
    align: 'right',
    isOptional: true,
  },
  { title: 'REASON', value: (instance: InstanceState) => instance.reason, widthMin: TEXT_WIDTH_MIN },
]

function methods(cli: CliContext, name: string, { method_details: found }: DescribedService): string {
  if (found.length === 0) return ''
  return table(cli, found, [
    { title: 'METHOD', value: (method) => `${name}/${method.name}`, style: () => 'cyan', ...NAME },
    { title: 'ROLE', value: (method) => method.required_role },
    {
      title: 'CACHED',
      value: (method) => (method.cache_ttl_ms > 0 ? spanText(method.cache_ttl_ms) : undefined),
      isOptional: true,
    },
    { title: 'DESCRIPTION', value: (method) => method.description, widthMin: TEXT_WIDTH_MIN },
  ])
}
