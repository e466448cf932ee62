import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { connect } from 'node:net'
import { test } from 'node:test'
import type { PublicAuthority } from '../../../src/gateway/coordinator/index.ts'
import { startTestGateway } from '../support/gateway.ts'
import { eventually } from '../support/node-process.ts'

test('reports which process is using a port, and binds the port once it is free', async (t) => {
  const door = await startTestGateway(t, { shop: (_request, response) => response.end('shop') })
  const other = createServer().listen(door.gateway.httpPort)
  t.after(() => other.close())
  await once(other, 'listening')
  await door.door.setGateway(door.gateway)
  const { problem } = await eventually(
    async () => door.door.gatewayState('edge-1'),
    ({ state }) => state !== 'starting',
  )
  assert.match(
    problem ?? '',
    new RegExp(`^Port ${door.gateway.httpPort} is in use by \\S+ \\(process ${process.pid}\\)`),
  )
  assert.match(problem ?? '', /Stop it, or put the gateway behind it: p2p gateways add/)
  other.close()
  await door.lead('shop.example', 'shop')
  assert.equal((await door.ask('shop.example')).body, 'shop')
  await eventually(
    async () => door.door.gatewayState('edge-1').state,
    (state) => state === 'running',
  )
})

test('a gateway whose disk is full applies an allow list, and is reported until it has stored it', async (t) => {
  const door = await startTestGateway(t, { shop: (_request, response) => response.end('shop') })
  await door.lead('shop.example', 'shop')
  const plan = async () => door.door.gatewayState('edge-1').plan
  await eventually(plan, (problem) => problem === undefined)
  door.agentStore.failure = new Error('The disk is full')
  await door.lead('shop.example', 'shop', { allow: ['192.0.2.0/24'] })
  await eventually(
    () => door.ask('shop.example'),
    ({ status }) => status === 403,
  )
  await eventually(plan, (problem) => problem?.state === 'unsaved')
  door.agentStore.failure = undefined
  await eventually(plan, (problem) => problem === undefined)
})

test('a machine without a network serves its own sites', async (t) => {
  const door = await startTestGateway(t, { shop: (_request, response) => response.end('shop') }, { isOffline: true })
  await door.lead('shop.example', 'shop')
  assert.equal((await door.ask('shop.example')).body, 'shop')
})

test('a CA that refuses or is down affects only the public certificate of the host', async (t) => {
  let answer = 'urn:ietf:params:acme:error:rejectedIdentifier: The name is not allowed'
  const asked: string[] = []
  const publicAuthority: PublicAuthority = {
    thumbprint: 'a'.repeat(43),
    order(name) {
      asked.push(name)
      return Promise.reject(new Error(answer))
    },
  }
  const probes = {
    resolve: async (name: string) => (name.startsWith('lost') ? [] : ['127.0.0.1']),
    domainOf: async (name: string) => name,
    ask: async () => {},
  }
  const door = await startTestGateway(
    t,
    { shop: (_request, response) => response.end('shop') },
    { publicAuthority, probes },
  )
  await door.lead('shop.example', 'shop')
  await door.lead('lost.example', 'shop')
  const problemOf = (name: string) =>
    eventually(
      async () => door.door.certificateOf(name)?.problem,
      (problem) => problem !== undefined,
    )
  assert.match((await problemOf('shop.example')) ?? '', /The name is not allowed/)
  assert.match((await problemOf('lost.example')) ?? '', /waiting for DNS/)
  assert.deepEqual(
    asked,
    ['shop.example'],
    'an order that would be refused is not made, and one that was is not repeated',
  )
  for (const name of ['shop.example', 'lost.example']) assert.equal((await door.ask(name)).status, 200)

  answer = 'connect ECONNREFUSED'
  assert.equal(door.door.renewCertificate('shop.example'), true)
  await eventually(
    async () => door.door.certificateOf('shop.example')?.problem,
    (problem) => /ECONNREFUSED/.test(problem ?? ''),
  )
})

test('a client that does not read a large response neither grows gateway memory nor blocks other clients', async (t) => {
  const chunk = Buffer.alloc(1_000_000)
  let written = 0
  const door = await startTestGateway(t, {
    shop(asked, response) {
      if (asked.url === '/') {
        response.end('shop')
        return
      }
      const write = (): void => {
        while (response.write(chunk)) written += chunk.length
        written += chunk.length
      }
      response.on('drain', write)
      write()
    },
  })
  await door.lead('shop.example', 'shop')
  const silent = connect(door.gateway.httpPort, '127.0.0.1')
  silent.pause()
  silent.write('GET /endless HTTP/1.1\r\nhost: shop.example\r\n\r\n')
  // Writes stop once the buffers along the path are full.
  let before = -1
  await eventually(
    async () => {
      const isStill = written > 0 && written === before
      before = written
      return isStill
    },
    (isStill) => isStill,
  )
  assert.ok(written < 40_000_000, `${written} bytes in flight`)
  assert.equal((await door.ask('shop.example')).body, 'shop')
  silent.destroy()
})
