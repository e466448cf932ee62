import { messageOf, TransportError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { comparableStart, isServedPath } from '../../base/services/served-paths.ts'
import type { SilenceReport } from '../../base/services/silence.ts'
import type { Clock } from '../../base/time.ts'
import { createLineReader } from '../../platform/os/index.ts'
import type { GatewaySettings, ServiceNode } from '../contract/gateway-settings.ts'
import { DASHBOARD } from '../dashboard-host.ts'
import type { TunnelConnection } from '../tunnel/tunnel-connection.ts'
import { TunnelPool } from '../tunnel/tunnel-pool.ts'
import {
  CLIENT_TAG_HEADER,
  DIRECT_HEADER,
  DRAINING_PATH,
  GENERATION_HEADER,
  INSTANCE_HEADER,
  PATH_HEADER,
  PAUSED_HEADER,
  PERMIT_HEADER,
  PINNED_HEADER,
  PORT_HEADER,
  SERVED_PATHS_HEADER,
  SERVICE_HEADER,
  SILENCE_HEADER,
  type SilenceReply,
} from '../tunnel/tunnel-protocol.ts'
import { parseTarget } from '../tunnel/tunnel-target.ts'
import type { Affinity } from './affinity.ts'
import { type DialBack, dialNode } from './dial-node.ts'
import { connectDirectly } from './direct-connection.ts'
import { SilentInstances } from './silent-instances.ts'
import type { Tunnel } from './tunnel.ts'

export interface NodeConnectionsNeeds {
  clock: Clock
  dialBack: DialBack
  /** Called with the ID of an instance that is about to stop. */
  onDraining: (nodeId: NodeId, instance: string) => void
}

type OpenTunnel = Omit<Tunnel, 'nodeId' | 'sequence' | 'client' | 'sticky'>

export interface OpenOptions {
  affinity?: Affinity | undefined
  /** Whether another node could take the request. */
  hasAlternative?: boolean
  /** The path of a request that a file could answer. */
  path?: string | undefined
}

/** The gateway's connections to the nodes that run its services. */
export class NodeConnections {
  readonly pool: TunnelPool
  readonly silences: SilentInstances
  #settings: GatewaySettings | undefined
  #nodes = new Map<NodeId, ServiceNode>()

  constructor(needs: NodeConnectionsNeeds) {
    this.silences = new SilentInstances(needs.clock)
    this.pool = new TunnelPool({
      clock: needs.clock,
      dial: async (nodeId, detoursMax) => {
        const node = this.#nodes.get(nodeId)
        if (!node || !this.#settings) throw new Error('it no longer accepts requests')
        return dialNode(needs, node, this.#settings, detoursMax > 0)
      },
      onConnection(connection, nodeId) {
        createLineReader({ input: connection.follow(DRAINING_PATH) }).on('line', (instance) =>
          needs.onDraining(nodeId, instance),
        )
      },
    })
  }

  /** Open tunnels continue. New tunnels use the new addresses, and authenticate with the new identity. */
  applySettings(settings: GatewaySettings): void {
    const hasNewIdentity = settings.plan.identity.keyPem !== this.#settings?.plan.identity.keyPem
    const before = this.#nodes
    this.#settings = settings
    this.#nodes = new Map(
      Object.values(settings.services)
        .flat()
        .map((node) => [node.nodeId, node]),
    )
    for (const [nodeId, { addresses }] of before) {
      if (hasNewIdentity || this.#nodes.get(nodeId)?.addresses.join() !== addresses.join()) this.pool.retire(nodeId)
    }
  }

  /** Closes each connection once its last tunnel has closed. */
  close(): void {
    this.silences.close()
    for (const nodeId of this.#nodes.keys()) this.pool.retire(nodeId)
  }

  /**
   * Opens a tunnel to an instance of the service on that node.
   * @throws {TransportError} P2P_TRANSPORT_UNREACHABLE, in which case nothing was sent to any instance. Its details have `isPaused` if
   * the node asks the request to wait
   */
  async open(
    nodeId: NodeId,
    service: string,
    { affinity, hasAlternative = false, path }: OpenOptions = {},
  ): Promise<OpenTunnel> {
    let isPaused = false
    const isOwn = nodeId === this.#settings?.plan.gateway.nodeId
    try {
      const { connection } = await this.pool.connect(nodeId, hasAlternative)
      const { stream, status, headers } = await connection.open({
        [SERVICE_HEADER]: service,
        [PERMIT_HEADER]: this.#settings?.plan.permits[service] ?? '',
        ...(isOwn && { [DIRECT_HEADER]: '1' }),
        ...(path !== undefined && { [PATH_HEADER]: comparableStart(path) }),
        ...(affinity && { [CLIENT_TAG_HEADER]: affinity.client, [PINNED_HEADER]: affinity.instance }),
      })
      const instance = String(headers[INSTANCE_HEADER])
      const generation = headers[GENERATION_HEADER]?.toString()
      const port = headers[PORT_HEADER]?.toString()
      if (status === 200) {
        // Another node must not make this gateway connect to a port on its own machine.
        const isDirect = isOwn && DIRECT_HEADER in headers
        const opened = isDirect ? await connectDirectly(stream, Number(port)) : stream
        const servedPaths = headers[SERVED_PATHS_HEADER]?.toString().split(' ') ?? []
        const isForFiles = isServedPath(servedPaths, path)
        const send = (report: SilenceReport) => this.#reportSilence(connection, service, instance, report)
        const isServedByNode = isForFiles || service === DASHBOARD
        return {
          stream: opened,
          silence: isServedByNode ? undefined : this.silences.watch({ service, nodeId, instance }, opened, send),
          isDirect,
          instance,
          generation,
          port,
          connection,
          servedPaths,
          isForFiles,
        }
      }
      stream.resume().close()
      isPaused = PAUSED_HEADER in headers
      if (isPaused) throw new Error(`a service that ${service} needs is paused`)
      const hint = parseTarget(service).port === undefined ? '' : '; a named port must be declared in the manifest'
      throw new Error(`no instance of ${service} is accepting requests (${status})${hint}`)
    } catch (error) {
      const message = `Cannot open a tunnel to ${nodeId}: ${messageOf(error)}`
      throw new TransportError('P2P_TRANSPORT_UNREACHABLE', message, { nodeId, isPaused })
    }
  }

  async #reportSilence(
    connection: TunnelConnection,
    target: string,
    instance: string,
    report: SilenceReport,
  ): Promise<SilenceReply> {
    if (connection.watch.isSilent) throw new Error('the node stopped responding')

    const { stream, headers } = await connection.open({
      [SILENCE_HEADER]: JSON.stringify({ target, instance, ...report }),
      [PERMIT_HEADER]: this.#settings?.plan.permits[target] ?? '',
    })
    stream.resume().close()

    const reply = headers[SILENCE_HEADER]
    return reply === 'silent' || reply === 'all-silent' ? reply : 'responsive'
  }
}
