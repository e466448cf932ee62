/* A web app and its database, both plain Node.js programs, so that the tests which deploy them need nothing else installed. */
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { request } from 'node:https'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'

const HOST = 'guestbook.localhost'

/** Takes "PASSWORD ENTRY", stores the entry if there is one, and responds with all entries. */
const DATABASE = `import { createServer } from 'node:net'
import { DatabaseSync } from 'node:sqlite'
const [port, file] = process.argv.slice(2)
const db = new DatabaseSync(file)
db.exec('CREATE TABLE IF NOT EXISTS entries (text)')
createServer({ allowHalfOpen: true }, (socket) => {
  let query = ''
  socket.on('error', () => {}).on('data', (chunk) => (query += chunk)).on('end', () => {
    const [password, entry] = query.split(' ')
    if (password !== process.env.PASSWORD) return socket.end('wrong password')
    if (entry) db.prepare('INSERT INTO entries VALUES (?)').run(entry)
    socket.end(db.prepare('SELECT text FROM entries').all().map((row) => row.text).join())
  })
}).listen(Number(port), '127.0.0.1')`

const app = (version: string): string => `const { hostname, port } = new URL(process.env.DATABASE_URL)
require('http').createServer((request, response) => {
  let entries = ''
  require('net').connect(Number(port), hostname)
    .end(process.env.PASSWORD + ' ' + (request.method === 'POST' ? request.url.slice(1) : ''))
    .on('data', (chunk) => (entries += chunk))
    .on('error', (error) => (entries = error.code))
    .on('close', () => response.end('${version}: ' + entries))
}).listen(process.env.PORT, process.env.HOST, () => console.log('guestbook ${version} is listening'))`

const COMMON = ['--grant', 'net', '--healthy-for', '1s', '--secret', 'PASSWORD=password']

/** Writes the database's folder. @returns the arguments that deploy it, which need a secret named `password` */
export function databaseDeploy(cwd: string, nodeId: string): string[] {
  const exec = {
    command: 'node',
    args: ['main.mjs', '{port}', '{data}/entries.db'],
    env: { PASSWORD: '{secret:PASSWORD}' },
  }
  const manifest = {
    name: 'db',
    version: '1.0.0',
    exec,
    ports: { sql: 0 },
    permissions: { net: true },
    secrets: ['PASSWORD'],
  }
  write(cwd, { 'db/manifest.json': JSON.stringify(manifest), 'db/main.mjs': DATABASE })
  return ['deploy', 'db', '--count', '1', '--label', `node=${nodeId}`, ...COMMON]
}

/** Writes a version of the app's folder. @returns the arguments that deploy it on two workers */
export function guestbookDeploy(cwd: string, version: string): string[] {
  write(cwd, {
    'guestbook/package.json': JSON.stringify({ name: 'guestbook', version, scripts: { start: 'node server.js' } }),
    'guestbook/server.js': app(version),
  })
  const database = ['--uses', 'db=db:sql', '--env', 'DATABASE_URL=tcp://{uses:db}']
  return ['deploy', 'guestbook', '--count', '2', '--label', 'role=worker', '--host', HOST, ...database, ...COMMON]
}

/** Reads the guestbook through a gateway, after signing it if there is an entry. @returns "STATUS VERSION: ENTRIES", or the error */
export async function visit(gateway: { port: number; ca: string }, entry?: string): Promise<string> {
  const method = entry === undefined ? 'GET' : 'POST'
  const target = { host: '127.0.0.1', servername: HOST, headers: { host: HOST }, path: `/${entry ?? ''}` }
  try {
    const sent = request({ ...gateway, ...target, method, agent: false }).end()
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    return `${response.statusCode} ${await text(response)}`
  } catch (error) {
    return String(error)
  }
}

function write(cwd: string, files: Record<string, string>): void {
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true })
    writeFileSync(join(cwd, path), content)
  }
}
