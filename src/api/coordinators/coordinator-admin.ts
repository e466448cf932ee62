import type { ChangedCoordinators, Coordinators } from '../types.ts'

/** Shows and changes the set of coordinators. A change continues if its caller disconnects, and repeating it completes an interrupted one. */
export interface CoordinatorAdmin {
  /** Works on every coordinator, also without a quorum. */
  view(): Promise<Coordinators>
  /** Resolves once the new coordinators can take over. @throws {P2PError} P2P_CLUSTER_REFUSED listing every problem */
  add(request: { nodes: readonly string[]; voters: readonly string[] }): Promise<ChangedCoordinators>
  /** @throws {P2PError} P2P_CLUSTER_REFUSED; P2P_CLUSTER_NO_LEADER if the next leader must complete the change */
  remove(request: { nodes: readonly string[] }): Promise<ChangedCoordinators>
}
