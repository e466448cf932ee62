import type { Component } from '../../base/component.ts'
import { type ControlStore, getJson, jsonValue, put } from '../../base/store/control-store.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Member, Membership } from '../../base/cluster/member.ts'
import type { Peers, PeerTarget } from '../../base/cluster/peer.ts'

const KEY = 'cluster/neighbours'
/** Maximum number of peers saved. One reachable peer is enough, but if many nodes restart together, some of the saved peers will be down. */
const SAVED_MAX = 16

export interface KnownPeersNeeds {
  store: ControlStore
  membership: Membership
  peers: Pick<Peers, 'open'>
  log: Logger
}

type KnownPeer = Required<PeerTarget>

/**
 * Saves the addresses of some members and dials them at the next start, so that a restarted node finds the cluster immediately even if no
 * coordinator is reachable.
 */
export function createKnownPeers({ store, membership, peers, log }: KnownPeersNeeds): Component {
  const stopped = new AbortController()
  const self = membership.self().record.nodeId
  let unsubscribe: (() => void) | undefined
  let saved: readonly KnownPeer[] = []
  let writing: Promise<void> | undefined
  let dialling: Promise<unknown> | undefined

  /** Runs one write at a time. Changes made during a write are batched into the next write. */
  async function write(): Promise<void> {
    for (;;) {
      const next = peersToSave(membership.members(), self, saved)
      if (JSON.stringify(next) === JSON.stringify(saved)) return
      await put(store, KEY, jsonValue(next))
      saved = next
    }
  }

  function scheduleWrite(): void {
    writing ??= write()
      .catch((error: unknown) => log.warning('Failed to save peer addresses', { error }))
      .finally(() => {
        writing = undefined
      })
  }

  return {
    name: 'kept neighbours',
    async start() {
      saved = (await getJson<KnownPeer[]>(store, KEY)) ?? []
      // Failures are ignored: gossip keeps dialling the coordinators, and the other nodes dial too.
      dialling = Promise.allSettled(saved.map((peer) => peers.open(peer, stopped.signal)))
      unsubscribe = membership.onChange(({ member: { record } }) => {
        if (saved.length < SAVED_MAX || saved.some(({ nodeId }) => nodeId === record.nodeId)) scheduleWrite()
      })
    },
    async stop() {
      unsubscribe?.()
      stopped.abort(new Error('This node is stopping.'))
      await Promise.all([dialling, writing])
    },
  }
}

/**
 * Chooses the peers to save. Peers that are already saved are kept while they are alive, so that most membership changes in a large cluster
 * cause no write.
 */
function peersToSave(members: readonly Member[], self: string, saved: readonly KnownPeer[]): KnownPeer[] {
  const alive = members.filter(({ record, status }) => status === 'alive' && record.nodeId !== self)
  // If no other member is alive, keep the last known peers.
  if (alive.length === 0) return [...saved]
  const wasSaved = new Set(saved.map(({ nodeId }) => nodeId))
  const savedFirst = ({ record }: Member): number => (wasSaved.has(record.nodeId) ? 0 : 1)
  return alive
    .sort((a, b) => savedFirst(a) - savedFirst(b))
    .slice(0, SAVED_MAX)
    .map(({ record: { nodeId, addresses } }) => ({ nodeId, addresses }))
}
