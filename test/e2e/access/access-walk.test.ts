import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { request } from 'node:https'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { connect as connectTls, type TLSSocket } from 'node:tls'
import { WebSocket } from 'ws'
import type { TlsMaterial } from '../../../src/base/secrets/credentials.ts'
import { CertificateAuthority } from '../../../src/pki/coordinator/index.ts'
import { ACCESS } from '../../../src/access/rights/access-table.ts'
import { isBuiltInService } from '../../../src/base/services/service-name.ts'
import { splitCertificates } from '../../../src/pki/x509/pem.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { openssl } from '../../unit/pki/openssl.ts'
import { certifyWorker, openPeersOf, realNeeds } from '../support/certified-worker.ts'
import { send, succeeded, upload } from '../support/deployments.ts'
import {
  type Caller,
  CALLERS,
  EXPECTED,
  FOR_AGENTS,
  FOR_PREVIEWS,
  NOT_FOR_LIMITED,
} from '../support/expected-access.ts'
import { callMethod } from '../support/node-api.ts'
import { isLeftOut } from '../support/left-out.ts'
import { freePort, makeHome, p2p, startNode } from '../support/node-process.ts'
import { KEPT_ALIVE } from '../support/route-walk.ts'
import { createCoordinatorCredentials } from '../../support/coordinator-credentials.ts'

/** The credentials that a client presents. */
interface Client {
  tls?: TlsMaterial
  token?: string | undefined
}

interface Answer {
  status: number
  body: string
}

type Ask = (visitor: Client, method: string, path: string, body?: object) => Promise<Answer>

const COORDINATOR = 'coordinator-1'

async function startCoordinator(t: TestContext) {
  const home = makeHome(t)
  const port = await freePort()
  const file = home.config(COORDINATOR, {
    port,
    bind_address: '127.0.0.1',
    coordinator_mode: true,
    rate_limit_enabled: false,
  })
  const node = startNode(t, file)
  const { url, operatorFile } = await node.ready()
  const { credential, ca_certificate: ca } = JSON.parse(readFileSync(operatorFile as string, 'utf8')) as {
    credential: string
    ca_certificate: string
  }
  const ask: Ask = (visitor, method, path, body) => askOver({ url, ca }, visitor, method, path, body)
  const tokenFor = async (role: string): Promise<string> => {
    const answer = await ask({}, 'POST', '/auth/token', { credential, role, ttl_s: 3_600 })
    return (JSON.parse(answer.body) as { access_token: string }).access_token
  }
  const run = (...args: string[]) => p2p(args, { cwd: home.directory })
  const login = await run('login')
  assert.equal(login.code, 0, login.stderr)
  return { port, url, ca, ask, tokenFor, run, directory: home.directory }
}

function askOver(
  node: { url: string; ca: string },
  { tls, token }: Client,
  method: string,
  path: string,
  body?: object,
): Promise<Answer> {
  const text = body && JSON.stringify(body)
  return new Promise((resolve, reject) => {
    const outgoing = request(
      new URL(path, node.url),
      {
        method,
        ca: node.ca,
        ...(tls && { cert: tls.certificateChainPem, key: tls.keyPem }),
        checkServerIdentity: () => undefined,
        // A certificate is judged during the handshake.
        agent: tls ? false : KEPT_ALIVE,
        // The first request for the installer waits until the release is packed.
        timeout: 600_000,
        headers: {
          ...(token !== undefined && { authorization: `Bearer ${token}` }),
          ...(text !== undefined && { 'content-type': 'application/json', 'content-length': text.length }),
        },
      },
      (incoming) => {
        const status = incoming.statusCode as number
        // Streams never finish and archives are large. The response headers already show whether access was granted.
        if (/event-stream|gzip/.test(incoming.headers['content-type'] ?? '')) {
          incoming.destroy()
          resolve({ status, body: '' })
          return
        }
        let received = ''
        incoming.setEncoding('utf8').on('data', (chunk: string) => (received += chunk))
        incoming.on('end', () => resolve({ status, body: received }))
      },
    )
    outgoing.on('timeout', () => outgoing.destroy(new Error(`${method} ${path}: no response`)))
    outgoing.on('error', reject)
    outgoing.end(text)
  })
}

/** Every route and method of the table, with a sample value for each path parameter. */
const WAYS = EXPECTED.flatMap(([effect, allowed, ways]) =>
  ways.map((way) => {
    const [key, params = {}] = typeof way === 'string' ? [way] : way
    const [verb, pattern] = key.split(' ') as [string, string?]
    return { effect, allowed, key, params, verb, pattern }
  }),
)

/** A service without grants that calls any method of its node, and returns the error code. */
const PROBE = `import { defineService, method, z } from 'p2p-core/service'
export default defineService({ name: 'probe', version: '1.0.0', methods: {
  attempt: method({ description: 'Calls a method', public: true, params: z.object({ key: z.string(), params: z.any() }),
    async handler({ key, params }, { service }) {
      const [target, name] = key.split('/')
      try {
        const result = await service.proxy[target].local[name](params)
        if (result?.[Symbol.asyncIterator]) for await (const _ of result) break
        return 'succeeded'
      } catch (error) {
        return error.code
      }
    } }),
} })`

const rpc = (method: string, params: object) => ({ jsonrpc: '2.0', id: 1, method, params })

/** Tries every route and method as one kind of caller. @returns the results that differ from the table */
async function walk(ask: Ask, caller: Caller, client: () => Promise<Client>): Promise<string[]> {
  const wrong: string[] = []
  let credentials = await client()
  for (const { effect, allowed, key, params, verb, pattern } of WAYS) {
    if (caller === 'service' && pattern !== undefined) continue
    // It may read only the deployments of its previews, and `x` is none.
    if (caller === 'previews' && key === 'GET /api/deployments/{service}') continue
    const call = caller === 'service' ? rpc('probe/attempt', { key, params }) : rpc(key, params)
    // An array is a valid body for no route, so a permitted request changes as little as possible.
    const { status, body } =
      pattern === undefined
        ? await ask(credentials, 'POST', '/rpc', call)
        : await ask(credentials, verb, pattern.replaceAll(/\{\w+\}/g, 'x'), verb === 'GET' ? undefined : [])
    if (key === 'DELETE /auth/session') credentials = await client()
    // A method reports its own crash in the body of a 200 response.
    if (status === 500 || (!pattern && body.includes('P2P_RPC_INTERNAL')))
      wrong.push(`${key} crashed: ${status} ${body.slice(0, 200)}`)
    // Without HTTP/2, nobody gets a channel. An open route may still reject the credential in its request.
    if (status === 505 || (status === 401 && allowed === CALLERS)) continue
    const isDenied = status === 401 || status === 403 || (!pattern && body.includes('P2P_RPC_ACCESS_DENIED'))
    const isBeyondLimits = caller === 'limited' && (!pattern || NOT_FOR_LIMITED.includes(key))
    const isExpected =
      (allowed.includes(caller) && !isBeyondLimits) ||
      (caller === 'previews' && FOR_PREVIEWS.includes(key)) ||
      (caller === 'agent' && FOR_AGENTS.includes(key))
    if (isDenied === isExpected) wrong.push(`${effect}: ${key}: ${status} ${body.slice(0, 200)}`)
  }
  return wrong
}

test('every route and built-in method of a real node admits exactly the expected callers', async (t) => {
  const { port, url, ca, ask, tokenFor, run, directory } = await startCoordinator(t)
  const made = await run('token', 'create', '--uses', '9', '--output', 'json')
  const joinToken = (JSON.parse(made.stdout) as { token: string }).token
  const certify = (nodeId: string) => certifyWorker(t, { port, nodeId, token: joinToken })
  const worker = await certify('worker-1')

  const admin = { url, caCertificate: ca, accessToken: await tokenFor('admin') }
  const artifact = await upload(admin, join(directory, 'probe'), { 'main.ts': PROBE })
  await send(admin, 'PUT', '/api/deployments/probe', { artifact, healthy_ms: 1 })
  await succeeded(admin, 'probe')
  const account = (body: object) => send<Client>(admin, 'POST', '/api/users', body).then(({ token }) => ({ token }))
  const metrics = await account({ name: 'scraper', program: 'metrics' })
  const limited = await account({ name: 'ci', program: 'deploy', services: ['x'] })
  const previews = await account({ name: 'branches', program: 'previews', projects: ['x'] })
  const agent = await account({ name: 'helper', program: 'agent', projects: ['x'] })
  const user = (role: string) => async () => ({ token: await tokenFor(role) })
  const clients: Record<Caller, () => Promise<Client>> = {
    anonymous: async () => ({}),
    metrics: async () => metrics,
    previews: async () => previews,
    agent: async () => agent,
    viewer: user('viewer'),
    limited: async () => limited,
    operator: user('operator'),
    admin: user('admin'),
    service: user('admin'),
    worker: async () => ({ tls: worker.current() }),
  }
  const assertAnonymous = async (client: Client) =>
    assert.deepEqual(await walk(ask, 'anonymous', async () => client), [])

  await t.test('every route and built-in method has exactly one row', async () => {
    const { services } = (await callMethod(admin, { method: 'system/list_services' })) as {
      services: { name: string; builtin: boolean; methods: string[] }[]
    }
    const builtIn = services.filter((service) => service.builtin)
    assert.deepEqual(
      builtIn.filter(({ name }) => !isBuiltInService(name)),
      [],
    )
    const methods = builtIn.flatMap(({ name, methods: names }) => names.map((method) => `${name}/${method}`))
    assert.deepEqual(WAYS.map(({ key }) => key).sort(), [...Object.keys(ACCESS), ...methods].sort())
    const open = Object.entries(ACCESS).flatMap(([key, rule]) => (rule === 'open' ? key : []))
    assert.deepEqual(WAYS.flatMap(({ key, allowed }) => (allowed === CALLERS ? key : [])).sort(), open.sort())
  })

  for (const caller of CALLERS) {
    await t.test(caller, async () => assert.deepEqual(await walk(ask, caller, clients[caller]), []))
  }

  await t.test("a service's refused calls are in the audit log", async () => {
    assert.match((await run('audit', '--limit', '1000', '--output', 'json')).stdout, /node:coordinator-1\/probe/)
  })

  await t.test(
    'a limited token can neither change another service nor store a bundle that it may not deploy',
    async () => {
      for (const { key, verb, pattern } of WAYS) {
        if (verb === 'GET' || !pattern?.includes('{service}')) continue
        const { status } = await ask(limited, verb, pattern.replace('{service}', 'probe'), {})
        assert.equal(status, 403, key)
      }
      const ci = { ...admin, accessToken: limited.token as string }
      const program = (name: string) =>
        upload(ci, join(directory, name), { 'manifest.json': { name, exec: { command: 'true' } } })
      await assert.rejects(program('probe'), /403.*limited to x, so it cannot deploy other services/)
      const granted = { net: false, child_process: false, read: ['/etc'], write: [] }
      await assert.rejects(
        send(ci, 'PUT', '/api/deployments/x', { artifact: await program('x'), granted }),
        /cannot grant read=/,
      )
      const { artifacts } = await send<{ artifacts: { digest: string }[] }>(admin, 'GET', '/api/artifacts')
      assert.deepEqual(
        artifacts.map(({ digest }) => digest),
        [artifact],
      )
    },
  )

  await t.test('no service can be deployed under a name that nodes use as callers', async () => {
    for (const name of ['trust', 'front_door', 'deploy_agent']) {
      const digest = await upload(admin, join(directory, name), {
        'manifest.json': { name, exec: { command: 'true' } },
      })
      await assert.rejects(send(admin, 'PUT', `/api/deployments/${name}`, { artifact: digest }), /is reserved/)
    }
  })

  await t.test('a certificate from another CA, even one that names this cluster and its coordinator', async () => {
    await assertAnonymous({ tls: await foreignCoordinator(t, worker.identity().cluster) })
  })

  await t.test('a worker cannot obtain a certificate for another node or as a coordinator', async () => {
    const victim = await certify('worker-2')
    const taken = { code: 'P2P_PKI_NODE_ID_TAKEN' }
    await assert.rejects(certify('worker-2'), taken)
    await assert.rejects(certify(COORDINATOR), taken)
    assert.equal(victim.identity().nodeId, 'worker-2')
  })

  await t.test('WebSockets accept viewers and reject anonymous clients, nodes and cross-origin pages', async () => {
    const token = await tokenFor('viewer')
    const open = (visitor: Client, headers: Record<string, string> = {}): Promise<number> =>
      new Promise((resolve, reject) => {
        const socket = new WebSocket(`${url.replace('https', 'wss')}/ws/dashboard`, {
          ca,
          ...(visitor.tls && { cert: visitor.tls.certificateChainPem, key: visitor.tls.keyPem }),
          // Its types declare a boolean result, but node:tls treats any result as an error.
          checkServerIdentity: () => undefined as never,
          headers: { ...(visitor.token !== undefined && { authorization: `Bearer ${visitor.token}` }), ...headers },
        })
        socket.on('unexpected-response', (_request, response) => {
          resolve(response.statusCode as number)
          response.destroy()
        })
        socket.on('open', () => {
          resolve(101)
          socket.terminate()
        })
        socket.on('error', reject)
      })
    assert.equal(await open({ token }), 101)
    assert.equal(await open({}), 401)
    assert.equal(await open({ tls: worker.current() }), 403)
    assert.equal(await open({ token }, { origin: 'https://evil.example' }), 403)
  })

  await t.test('a revoked certificate loses its open connections and is treated as anonymous', async () => {
    const tls = worker.current()
    const socket: TLSSocket = connectTls({
      port,
      host: '127.0.0.1',
      ca,
      cert: tls.certificateChainPem,
      key: tls.keyPem,
      ALPNProtocols: ['http/1.1'],
      checkServerIdentity: () => undefined,
    })
    await once(socket, 'secureConnect')
    socket.write('GET /services HTTP/1.1\r\nHost: a\r\n\r\n')
    const [head] = await once(socket, 'data')
    assert.match(String(head), /^HTTP\/1\.1 200/)
    const cut = once(socket.resume(), 'close')
    const { peers } = await openPeersOf(t, worker)
    const channel = await peers.open({ addresses: [`127.0.0.1:${port}`] })
    const closed = once(channel.closed, 'abort')
    const revoked = await run('nodes', 'revoke', 'worker-1', '--yes')
    assert.equal(revoked.code, 0, revoked.stderr)
    await cut
    await closed
    await assertAnonymous({ tls })
  })

  await t.test('openssl finds the certificate in the CRL', { skip: isLeftOut('openssl') }, async () => {
    const [leaf = '', issuing = ''] = splitCertificates(worker.current().certificateChainPem)
    const der = await derOf(`${url}/internal/crl`, ca)
    const { output: pem } = openssl(['crl', '-inform', 'DER', '-in', 'der'], { der })
    const args = ['verify', '-crl_check', '-CRLfile', 'pem', '-CAfile', 'ca', '-untrusted', 'issuing', 'leaf']
    assert.match(openssl(args, { pem, ca, issuing, leaf }).output, /certificate revoked/)
  })
})

function derOf(url: string, ca: string): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const outgoing = request(url, { ca, checkServerIdentity: () => undefined, agent: false }, (incoming) => {
      incoming.toArray().then((chunks) => resolve(Buffer.concat(chunks)), reject)
    })
    outgoing.on('error', reject)
    outgoing.end()
  })
}

/** Returns a certificate with the same contents as the coordinator's, issued by a foreign CA. */
async function foreignCoordinator(t: TestContext, cluster: string): Promise<TlsMaterial> {
  const needs = { ...realNeeds, store: new MemoryStore() }
  const authority: CertificateAuthority & { start(signal: AbortSignal): Promise<void> } = new CertificateAuthority(
    needs,
    {
      cluster,
    },
  )
  const { signal } = new AbortController()
  await authority.start(signal)
  const names = { dnsNames: () => [], ipAddresses: () => [] }
  const identity = createCoordinatorCredentials({ ...needs, ca: authority }, { nodeId: COORDINATOR, ...names })
  await identity.start(signal)
  t.after(() => identity.stop())
  return identity.current()
}
