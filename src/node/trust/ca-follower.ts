import type { Component } from '../../base/component.ts'
import { mayLead } from '../../base/cluster/leader.ts'
import type { Member, Membership } from '../../base/cluster/member.ts'
import type { CredentialRenewer } from '../../pki/index.ts'

export interface CaFollowerNeeds {
  membership: Membership
  credentials: Pick<CredentialRenewer, 'trust' | 'trustMayHaveChanged'>
}

/**
 * Makes a worker fetch the CA again when the leader's gossip record names a different CA. The worker also does so at startup and when the
 * leader is marked dead, because the CA may have changed while the worker or the coordinator was offline.
 */
export function createCaFollower({ membership, credentials }: CaFollowerNeeds): Component {
  let unsubscribe: (() => void) | undefined

  function checkMember({ record, status }: Member): void {
    if (record.role !== 'coordinator' || !mayLead(membership, record.nodeId)) return
    const own = credentials.trust()
    const isOtherIssuer = record.issuerId !== undefined && record.issuerId !== own.issuerId
    const isOtherTrust = record.trustedRoots !== undefined && !isSameSet(record.trustedRoots, own.roots)
    if (isOtherIssuer || isOtherTrust || status === 'dead') credentials.trustMayHaveChanged()
  }

  return {
    name: 'CA of the cluster',
    async start() {
      unsubscribe = membership.onChange(({ member }) => checkMember(member))
      credentials.trustMayHaveChanged()
    },
    async stop() {
      unsubscribe?.()
    },
  }
}

function isSameSet(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((value) => b.includes(value))
}
