import type { ApiCoordinators } from '../../api/types.ts'
import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { NodeRecord } from '../../base/cluster/member.ts'
import { inspectEtcd, peerPortProblem } from '../../storage/etcd/index.ts'
import { parseHostPort } from '../../transport/index.ts'
import { singleCoordinatorView } from '../control/single-coordinator.ts'
import type { CoordinatorSelfReport, CoordinatorProblem } from './actions.ts'
import { type Group, isPresent } from './group.ts'
import { entryOf, quorumOf, type RosterEntry } from './roster.ts'
import { settingDigests, settingsProblem } from './shared-settings.ts'

/** Leaves time for a member's own check of etcd, which takes up to 1.5 s. */
const STATUS_MS = 3_000
/** Short, because every survey waits this long for a machine that is switched off. */
const SILENT_DIAL_MS = 500
/** Well below the five minutes of clock skew that certificates tolerate, and well above the time that a response may take. */
const SKEW_MS_MAX = 120_000

/** A member of the roster, as seen from this node now. */
export interface SurveyedMember extends RosterEntry {
  /** Undefined if the node did not respond. */
  status: CoordinatorSelfReport | undefined
  /** Whether it counts towards the quorum and, unless it is a voter, could take over. */
  isHealthy: boolean
  problems: CoordinatorProblem[]
}

interface TimedResult {
  nodeId: NodeId
  status: Pick<CoordinatorSelfReport, 'wallMs'> | undefined
}

/** Reports on this node. Never rejects. */
export async function ownStatus(group: Group): Promise<CoordinatorSelfReport> {
  const { participant, disk, node, config, clock, leadership, leaderAlert } = group
  const health = participant.client && (await inspectEtcd(participant.client))
  const entry = participant.stored && entryOf(participant.stored.roster, config.nodeId)
  const problems: CoordinatorProblem[] = []
  const readd = addAgainAdvice(config.nodeId)
  const etcd = participant.problem ?? health?.problems[0]
  if (etcd !== undefined) problems.push({ kind: 'etcd', text: etcd })
  if (disk.problem !== undefined) problems.push({ kind: 'disk', text: disk.problem })
  if (!participant.stored || (entry?.state === 'active' && !entry.isVoter && node.identity.role !== 'coordinator')) {
    problems.push({ kind: 'seat', text: `It runs as a plain worker, for example after a reinstall. ${readd}` })
  }
  const host = entry?.peer?.host
  if (host !== undefined && !node.gossip.self().record.addresses.some((one) => parseHostPort(one)?.host === host)) {
    problems.push({ kind: 'address', text: `It no longer has the address ${host}, which etcd uses. ${readd}` })
  }
  const etcdVersion = health?.version ?? participant.member?.version
  return {
    settings: settingDigests(config),
    wallMs: clock.wallMs(),
    ...(etcdVersion !== undefined && { etcdVersion }),
    hasQuorum: health?.hasQuorum ?? false,
    isCandidate: participant.election !== undefined && participant.problem === undefined,
    ...(node.control.serving && leadership?.term.isCurrent() && { leadsTerm: leadership.term.number }),
    ...(participant.changes && { seenChanges: participant.changes.seen }),
    ...(leaderAlert.state && { leaderAlert: leaderAlert.state }),
    problems,
  }
}

/** Asks every member of the roster for its status. Works without a leader. */
export async function survey(group: Group): Promise<SurveyedMember[]> {
  const roster = group.leadership?.roster ?? group.participant.stored?.roster ?? []
  const members = await Promise.all(roster.map((entry) => surveyMember(group, entry)))
  for (const { nodeId, problems } of members) {
    const unreachable = problems.find(({ kind }) => kind === 'unreachable')
    if (unreachable) unreachable.text += removalAdvice(members, nodeId, group.participant.stored?.store === 'etcd')
  }
  const reference = leaderAmong(members) ?? members.find(({ nodeId }) => nodeId === group.config.nodeId)
  const timekeeper = timekeeperAmong(reference ? [reference, ...members.filter((one) => one !== reference)] : members)
  const clock = timekeeper ?? reference
  for (const { status, isVoter, problems } of members) {
    if (!status || !reference?.status) continue
    const settings = isVoter ? undefined : settingsProblem(status.settings, reference.status.settings, reference.nodeId)
    if (settings !== undefined) problems.push({ kind: 'settings', text: settings })
    const skew = clock?.status && clockProblem(status.wallMs, clock.status.wallMs, clock.nodeId)
    if (skew !== undefined) problems.push({ kind: 'clock', text: skew })
  }
  return members
}

/** Completes the advice for a member that does not respond. Removing it needs a quorum. */
export function removalAdvice(
  members: readonly { state: RosterEntry['state']; status: object | undefined }[],
  nodeId: NodeId,
  runsEtcd: boolean,
): string {
  const active = members.filter(({ state }) => state === 'active')
  return runsEtcd && active.filter(({ status }) => status).length < quorumOf(active.length)
    ? '. If a majority is lost for good, see: p2p coordinators recover --help'
    : `, replace it (p2p setup with --replace ${nodeId}), or run: p2p coordinators remove ${nodeId}`
}

/** Returns the first member whose clock agrees with those of most members that responded, and with at least one other. */
function timekeeperAmong<T extends TimedResult>(members: readonly T[]): T | undefined {
  const clocks = members.flatMap(({ status }) => status?.wallMs ?? [])
  return members.find(({ status }) => {
    const agreeing = clocks.filter((wallMs) => status && Math.abs(wallMs - status.wallMs) <= SKEW_MS_MAX)
    return agreeing.length >= Math.max(2, quorumOf(clocks.length))
  })
}

/** Whether a member's clock differs from the majority's. Undefined if there is no majority, as with two clocks that differ. */
export function isClockOutvoted(members: readonly TimedResult[], nodeId: NodeId): boolean | undefined {
  const own = members.find((member) => member.nodeId === nodeId)?.status
  const expected = timekeeperAmong(members)?.status
  return own && expected && Math.abs(own.wallMs - expected.wallMs) > SKEW_MS_MAX
}

export function clockProblem(wallMs: number, expectedMs: number, from: NodeId): string | undefined {
  const skewMs = wallMs - expectedMs
  if (Math.abs(skewMs) <= SKEW_MS_MAX) return undefined
  const minutes = Math.round(Math.abs(skewMs) / 60_000)
  return `Its clock is ${minutes} min ${skewMs > 0 ? 'ahead of' : 'behind'} that of ${from}. Enable time synchronisation on both machines`
}

/** Returns the body of `GET /api/coordinators`. */
export async function coordinatorsView(group: Group): Promise<ApiCoordinators> {
  const { gossip, control } = group.node
  const store = group.participant.stored?.store
  if (store === undefined) return singleCoordinatorView(gossip, control)
  const members = await survey(group)
  const leader = leaderAmong(members)
  const knownTerms = gossip.members().map(({ record }) => record.term ?? 0)
  return {
    store,
    leader: leader?.nodeId ?? null,
    term: leader?.status?.leadsTerm ?? Math.max(group.participant.election?.leader?.term ?? 0, ...knownTerms),
    failures_tolerated: failuresTolerated(members, store === 'etcd'),
    coordinators: members.map((member) => ({
      node_id: member.nodeId,
      state: member === leader ? 'leader' : stateOf(member),
      address: gossip.get(member.nodeId)?.record.addresses[0] ?? member.address,
      etcd_version: member.status?.etcdVersion ?? null,
      problems: member.problems.map(({ text }) => text),
    })),
  }
}

/** Returns the members of a cluster without a leader, judged by gossip alone. Undefined if this node is not a member. */
export function leaderlessView(group: Group): ApiCoordinators | undefined {
  const { stored } = group.participant
  if (!stored) return undefined
  const members = stored.roster.map((entry) => ({ ...entry, status: isPresent(group, entry.nodeId) ? {} : undefined }))
  return {
    store: stored.store,
    leader: null,
    term: Math.max(0, ...group.node.gossip.members().map(({ record }) => record.term ?? 0)),
    failures_tolerated: 0,
    coordinators: members.map((member) => ({
      node_id: member.nodeId,
      state: stateOf(member),
      address: member.address,
      etcd_version: null,
      problems: member.status
        ? []
        : [`It does not respond. Start it${removalAdvice(members, member.nodeId, stored.store === 'etcd')}`],
    })),
  }
}

/** Returns how many machines, whichever they are, may fail before control is lost. */
export function failuresTolerated(
  members: readonly Pick<SurveyedMember, 'state' | 'isVoter' | 'isHealthy'>[],
  runsEtcd: boolean,
): number {
  const active = members.filter(({ state }) => state === 'active')
  const healthy = active.filter(({ isHealthy }) => isHealthy)
  const standbys = healthy.filter(({ isVoter }) => !isVoter).length - 1
  return Math.max(0, runsEtcd ? Math.min(standbys, healthy.length - quorumOf(active.length)) : standbys)
}

/** Returns the members whose loss would leave no quorum, or no coordinator that can lead. */
export function neededForControl(
  members: readonly Pick<SurveyedMember, 'nodeId' | 'state' | 'isVoter' | 'isHealthy'>[],
  runsEtcd: boolean,
): NodeId[] {
  const active = members.filter(({ state }) => state === 'active')
  const healthy = active.filter(({ isHealthy }) => isHealthy)
  const hasSpareVote = !runsEtcd || healthy.length > quorumOf(active.length)
  return healthy
    .filter((member) => !hasSpareVote || healthy.every((other) => other === member || other.isVoter))
    .map(({ nodeId }) => nodeId)
}

async function surveyMember(group: Group, entry: RosterEntry): Promise<SurveyedMember> {
  const { nodeId, state, isVoter } = entry
  const problems: CoordinatorProblem[] = []
  let status: CoordinatorSelfReport | undefined
  let reason = ''
  try {
    if (isPresent(group, nodeId)) status = await group.ask(nodeId, 'status', {}, STATUS_MS)
  } catch (error) {
    reason = ` (${messageOf(error)})`
  }
  const remove = `p2p coordinators remove ${nodeId}`
  if (!status && group.node.control.authority?.ca.holder(nodeId)?.revoked_at_ms !== undefined) {
    problems.push({ kind: 'revoked', text: `Its certificate is revoked. Run: ${remove}` })
  } else if (!status) {
    const advice = isPresent(group, nodeId) ? 'Start it' : await absenceAdvice(group, entry)
    problems.push({ kind: 'unreachable', text: `It does not respond${reason}. ${advice}` })
  } else if (state === 'active') problems.push(...status.problems)
  else problems.push(...status.problems.filter(({ kind }) => kind !== 'seat'))
  if (status && problems.length === 0 && nodeId !== group.config.nodeId) {
    const text = await publicPeerProblem(group, entry, group.node.gossip.get(nodeId)?.record)
    if (text !== undefined) problems.push({ kind: 'address', text })
  }
  if (state === 'joining') {
    const text = `It has not finished joining. If "p2p coordinators add" was interrupted, repeat it, or run: ${remove}`
    problems.push({ kind: 'joining', text })
  } else if (state === 'leaving') {
    problems.push({ kind: 'leaving', text: `It is being removed. If this persists, repeat: ${remove}` })
  }
  return { ...entry, status, isHealthy: status?.hasQuorum === true && (isVoter || status.isCandidate), problems }
}

/** etcd exits with its node, so an open peer port shows that the node is running. A node that rejects its own certificate opens no other port. */
export async function absenceAdvice(needs: Pick<Group, 'clock'>, { peer }: Pick<RosterEntry, 'peer'>): Promise<string> {
  if (!peer || (await peerPortProblem(needs, peer.host, peer.port, SILENT_DIAL_MS)) !== undefined) return 'Start it'
  return "Its node is running, but may be frozen or have a wrong clock. Check the node's log and enable time synchronisation on its machine"
}

/**
 * Dials a member's peer port if its address is not on one of the member's interfaces. The member cannot check such an address: it may be
 * forwarded by a router, or it may be a former address that other nodes still report.
 */
export async function publicPeerProblem(
  needs: Pick<Group, 'clock'>,
  { nodeId, peer }: Pick<RosterEntry, 'nodeId' | 'peer'>,
  record: Pick<NodeRecord, 'publicAddresses'> | undefined,
): Promise<string | undefined> {
  if (!peer || !record?.publicAddresses?.some((one) => parseHostPort(one)?.host === peer.host)) return undefined
  const problem = await peerPortProblem(needs, peer.host, peer.port)
  return problem && `${problem}. If its address has changed: ${addAgainAdvice(nodeId)}`
}

function addAgainAdvice(nodeId: NodeId): string {
  return `Run "p2p coordinators remove ${nodeId}", then add it again`
}

function leaderAmong(members: readonly SurveyedMember[]): SurveyedMember | undefined {
  const termOf = ({ status }: SurveyedMember): number => status?.leadsTerm ?? 0
  return members.filter(termOf).sort((a, b) => termOf(b) - termOf(a))[0]
}

function stateOf(
  member: RosterEntry & { status: object | undefined },
): 'standby' | 'voter' | 'joining' | 'unreachable' {
  const { status, state, isVoter } = member
  if (!status) return 'unreachable'
  if (state === 'joining') return 'joining'
  return isVoter ? 'voter' : 'standby'
}
