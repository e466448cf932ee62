import type { FirewallBlock } from './container-ports.ts'

/** Whether the processes of a container can signal each other. */
export type SignalProbe =
  { state: 'delivered' } | { state: 'denied'; reason: string; remedy: string } | { state: 'unknown'; reason: string }

/** What a short-lived container has found on a node. */
export interface ContainerProbe {
  /** Set if it cannot connect to the node. */
  block?: FirewallBlock | undefined
  /** Absent if the container did not run. */
  signals?: SignalProbe | undefined
}
