/* A shop with a connection pool and a payment provider. Each path in MISTAKES triggers a bug, which lasts until the process exits. */
import { randomUUID } from 'node:crypto'
import { createServer, type IncomingMessage } from 'node:http'
import { setTimeout } from 'node:timers/promises'
import pg from 'pg'

const { PORT, DATABASE_URL, PROVIDER_URL = '', POOL_SIZE } = process.env
const INSTANCE = randomUUID()
/** A search keeps its connection for this long, so a crawler can saturate the app without using the CPU. */
const SEARCH_MS = 500

const ignore = (): void => {}
const pages = openPool(Number(POOL_SIZE))
const background = openPool(60)
let cache: Buffer | undefined
let leaked: Promise<unknown> | undefined

function openPool(max: number): pg.Pool {
  const pool = new pg.Pool({ connectionString: DATABASE_URL, max, maxUses: 20 })
  return pool.on('error', ignore).on('connect', (client) => client.on('error', ignore))
}

const MISTAKES: Record<string, () => unknown> = {
  async '/forget-commit'() {
    const client = await background.connect()
    await client.query('BEGIN; LOCK orders')
  },
  async '/forget-release'() {
    leaked ??= Promise.all(Array.from({ length: Number(POOL_SIZE) }, () => pages.connect()))
    // While this request is open, the next one goes to another instance.
    await Promise.all([leaked, setTimeout(200)])
  },
  async '/take-connections'() {
    const take = (): Promise<void> => background.connect().then(take, ignore)
    await take()
    setInterval(() => void take(), 1_000)
  },
  '/block'() {
    void setTimeout(100).then(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0))
  },
  '/fill-cache': () => (cache ??= Buffer.alloc(200 * 2 ** 20, 1)),
}

async function callProvider(): Promise<void> {
  const warning = globalThis.setTimeout(() => console.log('Still waiting for the payment provider'), 8_000)
  await fetch(`${PROVIDER_URL}/payments`, { method: 'HEAD' }).finally(() => clearTimeout(warning))
}

async function renderPage({ url, socket }: IncomingMessage): Promise<void> {
  const client = await pages.connect()
  try {
    if (socket.destroyed) return
    await client.query('SELECT count(*) FROM orders WHERE customer_of(id) = $1', [7])
    if (url === '/search') await setTimeout(SEARCH_MS)
  } finally {
    client.release()
  }

  if (url === '/orders') await callProvider()
}

async function respond(request: IncomingMessage): Promise<void> {
  const { url = '' } = request
  if (url === '/orders' || url === '/search') await renderPage(request)
  else await MISTAKES[url]?.()
}

createServer((request, response) => {
  respond(request).then(
    () => response.end(INSTANCE),
    (error: unknown) => {
      console.error(String(error))
      response.writeHead(500).end()
    },
  )
}).listen(PORT)
