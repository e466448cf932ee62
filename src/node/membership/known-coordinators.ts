import type { Component } from '../../base/component.ts'
import { type ControlStore, getJson, jsonValue, put } from '../../base/store/control-store.ts'
import { leaderOf } from '../../base/cluster/leader.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Member } from '../../base/cluster/member.ts'
import type { Gossip } from '../../network/index.ts'

const KEY = 'cluster/coordinators'
/** Maximum number of addresses stored per coordinator, best first. Trying an unreachable address takes a few seconds. */
const ADDRESSES_SAVED_MAX = 4
const COORDINATORS_SAVED_MAX = 8

type Addresses = readonly string[]

/** Coordinator addresses learnt through gossip. */
export interface KnownCoordinators {
  /** Returns `host:port` addresses, the leader's first, including those saved before the last start. */
  addresses(): Addresses
  /** Returns a component that tracks the coordinators' addresses while it runs. */
  follow(gossip: Pick<Gossip, 'self' | 'members' | 'onChange' | 'targetOf'>): Component
}

/**
 * Saves the coordinators' addresses to disk. A worker that has been offline can then renew its certificate even if the coordinator has moved
 * away from the configured address.
 */
export async function loadKnownCoordinators(store: ControlStore, log: Logger): Promise<KnownCoordinators> {
  let known: Addresses = (await getJson<Addresses>(store, KEY)) ?? []
  let saving: Promise<unknown> = Promise.resolve()

  function learn(gossip: Pick<Gossip, 'self' | 'members' | 'targetOf'>): void {
    const self = gossip.self().record.nodeId
    const leader = leaderOf(gossip)?.record.nodeId
    const coordinators = gossip.members().filter(({ record }) => record.role === 'coordinator')
    // If no coordinator is alive, keep the last known addresses.
    if (!coordinators.some(({ status }) => status === 'alive')) return
    const order = ({ record, status }: Member): number => (record.nodeId === leader ? 0 : status === 'alive' ? 1 : 2)
    const addresses = coordinators
      // One of several coordinators is kept while it is down, because it may be the leader when this node next starts.
      .filter(({ record, status }) => record.nodeId !== self && (status === 'alive' || record.term !== undefined))
      .sort((a, b) => order(a) - order(b))
      .slice(0, COORDINATORS_SAVED_MAX)
      .flatMap(({ record }) =>
        // The target also includes seeds. These addresses are seeds themselves, so saving those would keep an old address forever.
        (gossip.targetOf(record.nodeId)?.addresses ?? [])
          .filter((address) => record.addresses.includes(address))
          .slice(0, ADDRESSES_SAVED_MAX),
      )
    if (addresses.length === 0 || String(addresses) === String(known)) return
    known = addresses
    saving = saving
      .then(() => put(store, KEY, jsonValue(addresses)))
      .catch((error: unknown) => log.warning('Failed to save coordinator addresses', { error }))
  }

  return {
    addresses: () => known,
    follow(gossip) {
      let unsubscribe: (() => void) | undefined
      return {
        name: 'known coordinators',
        async start() {
          learn(gossip)
          unsubscribe = gossip.onChange(({ member }) => {
            const { role, addresses } = member.record
            // A worker at a known address is a former coordinator.
            if (role === 'coordinator' || addresses.some((address) => known.includes(address))) learn(gossip)
          })
        },
        async stop() {
          unsubscribe?.()
          await saving
        },
      }
    },
  }
}
