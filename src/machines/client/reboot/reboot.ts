import { isLoopback } from '../../../base/net/is-loopback.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { plain } from '../../../client/terminal/style.ts'
import { callMethod } from '../../../client/session/call-method.ts'
import type { Session } from '../../../client/session/connect.ts'
import { INTERRUPTED } from '../../../client/session/follow/follow-rollout.ts'
import { inspectAll, refuse, withConnections } from '../setup/connections.ts'
import { readDestinations, saveDestinations } from '../setup/destinations.ts'
import type { Machine } from '../setup/machine.ts'
import { isDestination, type SshConnection } from '../setup/ssh.ts'
import { type ClusterState, copyWarnings, obstaclesIn, onlyOn, readState, runningGateways } from './cluster-state.ts'
import { identityProblem } from './identity.ts'
import { MachineReboot, type RebootTarget } from './machine-reboot.ts'

export interface RebootRequest {
  /** Empty for all nodes. */
  names: readonly string[]
  /** The SSH destinations that the user has given, by node. */
  destinations: ReadonlyMap<string, string>
  timeoutMs: number
  updateDocker?: boolean | undefined
  yes?: boolean | undefined
  dryRun?: boolean | undefined
}

/** Checks the cluster and every machine, says what will pause, and reboots the machines in turn. @returns the exit code */
export async function rebootMachines(cli: CliContext, session: Session, request: RebootRequest): Promise<number> {
  const before = await readState(session)
  const destinations = chooseMachines(before, request, readDestinations(cli, session.login.cluster))
  return withConnections(cli, [...destinations.values()], async (connections) => {
    const targets = await checkMachines(cli, session, before, { nodeIds: [...destinations.keys()], connections })
    cli.stderr.write(
      `\n${planLines(targets, before, request)
        .map((line) => `${line}\n`)
        .join('')}\n`,
    )
    if (request.dryRun) return 0
    if (!request.yes) await confirm(cli, 'Continue?', '--yes')
    saveDestinations(cli, session.login.cluster, request.destinations)
    const interruption = cli.interruption()
    const { signal } = interruption
    const { timeoutMs, updateDocker } = request
    const reboots = targets.map(
      (target) => new MachineReboot({ cli, session, signal }, { target, before, timeoutMs, updateDocker }),
    )
    try {
      for (const reboot of reboots) await reboot.run()
    } catch (error) {
      for (const { nodeId } of reboots.filter(({ isDrained }) => isDrained))
        cli.stderr.write(`${nodeId} stays drained. When it is online, run: p2p undrain ${nodeId}\n`)
      const rest = reboots.flatMap(({ nodeId, hasRebooted }) => (hasRebooted ? [] : nodeId))
      if (rest.length > 0)
        cli.stderr.write(
          `Not rebooted: ${rest.join(', ')}. To continue later: p2p nodes reboot ${rest.join(' ')}${updateDocker ? ' --update-docker' : ''}\n`,
        )
      if (signal.aborted) return INTERRUPTED
      throw error
    } finally {
      interruption.dispose()
    }
    cli.stderr.write(`Rebooted: ${targets.map(({ nodeId }) => nodeId).join(', ')}\n`)
    return 0
  })
}

/** Returns the SSH destination of each node to reboot. The leader comes last, so that there is only one election. */
function chooseMachines(
  state: ClusterState,
  { names, destinations }: RebootRequest,
  saved: ReadonlyMap<string, string>,
): Map<string, string> {
  const nodes = state.nodes
    .filter(({ node_id: id }) => names.length === 0 || names.includes(id))
    .sort((a, b) => Number(a.node_id === state.control.leader) - Number(b.node_id === state.control.leader))
  const chosen = new Map(
    nodes.map(({ node_id: id, address }) => [
      id,
      destinations.get(id) ?? saved.get(id) ?? (isLoopback(address) ? '' : `root@${address}`),
    ]),
  )
  const problems = [
    ...names.flatMap((name) => (chosen.has(name) ? [] : `${name} is not a node of this cluster. See: p2p nodes`)),
    ...[...destinations.keys()].flatMap((id) => (chosen.has(id) ? [] : `--ssh names ${id}, which is not rebooted`)),
    ...nodes.flatMap(({ node_id: id, status }) =>
      status === 'alive' ? [] : `${id} is not online. See: p2p why ${id}`,
    ),
    ...[...chosen].flatMap(([id, destination]) =>
      isDestination(destination) ? [] : `${id} has no valid SSH destination. Give one with --ssh ${id}=USER@HOST`,
    ),
    ...obstaclesIn(state, state),
  ]
  refuse(problems.map(plain))
  return chosen
}

async function checkMachines(
  cli: CliContext,
  session: Session,
  state: ClusterState,
  { nodeIds, connections }: { nodeIds: readonly string[]; connections: readonly SshConnection[] },
): Promise<RebootTarget[]> {
  const machines = await inspectAll(cli, connections, {})
  const ownBootId = await (await cli.load(() => import('../../../node/index.ts'))).bootId()
  const check = await session.call('GET /api/node-check')
  const problems: (string | undefined)[] = []
  const targets: RebootTarget[] = []
  for (const [index, nodeId] of nodeIds.entries()) {
    const machine = machines[index] as Machine | string
    const info = await callMethod(session, { method: 'system/get_system_info', node: nodeId })
    const { boot_id: bootId = '' } = info as { boot_id?: string }
    problems.push(
      typeof machine === 'string'
        ? `${machine}. For another user or address, add --ssh ${nodeId}=USER@HOST`
        : identityProblem(machine, { nodeId, bootId }, ownBootId),
    )
    const { stays_down: staysDown = [], affected = [] } = check.nodes.find(({ node_id: id }) => id === nodeId) ?? {}
    const isIndispensable = state.nodes.length === 1 || runningGateways(state).join() === nodeId
    targets.push({
      nodeId,
      bootId,
      connection: connections[index] as SshConnection,
      isIndispensable,
      wasDrained: state.nodes.some(({ node_id: id, drain }) => id === nodeId && drain !== undefined),
      pauses: [...new Set([...staysDown, ...affected, ...(isIndispensable ? onlyOn(state, nodeId) : [])])].sort(),
    })
  }
  refuse(problems)
  return targets
}

function planLines(targets: readonly RebootTarget[], state: ClusterState, { updateDocker }: RebootRequest): string[] {
  const { coordinators, failures_tolerated: tolerated } = state.control
  const gateways = runningGateways(state)
  const unhealthy = state.deployments.flatMap(({ deployment, job, healthy, wanted }) =>
    !job && !deployment.is_stopped && healthy < wanted ? deployment.service : [],
  )
  // Once a primary has moved, it may be on any later machine that has a copy.
  const switchovers = state.deployments.flatMap(({ deployment: { service, database }, replication }) => {
    const [primary, ...standbys] = replication?.copies ?? []
    const first = targets.findIndex(({ nodeId }) => nodeId === primary?.node_id)
    if (!database?.copies || primary?.state !== 'serving' || first < 0) return []
    return { service, first, standbys: standbys.map(({ node_id: id }) => id), warning: replication?.switchover_warning }
  })
  const lines = targets.map(({ nodeId, connection, pauses, wasDrained }, index) => {
    const paused = [
      ...(gateways.join() === nodeId ? ['all sites, because it is the only gateway'] : []),
      ...(tolerated === 0 && coordinators.some(({ node_id: id }) => id === nodeId)
        ? ['deploys and the dashboard']
        : []),
      ...(pauses.length > 0 ? [pauses.join(', ')] : []),
      ...switchovers.flatMap(({ service, first, standbys }) => {
        if (pauses.includes(service)) return []
        if (index === first) return `${service} briefly, for a switchover`
        return index > first && standbys.includes(nodeId) ? `${service} briefly, if its primary is there by then` : []
      }),
    ]
    const effect = paused.length > 0 ? `pauses ${paused.join('; ')}` : 'nothing pauses'
    return `  ${plain(`${nodeId} (${connection.destination}): ${effect}${wasDrained ? '. It stays drained' : ''}`)}`
  })
  return [
    'These machines are rebooted, one at a time:',
    ...lines,
    ...(updateDocker ? ['Each one first installs its pending update of Docker, if it has one.'] : []),
    ...(gateways.length > 1 && targets.some(({ nodeId }) => gateways.includes(nodeId))
      ? [
          'While a gateway reboots, clients have to use the others. It first leaves any connected DNS zone, and waits for its records to expire.',
        ]
      : []),
    ...[...switchovers.flatMap(({ warning }) => warning ?? []), ...copyWarnings(state)].map((text) =>
      plain(`Warning: ${text}`),
    ),
    ...(unhealthy.length > 0 ? [plain(`Already unhealthy, and not waited for: ${unhealthy.join(', ')}`)] : []),
  ]
}
