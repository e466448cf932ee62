import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { SiteRequest } from '../../../src/cli/rehearsal/site-client.ts'
import { requestText, TestTraffic } from '../../../src/cli/rehearsal/test-traffic.ts'

const FORM = { 'content-type': 'application/x-www-form-urlencoded' }

interface Exchange {
  headers?: SiteRequest['headers']
  sent?: string
  status?: number
  type?: string
  received?: string
}

function exchange(traffic: TestTraffic, line: string, given: Exchange = {}): void {
  const { headers, sent = '', status = 200, type, received = '' } = given
  const [method = '', url = ''] = line.split(' ')
  const request = { method, url, headers: { host: 'localhost:8443', ...headers } }
  traffic.record(request, Buffer.from(sent), { status, type })(Buffer.from(received))
}

function wordsIn(traffic: TestTraffic, page: string, request: Partial<SiteRequest> = {}): string[] {
  return [...traffic.writtenWordsIn({ method: 'GET', url: '/', headers: {}, ...request }, Buffer.from(page)).keys()]
}

test('only values count as written, in forms, JSON and uploads', () => {
  const traffic = new TestTraffic()
  exchange(traffic, 'POST /a', { headers: FORM, sent: 'title=Buy+saffron' })
  exchange(traffic, 'PUT /b', { headers: FORM, sent: '{"title":{"amount":4711}}' })
  exchange(traffic, 'POST /c', {
    headers: { 'content-type': 'multipart/form-data; boundary=edge' },
    sent: '--edge\r\nContent-Disposition: form-data; name="title"\r\n\r\ncumin\r\n--edge--\r\n',
  })

  assert.deepEqual(wordsIn(traffic, 'title amount edge Buy saffron 4711 cumin'), ['saffron', '4711', 'cumin'])
  assert.deepEqual(traffic.writesWithout(['4711']), ['POST /a', 'POST /c'])
})

test('a word proves nothing if the site showed it first, or if the request carries it', () => {
  const traffic = new TestTraffic()
  exchange(traffic, 'GET /', { received: '<option>urgent</option>' })
  exchange(traffic, 'POST /', { headers: FORM, sent: 'kind=urgent&text=saffron' })

  assert.deepEqual(wordsIn(traffic, 'urgent saffron', { url: '/notes/saffron' }), ['saffron'])
  assert.deepEqual(wordsIn(traffic, 'saffron', { url: '/?q=Buy%20saffron' }), [])
  assert.deepEqual(wordsIn(traffic, 'saffron', { headers: { cookie: 'last=saffron' } }), [])
})

test('a refused form or a search does not spoil the words of a later write', () => {
  const traffic = new TestTraffic()
  exchange(traffic, 'POST /', { headers: FORM, sent: 'text=saffron', status: 422, received: 'saffron' })
  exchange(traffic, 'GET /?q=cumin', { received: 'Nothing found for cumin' })
  assert.equal(traffic.hasWritten, false)

  exchange(traffic, 'POST /', { headers: FORM, sent: 'text=saffron+cumin' })
  assert.deepEqual(wordsIn(traffic, 'saffron cumin'), ['saffron', 'cumin'])
})

test('it repeats whole GET requests and GraphQL queries, but nothing that writes or never ends', () => {
  const traffic = new TestTraffic()
  const query = '{"query":"query Notes { notes }"}'
  exchange(traffic, 'GET /page', { headers: { 'if-none-match': 'x', range: 'bytes=1-' }, status: 304 })
  exchange(traffic, 'GET /missing', { status: 404 })
  exchange(traffic, 'GET /events', { type: 'text/event-stream' })
  exchange(traffic, 'GET /live', { headers: { upgrade: 'websocket' }, status: 101 })
  exchange(traffic, 'POST /graphql', { sent: query })
  exchange(traffic, 'POST /graphql', { sent: '{"query":"query A { a } mutation B { b }"}' })
  exchange(traffic, 'POST /searches', { sent: '{"query":"query planning"}' })

  const headers = { host: 'localhost:8443' }
  assert.deepEqual(traffic.reads, [
    { method: 'GET', url: '/page', headers },
    { method: 'POST', url: '/graphql', headers, body: query },
  ])
  assert.deepEqual(traffic.writesWithout([]), ['WebSocket /live', 'POST /graphql', 'POST /searches'])
})

test('it keeps the last reads and the first failures, and prints no query', () => {
  const traffic = new TestTraffic()
  for (let index = 0; index < 250; index++) {
    exchange(traffic, `GET /${index}`)
    exchange(traffic, `POST /${index}?token=secret`, { headers: { host: 'api.localhost:8443' }, status: 500 })
  }

  assert.deepEqual([traffic.reads.length, traffic.reads.map(requestText)[0]], [200, 'GET /50'])
  assert.deepEqual([traffic.failures.length, traffic.failures[0]], [20, 'POST api.localhost/0: 500'])
})
