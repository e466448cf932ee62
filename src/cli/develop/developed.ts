import type { LogEntry } from '../../base/logging/log.ts'
import type { Session } from '../../client/session/connect.ts'
import type { Development } from '../../node/index.ts'
import type { ServiceHost } from '../../runtime/index.ts'
import type { DevScreen } from './dev-screen.ts'

export interface DevelopedOptions {
  /** The debugger port of the first service. */
  inspectPort: number | undefined
  /** Is called with the address of each site, once. */
  onSite: (url: string) => void
}

/** The node of `p2p dev`, once it is ready. */
export interface ReadyNode {
  services: ServiceHost
  session: Session
  /** Prints example calls for a service, unless it has before. */
  showCalls: (service: string) => Promise<void>
}

/** What `p2p dev` runs: service folders, or a project. */
export interface Developed extends Development {
  readonly screen: DevScreen
  /** Completes "Node listening on URL; …". */
  readonly summary: string
  /** By default, the screen decides alone. */
  showsLine?(line: LogEntry): boolean
  /** Called when the services in the node's services directory have started or failed. */
  watch?(services: ServiceHost): void
  /** Starts what else has to run, and says how to reach it. */
  start(node: ReadyNode): Promise<void>
  /** Called when the node begins to stop. */
  unwatch(): void
  stop(): Promise<void>
}
