/*
 * An app with a connection pool, as the drivers' manuals show it. POST /NUMBER stores that number, POST /backlog writes much log that takes
 * no room in the database, and GET /url returns the database's URL.
 */
import { createServer } from 'node:http'
import pg from 'pg'
import { createClient } from 'redis'

const url = process.env['DATABASE_URL'] ?? ''

const MEGABYTE = 'x'.repeat(2 ** 20)
const BACKLOG_MEGABYTES = 48

/** @returns a function that stores a number or the backlog, and resolves with the response */
function connect(): (item: string) => Promise<string> {
  if (url.startsWith('redis')) {
    const open = () => createClient({ url, RESP: 2 }).on('error', () => {})
    const [client, waiting] = [open(), open()]
    for (const each of [client, waiting]) void each.connect()
    return async (item) => {
      if (item === 'backlog') for (let count = 0; count < BACKLOG_MEGABYTES; count++) await client.set(item, MEGABYTE)
      // WAIT blocks its connection, and would hide a loss in a switchover, so only every other write uses it.
      else if (Number(item) % 2 === 0) await client.sAdd('numbers', item)
      else if ((await Promise.all([waiting.sAdd('numbers', item), waiting.wait(1, 100)]))[1] > 0) return 'on a standby'
      return 'confirmed'
    }
  }
  const pool = new pg.Pool({ connectionString: url, max: 4 }).on('error', () => {})
  return async (item) => {
    await (item === 'backlog'
      ? pool.query('SELECT pg_logical_emit_message(false, $1, $2::text) FROM generate_series(1, $3)', [
          item,
          MEGABYTE,
          BACKLOG_MEGABYTES,
        ])
      : pool.query('INSERT INTO numbers VALUES ($1)', [item]))
    return 'confirmed'
  }
}

const store = connect()
createServer((request, response) => {
  if (request.method !== 'POST') return void response.end(request.url === '/url' ? url : '')
  store(request.url?.slice(1) ?? '').then(
    (text) => response.end(text),
    (error: Error) => response.end(error.message),
  )
}).listen(process.env['PORT'])
