import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { test } from 'node:test'
import { RpcError } from '../../../src/base/errors.ts'
import { sendInput, sendSignal } from '../../../src/cli/commands/services/command-input.ts'
import { requestFor, type RouteArguments } from '../../../src/client/session/api-client.ts'
import type { Session } from '../../../src/client/session/connect.ts'

type Route = 'PUT /services/{name}/exec/{run}'

const COMMAND = { service: 'db', run: 'a'.repeat(32), node: 'w1' }

/** A stub command that accepts at most `most` bytes of each chunk. */
function reader({ most = Number.POSITIVE_INFINITY, fails = 0 } = {}) {
  const taken: Buffer[] = []
  const queries: Record<string, string>[] = []
  let failures = fails
  const call = async (route: Route, ...options: RouteArguments<Route>) => {
    const { path, bytes = new Uint8Array() } = requestFor(route, ...options)
    const url = new URL(path, 'https://node')
    assert.equal(url.pathname, `/services/db/exec/${COMMAND.run}`)
    queries.push(Object.fromEntries(url.searchParams))
    if (failures-- > 0) throw new RpcError('P2P_TRANSPORT_CHANNEL_CLOSED', 'try again')
    taken.push(Buffer.from(bytes.subarray(0, most)))
    return { offset: Buffer.concat(taken).length }
  }
  return { session: { call } as unknown as Session, queries, text: () => Buffer.concat(taken).toString() }
}

const host = (input: PassThrough) => ({ input, pause: async () => {} })
const { signal } = new AbortController()

test('delivers all input in order despite failures and partial writes', async () => {
  for (const how of [{}, { most: 3 }, { fails: 2 }]) {
    const input = new PassThrough()
    const { session, text, queries } = reader(how)
    input.end('create table books')
    await sendInput(host(input), session, COMMAND, signal)
    assert.equal(text(), 'create table books')
    assert.deepEqual([queries[0]?.offset, queries[0]?.node, queries.at(-1)?.is_last], ['0', 'w1', 'true'])
  }
})

test('stops sending when the command closes stdin, and reports a rejection', async () => {
  const input = new PassThrough()
  input.write('y\n')
  const closed = { call: async () => ({ offset: 0, is_closed: true }) } as unknown as Session
  await sendInput(host(input), closed, COMMAND, signal)
  assert.equal(input.isPaused(), true)
  input.write('y\n')
  const refusing = { call: () => Promise.reject(new RpcError('P2P_RPC_ACCESS_DENIED', 'no')) } as unknown as Session
  await assert.rejects(sendInput(host(input), refusing, COMMAND, signal), { code: 'P2P_RPC_ACCESS_DENIED' })
})

test('does not fail if the command exits before its input or a signal arrives', async () => {
  const exited = { call: () => Promise.reject(new RpcError('P2P_SERVICE_NOT_FOUND', 'exited')) } as unknown as Session
  await assert.doesNotReject(sendInput(host(new PassThrough().end()), exited, COMMAND, signal))
  await assert.doesNotReject(sendSignal(exited, COMMAND, 'SIGINT'))
})
