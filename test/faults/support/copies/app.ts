/* An app with a connection pool, as the drivers' manuals show it. POST /NUMBER stores that number, and GET /url returns the database's URL. */
import { createServer } from 'node:http'
import pg from 'pg'
import { createClient } from 'redis'

/** Longer than gossip takes to announce a pause. */
const SLOW_SECONDS = 2
const url = process.env['DATABASE_URL'] ?? ''

/** @returns a function that stores a number, and resolves with the response */
function connect(): (number: string, isSlow: boolean) => Promise<string> {
  if (url.startsWith('redis')) {
    const open = () => createClient({ url, RESP: 2 }).on('error', () => {})
    const client = open()
    const waiting = open()
    for (const each of [client, waiting]) void each.connect()
    return async (number) => {
      // WAIT blocks its connection, and would hide a loss in a switchover, so only every other write uses it.
      if (Number(number) % 2 === 0) await client.sAdd('numbers', number)
      else if ((await Promise.all([waiting.sAdd('numbers', number), waiting.wait(1, 100)]))[1] > 0)
        return 'on a standby'
      return 'confirmed'
    }
  }
  const pool = new pg.Pool({ connectionString: url, max: 4 }).on('error', () => {})
  return async (number, isSlow) => {
    await pool.query('INSERT INTO numbers SELECT $1::int FROM pg_sleep($2)', [number, isSlow ? SLOW_SECONDS : 0])
    return 'confirmed'
  }
}

const store = connect()
createServer((request, response) => {
  if (request.method !== 'POST') return void response.end(request.url === '/url' ? url : '')
  const [number = '', query] = request.url?.slice(1).split('?') ?? []
  store(number, query === 'slow').then(
    (text) => response.end(text),
    (error: Error) => response.end(error.message),
  )
}).listen(process.env['PORT'])
