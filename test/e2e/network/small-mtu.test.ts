import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { suite, type TestContext, test } from 'node:test'
import type { Peers } from '../../../src/base/cluster/peer.ts'
import { checkCoordinators } from '../../../src/machines/client/doctor/network-checks.ts'
import type { NodeConfig } from '../../../src/config/index.ts'
import { SeedDialler } from '../../../src/network/seed-dialler.ts'
import { losesLargePackets } from '../../../src/node/index.ts'
import { systemClock as clock, systemRandom as random } from '../../../src/platform/index.ts'
import { dialUnverified } from '../../../src/transport/index.ts'
import { TestLog } from '../../unit/transport/nodes.ts'
import { eventually } from '../support/node-process.ts'

/** Starts a server that never completes a TLS handshake. @returns its address */
async function stalling(t: TestContext, answersSmallRequests: boolean): Promise<string> {
  const server = createServer((socket) => {
    socket.on('error', () => {})
    socket.on('data', (bytes) => {
      if (answersSmallRequests && String(bytes).startsWith('HEAD ')) socket.end('HTTP/1.1 400 Bad Request\r\n\r\n')
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close())
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}

suite('a path to the coordinator that loses only large packets', { concurrency: true }, () => {
  test('is named by doctor, and a silent coordinator is not mistaken for it', async (t) => {
    const coordinatorAddresses = [await stalling(t, true), await stalling(t, false)]
    const [lossy, silent] = await checkCoordinators({ coordinatorAddresses } as unknown as NodeConfig, Date.now)
    assert.match(lossy?.detail ?? '', /MTU problem/)
    assert.match(silent?.detail ?? '', /is not responding \(ETIMEDOUT\)/)
  })

  test('is named when a node joins', async (t) => {
    await assert.rejects(dialUnverified(await stalling(t, true), { timeoutMs: 100 }), {
      code: 'P2P_TRANSPORT_UNREACHABLE',
      message: /MTU problem; lower the MTU/,
    })
  })

  test("is named in a member's log", async (t) => {
    const address = await stalling(t, true)
    const log = new TestLog()
    const peers = { open: () => Promise.reject(new Error('the connection timed out')) } as unknown as Peers
    const view = { isNeeded: () => true, isAnnounced: () => false, member: () => undefined, onChange: () => {} }
    const dialler = new SeedDialler({ peers, clock, random, log, losesLargePackets, ...view }, () => [address])
    t.after(() => dialler.stop())
    dialler.check()
    await eventually(
      async () => log.lines,
      (lines) => lines.some(({ message }) => message.includes('MTU problem')),
    )
  })
})
