import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { join } from 'node:path'
import { test } from 'node:test'
import { isLeftOut } from '../support/left-out.ts'
import { exposedSockets } from '../support/listening.ts'
import { eventually, makeHome, p2pRunner, startNode } from '../support/node-process.ts'

async function accepts(host: string, port: number): Promise<boolean> {
  const socket = connect(port, host)
  const isConnected = await once(socket, 'connect').then(
    () => true,
    () => false,
  )
  socket.destroy()
  return isConnected
}

test('a change of gateway_interfaces replaces a gateway that outlives its node', {
  skip: isLeftOut('network namespaces'),
}, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const run = p2pRunner({ cwd })
  const config = { coordinator_mode: true, bind_address: '127.0.0.1' }
  const node = startNode(t, home.config('one', config), { cwd, isAlone: true })
  await new Promise<void>((resolve) => node.whenWritten(/Ready:/, resolve))

  await run('login', '--credential-file', join(cwd, 'data/one/operator.json'))
  await run('gateways', 'add', 'one', '--http-port', '8080', '--https-port', '8443')
  await eventually(
    async () => exposedSockets().length,
    (count) => count === 2,
  )

  home.config('one', { ...config, gateway_interfaces: 'loopback' })
  // The shim starts the node process again, which reads the new configuration.
  const [, pid] = /"?pid"?[ =:]+(\d+)/.exec(node.output()) ?? assert.fail(node.output())
  process.kill(Number(pid), 'SIGKILL')
  await eventually(
    async () => exposedSockets().length,
    (count) => count === 0,
  )

  for (const host of ['127.0.0.1', '::1']) await eventually(() => accepts(host, 8_080), Boolean)
  assert.deepEqual(exposedSockets(), [])
  await node.stop()
})
