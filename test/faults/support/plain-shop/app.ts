/* A web app that stores numbers in the place that PLACE names, in the plainest way. POST /NUMBER stores one, and GET /all lists them. */
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import pg from 'pg'

interface Store {
  add(number: number): unknown
  list(): number[] | Promise<number[]>
}

const { PLACE = '', DATA = '', DATABASE_URL, PORT } = process.env

/** Reads the file only at the start and writes all of it with each number, so a second version would overwrite the numbers of the first. */
function inJsonFile(folder: string): Store {
  const file = join(folder, 'orders.json')
  const read = (): number[] => (existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : [])
  const numbers = read()

  return {
    add(number) {
      numbers.push(number)
      mkdirSync(folder, { recursive: true })
      writeFileSync(`${file}.new`, JSON.stringify(numbers))
      renameSync(`${file}.new`, file)
    },
    list: read,
  }
}

function inSqlite(): Store {
  const database = new DatabaseSync(join(DATA, 'shop.sqlite'))
  database.exec('PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS numbers (number int)')
  const insert = database.prepare('INSERT INTO numbers VALUES (?)')
  const select = database.prepare('SELECT number FROM numbers')

  return { add: (number) => insert.run(number), list: () => select.all().map(({ number }) => Number(number)) }
}

function inPostgres(): Store {
  const pool = new pg.Pool({ connectionString: DATABASE_URL }).on('error', () => {})

  return {
    add: (number) => pool.query('INSERT INTO numbers VALUES ($1)', [number]),
    list: async () => (await pool.query<{ number: number }>('TABLE numbers')).rows.map(({ number }) => number),
  }
}

const STORES: Record<string, () => Store> = {
  rows: inPostgres,
  sqlite: inSqlite,
  volume: () => inJsonFile(DATA),
  data: () => inJsonFile(DATA),
  home: () => inJsonFile(join(homedir(), '.shop')),
  beside: () => inJsonFile('.'),
}
const store = (STORES[PLACE] as () => Store)()

async function respond(method = '', path = ''): Promise<string> {
  if (method !== 'POST') return JSON.stringify(await store.list())

  await store.add(Number(path.slice(1)))
  return 'confirmed'
}

createServer((request, response) => {
  if (request.url === '/') return void response.end()

  respond(request.method, request.url).then(
    (text) => response.end(text),
    (error: Error) => response.writeHead(500).end(error.message),
  )
}).listen(PORT)
