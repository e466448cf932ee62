import type { Command } from '@commander-js/extra-typings'
import type { ApiDeploymentStatus, ClusterInstance, ClusterServiceState } from '../../../api/types.ts'
import { codeOf } from '../../../base/errors.ts'
import { UNVERSIONED } from '../../../bundles/contract/artifact.ts'
import { versionText } from '../../../deploy/contract/deployment.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withReport } from '../../../client/options.ts'
import { finishingText } from '../../../base/services/running-work.ts'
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
  const states = await allServices(await connect(cli, flags))
  const all = states.map(({ name, ...state }) => ({ service: name, ...state }))
  const found =
    flags.all || flags.output !== 'table' ? all : all.filter((row) => row.origin !== 'builtin' || row.needs_attention)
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
      { title: 'VERSION', value: (row) => row.versions.map(versionText).join(', ') || undefined },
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

/** Shows a service. Its state and deployment come from the coordinator, and its methods from a node that runs it. */
async function showService(cli: CliContext, name: string, flags: Flags): Promise<void> {
  const session = await connect(cli, flags)
  const [state] = await allServices(session, { name })
  const deployment = await findDeployment(session, name)
  let service: DescribedService | undefined
  try {
    service = await findService(session, name)
  } catch (error) {
    // The service may currently run nowhere.
    if (!(state ?? deployment) || codeOf(error) !== 'P2P_CLI_USAGE') throw error
  }
  await show(cli, flags.output, { ...service, ...(deployment && { deployment }), ...(state && { state }) }, () =>
    [
      state && serviceFacts(cli, state, service),
      deployment && deploymentFacts(cli, deployment),
      state && instanceFacts(cli, state),
      state && instanceTable(cli, state.instances),
      service && methods(cli, name, service),
    ]
      .filter((part) => part !== undefined && part !== '')
      .join('\n'),
  )
}

function serviceFacts(cli: CliContext, state: ClusterServiceState, described: DescribedService | undefined): string {
  const { name, versions, status, origin, description } = state
  const { runtime, info } = described ?? {}
  const started = info?.metadata.started_at
  return facts(cli, [
    ['Service', plain(name)],
    ['Version', plain(versions.map(versionText).join(', ')) || undefined],
    ['Status', status],
    ['Runs as', `${runtime ? `${runtime.kind}, ` : ''}${ORIGINS[origin]}`],
    ['Started', started ? relativeTime(Date.parse(started), cli.wallMs()) : undefined],
    ['Description', plain(description) || undefined],
  ])
}

const ORIGINS: Readonly<Record<ClusterServiceState['origin'], string>> = {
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

function deploymentFacts(cli: CliContext, status: ApiDeploymentStatus): string {
  const { deployment, data } = status
  const { version } = deployment
  return facts(cli, [
    ['Deployed', `${version === UNVERSIONED ? '' : `${plain(version)}, `}generation ${deployment.generation}`],
    ['By', `${plain(actorName(deployment.by))}, ${relativeTime(deployment.at_ms, cli.wallMs())}`],
    ['Reason', deployment.reason === '' ? undefined : plain(deployment.reason)],
    ['Data', data && `on ${data.node_ids.map(plain).join(', ')}`],
    ...moveFacts(status),
    ...Object.entries(deployment.uses ?? {}).map(([name, target]) => ['Uses', plain(`${name}=${target}`)] as const),
  ])
}

function instanceFacts(cli: CliContext, state: ClusterServiceState): string {
  const { healthy, running, wanted, status, finishing = [], problems } = state
  return facts(cli, [
    [
      'Instances',
      `${healthy} healthy, ${running} running, ${wanted} desired${status === 'stopped' ? '; stopped' : ''}`,
    ],
    ...finishing.map((instance) => ['Note', plain(finishingText(instance, instance.node_id))] as const),
    ...problems.map((problem) => ['Problem', plain(problem)] as const),
  ])
}

function instanceTable(cli: CliContext, instances: readonly ClusterInstance[]): string {
  if (instances.length === 0) return ''

  const ifAny = (column: Column<ClusterInstance>): Column<ClusterInstance>[] =>
    instances.some((instance) => column.value(instance) !== undefined) ? [column] : []
  return table<ClusterInstance>(cli, instances, [
    ...ifAny({ title: 'INSTANCE', value: (instance) => (instance.is_standby ? 'standby' : instance.id), ...NAME }),
    { title: 'NODE', value: (instance) => instance.node_id, ...NAME },
    { title: 'VERSION', value: (instance) => versionText(instance.version) || undefined },
    ...ifAny({ title: 'GENERATION', value: (instance) => instance.generation, align: 'right', isOptional: true }),
    ...ifAny({ title: 'PORTS', value: portsText }),
    { title: 'STATE', value: (instance) => instance.state, style: (instance) => STATUS_STYLES[instance.state] },
    { title: 'RESTARTS', value: (instance) => instance.restarts, align: 'right', isOptional: true },
    { title: 'REASON', value: (instance) => instance.reason, widthMin: TEXT_WIDTH_MIN },
  ])
}

/** Formats ports as `web 43217`. */
function portsText({ ports = {} }: ClusterInstance): string | undefined {
  const texts = Object.entries(ports).map(([name, port]) => `${plain(name)} ${port}`)
  return texts.length === 0 ? undefined : texts.join(', ')
}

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
