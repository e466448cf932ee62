import { messageOf } from '../../base/errors.ts'
import { delay } from '../../base/time.ts'
import type { EtcdClient } from './client.ts'
import { etcdUnavailable, refusalError } from './errors.ts'
import type { EtcdNeeds } from './needs.ts'

/** etcd refuses a change for 5 s after the previous one, and refuses to promote a learner until it has caught up. */
const CHANGE_MS = 60_000
const RETRY_MS = 250

export interface EtcdMemberFacts {
  id: string
  /** The node's ID. Empty until the member has started for the first time. */
  name: string
  peerUrl: string
  /** A learner receives the data but does not vote. */
  isLearner: boolean
}

interface MemberList {
  members?: { ID: string; name?: string; peerURLs?: string[]; isLearner?: boolean }[]
}

type Needs = Pick<EtcdNeeds, 'clock'>

/** Lists the members as the local member knows them. Works without a quorum. @throws {EtcdError} */
export async function listMembers(client: EtcdClient): Promise<EtcdMemberFacts[]> {
  return factsOf(await client.call<MemberList>('cluster/member/list', {}, { isLocal: true }))
}

/**
 * Adds a member as a learner, so that the quorum does not depend on it before it works. etcd allows one learner at a time, so any learner
 * that an interrupted attempt left behind is removed first.
 * @returns the `initialCluster` for `prepareMember`, or undefined if the node is already a voting member
 * @throws {StorageError} P2P_CLUSTER_ETCD_UNAVAILABLE; P2P_CLUSTER_REFUSED if the name or address belongs to another member
 */
export async function addLearner(
  needs: Needs,
  client: EtcdClient,
  { name, peerUrl }: { name: string; peerUrl: string },
  signal: AbortSignal,
): Promise<string | undefined> {
  const voters = (await listMembers(client)).filter(({ isLearner }) => !isLearner)
  const same = voters.find((member) => member.name === name || member.peerUrl === peerUrl)
  if (same?.name === name && same.peerUrl === peerUrl) return undefined
  if (same) {
    throw refusalError(
      `Cannot add ${name} at ${peerUrl}: ${same.name} is a member at ${same.peerUrl}. Run "p2p coordinators remove ${same.name}" first`,
    )
  }
  return withRetries(needs, `add ${name} to etcd`, signal, async () => {
    for (const { id, isLearner } of await listMembers(client)) {
      if (isLearner) await client.call('cluster/member/remove', { ID: id }, { signal })
    }
    const list = await client.call<MemberList>(
      'cluster/member/add',
      { peerURLs: [peerUrl], isLearner: true },
      { signal },
    )
    return factsOf(list)
      .map((member) => `${member.peerUrl === peerUrl ? name : member.name || member.id}=${member.peerUrl}`)
      .join(',')
  })
}

/** Makes a learner a voting member once it has caught up. @throws {StorageError} P2P_CLUSTER_ETCD_UNAVAILABLE */
export function promoteMember(needs: Needs, client: EtcdClient, peerUrl: string, signal: AbortSignal): Promise<void> {
  return withRetries(needs, `promote the etcd member at ${peerUrl}`, signal, async () => {
    const member = (await listMembers(client)).find((one) => one.peerUrl === peerUrl)
    if (!member) throw new Error('it is not a member. Repeat the command')
    // etcd compares only log positions, which says little while the log is short. A name proves that the member has run.
    if (member.name === '')
      throw new Error("it has not joined. Check that the coordinators can reach each other's etcd_peer_port")
    if (member.isLearner) await client.call('cluster/member/promote', { ID: member.id }, { signal })
  })
}

/**
 * Removes a member, which may be down, along with any learner that never started. Succeeds if there is no such member.
 * @throws {StorageError} P2P_CLUSTER_ETCD_UNAVAILABLE, also if the remaining members would have no quorum
 */
export function removeMember(needs: Needs, client: EtcdClient, name: string, signal: AbortSignal): Promise<void> {
  return withRetries(needs, `remove ${name} from etcd`, signal, async () => {
    for (const member of await listMembers(client)) {
      const matches = member.name === name || (member.name === '' && member.isLearner)
      if (matches) await client.call('cluster/member/remove', { ID: member.id }, { signal })
    }
  })
}

async function withRetries<T>(
  { clock }: Needs,
  action: string,
  signal: AbortSignal,
  attempt: () => Promise<T>,
): Promise<T> {
  const deadlineMs = clock.nowMs() + CHANGE_MS
  for (;;) {
    try {
      return await attempt()
    } catch (error) {
      if (clock.nowMs() >= deadlineMs) {
        const isUnhealthy = /unhealthy cluster|not enough started members/.test(messageOf(error))
        const reason = isUnhealthy ? 'another member is down. Start or remove that coordinator first' : messageOf(error)
        throw etcdUnavailable(`Cannot ${action}: ${reason}`, {}, error)
      }
      await delay(clock, RETRY_MS, signal)
    }
  }
}

function factsOf({ members = [] }: MemberList): EtcdMemberFacts[] {
  return members.map(({ ID, name = '', peerURLs, isLearner = false }) => ({
    id: ID,
    name,
    peerUrl: peerURLs?.[0] ?? '',
    isLearner,
  }))
}
