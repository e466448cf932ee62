import assert from 'node:assert/strict'
import { test } from 'node:test'
import { jsonBody, type StubNode, startStubNode } from '../support/stub-node.ts'

const PASSWORD = 'correct horse battery staple'
const HOUR_MS = 3_600_000
const CHECK_MS = 4_000

/** Starts a node whose commands and method streams send one line for each call of `tick`. */
async function start() {
  let next = Promise.withResolvers<void>()
  async function* ticking<T>(item: T): AsyncGenerator<T> {
    for (;;) {
      const { promise } = next
      yield item
      await promise
    }
  }
  const call = async () => ticking({ stdout: 'aGk=' })
  const handleRpc = async () => ({ status: 200, lines: ticking('{}\n') })
  const node = await startStubNode({ services: { call, handleRpc } as never })
  const asAdmin = async (path: string, init: RequestInit) => {
    const answer = await node.ask(path, { ...init, token: await node.tokenFor('admin') })
    assert.ok(answer.status < 300, answer.text)
    return answer
  }
  const tick = (): void => {
    const { resolve } = next
    next = Promise.withResolvers()
    resolve()
  }
  return { node, asAdmin, tick, [Symbol.asyncDispose]: () => node[Symbol.asyncDispose]() }
}

async function signIn(node: StubNode, name: string): Promise<{ access_token: string; refresh_token: string }> {
  return (await node.ask('/auth/token', jsonBody({ name, password: PASSWORD, ttl_s: 60 }))).json()
}

/** Starts a command and a method stream, and reads the first line of each. */
function openStreams(node: StubNode, token: string) {
  const headers = { 'content-type': 'application/json', authorization: `Bearer ${token}` }
  const body = JSON.stringify({ command: ['sleep', '9d'], node: 'worker-1' })
  return Promise.all(
    ['/services/inventory/exec', '/rpc'].map(async (path) => {
      const answer = await fetch(node.url + path, { method: 'POST', headers, body })
      assert.equal(answer.status, 200)
      const reader = (answer.body as ReadableStream<Uint8Array>).getReader()
      await reader.read()
      return reader
    }),
  )
}

/** Advances the clock until the streams have been closed. */
async function expectClosed(node: StubNode, readers: ReadableStreamDefaultReader[]): Promise<void> {
  let isClosed = false
  const closed = Promise.all(readers.map((reader) => assert.rejects(reader.read()))).finally(() => (isClosed = true))
  for (let round = 0; round < 200; round++) {
    if (isClosed) break
    node.clock.advance(CHECK_MS)
    await node.ask('/health')
  }
  assert.ok(isClosed, 'a stream is still open')
  await closed
}

const CHANGES: Record<string, [string, RequestInit]> = {
  'removing a user': ['/api/users/ada', { method: 'DELETE' }],
  'resetting a user': ['/api/users/ada/reset', jsonBody({})],
  "lowering a user's role": ['/api/users/ada/role', jsonBody({ role: 'viewer' }, 'PUT')],
}

for (const [change, request] of Object.entries(CHANGES)) {
  for (const [age, ageMs] of [
    ['token', HOUR_MS],
    ['session', 30 * HOUR_MS],
  ] as const) {
    test(`${change} ends streams whose ${age} has expired, and no one else's`, async () => {
      await using world = await start()
      const { node, asAdmin, tick } = world
      for (const name of ['ada', 'bob'])
        await asAdmin('/api/users', jsonBody({ name, role: 'operator', password: PASSWORD }))
      const adas = await openStreams(node, (await signIn(node, 'ada')).access_token)
      const bobs = await openStreams(node, (await signIn(node, 'bob')).access_token)
      node.clock.advance(ageMs)
      // A sign-in deletes the expired sessions.
      await signIn(node, 'bob')
      tick()
      for (const reader of [...adas, ...bobs]) assert.equal((await reader.read()).done, false)

      await asAdmin(...request)

      await expectClosed(node, adas)
      tick()
      for (const reader of bobs) assert.equal((await reader.read()).done, false)
    })
  }

  test(`${change} ends a service account's streams too`, async () => {
    await using world = await start()
    const { token } = (await world.asAdmin('/api/users', jsonBody({ name: 'ada', program: 'operator' }))).json()
    const streams = await openStreams(world.node, token)
    await world.asAdmin(...request)
    await expectClosed(world.node, streams)
  })
}

test('signing out ends streams whose token has expired', async () => {
  await using world = await start()
  const { node } = world
  await world.asAdmin('/api/users', jsonBody({ name: 'ada', role: 'operator', password: PASSWORD }))
  const { access_token, refresh_token } = await signIn(node, 'ada')
  const streams = await openStreams(node, access_token)
  node.clock.advance(HOUR_MS)
  assert.equal((await node.ask('/auth/revoke', jsonBody({ refresh_token }))).status, 200)
  await expectClosed(node, streams)
})

test('signing out ends a long poll', async () => {
  await using node = await startStubNode()
  const token = await node.tokenFor('viewer')
  const index = (await node.ask('/cluster/nodes', { token })).headers.get('x-p2p-index')
  const poll = assert.rejects(node.ask(`/cluster/nodes?index=${index}`, { token }), { message: 'fetch failed' })
  await node.ask('/cluster/nodes', { token })
  await node.ask('/auth/revoke', { method: 'POST', token })
  node.clock.advance(CHECK_MS)
  await poll
})
