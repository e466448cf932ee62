import { codeOf } from '../../../base/errors.ts'
import { plain } from '../../../client/terminal/style.ts'
import type { Login } from '../../../client/session/sign-in/login-file.ts'
import { fetchBackup } from './backup-source.ts'
import { clusterOf } from './checks.ts'
import { type Cluster, waitFor } from './cluster.ts'
import { refuse, type SetupNeeds } from './connections.ts'
import type { Machine, RestoreNote, Succession } from './machine.ts'
import { configuredLabels, endpointOf, listDirectory, pairUp, type Repair, stillRunning } from './repair.ts'
import type { SetupRequest } from './request.ts'

/** A restored coordinator dials the nodes that have not found it only after a minute. */
const REJOIN_MS_MAX = 180_000

export interface Restoration extends Repair {
  /** The machine that gets the backup, and the name of the coordinator that made it. */
  lead: Machine
  note: RestoreNote
  /** With the settings of the old cluster, unless the user has given others. */
  request: SetupRequest
}

/** Plans `--restore`, or its remainder if a machine has been restored already. @throws {CliError} P2P_CLI_USAGE */
export async function planRestoration(
  needs: SetupNeeds,
  machines: readonly Machine[],
  request: SetupRequest,
  login: Login | undefined,
): Promise<Restoration> {
  const plan = resumed(machines) ?? (await fromBackup(needs, machines, request, login))
  const { lead, note, successors } = plan
  const survivors = machines.flatMap((one) =>
    one.hasVault && !successors.has(one) ? String(one.settings?.['node_id']) : [],
  )
  const replaced = [...successors].flatMap(([one, { nodeId }]) => (one === lead || one.hasVault ? [] : nodeId))
  const { acme = note.acme, backupTo = note.backupTo } = request
  if (backupTo !== request.backupTo && backupTo?.startsWith('/'))
    for (const one of machines) one.hasBackupParent = (await listDirectory(needs, one, backupTo)).length > 0
  return {
    ...plan,
    request: { ...request, acme, backupTo },
    async beforeJoining(cluster) {
      await confirmState(needs, cluster, survivors)
      for (const id of [...replaced, ...note.removes]) {
        await cluster.removeNode(id).catch((error: unknown) => {
          // This computer could not reach the node, but it has survived and reconnected.
          if (codeOf(error) !== 'P2P_NETWORK_NODE_ALIVE' || replaced.includes(id)) throw error
        })
      }
    },
    async finish(cluster) {
      const { users } = await cluster.call('GET /api/users')
      const { deployments } = await cluster.call('GET /api/deployments')
      const names = new Set(deployments.flatMap(({ deployment }) => deployment.project ?? []))
      const nodes = [...[...successors.values()].map(({ nodeId }) => nodeId), ...note.removes]
      const repair = await cluster.call('POST /api/repairs/plan', { body: { nodes } })
      return [
        ...repair.directories.flatMap(({ name, advice }) =>
          advice ? `Before you deploy, choose the data of ${name}. ${advice}` : [],
        ),
        ...(names.size > 0
          ? [`Deploy or push these again, which brings back their code and then their data: ${[...names].join(', ')}`]
          : []),
        ...deployments.flatMap(({ deployment: { project, service }, data, healthy }) =>
          project || healthy > 0
            ? []
            : `Deploy ${service} again${data ? `, and then run: p2p backups restore ${service}` : '.'}`,
        ),
        `These accounts have access again: ${users.map(({ name }) => name).join(', ')}. Repeat any removal since the backup: p2p users remove NAME`,
        'Repeat your own changes to the config files, such as oidc. Backups have only the labels and --email.',
      ]
    },
  }
}

type Plan = Omit<Restoration, 'request' | 'beforeJoining' | 'finish'>

function resumed(machines: readonly Machine[]): Plan | undefined {
  const lead = machines.find(({ hasVault, succession }) => hasVault && succession?.restore)
  const note = lead?.succession?.restore
  if (!lead || !note) return undefined
  const successors = new Map(machines.flatMap((one) => (one.succession ? [[one, one.succession] as const] : [])))
  return { lead, note, successors, lines: [`The restore of the cluster ${note.cluster} is resumed.`] }
}

async function fromBackup(
  needs: SetupNeeds,
  machines: readonly Machine[],
  request: SetupRequest,
  login: Login | undefined,
): Promise<Plan> {
  const backup = await fetchBackup(needs, machines, request)
  const { cluster, acme, backupTo } = backup
  const nodes = backup.nodes.map((node) => ({ ...node, endpoints: node.addresses.flatMap(endpointOf) }))
  const [maker] = nodes as [(typeof nodes)[number]]
  const signedIn = login?.cluster === cluster ? endpointOf(login.url) : []
  const running = await stillRunning([...nodes.flatMap(({ endpoints }) => endpoints), ...signedIn], backup.trust)
  const used = machines.filter(({ hasVault }) => hasVault)
  const empty = machines.filter(({ hasVault }) => !hasVault)
  const leaders = running.filter(({ role }) => role === 'coordinator')
  const otherWays =
    'To replace a lost machine, use --replace NAME instead. If most coordinators are lost, see "p2p coordinators recover --help"'
  refuse([
    leaders.length > 0
      ? `The cluster of this backup is still running (${plain(leaders.map(({ nodeId, host }) => `${nodeId} at ${host}`).join(', '))}), and a copy would write to the same backups. ${otherWays}. To restore anyway, switch the old machines off first`
      : undefined,
    ...used.map((machine) => {
      if ((clusterOf(machine) ?? cluster) !== cluster)
        return `${machine.destination} has a node of another cluster than the backup's. Leave it out, or reinstall it`
      return machine.operator && leaders.length === 0
        ? `${machine.destination} still has a coordinator of this cluster. To start it, run setup without --restore. ${otherWays}`
        : undefined
    }),
  ])
  if (empty.length === 0) refuse(['The coordinator needs an empty machine. Name a new or reinstalled one too'])

  const alive = new Set([...running.map(({ nodeId }) => nodeId), ...used.map(({ settings }) => settings?.['node_id'])])
  if (alive.has(maker.nodeId))
    refuse([`${maker.nodeId} made this backup, but is a worker now. Use a newer backup, or switch that node off`])
  const lost = nodes.filter(({ nodeId }) => !alive.has(nodeId))
  const pairs = pairUp(lost, empty)
  const spare = empty.filter((one) => !pairs.values().some((taken) => taken === one))
  // The backup holds its maker's own certificate and plan, so that name is always reused.
  const lead = pairs.get(maker.nodeId) ?? spare.shift() ?? (empty[0] as Machine)
  const successors = new Map<Machine, Succession>()
  const absent: string[] = []
  // If one node has survived, others may have too, out of this computer's reach.
  const isTotalLoss = alive.size === 0
  for (const { nodeId, labels } of lost.slice(1)) {
    const machine = pairs.get(nodeId) ?? (isTotalLoss ? spare.shift() : undefined)
    if (machine && machine !== lead) successors.set(machine, { nodeId, labels: configuredLabels(labels) })
    else absent.push(nodeId)
  }
  const note = { cluster, acme, backupTo, removes: isTotalLoss ? absent : [] }
  successors.set(lead, { nodeId: maker.nodeId, labels: maker.labels, restore: note })
  const lines = [
    `The cluster ${cluster} is restored from ${backup.name}, with its users, secrets and hosts. The recovery key stays the same.`,
    'Make sure that the lost machines are switched off. None of them responds to this computer.',
    ...absent.map((id) =>
      isTotalLoss
        ? `No machine replaces ${id}, so that node is removed.`
        : `${id} does not respond, and stays listed until you replace or remove it.`,
    ),
  ]
  return { lead, note, successors, lines, backup }
}

/** What surviving nodes run is newer than the backup, so it is kept. */
async function confirmState({ cli }: SetupNeeds, cluster: Cluster, survivors: readonly string[]): Promise<void> {
  if ((await cluster.call('GET /api/recovery')).pending_since === null) return
  if (survivors.length > 0) cli.stderr.write(`Waiting for ${plain(survivors.join(', '))} to reconnect\n`)
  const absentText = async (): Promise<string | undefined> => {
    const nodes = await cluster.nodes()
    const absent = survivors.find((name) => !nodes.some(({ id, isAlive }) => id === name && isAlive))
    return (
      absent &&
      plain(
        `${absent} has not reconnected. Set its coordinator_addresses to ${new URL(cluster.url).host}, and restart it`,
      )
    )
  }
  await waitFor(cli, absentText, REJOIN_MS_MAX)
  const { hosts = [], gateways = [], missing_secrets: secrets = [] } = await cluster.call('GET /api/recovery')
  const body = { services: 'nodes', hosts: hosts.length + gateways.length > 0 ? 'nodes' : 'backup' } as const
  await cluster.call('POST /api/recovery/confirm', { body })
  cli.stderr.write('The restored state is confirmed\n')
  if (secrets.length > 0)
    cli.stderr.write(`Warning: these secrets are newer than the backup. Set them again: ${plain(secrets.join(', '))}\n`)
}
