import { createSocket, type RemoteInfo, type Socket as UdpSocket } from 'node:dgram'
import { once } from 'node:events'
import { type AddressInfo, createServer, isIPv6, type Server, type Socket } from 'node:net'
import { assert } from '../../base/assert.ts'
import type { Component } from '../../base/component.ts'
import { messageOf, NetworkError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { addressPrefix, formatHostPort, type HostPort, RateLimiter } from '../../transport/index.ts'
import {
  type DnsQuery,
  type Rcode,
  RCODES,
  readQuery,
  refusal,
  type Resolution,
  TCP_BYTES_MAX,
  UDP_BYTES_MAX,
  UDP_BYTES_MIN,
  writeReply,
  writeTruncated,
} from './message.ts'
import { frameMessage, MessageSplitter } from './message-splitter.ts'
import { ClusterZone, type ZoneNeeds } from './zone.ts'

export interface DnsServerNeeds extends ZoneNeeds {
  clock: Clock
  log: Logger
}

export interface DnsServerOptions {
  /** IP address to listen on. With `0.0.0.0`, the routing table determines the source address of responses. */
  address: string
  /** Port for both UDP and TCP. 0 picks any port that is free for both. */
  port: number
  /** The zone name, which is the cluster ID. */
  cluster: string
}

/** Cumulative counters since the server started. */
export interface DnsStats {
  udpQueries: number
  tcpQueries: number
  answers: Record<Rcode, number>
  /** Responses that were too long for UDP and were truncated, so that the client retries over TCP. */
  truncated: number
  /** Queries that exceeded the rate limit. They get a truncated response over UDP and are dropped over TCP. */
  limited: number
  /** Messages that are not queries: malformed, oversized, or responses. */
  dropped: number
}

/** Maximum number of TCP connections. Beyond this, the connection that has been idle longest is closed (RFC 7766 section 6.2.3). */
const CONNECTIONS_MAX = 64
const TCP_IDLE_MS = 10_000
/** Maximum size of unsent responses per connection. A client that falls further behind is disconnected. */
const UNSENT_BYTES_MAX = 256 * 1024
/**
 * Query rate limit per source network, applied separately to UDP and TCP. A TCP connection over the limit is closed. A UDP query over the
 * limit gets a truncated response, which makes the client retry over TCP. That response is no longer than the query, because UDP source
 * addresses can be spoofed.
 */
const LIMIT = { perMinute: 12_000, burst: 1_000 } as const
/** Maximum number of attempts to find a port that is free for both UDP and TCP, when port 0 is requested. */
const PORT_ATTEMPTS_MAX = 10

/**
 * Answers DNS queries from the cluster's member list, for applications that are unaware of P2P Core (docs/reference/dns.md).
 * `start` throws NetworkError P2P_NETWORK_DNS_UNAVAILABLE if the port is in use or not permitted.
 */
export class DnsServer implements Component {
  readonly name = 'dns'
  readonly #clock: Clock
  readonly #log: Logger
  readonly #options: DnsServerOptions
  readonly #zone: ClusterZone
  readonly #udpLimiter: RateLimiter
  readonly #tcpLimiter: RateLimiter
  readonly #stats: DnsStats = {
    udpQueries: 0,
    tcpQueries: 0,
    answers: Object.fromEntries(Object.keys(RCODES).map((rcode) => [rcode, 0])) as Record<Rcode, number>,
    truncated: 0,
    limited: 0,
    dropped: 0,
  }
  /** Ordered by the time of their last query. */
  readonly #connections = new Map<Socket, Timer>()
  #udp: UdpSocket | undefined
  #tcp: Server | undefined

  constructor(needs: DnsServerNeeds, options: DnsServerOptions) {
    this.#clock = needs.clock
    this.#log = needs.log.child('DNS')
    this.#options = options
    this.#zone = new ClusterZone(needs, options.cluster)
    this.#udpLimiter = new RateLimiter(needs, LIMIT)
    this.#tcpLimiter = new RateLimiter(needs, LIMIT)
  }

  async start(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    const { address, port, cluster } = this.#options
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#open()
        break
      } catch (cause) {
        await this.stop()
        const isTaken = (cause as NodeJS.ErrnoException).code === 'EADDRINUSE'
        if (!isTaken || port !== 0 || attempt === PORT_ATTEMPTS_MAX) throw unavailable(this.#options, cause)
      }
    }
    this.#log.info('DNS server listening', { address, port: this.address().port, zone: cluster })
  }

  async stop(): Promise<void> {
    const udp = this.#udp
    const tcp = this.#tcp
    this.#udp = undefined
    this.#tcp = undefined
    for (const socket of this.#connections.keys()) socket.destroy()
    await Promise.all([
      udp && new Promise<void>((resolve) => udp.close(() => resolve())),
      tcp && new Promise<void>((resolve) => tcp.close(() => resolve())),
    ])
  }

  /** Returns the listening address. Valid only between `start` and `stop`. */
  address(): HostPort {
    const place = this.#tcp?.address() as AddressInfo | null | undefined
    assert(place, 'the DNS server must be listening to have an address')
    return { host: place.address, port: place.port }
  }

  stats(): DnsStats {
    return { ...this.#stats, answers: { ...this.#stats.answers } }
  }

  async #open(): Promise<void> {
    const { address, port } = this.#options
    const tcp = createServer((socket) => this.#onConnection(socket))
    tcp.listen({ host: address, port })
    await once(tcp, 'listening')
    this.#tcp = tcp
    tcp.on('error', (error) => this.#log.error('DNS server TCP socket error', { error }))
    const udp = createSocket(isIPv6(address) ? 'udp6' : 'udp4')
    this.#udp = udp
    udp.bind({ address, port: (tcp.address() as AddressInfo).port })
    await once(udp, 'listening')
    udp.on('error', (error) => this.#log.error('DNS server UDP socket error', { error }))
    udp.on('message', (packet, from) => this.#onDatagram(udp, packet, from))
  }

  #onDatagram(udp: UdpSocket, packet: Buffer, from: RemoteInfo): void {
    this.#stats.udpQueries++
    const reply = this.#respond(packet, (query) => this.#udpReply(query, from))
    // Replies cannot be sent to port 0. Send errors are ignored, because clients retry.
    if (reply && from.port !== 0) udp.send(reply, from.port, from.address, () => {})
  }

  #udpReply(query: DnsQuery, from: RemoteInfo): Buffer {
    if (!this.#udpLimiter.take(addressPrefix(from.address)).ok) {
      this.#stats.limited++
      return writeTruncated(query)
    }
    const bytesMax = Math.min(UDP_BYTES_MAX, Math.max(UDP_BYTES_MIN, query.edns?.udpBytesMax ?? 0))
    const { bytes, isTruncated } = writeReply(query, this.#resolve(query), bytesMax)
    if (isTruncated) this.#stats.truncated++
    return bytes
  }

  #onConnection(socket: Socket): void {
    const splitter = new MessageSplitter()
    this.#touch(socket)
    socket.on('error', () => socket.destroy())
    socket.once('close', () => this.#forget(socket))
    socket.on('data', (chunk: Buffer) => {
      const messages = splitter.push(chunk)
      for (const message of messages ?? []) this.#onTcpMessage(socket, message)
      if (messages) return
      this.#stats.dropped++
      socket.destroy()
    })
  }

  #onTcpMessage(socket: Socket, message: Buffer): void {
    if (socket.destroyed) return
    this.#stats.tcpQueries++
    this.#touch(socket)
    const reply = this.#respond(message, (query) => this.#tcpReply(query, socket))
    // After an unparseable message, the rest of the stream is unusable.
    if (!reply || socket.writableLength > UNSENT_BYTES_MAX) socket.destroy()
    else socket.write(frameMessage(reply))
  }

  #tcpReply(query: DnsQuery, socket: Socket): Buffer | undefined {
    if (this.#tcpLimiter.take(addressPrefix(socket.remoteAddress ?? '')).ok)
      return writeReply(query, this.#resolve(query), TCP_BYTES_MAX).bytes
    this.#stats.limited++
    return undefined
  }

  /** Resets a connection's idle timer, and evicts the longest-idle connection if there are too many. */
  #touch(socket: Socket): void {
    this.#forget(socket)
    const idle = this.#clock.after(TCP_IDLE_MS, () => socket.destroy())
    this.#connections.set(socket, idle)
    const [longestSilent] = this.#connections.keys()
    if (!longestSilent || this.#connections.size <= CONNECTIONS_MAX) return
    this.#forget(longestSilent)
    longestSilent.destroy()
  }

  #forget(socket: Socket): void {
    this.#connections.get(socket)?.cancel()
    this.#connections.delete(socket)
  }

  /** @returns undefined if the message gets no response */
  #respond(packet: Buffer, reply: (query: DnsQuery) => Buffer | undefined): Buffer | undefined {
    const received = readQuery(packet)
    switch (received.kind) {
      case 'dropped':
        this.#stats.dropped++
        return undefined
      case 'refused':
        this.#stats.answers[received.rcode]++
        return received.reply
      case 'query':
        return reply(received.query)
    }
  }

  #resolve({ edns, question }: DnsQuery): Resolution {
    // EDNS has only version 0; other versions are answered with BADVERS (RFC 6891 section 6.1.3).
    const resolution = (edns?.version ?? 0) > 0 ? refusal('BADVERS') : this.#zone.resolve(question)
    this.#stats.answers[resolution.rcode]++
    return resolution
  }
}

function unavailable({ address, port }: DnsServerOptions, cause: unknown): NetworkError {
  const { code } = cause as NodeJS.ErrnoException
  return new NetworkError(
    'P2P_NETWORK_DNS_UNAVAILABLE',
    `Cannot listen for DNS queries on ${formatHostPort(address, port)}: ${explainListenError(code, address) ?? messageOf(cause)}`,
    { address, port },
    { cause },
  )
}

function explainListenError(code: string | undefined, address: string): string | undefined {
  if (code === 'EADDRINUSE') return 'the port is already in use. Choose another with dns_port.'
  if (code === 'EACCES')
    return 'permission denied. Set dns_port to 1024 or higher, or allow P2P Core to bind privileged ports.'
  if (code === 'EADDRNOTAVAIL')
    return `${address} is not an address of this machine. Set dns_address to a local address.`
  return undefined
}
