import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingHttpHeaders, type Server } from 'node:http'
import https from 'node:https'
import type { AddressInfo } from 'node:net'
import { test, type TestContext } from 'node:test'
import type { Clock } from '../../../src/base/time.ts'
import { CHALLENGE_PATH } from '../../../src/gateway/tunnel/tunnel-protocol.ts'
import { AcmeClient, generateAccountKey } from '../../../src/pki/coordinator/index.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { isLeftOut } from '../support/left-out.ts'
import { startPebble } from '../support/pebble.ts'

interface Reply {
  status: number
  headers?: IncomingHttpHeaders
  body?: string
}
/** Intercepts a request from the client to Pebble. Returns undefined to drop the connection. */
type Fault = (
  path: string,
  forward: () => Promise<Reply>,
  payload: Record<string, unknown>,
) => Promise<Reply | undefined>

const { signal } = new AbortController()
const pass: Fault = (_path, forward) => forward()
const problem = (status: number, type: string, more = {}, headers = {}): Reply => ({
  status,
  headers,
  body: JSON.stringify({ type: `urn:ietf:params:acme:error:${type}`, detail: 'injected', ...more }),
})

/** Applies a fault to the first request for this path that does not get a badNonce response. */
function first(prefix: string, fault: (forward: () => Promise<Reply>) => Promise<Reply | undefined>): Fault {
  let isDone = false
  return async (path, forward) => {
    if (isDone || !path.startsWith(prefix)) return forward()
    const reply = await fault(forward)
    isDone = !reply?.body?.includes('badNonce')
    return reply
  }
}

async function listen(t: TestContext, server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  return (server.address() as AddressInfo).port
}

/** Starts Pebble behind a fault-injecting proxy, with clients whose delays are recorded and shortened. */
async function startScene(t: TestContext) {
  const scene = { fault: pass, thumbprint: '', waits: [] as number[], accepted: [] as string[], userAgent: '' }
  const web = createServer(({ url = '' }, response) =>
    response.end(`${url.slice(CHALLENGE_PATH.length)}.${scene.thumbprint}`),
  )
  const { ca, tls, directory } = await startPebble(t, { httpPort: await listen(t, web), refused: [] })
  const proxy = https.createServer(tls, (request, response) => {
    const { url = '', method, headers } = request
    scene.userAgent = headers['user-agent'] ?? ''
    void request.toArray().then(async (chunks) => {
      const body = Buffer.concat(chunks).toString()
      const forward = async (): Promise<Reply> => {
        const outgoing = https.request(new URL(url, directory), { method, headers, ca, agent: false }).end(body)
        const [incoming] = await once(outgoing, 'response')
        const { 'content-length': _length, ...others } = incoming.headers
        if (incoming.statusCode < 300) scene.accepted.push(url)
        return {
          status: incoming.statusCode,
          headers: others,
          body: Buffer.concat(await incoming.toArray()).toString(),
        }
      }
      const payload = Buffer.from(body && JSON.parse(body).payload, 'base64url').toString()
      const reply = await scene.fault(url, forward, JSON.parse(payload || '{}'))
      if (reply) response.writeHead(reply.status, reply.headers).end(reply.body)
      else response.destroy()
    })
  })
  const origin = `https://localhost:${await listen(t, proxy)}`
  const clock: Clock = {
    ...systemClock,
    nowMs: () => systemClock.nowMs(),
    wallMs: () => systemClock.wallMs(),
    after(delayMs, fn) {
      scene.waits.push(delayMs)
      return systemClock.after(10, fn)
    },
  }
  return Object.assign(scene, {
    origin,
    count: (prefix: string) => scene.accepted.filter((path) => path.startsWith(prefix)).length,
    async client(options = {}, key?: string) {
      Object.assign(scene, { fault: pass, waits: [], accepted: [] })
      const client = await AcmeClient.create(
        clock,
        { directory: `${origin}/dir`, ca, ...options },
        key ?? (await generateAccountKey()),
      )
      scene.thumbprint = client.thumbprint
      return client
    },
  })
}

test('the ACME client against Pebble with injected faults', {
  skip: isLeftOut('pebble') && 'left out: pebble',
}, async (t) => {
  const scene = await startScene(t)

  await t.test('a lost response at any step repeats no challenge and issues one certificate', async () => {
    for (const step of ['/dir', '/sign-me-up', '/authZ', '/chalZ', '/my-order', '/finalize-order', '/certZ']) {
      const client = await scene.client()
      scene.fault = first(step, (forward) => forward().then((reply) => (reply.status < 300 ? undefined : reply)))
      await client.order('shop.example', signal)
      assert.deepEqual(['/order-plz', '/chalZ', '/finalize-order'].map(scene.count), [1, 1, 1], step)
    }
    assert.match(scene.userAgent, /^p2p-core\/\d\S* node\/\d/)
  })

  await t.test('resumes an order after a long outage or a bad download', async () => {
    const client = await scene.client()
    scene.fault = async (path, forward) => (path.startsWith('/certZ') ? { status: 502 } : forward())
    await assert.rejects(client.order('shop.example', signal), { code: 'P2P_PKI_BUSY', message: /HTTP 502/ })
    scene.fault = first('/certZ', async () => ({ status: 200, body: '<html>' }))
    const { chainPem } = await client.order('shop.example', signal)
    assert.ok(new X509Certificate(chainPem).checkHost('shop.example'))
    assert.equal(scene.count('/order-plz'), 1)
  })

  await t.test(
    'waits out a short Retry-After and reports a long one, which pauses all names if the status is 503',
    async () => {
      const client = await scene.client()
      scene.fault = first('/order-plz', async () => problem(429, 'rateLimited', {}, { 'retry-after': '17' }))
      await client.order('a.example', signal)
      const dates = { date: 'Tue, 01 Jan 2030 00:00:00 GMT', 'retry-after': 'Tue, 01 Jan 2030 00:00:23 GMT' }
      scene.fault = first('/finalize-order', async (forward) => {
        const reply = await forward()
        return reply.status < 300 ? { status: 200, headers: dates, body: '{"status":"processing"}' } : reply
      })
      await client.order('b.example', signal)
      assert.ok(scene.waits.includes(17_000) && scene.waits.includes(23_000), scene.waits.join())
      scene.fault = async () => problem(503, 'serverInternal', {}, { 'retry-after': '900' })
      const details = { type: 'serverInternal', status: 503, retryAfterMs: 900_000 }
      await assert.rejects(client.order('c.example', signal), { code: 'P2P_PKI_BUSY', details })
      scene.fault = pass
      await assert.rejects(client.order('d.example', signal), { code: 'P2P_PKI_BUSY' })
    },
  )

  await t.test('re-registers a missing account and reports a deactivated one', async () => {
    let isDeactivated = false
    const client = await scene.client({ onDeactivated: async () => void (isDeactivated = true) })
    scene.fault = first('/order-plz', async () => problem(400, 'accountDoesNotExist'))
    await client.order('shop.example', signal)
    assert.equal(scene.count('/sign-me-up'), 2)
    const reply = problem(403, 'unauthorized', { detail: 'Account has been deactivated' })
    scene.fault = async (path, forward) => (['/order-plz', '/sign-me-up'].includes(path) ? reply : forward())
    await assert.rejects(client.order('shop.example', signal), /deactivated\. Restart the coordinator/)
    assert.ok(isDeactivated)
  })

  await t.test('does not retry a failed validation, and reports the reason for each error', async () => {
    const client = await scene.client()
    scene.thumbprint = 'wrong'
    await assert.rejects(client.order('shop.example', signal), {
      code: 'P2P_PKI_REJECTED',
      message: /unauthorized: .*wrong/,
    })
    assert.equal(scene.count('/order-plz'), 1)
    const subproblems = [{ type: 'urn:ietf:params:acme:error:caa', detail: 'CAA forbids shop.example' }]
    scene.fault = first('/order-plz', async () => problem(400, 'compound', { subproblems }))
    await assert.rejects(client.order('shop.example', signal), /compound: injected; caa: CAA forbids shop.example/)
    const misdirected = await scene.client({ directory: `${scene.origin}/nothing` })
    await assert.rejects(misdirected.order('shop.example', signal), /is not an ACME directory \(HTTP 404\)/)
    const distrustful = await scene.client({ ca: undefined })
    await assert.rejects(distrustful.order('shop.example', signal), /Cannot reach .*certificate/)
  })

  await t.test(
    'identifies the issuer by the account when renewal information is unavailable, and updates the contact',
    async () => {
      const key = await generateAccountKey()
      const { chainPem } = await (await scene.client({ email: 'a@shop.example' }, key)).order('shop.example', signal)
      const withoutInfo: Fault = async (_path, forward) => {
        const reply = await forward()
        return { ...reply, body: reply.body?.replace('"renewalInfo"', '"unused"') ?? '' }
      }
      const stranger = await scene.client()
      scene.fault = withoutInfo
      assert.equal(await stranger.hasIssued(chainPem, signal), false)
      const owner = await scene.client({ email: 'b@shop.example' }, key)
      scene.fault = withoutInfo
      assert.equal(await owner.hasIssued(chainPem, signal), true)
      await owner.order('shop.example', signal)
      assert.equal(scene.count('/my-account'), 1)
    },
  )

  await t.test(
    'reads renewal information, and names the old certificate in a renewal unless it was already replaced',
    async () => {
      const client = await scene.client()
      const { chainPem } = await client.order('shop.example', signal)
      const suggestedWindow = { start: '2030-01-01T00:00:00Z', end: '2030-01-02T00:00:00Z' }
      let info: Reply = { status: 200, headers: { 'retry-after': '60' }, body: JSON.stringify({ suggestedWindow }) }
      const ids: unknown[] = []
      scene.fault = async (path, forward, { replaces }) => {
        if (path.startsWith('/ari/') || replaces) {
          ids.push(replaces ?? path.slice('/ari/'.length))
          return replaces ? problem(409, 'alreadyReplaced') : info
        }
        const reply = await forward()
        if (path !== '/dir') return reply
        return {
          ...reply,
          body: JSON.stringify({ ...JSON.parse(reply.body ?? ''), renewalInfo: `${scene.origin}/ari` }),
        }
      }
      const window = { startMs: Date.UTC(2030, 0, 1), endMs: Date.UTC(2030, 0, 2), retryAfterMs: 60_000 }
      assert.deepEqual(await client.renewalInfo(chainPem, signal), window)
      await client.order('shop.example', signal, chainPem)
      assert.deepEqual(ids, [ids[0], ids[0]])
      assert.equal(scene.count('/chalZ'), 1, 'the valid authorization is reused')
      const [keyId = '', serial = ''] = String(ids[0]).split('.')
      const { raw, serialNumber } = new X509Certificate(chainPem)
      assert.equal(BigInt(`0x${Buffer.from(serial, 'base64url').toString('hex')}`), BigInt(`0x${serialNumber}`))
      assert.ok(raw.includes(Buffer.concat([Buffer.of(0x80, 20), Buffer.from(keyId, 'base64url')])))
      assert.equal(await client.hasIssued(chainPem, signal), true)
      info = problem(404, 'malformed')
      assert.equal(await client.hasIssued(chainPem, signal), false)
    },
  )
})
