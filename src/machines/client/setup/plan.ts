import { isIP } from 'node:net'
import { gt, valid } from 'semver'
import { VERSION } from '../../../base/version.ts'
import { plain } from '../../../client/terminal/style.ts'
import { configProblems } from './checks.ts'
import type { SetupClusterState } from './cluster.ts'
import { missingRules } from './firewall.ts'
import { type Machine, NEW_CLUSTER, type Succession } from './machine.ts'
import { type SharedSettings, sharedSettings } from './node-settings.ts'
import { type ClusterLayout, type MachinePlan, planMachine } from './plan-machine.ts'
import { hasS3Credentials, type SetupRequest } from './request.ts'

const GATEWAYS = 3
/** The archive, its contents and Docker. */
const FREE_MB_MIN = 1_000
/** The programs with which a machine updates itself. They finish without a person, so setup waits for them. */
const UPDATERS = /^(apt|apt-get|dpkg|unattended-upgr|packagekitd|cloud-init) /

export interface SetupPlan {
  machines: MachinePlan[]
  /** The machine that creates the cluster, or through which setup reaches it. */
  lead: MachinePlan
  /** Whether the user has yet to receive the recovery key. */
  isNewCluster: boolean
  coordinatorCount: number
  shared: SharedSettings
  /** The node that stores the backups of databases without `--backup-to`. */
  backupNode: string | undefined
  problems: string[]
}

/**
 * Decides what to change. It depends only on the present state, so a second run resumes an interrupted one.
 * @param present undefined if there is no cluster yet, or it is stopped
 */
export function planSetup(
  machines: readonly Machine[],
  lead: Machine,
  present: SetupClusterState | undefined,
  request: SetupRequest,
  successors: ReadonlyMap<Machine, Succession> = new Map(),
): SetupPlan {
  const view = present && withoutLost(present, successors)
  const successions = [...successors.values()]
  const seats = successions.flatMap(({ nodeId, seat }) => (seat ? { nodeId, ...seat } : []))
  const problems: string[] = []
  const ids = nodeIds(machines, view, successors, problems)
  const size = new Set([...ids, ...(view?.nodes ?? []).map(({ id }) => id)]).size
  const coordinatorCount = request.coordinators ?? Math.max(size >= 3 ? 3 : 1, ...seats.map(({ of }) => of))
  const current =
    view?.coordinators ??
    ids.flatMap((id, index) =>
      machines[index] === lead || (machines[index]?.hasVault && machines[index].operator)
        ? { node_id: id, state: 'standby' as const }
        : [],
    )
  const promoted = coordinatorsToAdd(
    [...new Set([...seats.map(({ nodeId }) => nodeId), ...ids])],
    current,
    coordinatorCount,
  )
  const reached = new Set([...current.map(({ node_id: id }) => id), ...promoted]).size
  if (request.coordinators !== undefined && reached !== request.coordinators) {
    problems.push(
      reached > request.coordinators
        ? `The cluster already has ${reached} coordinators. Omit --coordinators, or run "p2p coordinators remove" first`
        : `--coordinators ${request.coordinators} needs as many machines. Name more machines, or ask for fewer coordinators`,
    )
  }
  const gateways = gatewaysToAdd(
    ids,
    view?.gateways ?? [],
    successions.flatMap(({ nodeId, isGateway }) => (isGateway ? nodeId : [])),
  )
  const absent = current
    .filter(({ node_id: id, state }) => !ids.includes(id) && state !== 'voter')
    .map(({ node_id: id }) => plain(id))
  const others = ids.filter((_, index) => machines[index] !== lead)
  const isClusterCurrent = view?.version === VERSION
  // With several coordinators, one of the two may be the leader.
  const mayChange = absent.length === 0 && (!lead.hasVault || isClusterCurrent)
  const shared = sharedSettings(lead, request, mayChange ? others.slice(0, reached > 1 ? 2 : 1) : [])

  const layout: ClusterLayout = {
    machines,
    lead,
    successors,
    coordinators: current,
    promoted,
    newGateways: gateways,
    shared,
    isClusterCurrent,
  }
  const plans = machines.map((machine, index) => planMachine(machine, ids[index] as string, layout, request))
  if (!request.without.includes('ufw'))
    for (const plan of plans) plan.firewallRules = firewallRulesOf(plan, plans, view)
  // A later release has keys that this one does not know. Each machine also checks a file before it is written.
  if (!gt(valid(view?.version) ?? VERSION, VERSION))
    problems.push(...configProblems(machines, lead, (machine) => plans[machines.indexOf(machine)]?.keys ?? {}))
  problems.push(...plans.flatMap((plan) => machineProblems(plan, view, request)))
  const leadPlan = plans[machines.indexOf(lead)] as MachinePlan
  const sharedChanges = leadPlan.changedKeys.filter((key) => key in shared)
  if (absent.length > 0 && sharedChanges.length > 0)
    problems.push(
      `All coordinators need the same ${sharedChanges.join(' and ')} settings. Name the machines of ${absent.join(', ')} too`,
    )
  return {
    machines: plans,
    lead: leadPlan,
    isNewCluster: !leadPlan.succession && (!lead.hasVault || lead.marker === NEW_CLUSTER),
    coordinatorCount,
    shared,
    backupNode: others[0],
    problems,
  }
}

/** Returns the nodes to promote, including those whose promotion was interrupted. Returns none if too few are named to reach the count. */
export function coordinatorsToAdd(
  named: readonly string[],
  current: SetupClusterState['coordinators'],
  count: number,
): string[] {
  const unfinished = named.filter((id) => current.some((one) => one.node_id === id && one.state === 'joining'))
  const others = named.filter((id) => !current.some((one) => one.node_id === id))
  const lacking = Math.max(0, count - current.length)
  return [...unfinished, ...(others.length < lacking ? [] : others.slice(0, lacking))]
}

/** @param inherited the nodes that replace a gateway, however many there are */
export function gatewaysToAdd(
  named: readonly string[],
  current: readonly string[],
  inherited: readonly string[],
): string[] {
  const taken = new Set([...current, ...inherited])
  const others = named.filter((id) => !taken.has(id)).slice(0, Math.max(0, GATEWAYS - taken.size))
  return [...inherited.filter((id) => !current.includes(id)), ...others]
}

/** Returns the cluster as it will be once the nodes that empty machines replace have been removed. */
function withoutLost(view: SetupClusterState, successors: ReadonlyMap<Machine, Succession>): SetupClusterState {
  const lost = new Set([...successors].flatMap(([{ hasVault }, { nodeId }]) => (hasVault ? [] : nodeId)))
  return {
    ...view,
    nodes: view.nodes.filter(({ id }) => !lost.has(id)),
    coordinators: view.coordinators.filter(({ node_id: id }) => !lost.has(id)),
    gateways: view.gateways.filter((id) => !lost.has(id)),
  }
}

/** Whether the step `start` has anything to do. */
export function needsStart(plan: MachinePlan): boolean {
  const { running, isEnabled } = plan.machine
  return (
    !running ||
    running.needsReload ||
    !isEnabled ||
    plan.restarts ||
    plan.closesPorts ||
    plan.changedKeys.length > 0 ||
    plan.packages.length > 0
  )
}

/** A node keeps its ID. A new one gets its machine's hostname, with a number if that is taken. */
function nodeIds(
  machines: readonly Machine[],
  view: SetupClusterState | undefined,
  successors: ReadonlyMap<Machine, Succession>,
  problems: string[],
): string[] {
  const existing = machines.map((one) =>
    one.hasVault ? String(one.settings?.['node_id']) : successors.get(one)?.nodeId,
  )
  const taken = new Set([...existing, ...(view?.nodes ?? []).map(({ id }) => id)])
  return machines.map(({ destination, hostname, addresses, succession }, index) => {
    if (existing[index] !== undefined) return existing[index]
    if (succession && view)
      problems.push(
        `${destination} was about to replace ${plain(succession.nodeId)} when setup was interrupted. Repeat that command, or delete /etc/p2p-core/setup-succession there`,
      )
    const former = view?.nodes.find(({ address, isAlive }) => !isAlive && addresses.includes(address))
    if (former) {
      const id = plain(former.id)
      problems.push(
        `${destination} is empty, but the cluster still lists the node ${id} at its address. If the machine was reinstalled, add --replace ${id}`,
      )
    }
    const name = hostname
      .toLowerCase()
      .replace(/\..*/s, '')
      .replace(/[^a-z0-9]+/g, '-')
      .slice(0, 48)
      .replace(/^-|-$/g, '')
    // These words select a node in calls.
    const base = ['', 'local', 'coordinator', 'worker', 'any', 'all'].includes(name) ? 'node' : name
    let id = base
    for (let number = 2; taken.has(id); number++) id = `${base}-${number}`
    taken.add(id)
    return id
  })
}

export function etcdPortOf({ machine, port }: MachinePlan): number {
  return Number(machine.settings?.['etcd_peer_port'] ?? port + 100)
}

/** Returns the rules that a machine's ufw lacks for its roles. */
export function firewallRulesOf(
  plan: MachinePlan,
  plans: readonly MachinePlan[],
  view: SetupClusterState | undefined,
): string[] {
  const { machine, nodeId, port } = plan
  const members = new Set([
    ...plans.flatMap((one) => (one.isCoordinator || one.becomesCoordinator ? one.nodeId : [])),
    ...(view?.coordinators ?? []).map(({ node_id: id }) => id),
  ])
  const addresses = new Map<string, (string | undefined)[]>(view?.nodes.map(({ id, address }) => [id, [address]]))
  for (const one of plans) addresses.set(one.nodeId, [...one.machine.addresses, one.machine.publicAddress])
  addresses.delete(nodeId)
  const addressesOf = (ids: Iterable<string>): string[] =>
    [...ids].flatMap((id) => addresses.get(id) ?? []).filter((address): address is string => isIP(address ?? '') !== 0)
  return missingRules(machine, {
    port,
    isGateway: plan.becomesGateway || view?.gateways.includes(nodeId) === true,
    hasContainers: usesDocker(plan),
    peers: addressesOf(addresses.keys()),
    etcd: members.has(nodeId) ? { port: etcdPortOf(plan), peers: addressesOf(members) } : undefined,
  })
}

export function usesDocker({ addsDocker, machine }: MachinePlan): boolean {
  return addsDocker || (machine.hasDocker && Boolean(machine.settings?.['container_engine']))
}

function machineProblems(plan: MachinePlan, view: SetupClusterState | undefined, request: SetupRequest): string[] {
  const { machine, port, packages, installsProgram } = plan
  const { destination, running, dpkgHolder, freeMb } = machine
  const problems: string[] = []
  // If the cluster is stopped, a running node may be a gateway already. So may one whose promotion was interrupted be an etcd member.
  const isMember = view?.coordinators.some(({ node_id: id }) => id === plan.nodeId) ?? running !== undefined
  const ports = [
    ...(running ? [] : [port]),
    ...(plan.becomesGateway && (view || !running) ? [80, 443] : []),
    ...(plan.becomesCoordinator && !isMember ? [etcdPortOf(plan)] : []),
  ]
  for (const busy of ports.filter((one) => machine.ports.has(one)))
    problems.push(
      `Port ${busy} of ${destination} is in use by ${plain(machine.ports.get(busy) as string)}. Stop and disable that program, or move it to another port`,
    )
  if (dpkgHolder !== undefined && !UPDATERS.test(dpkgHolder) && (packages.length > 0 || !machine.hasVault))
    problems.push(
      `The dpkg lock of ${destination} is held by ${plain(dpkgHolder)}. Wait until that program has finished`,
    )
  else if (machine.isDpkgInterrupted && packages.length > 0)
    problems.push(`A package installation on ${destination} was interrupted. Run "sudo dpkg --configure -a" there`)
  if (installsProgram && freeMb < FREE_MB_MIN)
    problems.push(`${destination} has ${freeMb} MB free in /opt, but needs ${FREE_MB_MIN} MB. Free up space`)
  if (installsProgram && view && view.version !== VERSION)
    problems.push(
      `${destination} would get P2P Core ${VERSION}, but the cluster runs ${plain(view.version)}. Run "p2p upgrade" first, or use the p2p of the cluster's release`,
    )
  const storesBackups = plan.isCoordinator || !request.without.includes('restic')
  if (storesBackups && request.backupTo?.startsWith('/') && !machine.hasBackupParent)
    problems.push(
      `${destination} has no directory ${plain(request.backupTo)}. Mount it on every machine, or change --backup-to`,
    )
  if (plan.addsS3Credentials && !hasS3Credentials(request))
    problems.push(
      `${destination} needs credentials for the backups to S3. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in your environment`,
    )
  return problems
}
