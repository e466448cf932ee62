import type { Duplex } from 'node:stream'
import type { Client } from 'undici'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { TunnelConnection } from '../tunnel/tunnel-connection.ts'
import type { StickyTunnel } from './affinity.ts'
import type { InstanceSilence } from './silent-instances.ts'

/** An HTTP/2 stream to a node, or a socket to an instance on this machine. `close` sends what has been written first. */
export type TunnelStream = Duplex & { close(): void }

/** A tunnel to one instance, with its HTTP/1.1 client. It carries one request at a time. */
export interface Tunnel {
  readonly nodeId: NodeId
  /** ID of the instance on its node. */
  readonly instance: string
  /** The generation of the service that the instance runs, if its node reports that. */
  readonly generation?: string | undefined
  /** The instance's listening port, if it has one. */
  readonly port?: string | undefined
  /** Orders the request for this tunnel among the notices of draining instances. */
  readonly sequence: number
  readonly stream: TunnelStream
  /** Whether the stream bypasses the node. */
  readonly isDirect: boolean
  /** The paths that the instance's node serves from volumes. */
  readonly servedPaths: readonly string[]
  /** Whether the tunnel leads to those files instead of the instance. */
  readonly isForFiles: boolean
  /** Absent if the node serves the tunnel itself. */
  readonly silence?: InstanceSilence | undefined
  readonly client: Client
  readonly connection: TunnelConnection
  /** Set if the tunnel was opened for a client with a sticky session. */
  readonly sticky?: StickyTunnel | undefined
}
