import { isDeepStrictEqual } from 'node:util'
import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { versionProblem } from '../../storage/etcd/index.ts'
import type { CandidateReadiness } from './actions.ts'
import { type Group, isPresent, refusal, requireControl } from './group.ts'
import {
  entryOf,
  type PeerAddress,
  type Roster,
  type RosterEntry,
  type SharedStoreKind,
  withEntries,
} from './roster.ts'
import { settingDigests, settingsProblem } from './shared-settings.ts'
import { clockProblem, survey } from './status.ts'

/** etcd's recommended limit. Each further member slows every write. */
const MEMBERS_MAX = 7
const CHECK_MS = 20_000

export interface AddRequest {
  nodes: readonly NodeId[]
  voters: readonly NodeId[]
}

/**
 * Checks everything that could make an addition fail or harm the cluster. Changes nothing.
 * @returns the roster entries of the nodes that are not members yet, and of this node if it is the only coordinator
 * @throws {StorageError} P2P_CLUSTER_REFUSED with all problems
 */
export async function checkAddition(group: Group, store: SharedStoreKind, addition: AddRequest): Promise<Roster> {
  const { gossip } = group.node
  const self = group.config.nodeId
  const roster = group.leadership?.roster ?? []
  const entry = (nodeId: NodeId, isVoter: boolean): RosterEntry => {
    const address = gossip.get(nodeId)?.record.addresses[0] ?? ''
    return { ...entryOf(roster, nodeId), nodeId, isVoter, state: nodeId === self ? 'active' : 'joining', address }
  }
  const isDone = ({ nodeId, isVoter }: RosterEntry): boolean => {
    const existing = entryOf(roster, nodeId)
    const hasRole = isVoter || gossip.get(nodeId)?.record.role !== 'worker'
    return nodeId === self ? !isVoter : existing?.state === 'active' && existing.isVoter === isVoter && hasRole
  }
  const named = [...addition.nodes.map((id) => entry(id, false)), ...addition.voters.map((id) => entry(id, true))]
  const joiners = named.filter((one) => !isDone(one))
  if (joiners.length === 0) return []
  const entering = roster.length === 0 ? withEntries([entry(self, false)], joiners) : joiners
  const remaining = roster.filter(({ nodeId, state }) => state === 'active' && !entryOf(entering, nodeId))
  const usable = entering.filter(({ nodeId }) => isPresent(group, nodeId))

  const problems = [
    ...joiners.flatMap((joiner) => joinerProblem(group, joiner) ?? []),
    ...sizeProblems(store, [...remaining, ...entering]),
    ...placementProblems(group, joiners),
  ]
  try {
    const inspected = await inspectAll(group, store, usable, problems)
    const peers = store === 'etcd' ? await choosePeers(group, remaining, inspected, problems) : undefined
    if (problems.length > 0) throw refusal(`add ${joiners.map(({ nodeId }) => nodeId).join(', ')}`, problems)
    return entering.map((one) => {
      const peer = peers?.get(one.nodeId)
      return { ...one, ...(peer && { peer }) }
    })
  } finally {
    await Promise.allSettled(usable.map(({ nodeId }) => group.ask(nodeId, 'release', {})))
  }
}

function joinerProblem(group: Group, { nodeId, isVoter }: RosterEntry): string | undefined {
  const existing = entryOf(group.leadership?.roster ?? [], nodeId)
  if (!group.node.gossip.get(nodeId)) return `${nodeId} is not a node of this cluster. List the nodes with: p2p nodes`
  if (!isPresent(group, nodeId)) return `${nodeId} is not running. Start it first`
  if (existing?.state === 'leaving')
    return `${nodeId} is being removed. Finish that first: p2p coordinators remove ${nodeId}`
  if (isVoter && (nodeId === group.config.nodeId || existing?.isVoter === false)) {
    return `${nodeId} is a coordinator. To make it a voter, remove it first`
  }
  return undefined
}

function sizeProblems(store: SharedStoreKind, members: Roster): string[] {
  const voters = members.filter(({ isVoter }) => isVoter).length
  if (store === 'external-etcd') {
    return voters > 0 ? ['An external etcd has its own quorum and needs no voter. Omit --voter'] : []
  }
  if (members.length === 2) {
    return [
      'Two members tolerate no failure, because etcd needs a majority. Name a third node, which may be a small one: --voter NODE',
    ]
  }
  if (members.length > MEMBERS_MAX) return [`There would be ${members.length} members, but the limit is ${MEMBERS_MAX}`]
  return members.length - voters < 2 ? ['Voters never lead, so nobody could take over. Name a second coordinator'] : []
}

function placementProblems(group: Group, joiners: Roster): string[] {
  const { deployments } = requireControl(group).plane.deployments.admin
  return deployments.list().flatMap(({ deployment: { service, placement }, instances }) => {
    if (placement.labels.role !== 'worker') return []
    const hosts = joiners.filter(({ nodeId, isVoter }) => !isVoter && instances.some((one) => one.nodeId === nodeId))
    return hosts.map(
      ({ nodeId }) =>
        `${service} is placed with the label role=worker and would have to leave ${nodeId}. Deploy it with another label first`,
    )
  })
}

/** Collects the problems that each new member finds on its own machine, and those of the current members. */
async function inspectAll(
  group: Group,
  store: SharedStoreKind,
  entering: Roster,
  problems: string[],
): Promise<Map<NodeId, CandidateReadiness>> {
  const { config, clock } = group
  const surveyed = await survey(group)
  const members = surveyed.filter(({ state }) => state === 'active')
  // A member whose addition was interrupted may already have a vote, and etcd accepts no new member while a voting one is down.
  const abandoned = surveyed.filter(
    ({ nodeId, state, status }) => state === 'joining' && !status && !entryOf(entering, nodeId),
  )
  for (const { nodeId } of abandoned) {
    problems.push(
      `${nodeId} has not finished joining and does not respond. Start it, or run: p2p coordinators remove ${nodeId}`,
    )
  }
  for (const { nodeId, status, problems: own } of members) {
    if (!status?.hasQuorum) problems.push(...own.map(({ text }) => `${nodeId}: ${text}`))
  }
  const versions = members.flatMap(({ status }) => status?.etcdVersion ?? [])
  const inspected = new Map<NodeId, CandidateReadiness>()
  // This node goes first, because the first member determines the etcd cluster's version.
  const isSelf = ({ nodeId }: RosterEntry): number => Number(nodeId === config.nodeId)
  for (const { nodeId, isVoter } of entering.toSorted((a, b) => isSelf(b) - isSelf(a))) {
    try {
      const ready = await group.ask(nodeId, 'inspect', { store }, CHECK_MS)
      const { etcdVersion } = ready
      const found = [
        ...ready.problems,
        isVoter ? undefined : settingsProblem(ready.settings, settingDigests(config), config.nodeId),
        clockProblem(ready.wallMs, clock.wallMs(), config.nodeId),
        store === 'etcd' && etcdVersion !== undefined ? versionProblem(etcdVersion, versions) : undefined,
      ]
      problems.push(...found.flatMap((text) => (text === undefined ? [] : `${nodeId}: ${text}`)))
      if (etcdVersion !== undefined) versions.push(etcdVersion)
      if (ready.peers.length > 0) inspected.set(nodeId, ready)
    } catch (error) {
      problems.push(`${nodeId}: ${messageOf(error)}`)
    }
  }
  return inspected
}

/** Finds, for each new member, the best address that every other member can dial. etcd's peers cannot use relays. */
async function choosePeers(
  group: Group,
  remaining: Roster,
  inspected: ReadonlyMap<NodeId, CandidateReadiness>,
  problems: string[],
): Promise<Map<NodeId, PeerAddress>> {
  const offers = [
    ...remaining.flatMap(({ nodeId, peer }) => (peer && isPresent(group, nodeId) ? [{ nodeId, peers: [peer] }] : [])),
    ...[...inspected].map(([nodeId, { peers }]) => ({ nodeId, peers })),
  ]
  const roster = group.leadership?.roster ?? []
  const chosen = new Map<NodeId, PeerAddress>()
  /** Why a node did not respond. */
  const silent = new Map<NodeId, string>()
  const choose = async ({ nodeId, peers }: (typeof offers)[number]): Promise<void> => {
    const others = offers.filter((other) => other.nodeId !== nodeId)
    // An address that two machines share, such as that of a container bridge, leads each of them to itself.
    const own = peers.filter(
      ({ host, port }) => !others.some((other) => other.peers.some((one) => one.host === host && one.port === port)),
    )
    // The roster's members reached this address before `add` was interrupted. Its etcd may not listen until the join is repeated.
    const earlier = entryOf(roster, nodeId)
    const isChecked = earlier?.state === 'joining' && isDeepStrictEqual(peers, [earlier.peer])
    const dialers = isChecked ? others.filter((other) => !entryOf(roster, other.nodeId)) : others
    const results = await Promise.all(
      dialers.map(({ nodeId: from }) =>
        group.ask(from, 'reach', { peers: own }, CHECK_MS).catch((error: unknown) => {
          silent.set(from, messageOf(error))
          return []
        }),
      ),
    )
    // A node that stopped during the checks is the cause, not the network.
    if (silent.size > 0) return
    const peer = own.find((_, index) => results.every((result) => result[index] === null))
    if (peer) return void chosen.set(nodeId, peer)
    if (own.length === 0) problems.push(`${nodeId} has no address of its own. Set advertise_address or etcd_peer_port`)
    for (const [index, [problem]] of results.entries()) {
      if (!problem) continue
      const from = dialers[index]?.nodeId
      problems.push(`${from} cannot reach ${nodeId}: ${problem}. Behind NAT, forward the port or use a VPN`)
    }
  }
  await Promise.all(offers.map(choose))
  for (const [nodeId, reason] of silent) problems.push(`${nodeId} did not respond (${reason}). Start it and try again`)
  return chosen
}
