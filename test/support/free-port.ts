import { once } from 'node:events'
import { createServer } from 'node:net'
import { nextFreePort } from '../../src/cli/local/free-port.ts'

/** Below the ephemeral port range. */
const PORT_FIRST = 20_000
const PORT_BLOCKS = 126
const PORTS_PER_BLOCK = 100

const taken = new Set<number>()
let block: Promise<number> | undefined
let turn: Promise<unknown> = Promise.resolve()

/** Returns a free loopback port that no other test in any process will get, even while nothing listens on it. */
export function freePort(host = '127.0.0.1'): Promise<number> {
  const port = turn.then(async () => {
    const free = await nextFreePort(await (block ??= reserveBlock()), host, taken)
    taken.add(free)
    return free
  })
  turn = port.catch(() => {})
  return port
}

/** Reserves a block of ports for this process by listening on the first one. @returns that port */
async function reserveBlock(): Promise<number> {
  for (;;) {
    const first = PORT_FIRST + PORTS_PER_BLOCK * Math.floor(Math.random() * PORT_BLOCKS)
    const mark = createServer().listen({ port: first, host: '127.0.0.1', exclusive: true })
    const isOurs = await once(mark, 'listening').then(
      () => true,
      () => false,
    )
    if (!isOurs) continue
    mark.unref()
    taken.add(first)
    return first
  }
}
