import type { NodeId } from '../../base/cluster/identity.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { AcmeCall, AcmeResult } from '../../pki/contract/acme.ts'
import type { MemberOptions, SeenChanges } from '../../storage/etcd/index.ts'
import type { StoredTarget } from '../../telemetry/contract/alert-targets.ts'
import type { OperatorFile } from '../trust/state-files.ts'
import type { PeerAddress, Roster, SharedStoreKind } from './roster.ts'
import type { SettingDigests } from './shared-settings.ts'
import type { StoredEtcdMembership } from './stored-etcd-membership.ts'

type EmptyObject = Record<string, never>

/** A problem with its fix. `kind` stays the same while the text changes, so that the problem raises one alert. */
export interface CoordinatorProblem {
  kind: string
  text: string
}

/** What a node reports before it becomes a member. */
export interface CandidateReadiness {
  settings: SettingDigests
  wallMs: number
  etcdVersion?: string
  /** The addresses at which its etcd member could listen, best first. */
  peers: PeerAddress[]
  problems: string[]
}

/** What a coordinator or voter reports about itself. */
export interface CoordinatorSelfReport {
  settings: SettingDigests
  wallMs: number
  etcdVersion?: string
  hasQuorum: boolean
  isCandidate: boolean
  /** Set while it runs the control plane. */
  leadsTerm?: number
  /** Set with an external etcd. */
  seenChanges?: SeenChanges
  /** Set if it can send the alert for a missing leader. */
  leaderAlert?: 'ready' | 'firing'
  problems: CoordinatorProblem[]
}

/** The actions of `system/coordinate`, with their parameters and results (docs/internals/coordinators.md). */
export interface Actions {
  /** Checks that the node can become a member. Holds its peer port open until `release` or `join`. */
  inspect: [{ store: SharedStoreKind }, CandidateReadiness]
  /** Dials peer ports. Returns a problem, or null, for each. */
  reach: [{ peers: PeerAddress[] }, (string | null)[]]
  release: [EmptyObject, null]
  /** Takes a membership record. `member` is absent if the node needs no new etcd member. */
  join: [{ seat: StoredEtcdMembership; member?: Omit<MemberOptions, 'bindAddress'> }, null]
  /** Fetches the roster from the caller and acts on it. With `bundles`, also waits until the missing bundles have been fetched. */
  sync: [{ bundles?: boolean }, null]
  status: [EmptyObject, CoordinatorSelfReport]
  fetch: [{ digest: ArtifactDigest }, null]
  /** Served by the leader. Null while a restored state is unconfirmed. Only coordinators get the bundles and the alert targets. */
  roster: [EmptyObject, { roster: Roster; bundles: ArtifactDigest[]; alertTargets?: StoredTarget[] } | null]
  /** Served by the leader: the contents of the calling standby's operator credential file. */
  operator: [{ current?: string }, Omit<OperatorFile, 'url'>]
  /** Served by the leader: a revocation list in base64url. */
  crl: [{ issuer?: string }, string]
  /** Served by the leader: a request that an ACME client sent to the calling node. */
  acme: [AcmeCall, AcmeResult]
}

export type CoordinatorAction = keyof Actions

/** Runs an action on a node, which may be this node. */
export type SendAction = <A extends CoordinatorAction>(
  nodeId: NodeId,
  action: A,
  params: Actions[A][0],
  timeoutMs?: number,
) => Promise<Actions[A][1]>

export type Handlers = { [A in CoordinatorAction]: (params: Actions[A][0], caller: NodeId) => Promise<Actions[A][1]> }
