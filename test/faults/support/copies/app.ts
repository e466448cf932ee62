/* An app with a connection pool, as the drivers' manuals show it. POST /NUMBER stores that number, and GET /url returns the database's URL. */
import { createServer } from 'node:http'
import pg from 'pg'
import { createClient } from 'redis'

const url = process.env['DATABASE_URL'] ?? ''

function connect(): (number: string) => Promise<unknown> {
  if (url.startsWith('redis')) {
    const client = createClient({ url, RESP: 2 }).on('error', () => {})
    void client.connect()
    return (number) => client.sAdd('numbers', number)
  }
  const pool = new pg.Pool({ connectionString: url, max: 4 }).on('error', () => {})
  return (number) => pool.query('INSERT INTO numbers VALUES ($1)', [number])
}

const store = connect()
createServer((request, response) => {
  if (request.method !== 'POST') return void response.end(request.url === '/url' ? url : '')
  store(request.url?.slice(1) ?? '').then(
    () => response.end('confirmed'),
    (error: Error) => response.end(error.message),
  )
}).listen(process.env['PORT'])
