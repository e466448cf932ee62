import assert from 'node:assert/strict'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { test } from 'node:test'
import { isListening, portsOf } from '../../../../src/runtime/processes/listening-ports.ts'

test('detects a listening port without connecting', { skip: process.platform !== 'linux' }, async (t) => {
  for (const host of ['127.0.0.1', '0.0.0.0', '::1', '::']) {
    const server = createServer(() => assert.fail('nobody connects'))
    t.after(() => server.close())
    await once(server.listen(0, host), 'listening')
    const { port } = server.address() as AddressInfo
    assert.equal(await isListening(port), true, host)
    await new Promise((resolve) => server.close(resolve))
    assert.equal(await isListening(port), false, host)
  }
})

test('detects UDP ports, and lists the ports of a process', { skip: process.platform !== 'linux' }, async (t) => {
  const names = createSocket('udp4')
  t.after(() => names.close())
  await new Promise<void>((resolve) => void names.bind(0, '127.0.0.1', resolve))
  const { port } = names.address()
  assert.deepEqual([await isListening(port), await isListening(port, 'udp')], [false, true])
  const server = createServer()
  t.after(() => server.close())
  await once(server.listen(0, '127.0.0.2'), 'listening')
  assert.ok((await portsOf(process.pid)).includes((server.address() as AddressInfo).port))
})

test('finds every port on a machine with many listeners', { skip: process.platform !== 'linux' }, async (t) => {
  const ports: number[] = []
  for (let count = 0; count < 200; count++) {
    const server = createServer()
    t.after(() => server.close())
    await once(server.listen(0, '127.0.0.1'), 'listening')
    ports.push((server.address() as AddressInfo).port)
  }

  const found = await portsOf(process.pid)
  for (const port of ports) assert.ok(found.includes(port) && (await isListening(port)), String(port))
})
