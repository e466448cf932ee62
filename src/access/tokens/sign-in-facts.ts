import { trackLeaderRecord } from '../../base/cluster/leader.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { SignInFacts } from '../../gateway/contract/gateway-settings.ts'
import type { FollowedRevocations } from './followed-revocations.ts'
import { parseKeySet } from './key-set.ts'
import type { TokenIssuer } from './token-issuer.ts'

export interface SignInFactsNeeds {
  membership: Membership
  /** Tokens revoked by other coordinators. */
  followed: Pick<FollowedRevocations, 'ids' | 'onChange'>
  /** Set only on a coordinator. */
  issuer: Pick<TokenIssuer, 'revokedIds' | 'onKeysChange'> | undefined
}

/** Provides the leader's keys and all known revocations, which a gateway needs to verify sign-ins. */
export function signInFacts({ membership, followed, issuer }: SignInFactsNeeds) {
  const leaderRecord = trackLeaderRecord(membership)
  return {
    current(): SignInFacts {
      const tokenKeys = leaderRecord()?.tokenKeys
      return {
        keys: tokenKeys ? parseKeySet(tokenKeys).keys : [],
        revoked: [...(issuer?.revokedIds() ?? []), ...followed.ids()],
      }
    },
    onChange(listener: () => void): () => void {
      const unsubscribe = [
        membership.onChange(({ member }) => member.record.role === 'coordinator' && listener()),
        followed.onChange(listener),
        issuer?.onKeysChange(listener),
      ]
      return () => {
        for (const stop of unsubscribe) stop?.()
      }
    },
  }
}
