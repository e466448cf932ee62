import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import { messageOf, PkiError } from '../../base/errors.ts'
import { CHALLENGE_PATH } from '../challenge.ts'

/** HTTP server that answers the coordinator's challenge while a node joins. */
export interface ChallengeServer {
  readonly port: number
  /** Serves the response to this challenge, replacing any previous one. */
  answer(challenge: string, keyAuthorization: string): void
  close(): Promise<void>
}

export type ListenChallenge = (options: {
  /** Port to listen on, or 0 for any free port. */
  port: number
  /** Address to listen on, or undefined for all addresses. */
  address: string | undefined
}) => Promise<ChallengeServer>

/** Maximum number of connections. The coordinator connects once per address, so a few are enough. */
const CONNECTIONS_MAX = 32

/**
 * Starts a plain HTTP server that serves exactly one path and returns 404 for all others. If the port is in use or not permitted, the server
 * falls back to a free port. The coordinator can still find it, because the certificate request includes the port.
 * @throws {PkiError} P2P_PKI_CHALLENGE_FAILED if the server cannot listen on the address at all
 */
export const listenChallenge: ListenChallenge = async ({ port, address }) => {
  let current: { path: string; body: string } | undefined
  const server = createServer(
    { headersTimeout: 5_000, requestTimeout: 5_000, maxHeaderSize: 4_096, keepAlive: false },
    (request, response) => {
      const isRequested = request.method === 'GET' && current !== undefined && request.url === current.path
      const body = isRequested && current ? current.body : ''
      response.writeHead(isRequested ? 200 : 404, { 'content-type': 'text/plain', connection: 'close' }).end(body)
    },
  )
  server.maxConnections = CONNECTIONS_MAX
  await listenOrElsewhere(server, port, address)
  const bound = server.address()
  return {
    port: typeof bound === 'object' && bound ? bound.port : port,
    answer: (challenge, body) => {
      current = { path: CHALLENGE_PATH + challenge, body }
    },
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve())
        server.closeAllConnections()
      }),
  }
}

async function listenOrElsewhere(server: Server, port: number, address: string | undefined): Promise<void> {
  try {
    await once(server.listen({ port, host: address, exclusive: true }), 'listening')
  } catch (error) {
    const code = (error as NodeJS.ErrnoException).code
    if (port !== 0 && (code === 'EADDRINUSE' || code === 'EACCES')) return listenOrElsewhere(server, 0, address)
    throw new PkiError(
      'P2P_PKI_CHALLENGE_FAILED',
      `The challenge server cannot listen on port ${port} of ${address ?? 'this machine'}: ${messageOf(error)}`,
      { port, address },
      { cause: error },
    )
  }
}
