import type { ApiChangedCoordinators } from '../../api/types.ts'
import { toBase64Url } from '../../base/binary/bytes.ts'
import { getJson, jsonValue, type StoreWrite } from '../../base/store/control-store.ts'
import { messageOf, StorageError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { requireConfirmed } from '../../base/cluster/recovery.ts'
import { delay } from '../../base/time.ts'
import { contextOfNode } from '../../service/index.ts'
import { dashboardOrigin } from '../../gateway/index.ts'
import { createPeerAuthority, issuePeerCertificate } from '../../pki/coordinator/index.ts'
import { addLearner, moveIn, peerUrl, promoteMember } from '../../storage/etcd/index.ts'
import { type AddRequest, checkAddition } from './add-checks.ts'
import { type Group, refusal, requireControl, requireLeadership, waitUntil } from './group.ts'
import { storeRoster } from './leadership.ts'
import {
  entryOf,
  JOIN_KEY,
  PEER_CA_KEY,
  type PeerAddress,
  type Roster,
  type RosterEntry,
  type SharedStoreKind,
  withEntries,
} from './roster.ts'
import { coordinatorsView, survey, type SurveyedMember } from './status.ts'
import type { StoredEtcdMembership } from './stored-etcd-membership.ts'

const DATA_KEY_BYTES = 32
/** Time limit for each step that takes a second or two when all is well. */
const STEP_MS = 30_000
/** How long a repeated `add` waits for existing members to become healthy, for example after an election. */
const SETTLE_MS = 20_000
const BUNDLES_MS = 90_000
/** Longer than gossip coalesces changes, so that the nodes see the control plane stop and start, and report to it again. */
const RESUME_MS = 1_000

type PeerAuthority = Awaited<ReturnType<typeof createPeerAuthority>>

/** Makes workers coordinators or voters. Every step can be repeated, so a second call finishes an interrupted one. */
export async function addCoordinators(group: Group, addition: AddRequest): Promise<ApiChangedCoordinators> {
  const { participant, config } = group
  requireConfirmed(requireControl(group).authority.recovery, 'Coordinators cannot be added yet')
  const store = participant.stored?.store ?? (config.etcd.endpoints.length > 0 ? 'external-etcd' : 'etcd')
  const isFirstChange = !participant.stored
  const entering = await checkAddition(group, store, addition)
  if (entering.length > 0 && !participant.stored) await moveToEtcd(group, store, entering)
  else if (entering.length > 0) await updateRoster(group, entering)
  const joiners = entering.filter(({ state }) => state === 'joining')
  for (const joiner of joiners) await admit(group, joiner)
  const notes = await awaitReadiness(group, joiners)
  if (entering.length === 0) await requireHealthy(group, [...addition.nodes, ...addition.voters])

  const view = await coordinatorsView(group)
  const members = view.coordinators.length
  if (view.store === 'etcd' && members % 2 === 0) {
    notes.push(`${members} members tolerate no more failures than ${members - 1}. Use an odd number`)
  }
  if (joiners.some(({ isVoter }) => !isVoter)) {
    const first = isFirstChange ? `${config.nodeId}, the first coordinator` : 'the first coordinator'
    notes.push(
      `Keep the recovery key of ${first}. It opens the backups of every coordinator, and the keys of the others open none`,
    )
  }
  const gateways = group.node.control.serving?.gateways.admin
  if (joiners.length > 0 && gateways && dashboardOrigin(gateways) === undefined) {
    notes.push(
      'Passkeys and OpenID Connect need one name that always reaches the leader: p2p hosts set p2p.example --service dashboard',
    )
  }
  return { ...view, notes }
}

/** Copies the cluster's state into etcd and leads from there. If that fails, the node goes on with its vault. */
async function moveToEtcd(group: Group, store: SharedStoreKind, roster: Roster): Promise<void> {
  const { node, participant, config, log, signal } = group
  const { vault, control, rootKeyEntry, joinKey } = node
  const { cluster } = node.identity
  const dataKey = group.random.bytes(DATA_KEY_BYTES)
  const peer = entryOf(roster, config.nodeId)?.peer
  try {
    const authority = peer && (await createPeerAuthority(group))
    const operations: StoreWrite[] = [
      joinKey ? { type: 'put', key: JOIN_KEY, value: joinKey } : { type: 'delete', key: JOIN_KEY },
    ]
    if (authority) operations.push({ type: 'put', key: PEER_CA_KEY, value: jsonValue(authority) })
    await storeRoster(vault.store, roster, operations)
    const client = await participant.connect(
      store,
      peer && authority && (await memberOf(group, authority, config.nodeId, peer)),
    )
    await participant.member?.ready(signal)
    await control.stepDown()
    await moveIn(group, { client, cluster, dataKey }, { vault, rootKeyEntry })
    await participant.take({ cluster, store, dataKey: toBase64Url(dataKey), roster })
  } catch (error) {
    await participant.discard().finally(async () => {
      if (control.term) return
      await delay(group.clock, RESUME_MS, signal)
      await control.leadAsSoleCoordinator()
    })
    throw error
  }
  log.info('Cluster state moved to etcd', { store })
  await participant.updateCandidacy()
  await participant.dropVaultState()
  await waitUntil(group, STEP_MS, () => control.serving !== undefined)
}

async function memberOf(group: Group, authority: PeerAuthority, name: NodeId, { host, port }: PeerAddress) {
  return { name, peerUrl: peerUrl(host, port), tls: await issuePeerCertificate(group, authority, host) }
}

async function updateRoster(group: Group, entries: Roster): Promise<void> {
  const leadership = requireLeadership(group)
  await leadership.save(withEntries(leadership.roster, entries))
  await group.participant.noteRoster(leadership.roster)
}

/** Gives a node its membership record, its vote in etcd and, unless it is a voter, a coordinator's certificate. */
async function admit(group: Group, joiner: RosterEntry): Promise<void> {
  const { nodeId, isVoter, peer } = joiner
  const { term, roster } = requireLeadership(group)
  const { client, stored } = group.participant
  if (!client || !stored) throw unfinishedError(nodeId, 'the node is stopping')
  const { dataKey, ...shared } = stored
  const record: StoredEtcdMembership = { ...shared, roster, ...(!isVoter && dataKey !== undefined && { dataKey }) }
  const authority = await getJson<PeerAuthority>(term.store, PEER_CA_KEY)
  const member = peer && authority && (await memberOf(group, authority, nodeId, peer))
  try {
    const initialCluster = member && (await addLearner(group, client, member, term.signal))
    const isNew = member && initialCluster !== undefined
    await group.ask(nodeId, 'join', { seat: record, ...(isNew && { member: { ...member, initialCluster } }) }, STEP_MS)
    if (member) await promoteMember(group, client, member.peerUrl, term.signal)
    if (!isVoter) await certify(group, nodeId)
  } catch (error) {
    requireLeadership(group)
    const status = await group.ask(nodeId, 'status', {}).catch(() => undefined)
    const etcd = status?.problems.find(({ kind }) => kind === 'etcd')
    throw unfinishedError(nodeId, [messageOf(error), etcd?.text ?? []].flat().join('. '))
  }
  await updateRoster(group, [{ ...joiner, state: 'active' }])
  group.log.info(isVoter ? 'Voter added' : 'Coordinator added', { node: nodeId })
}

async function certify(group: Group, nodeId: NodeId): Promise<void> {
  const { gossip, peers, services, identity } = group.node
  const { promoting, term } = requireLeadership(group)
  const hasRenewed = (): boolean => gossip.get(nodeId)?.record.role === 'coordinator'
  const isCertified = (): boolean => hasRenewed() && peers.get(nodeId)?.peer.role === 'coordinator'
  if (isCertified()) return
  promoting.add(nodeId)
  try {
    const context = contextOfNode(group, identity, 'trust', STEP_MS, term.signal)
    await services.call('system/renew_certificate', {}, context, nodeId)
    if (!(await waitUntil(group, STEP_MS, hasRenewed))) throw new Error('it did not renew its certificate; see its log')
    if (!(await waitUntil(group, STEP_MS, isCertified)))
      throw new Error('it did not reconnect with its new certificate; see its log')
  } finally {
    promoting.delete(nodeId)
  }
}

/** Waits until the new members could take over. @returns warnings */
async function awaitReadiness(group: Group, joiners: Roster): Promise<string[]> {
  if (joiners.length === 0) return []
  const others = requireLeadership(group).roster.filter(({ nodeId }) => nodeId !== group.config.nodeId)
  const notes = await Promise.all(
    others.map(({ nodeId }) =>
      group.ask(nodeId, 'sync', { bundles: true }, BUNDLES_MS).then(
        () => [],
        (error: unknown) => [`${nodeId} is still fetching the cluster's bundles (${messageOf(error)})`],
      ),
    ),
  )
  const joining = joiners.map(({ nodeId }) => nodeId)
  const [late] = await unhealthyAfter(group, STEP_MS, joining)
  if (late) throw unfinishedError(late.nodeId, late.problems[0]?.text ?? 'it is not ready to take over')
  return notes.flat()
}

/** Waits until all of `nodes` are healthy. @returns those that are still unhealthy after `limitMs` */
async function unhealthyAfter(group: Group, limitMs: number, nodes: readonly NodeId[]): Promise<SurveyedMember[]> {
  let unhealthy: SurveyedMember[] = []
  await waitUntil(group, limitMs, async () => {
    unhealthy = (await survey(group)).filter((member) => nodes.includes(member.nodeId) && !member.isHealthy)
    return unhealthy.length === 0
  })
  return unhealthy
}

/** Adding a member again repairs nothing, so it must not succeed while that member cannot take over. */
async function requireHealthy(group: Group, nodes: readonly NodeId[]): Promise<void> {
  const unhealthy = await unhealthyAfter(group, SETTLE_MS, nodes)
  if (unhealthy.length === 0) return
  throw refusal(
    `add ${unhealthy.map(({ nodeId }) => nodeId).join(', ')}`,
    unhealthy.map(
      ({ nodeId, problems }) =>
        `${nodeId} is already a member, but is not healthy. ${problems[0]?.text ?? 'Check its log'}`,
    ),
  )
}

function unfinishedError(nodeId: NodeId, reason: string): StorageError {
  const message = `Failed to add ${nodeId}: ${reason.replace(/\.$/, '')}. Repeat the command to finish, or undo it with: p2p coordinators remove ${nodeId}`
  return new StorageError('P2P_CLUSTER_ETCD_UNAVAILABLE', message, { node: nodeId })
}
