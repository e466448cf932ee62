import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { test } from 'node:test'
import type { HostCommand } from '../../../../src/runtime/index.ts'
import { commandOutput } from '../../../../src/deploy/agent/command-output.ts'
import { RunningCommands } from '../../../../src/deploy/agent/running-command.ts'
import type { ServiceCommand } from '../../../../src/deploy/contract/service-command.ts'
import { systemRandom } from '../../../../src/platform/index.ts'
import { createAgentService } from '../../../../src/deploy/agent/agent-service.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryNetwork } from '../../service/support/memory-peers.ts'
import { call, introduce, startNode, turn, VIEWER } from '../../service/support/node.ts'

type End = { code: number | null; signal: NodeJS.Signals | null }

/** A runner whose command is controlled by the test. */
function started(seconds = 60, attach?: ServiceCommand['attach']) {
  const clock = new ManualClock()
  const gone = new AbortController()
  const stdout = new PassThrough()
  const stderr = new PassThrough()
  const end = Promise.withResolvers<End>()
  const orders: HostCommand[] = []
  const host = {
    runCommand: (_name: string, order: HostCommand): Promise<End> => {
      orders.push(order)
      order.takeOutput(stdout, stderr)
      order.signal.addEventListener('abort', () => end.reject(order.signal.reason))
      return end.promise
    },
  }
  const command = { command: ['tar', '-c', '.'], timeout_seconds: seconds, ...(attach && { attach }) }
  const needs = { clock, random: systemRandom, host, running: new RunningCommands(clock) }
  const news = commandOutput(needs, 'shop', command, gone.signal)
  return { clock, gone, stdout, stderr, end, orders, news, needs }
}

test('streams arbitrary output bytes unchanged, followed by the exit code', async () => {
  const { stdout, stderr, end, orders, news } = started()
  const first = news.next()
  const bytes = Buffer.from([0, 255, 10, 128])
  stdout.write(bytes)
  assert.deepEqual(await first, { done: false, value: { stdout: bytes.toString('base64') } })
  stderr.write('odd')
  assert.deepEqual((await news.next()).value, { stderr: Buffer.from('odd').toString('base64') })
  end.resolve({ code: 3, signal: null })
  assert.deepEqual((await news.next()).value, { exit_code: 3 })
  assert.equal((await news.next()).done, true)
  assert.deepEqual([orders[0]?.command, orders[0]?.args], ['tar', ['-c', '.']])
})

test('gives an attached client the command ID, accepts its input and supports a terminal', async () => {
  const terminal = { columns: 100, rows: 30, type: 'xterm' }
  const { end, orders, news, needs } = started(60, { input: true, terminal })
  const { run = '' } = (await news.next()).value as { run?: string }
  const [order] = orders
  const line = "stty sane cols 100 rows 30; exec 'tar' '-c' '.'"
  assert.deepEqual([order?.command, order?.args], ['script', ['-qefc', line, '/dev/null']])
  assert.equal(order?.env?.TERM, 'xterm')
  const stdin = new PassThrough()
  order?.takeInput?.(stdin)
  await needs.running.give({ run, offset: 0, data: Buffer.from('hi').toString('base64') })
  assert.equal(String(stdin.read()), 'hi')
  end.resolve({ code: 0, signal: null })
  assert.deepEqual((await news.next()).value, { exit_code: 0 })
  await news.next()
  await assert.rejects(needs.running.give({ run, offset: 2 }), { code: 'P2P_SERVICE_NOT_FOUND' })
})

test('sends heartbeats for a silent command and kills it on timeout', async () => {
  const { clock, news } = started(15)
  const beat = news.next()
  clock.advance(10_000)
  assert.deepEqual((await beat).value, {})
  const last = news.next()
  clock.advance(5_000)
  const { stderr = '' } = (await last).value as { stderr?: string }
  assert.match(Buffer.from(stderr, 'base64').toString(), /timed out after 15 s/)
  assert.deepEqual((await news.next()).value, { exit_code: 137 })
})

test('kills the command when the client disconnects', async () => {
  for (const leave of ['gone', 'return'] as const) {
    const { gone, stdout, orders, news } = started()
    const first = news.next()
    stdout.write('x')
    await first
    if (leave === 'gone') gone.abort(new Error('hung up'))
    else await news.return(undefined)
    assert.equal(orders[0]?.signal.aborted, true, leave)
  }
})

test('applies backpressure when the client is slow', async () => {
  const { stdout, end, news } = started()
  const first = news.next()
  for (let part = 0; part < 100; part++) stdout.write(String(part))
  await first
  assert.equal(stdout.isPaused(), true)
  let text = '0'
  for (let part = 1; part < 100; part++) {
    const { stdout: given = '' } = (await news.next()).value as { stdout?: string }
    text += Buffer.from(given, 'base64').toString()
  }
  end.resolve({ code: 0, signal: null })
  assert.equal(text, Array.from({ length: 100 }, (_, part) => part).join(''))
})

test('streams output across the cluster and kills the command when the user disconnects', async () => {
  const { clock, stdout, end, orders, needs } = started()
  const run = (service: string, command: Parameters<typeof commandOutput>[2], signal: AbortSignal) =>
    commandOutput(needs, service, command, signal)
  const agent = createAgentService({ run, isCoordinator: () => true, load: async () => {} } as never, {
    softwareVersion: '1',
  })
  const network = new MemoryNetwork()
  const coordinator = await startNode({ nodeId: 'c1', role: 'coordinator', clock, network })
  const worker = await startNode({ nodeId: 'w1', clock, network, services: [agent] })
  introduce(coordinator, worker)
  const ask = (options: Parameters<typeof call>[3] = {}) =>
    call(
      coordinator,
      'deploy_agent/run_command',
      { service_name: 'shop', command: ['ls'] },
      { target: 'w1', ...options },
    )
  await assert.rejects(ask({ caller: VIEWER }), { code: 'P2P_RPC_ACCESS_DENIED' })
  const items = ((await ask()) as AsyncIterable<object>)[Symbol.asyncIterator]()
  const first = items.next()
  for (let i = 0; i < 20 && orders.length === 0; i++) await turn()
  stdout.write('one')
  assert.deepEqual((await first).value, { stdout: Buffer.from('one').toString('base64') })
  await items.return?.()
  for (let i = 0; i < 50 && !orders[0]?.signal.aborted; i++) await turn()
  assert.equal(orders[0]?.signal.aborted, true)
  end.resolve({ code: 0, signal: null })
  await Promise.all([coordinator, worker].map(({ manager }) => manager.stop()))
})
