import type { NodeId } from '../cluster/identity.ts'

/** Maps each name that a service uses in `{uses:NAME}` to its target, `SERVICE:PORT`. */
export type Uses = Readonly<Record<string, string>>

/** Has no dots, which separate the name from `.host` and `.port` in a placeholder. */
export const USE_NAME = /^[A-Za-z][\w-]{0,62}$/
export const USE_NAME_RULE = 'must be 1 to 63 letters, digits, "_" or "-", starting with a letter'
export const USE_TARGET = /^[A-Za-z][\w-]{0,62}:[A-Za-z_][\w.-]{0,62}$/
export const USE_TARGET_RULE = 'must be SERVICE:PORT with the name of a port, not its number, such as postgres:sql'
export const USES_MAX = 32

/** Stands for a service's methods in a target. The user's own node answers there, and makes the calls. */
export const METHODS_PORT = 'p2p.methods'

/** The nodes between which tunnels to one target are allowed. Both ends receive it in their signed plan. */
export interface UsePermit {
  target: string
  /** Nodes of the services that use the target. */
  from: readonly NodeId[]
  /** Nodes of the target service. */
  to: readonly NodeId[]
  /** Set for a database with copies. `to` names only its primary, and connections to any other node are closed. */
  isExclusive?: true
  /** Set for a bucket with copies. Any of them can answer, so connections to a dead node are closed at once. */
  isRedundant?: true
}

/** Decides the connections of this node's copy of a database or a bucket. Each copy of a bucket is a standby of the others. */
export interface ReplicaRoutes {
  /** Returns where the copy's own connections lead, unless it must receive nothing. @param position see {@link upstreamTarget} */
  upstream(position?: number): { nodeId: NodeId; ticket: number } | undefined
  admitsApps(): boolean
  admitsStandby(nodeId: NodeId, ticket: number): boolean
  /** Whether a standby's connection may stay open. */
  hasTicket(nodeId: NodeId, ticket: number): boolean
}

/** No service has a name with a dot. */
export const UPSTREAM = 'p2p.primary'

/**
 * Returns the target with which a copy reaches its primary. The node's name gives it a port of its own on a shared machine.
 * @param position chooses one of a bucket's copies, which have no primary
 */
export function upstreamTarget(port: string, nodeId: NodeId, position?: number): string {
  return `${UPSTREAM}:${port}:${nodeId}${position === undefined ? '' : `:${position}`}`
}

export function parseUse(target: string): { service: string; port: string } {
  const [service = '', port = ''] = target.split(':')
  return { service, port }
}

export function isMethodsTarget(target: string): boolean {
  return target.endsWith(`:${METHODS_PORT}`)
}

/** Whether a service has the address of another one's methods. */
export function usesMethods({ uses = {} }: { uses?: Uses | undefined }): boolean {
  return Object.values(uses).some(isMethodsTarget)
}

/** Describes a use that cannot be reached. */
export function unreachableUse(name: string, target: string, reason: string): string {
  return `Cannot reach ${target} (uses.${name}): ${reason}`
}
