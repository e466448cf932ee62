import { randomInt } from 'node:crypto'
import { createServer } from 'node:net'
import { RpcError } from '../../base/errors.ts'
import { CHOSEN_PORTS } from '../../base/net/port-table.ts'

const REMEMBERED_MAX = 2_000
const ATTEMPTS_MAX = 200

/** The latest candidates, oldest first. A port that was handed out looks free until its program has started. */
const recent = new Set<number>()

/**
 * Replaces each 0 in a manifest's `ports` with a free port. If another process binds it first, the supervisor starts the program again.
 * @throws {RpcError} P2P_SERVICE_START_FAILED if no port is free
 */
export async function chosenPorts(ports: Readonly<Record<string, number>> = {}): Promise<Record<string, number>> {
  const chosen = Object.entries(ports).map(async ([name, port]) => [name, port || (await freePort())] as const)
  return Object.fromEntries(await Promise.all(chosen))
}

async function freePort(): Promise<number> {
  const { min, max } = CHOSEN_PORTS
  let reason = ''
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    // At random, because several nodes on one machine would otherwise try the same ports at the same time.
    const port = randomInt(min, max + 1)
    if (recent.has(port)) continue
    recent.add(port)
    if (recent.size > REMEMBERED_MAX) recent.delete(recent.values().next().value as number)
    // On macOS, listening on all addresses succeeds even if the port is in use on one of them.
    const error = (await listenError(port)) ?? (await listenError(port, '127.0.0.1'))
    if (!error) return port
    reason = ` (${error.message})`
  }
  const message = `found no free port between ${min} and ${max}${reason}. Free some, or set a fixed port in "ports"`
  throw new RpcError('P2P_SERVICE_START_FAILED', message)
}

function listenError(port: number, host?: string): Promise<Error | undefined> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy())
    server.once('error', resolve)
    server.listen({ port, host }, () => server.close(() => resolve(undefined)))
  })
}
