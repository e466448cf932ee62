import type { ApiChangedCoordinators } from '../../api/types.ts'
import { messageOf, StorageError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { clearKeyspace, moveOut, removeMember } from '../../storage/etcd/index.ts'
import { type Group, isPresent, refusal, requireControl, requireLeadership, waitUntil } from './group.ts'
import { retireFormerCoordinators } from './retire.ts'
import { canLead, entryOf, quorumOf } from './roster.ts'
import { coordinatorsView, survey, type SurveyedMember } from './status.ts'

const START_MS = 30_000
/** No member is healthy during one of etcd's own elections, which the failure of the member to be removed may have caused. */
const ELECTION_MS = 10_000

/**
 * Demotes coordinators or voters to workers. The request is stored first, so that a new leader can finish the change.
 * @throws {StorageError} P2P_CLUSTER_REFUSED; P2P_CLUSTER_NO_LEADER after this node has handed over to the leader that will finish the change
 */
export async function removeCoordinators(group: Group, nodes: readonly NodeId[]): Promise<ApiChangedCoordinators> {
  const self = group.config.nodeId
  const { ca } = requireControl(group).authority
  let outcome = await preview(group, nodes)
  if (outcome.obstacles.length > 0 && group.participant.stored) {
    await waitUntil(group, ELECTION_MS, async () => (outcome = await preview(group, nodes)).obstacles.length === 0)
  }
  const { members, successor, obstacles } = outcome
  const problems = nodes
    .filter((nodeId) => !ca.holder(nodeId) && !entryOf(members, nodeId))
    .map((nodeId) => `${nodeId} is not a node of this cluster. List the coordinators with: p2p coordinators`)
  problems.push(...obstacles)
  if (problems.length > 0) throw refusal(`remove ${nodes.join(', ')}`, problems)

  if (group.participant.stored) {
    const leadership = requireLeadership(group)
    await leadership.save(
      leadership.roster.map((one) => (nodes.includes(one.nodeId) ? { ...one, state: 'leaving' } : one)),
    )
    if (nodes.includes(self)) {
      await leadership.term.resign('this node is being removed', successor?.nodeId)
      await group.participant.noteRoster(leadership.roster)
      const message = `${self} has handed over to ${successor?.nodeId}, which is finishing the removal. Repeat the request to wait for it`
      throw new StorageError('P2P_CLUSTER_NO_LEADER', message)
    }
    await finishRemoval(group)
  }
  await retireFormerCoordinators(group)
  const view = await coordinatorsView(group)
  const notes = nodes
    .filter((nodeId) => !isPresent(group, nodeId))
    .map(
      (nodeId) =>
        `${nodeId} is not running. It becomes a worker when it starts. If it is gone for good, run p2p setup again with an empty machine and --replace ${nodeId}, or run: p2p nodes remove ${nodeId}`,
    )
  if (view.store === 'etcd' && view.coordinators.length === 2) {
    notes.push('Two members remain, so the cluster loses quorum if either fails. Add a third, or remove one of them')
  }
  return { ...view, notes }
}

/** Removes the leaving members from etcd and from the roster. Each member demotes itself when it sees the new roster. */
export async function finishRemoval(group: Group): Promise<void> {
  const { participant, log } = group
  const leadership = requireLeadership(group)
  const { roster, term } = leadership
  // Members that are down go first, because removing a running member first could cost the quorum.
  const leaving = roster
    .filter(({ state }) => state === 'leaving')
    .sort((a, b) => Number(isPresent(group, a.nodeId)) - Number(isPresent(group, b.nodeId)))
  // A member that misses this call finds out when it next asks for the roster.
  const sync = async (nodeId: NodeId): Promise<void> => {
    if (isPresent(group, nodeId)) await group.ask(nodeId, 'sync', {}).catch(() => {})
  }
  const report = (nodeId: NodeId): Promise<void> => {
    log.info('Coordinator removed', { node: nodeId })
    return sync(nodeId)
  }
  if (roster.length - leaving.length === 1) {
    await moveToVault(group)
    await Promise.all(leaving.map(({ nodeId }) => report(nodeId)))
    return
  }
  for (const { nodeId } of leaving) {
    // The member then expects its etcd process to exit.
    await sync(nodeId)
    if (participant.member) await removeMember(group, participant.member.client, nodeId, term.signal)
    await leadership.save(leadership.roster.filter((entry) => entry.nodeId !== nodeId))
    await participant.noteRoster(leadership.roster)
    await report(nodeId)
  }
}

/** Finds out who could take over after a removal, and whether the remaining members would work. */
async function preview(
  group: Group,
  nodes: readonly NodeId[],
): Promise<{ members: SurveyedMember[]; successor: SurveyedMember | undefined; obstacles: string[] }> {
  const members = await survey(group)
  const remaining = members.filter(({ nodeId, state }) => state !== 'leaving' && !nodes.includes(nodeId))
  const successor = remaining.find((member) => canLead(member) && member.isHealthy)
  if (nodes.includes(group.config.nodeId) && !successor) {
    const blocker = 'No healthy coordinator would remain to lead. Add or start another coordinator first'
    return { members, successor, obstacles: [blocker] }
  }
  return { members, successor, obstacles: group.participant.member ? quorumProblems(remaining) : [] }
}

function quorumProblems(remaining: readonly SurveyedMember[]): string[] {
  const voting = remaining.filter(({ state }) => state === 'active')
  const down = voting.filter(({ status }) => !status?.hasQuorum).map(({ nodeId }) => nodeId)
  if (remaining.length === 1 || voting.length - down.length >= quorumOf(voting.length)) return []
  return [`The remaining members would have no quorum without ${down.join(', ')}. Start or remove those first`]
}

/**
 * Copies the cluster's state into this node's vault and leads from there. All other members are stored as leaving and can never lead again,
 * so nothing is written to etcd once this node has resigned.
 */
async function moveToVault(group: Group): Promise<void> {
  const { participant, node, log } = group
  const { vault, unlock, rootKeyEntry, control } = node
  const { keyspace, stored } = participant
  if (!keyspace || !stored) return
  // Withdraw in the same event loop turn, so that the node is not elected again while the state is being copied.
  void group.leadership?.term.resign('the state is moving to the vault')
  const standAgain = await participant.withdraw()
  try {
    await moveOut(group, keyspace, { vault, unlock, rootKeyEntry })
    await participant.release('coordinator')
  } catch (error) {
    await participant.dropVaultState().catch(() => {})
    await standAgain()
    await waitUntil(group, START_MS, () => control.serving !== undefined)
    throw error
  }
  log.info('Cluster state moved to the vault')
  await standAgain()
  await control.leadAsSoleCoordinator()
  if (stored.store === 'external-etcd') {
    await clearKeyspace(keyspace).catch((error: unknown) => {
      log.warning('Failed to delete keys from etcd', { prefix: `/p2p/${stored.cluster}/`, reason: messageOf(error) })
    })
  }
  await participant.discard()
}
