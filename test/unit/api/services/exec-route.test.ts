import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RpcError } from '../../../../src/base/errors.ts'
import { StubAudit } from '../support/stub-audit.ts'
import { StubDeployments, StubSecrets } from '../support/stub-deployments.ts'
import { jsonBody, startStubNode } from '../support/stub-node.ts'

/** Starts a node whose worker runs commands. */
async function start({ isLeader = true } = {}) {
  const asked: unknown[] = []
  const audit = new StubAudit()
  const call = async (method: string, params: unknown, _context: object, target?: string): Promise<unknown> => {
    asked.push([method, params, target])
    return (async function* () {
      yield { stdout: 'aGk=' }
      yield {}
      yield { exit_code: 4 }
    })()
  }
  const node = await startStubNode({
    services: { call } as never,
    audit,
    ...(isLeader && { secrets: new StubSecrets() }),
  })
  const token = await node.tokenFor('operator')
  const exec = (body: object, name = 'inventory') =>
    node.ask(`/services/${name}/exec`, { ...jsonBody({ command: ['ls', '-l'], ...body }), token })
  return { node, asked, audit, exec, [Symbol.asyncDispose]: () => node[Symbol.asyncDispose]() }
}

test('runs a command on the named node and streams its output line by line', async () => {
  await using world = await start()
  const answer = await world.exec({ node: 'worker-1', timeout_seconds: 5 })
  assert.equal(answer.headers.get('content-type'), 'application/x-ndjson')
  assert.equal(answer.text, '{"stdout":"aGk="}\n{}\n{"exit_code":4}\n')
  const params = { service_name: 'inventory', command: ['ls', '-l'], timeout_seconds: 5 }
  assert.deepEqual(world.asked, [['deploy_agent/run_command', params, 'worker-1']])
  assert.match(JSON.stringify(world.audit.written), /on worker-1: ls -l/)
})

test("records a command without the service's secrets and recognisable passwords", async () => {
  await using world = await start()
  const command = ['import', 'secret-of-inventory', '--password', 'typed here', 'books']
  await world.exec({ node: 'worker-1', command })
  assert.match(JSON.stringify(world.audit.written), /on worker-1: import \[redacted] --password \[redacted] books/)
  assert.ok(JSON.stringify(world.asked).includes(JSON.stringify(command)))
})

test('records only the program on a node that does not know the secrets', async () => {
  await using world = await start({ isLeader: false })
  await world.exec({ node: 'worker-1', command: ['import', 'secret-of-inventory'] })
  assert.match(JSON.stringify(world.audit.written), /on worker-1: import \(only the leader records arguments\)/)
})

test('stops a command within seconds of its session being revoked, even if it has no output', async () => {
  const call = async (_method: string, _params: unknown, _context: object): Promise<unknown> =>
    (async function* () {
      yield { stdout: 'aGk=' }
      await new Promise(() => {})
    })()
  await using node = await startStubNode({ services: { call } as never })
  const token = await node.tokenFor('operator')
  const answer = await fetch(`${node.url}/services/inventory/exec`, {
    method: 'POST',
    body: JSON.stringify({ command: ['sleep', '1d'], node: 'worker-1' }),
    headers: { 'content-type': 'application/json', authorization: `Bearer ${token}` },
  })
  const reader = (answer.body as ReadableStream<Uint8Array>).getReader()
  assert.equal((await reader.read()).done, false)
  await node.ask('/auth/revoke', { method: 'POST', token })
  node.clock.advance(4_000)
  await assert.rejects(reader.read(), 'the connection is closed')
})

test('forwards command input to its node unchanged', async () => {
  const asked: unknown[] = []
  const call = async (...request: unknown[]): Promise<unknown> => {
    asked.push([request[0], request[1], request[3]])
    return { offset: 5 }
  }
  await using node = await startStubNode({ services: { call } as never })
  const token = await node.tokenFor('operator')
  const run = 'ab'.repeat(16)
  const send = (query: string, body: Uint8Array<ArrayBuffer>) => {
    const headers = { 'content-type': 'application/octet-stream' }
    return node.ask(`/services/inventory/exec/${run}?${query}`, { method: 'PUT', headers, body, token })
  }
  const answer = await send('node=worker-1&offset=2&is_last=true', new Uint8Array([0, 255, 10]))
  assert.deepEqual([answer.status, answer.json()], [200, { offset: 5 }])
  assert.deepEqual(asked, [
    ['deploy_agent/give_command_input', { run, offset: 2, data: 'AP8K', is_last: true }, 'worker-1'],
  ])
  assert.equal((await send('node=worker-1&offset=0&signal=SIGKILL', new Uint8Array())).status, 400)
  assert.equal((await send('node=worker-1&offset=0&signal=SIGINT', new Uint8Array())).status, 200)
  assert.equal((await send('node=worker-1&offset=0', new Uint8Array(600_000))).status, 413)
})

test('prepares and releases a stopped service on a node, and shows the error if the node rejects it', async () => {
  const call = async (): Promise<unknown> =>
    (async function* () {
      yield {}
      throw new RpcError('P2P_SERVICE_START_FAILED', 'there is no program psql')
    })()
  const deployments = new StubDeployments()
  await using node = await startStubNode({ services: { call } as never, deployments })
  const options = { ...jsonBody({ command: ['psql'] }), token: await node.tokenFor('operator') }
  const answer = await node.ask('/services/shop/exec', options)
  const stderr = Buffer.from('p2p: there is no program psql\n').toString('base64')
  assert.equal(answer.text, `{}\n{"stderr":"${stderr}"}\n{"exit_code":126}\n`)
  assert.deepEqual(deployments.done.slice(0, 2), [['prepareCommand', 'shop', undefined], ['release']])
})

test('rejects an invalid request before running anything', async () => {
  await using world = await start()
  for (const body of [{ command: [] }, { command: 'ls' }, { timeout_seconds: 0 }, { node: 'a b' }, { shell: true }]) {
    assert.equal((await world.exec(body)).status, 400, JSON.stringify(body))
  }
  const nowhere = await world.exec({}, 'nothing')
  assert.deepEqual([nowhere.status, nowhere.json().code], [404, 'P2P_SERVICE_NOT_FOUND'])
  assert.deepEqual(world.asked, [])
})
