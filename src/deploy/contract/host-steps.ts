import type { NodeId, UserRole } from '../../base/cluster/identity.ts'
import type { SiteHost } from '../../base/services/pages.ts'
import type { ClientRules } from '../../base/net/client-rules.ts'
import type { ChangeEffect } from './undo-verdict.ts'

export interface HostRoute {
  host: string
  service: string
  login?: UserRole | null | undefined
  sticky?: boolean | undefined
  stripPrefix?: boolean | undefined
  /** The file's `rate-limit` and `deny`. In a step, empty rules remove them, and absent ones keep them. */
  fileRules?: ClientRules | undefined
  /** The services of previews that lose their hosts with this hostname. */
  displaces?: readonly string[]
}

/** What a deploy does with hosts. The caller has been authorised for all of it. */
export interface HostSteps {
  /** Hosts that take no requests from another service, so they need not wait for the rollouts. */
  first: readonly HostRoute[]
  /** Like `removed`, these wait until every rollout has succeeded. */
  last: readonly HostRoute[]
  removed: readonly string[]
  /** All the project's hosts after the deploy. */
  owned: readonly HostRoute[]
  effects?: readonly ChangeEffect[]
}

export const NO_HOST_STEPS: HostSteps = { first: [], last: [], removed: [], owned: [] }

export interface RoutedHost extends Pick<HostRoute, 'host' | 'service'> {
  /** Its access rules and options, which only the gateways understand. */
  settings: object
}

export interface ListedHost extends HostRoute, SiteHost {
  grpc?: boolean | undefined
  /** Whether a login, a password or an allow list applies to it, including one that it inherits. */
  isGuarded?: boolean | undefined
}

/** Changes hosts for an operation. */
export interface HostRouter {
  /** Lists the hosts that route to a service. */
  list(): ListedHost[]
  /** Lists the hosts that a gateway answers with a redirect. */
  redirects?(): string[]
  /** Lists the gateways that serve requests. */
  gateways(): NodeId[]
  /** The DNS zones that follow the gateways. */
  zones?: {
    /** Returns a zone whose credential is in this secret. */
    zoneUsing(secret: string): string | undefined
    /** Returns why the gateway of a drained node still has to serve. */
    withdrawalOf(nodeId: NodeId): { text: string; isStuck: boolean } | undefined
    visitorsWithout(nodeId: NodeId, losesControl: boolean): string[]
  }
  /** Calls the listener after every change of a host, for as long as this coordinator leads. */
  onChange(listener: () => void): void
  /** Returns undefined unless the host routes to a service. */
  find(host: string): RoutedHost | undefined
  /**
   * Refuses to take a host from a service other than `owners`.
   * @param settings what the host had before it was removed; ignored if it exists
   */
  route(route: HostRoute, owners: readonly string[], by: string, settings?: object): Promise<void>
  /** Says why a route would put access rules in front of a port that other machines can reach, if it would. */
  openPortProblem?(route: HostRoute): Promise<string | undefined>
  remove(host: string): Promise<void>
  /** Deletes the certificates that were issued for a removed host, unless its name is still in use. */
  deleteCertificates(host: string): Promise<void>
}
