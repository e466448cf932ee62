import type { IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import { toBase64Url } from '../../base/binary/bytes.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import { acceptTunnels } from '../tunnel/upgrade-to-tunnels.ts'
import { TOKEN_HEADER, TUNNELS_PROTOCOL } from '../tunnel/tunnel-protocol.ts'
import type { NodeCalls } from './node-calls.ts'

/** Manages reverse connections. When the gateway cannot reach a node, it asks the node to dial the gateway instead. */
export class DialBacks {
  readonly #random: Random
  readonly #questions: NodeCalls
  readonly #expected = new Map<string, (socket: Duplex) => void>()

  constructor({ random, questions }: { random: Random; questions: NodeCalls }) {
    this.#random = random
    this.#questions = questions
  }

  /**
   * Asks a node to dial this gateway.
   * @param addresses `host:port` addresses of this gateway's HTTPS port
   * @throws {RpcError} if the node could not dial, or the signal's reason if aborted
   */
  async connect(nodeId: NodeId, addresses: readonly string[], signal: AbortSignal): Promise<Duplex> {
    const token = toBase64Url(this.#random.bytes(32))
    const { promise, resolve, reject } = Promise.withResolvers<Duplex>()
    const onAbort = (): void => reject(signal.reason)
    signal.addEventListener('abort', onAbort, { once: true })
    this.#expected.set(token, resolve)
    // The node responds once its dial has succeeded or failed.
    this.#questions.call(nodeId, 'dial_gateway', { token, addresses }).catch(reject)
    try {
      return await promise
    } finally {
      this.#expected.delete(token)
      signal.removeEventListener('abort', onAbort)
    }
  }

  /** @returns false if the upgrade is for another protocol */
  accept({ headers }: IncomingMessage, socket: Duplex): boolean {
    if (headers.upgrade !== TUNNELS_PROTOCOL) return false
    const take = this.#expected.get(String(headers[TOKEN_HEADER] ?? ''))
    if (take) acceptTunnels(socket, () => take(socket))
    else socket.end('HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\nconnection: close\r\n\r\n')
    return true
  }
}
