/*
 * Cloudflare's API v4, as far as zones need it. Paths, fields and the order within a batch follow the types of its npm package (7.3.0), which
 * are generated from its OpenAPI schema. The limits are from its documentation. The schema lists no error codes; they are those that users report.
 */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage } from 'node:http'
import { type AddressInfo, isIP } from 'node:net'
import { text } from 'node:stream/consumers'
import { z } from 'zod'
import { isPrivateAddress } from '../../../../src/base/net/private-address.ts'
import type { Clock } from '../../../../src/base/time.ts'
import type { Cleanup } from '../node-process.ts'
import { type TestZone, ZONE } from './dns-servers.ts'

export const RATE_LIMIT = { requests: 1_200, perMs: 300_000 }
const BATCH_MAX = 200
const ZONE_ID = 'a'.repeat(32)

const FIELDS = z.strictObject({
  name: z.string().endsWith(ZONE),
  type: z.string(),
  content: z.string(),
  ttl: z.literal(1).or(z.int().min(60).max(86_400)),
  proxied: z.boolean().optional(),
  comment: z.string().max(100).optional(),
})
const RECORD = FIELDS.extend({ id: z.string() })
const BATCH = z.strictObject({
  deletes: z.array(z.strictObject({ id: z.string() })).default([]),
  patches: z.array(RECORD).default([]),
  posts: z.array(FIELDS).default([]),
})
type Row = z.infer<typeof RECORD>
type Reply = [status: number, body: object]

const success = (result: unknown, more = {}): Reply => [
  200,
  { success: true, errors: [], messages: [], result, ...more },
]
const failure = (status: number, code: number, message: string): Reply => [
  status,
  { success: false, errors: [{ code, message }], messages: [], result: null },
]
const newId = (): string => randomBytes(16).toString('hex')
const lineOf = ({ name, type, content }: Row): string => `${name} ${type} ${content.replaceAll('"', '')}`

export class CloudflareMock implements TestZone {
  readonly secret = newId()
  readonly readOnlySecret = newId()
  port = 0
  rows: Row[] = []
  quota = 3_500
  /** The real maximum is larger. */
  pageMax = 100
  /** Undefined while only this part of the API is down. */
  proxyRanges: string[] | undefined = ['198.18.0.0/24']
  status = 'active'
  /** The only spelling by which the zone is found. */
  zoneName = ZONE
  /** The names whose records belong to another product, such as Workers. */
  readonly locked = new Set<string>()
  /** The time of each request. */
  readonly requests: number[] = []
  blockedUntilMs = 0
  readonly #clock: Clock

  constructor(clock: Clock) {
    this.#clock = clock
  }

  async start(t: Cleanup): Promise<this> {
    const server = createServer((request, response) => {
      text(request).then(
        (sent) => {
          const [status, body] = this.#reply(request, sent)
          if (status === 429)
            response.setHeader('retry-after', Math.ceil((this.blockedUntilMs - this.#clock.nowMs()) / 1_000))
          response
            .writeHead(status, { 'content-type': 'application/json', connection: 'close' })
            .end(JSON.stringify(body))
        },
        () => {},
      )
    }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    t.after(() => server.close().closeAllConnections())
    this.port = (server.address() as AddressInfo).port
    return this
  }

  settings: TestZone['settings'] = (port) => ({
    provider: 'cloudflare',
    endpoint: `http://127.0.0.1:${port}/client/v4`,
    secret: 'dns/key',
  })
  records = async (): Promise<string[]> => this.rows.map(lineOf).sort()
  edit: TestZone['edit'] = async ({ remove = [], add = [] }) => {
    this.rows = this.rows.filter((row) => !remove.includes(lineOf(row)))
    for (const [name = '', type = '', ...words] of add.map((line) => line.split(' ')))
      this.rows.push({ id: newId(), name, type, content: words.join(' '), ttl: 1, proxied: false })
  }

  #reply({ method, url = '', headers }: IncomingMessage, body: string): Reply {
    const nowMs = this.#clock.nowMs()
    this.requests.push(nowMs)
    if (nowMs - (this.requests.at(-RATE_LIMIT.requests - 1) ?? -Infinity) < RATE_LIMIT.perMs)
      this.blockedUntilMs = nowMs + RATE_LIMIT.perMs
    if (nowMs < this.blockedUntilMs) return failure(429, 971, 'Too many requests')
    const token = headers.authorization?.replace('Bearer ', '')
    const { pathname, searchParams: query } = new URL(url, 'http://localhost')
    const route = `${method} ${pathname.replace('/client/v4', '')}`
    if (route === 'GET /ips')
      return this.proxyRanges ? success({ ipv4_cidrs: this.proxyRanges, ipv6_cidrs: [], etag: '1' }) : [500, {}]
    if (token !== this.secret && token !== this.readOnlySecret) return failure(403, 9109, 'Invalid access token')
    switch (route) {
      case 'GET /zones':
        return this.#page(
          query.get('name') === this.zoneName
            ? [{ id: ZONE_ID, name: this.zoneName, status: this.status, name_servers: [] }]
            : [],
          query,
        )
      case `GET /zones/${ZONE_ID}/dns_records`:
        return this.#page(this.rows, query)
      case `POST /zones/${ZONE_ID}/dns_records/batch`:
        return token === this.secret ? this.#batch(body) : failure(403, 10000, 'Authentication error')
      default:
        return failure(404, 7003, 'No such route')
    }
  }

  #page(all: readonly object[], query: URLSearchParams): Reply {
    const page = Number(query.get('page') ?? 1)
    const size = Math.min(Number(query.get('per_page') ?? 20), this.pageMax)
    const rows = all.slice((page - 1) * size, page * size)
    const totals = { total_count: all.length, total_pages: Math.ceil(all.length / size) }
    return success(rows, { result_info: { page, per_page: size, count: rows.length, ...totals } })
  }

  #batch(body: string): Reply {
    const { data } = BATCH.safeParse(JSON.parse(body))
    if (!data || Object.values(data).flat().length > BATCH_MAX) return failure(400, 1004, 'DNS Validation Error')
    const rows = new Map(this.rows.map((row) => [row.id, row]))
    if ([...data.deletes, ...data.patches].some(({ id }) => this.locked.has(rows.get(id)?.name ?? '')))
      return failure(400, 1043, 'Unable to edit this record because it is read only')
    if (!data.deletes.every(({ id }) => rows.delete(id)) || !data.patches.every(({ id }) => rows.has(id)))
      return failure(404, 81044, 'Record does not exist')
    for (const change of [...data.patches, ...data.posts.map((post) => ({ ...post, id: newId() }))]) {
      const row = { ...rows.get(change.id), ...change }
      const others = [...rows.values()].filter(({ id, name }) => id !== row.id && name === row.name)
      const isValid =
        row.type === 'TXT'
          ? /^".*"$/.test(row.content) && !row.proxied
          : isIP(row.content) === (row.type === 'A' ? 4 : 6)
      if (!isValid) return failure(400, 1004, 'DNS Validation Error')
      if (row.proxied && isPrivateAddress(row.content))
        return failure(400, 9003, `Target ${row.content} is not allowed for a proxied record`)
      if (others.some((other) => lineOf(other) === lineOf(row))) return failure(400, 81058, 'Identical record exists')
      if (others.some(({ type }) => type === 'CNAME')) return failure(400, 81054, 'CNAME record exists')
      if (!rows.has(row.id) && rows.size >= this.quota) return failure(400, 81045, 'Record quota exceeded')
      rows.set(row.id, row.proxied ? { ...row, ttl: 1 } : row)
    }
    this.rows = [...rows.values()]
    return success(data)
  }
}
