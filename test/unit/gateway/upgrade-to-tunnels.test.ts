import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:http2'
import { Duplex } from 'node:stream'
import { test } from 'node:test'
import { connect as connectTls, createServer } from 'node:tls'
import { acceptTunnels, serveTunnels, upgradeToTunnels } from '../../../src/gateway/tunnel/upgrade-to-tunnels.ts'
import { systemClock } from '../../../src/platform/system-clock.ts'
import { NEVER } from '../transport/nodes.ts'

const PSK = { ciphers: 'PSK', maxVersion: 'TLSv1.2' } as const
const key = Buffer.alloc(32, 1)

test('starts HTTP/2 only after the write of the upgrade request has completed', async (t) => {
  let held: (() => void) | undefined
  let isHolding = false
  const near: Duplex = new Duplex({
    read() {},
    write(chunk, _encoding, done) {
      far.push(chunk)
      if (isHolding) held = done
      else done()
    },
  })
  const far: Duplex = new Duplex({
    read() {},
    write(chunk, _encoding, done) {
      near.push(chunk)
      done()
    },
  })
  const server = createServer({ ...PSK, pskCallback: () => key }, (accepted) => {
    t.after(() => accepted.destroy())
    accepted.once('data', () =>
      acceptTunnels(accepted, () => {
        serveTunnels(accepted, systemClock).on('error', () => {})
        // The client has the response by now.
        setImmediate(() => {
          isHolding = false
          held?.()
        })
      }),
    )
  })
  server.emit('connection', far)
  const pskCallback = () => ({ psk: key, identity: 'test' })
  const socket = connectTls({ ...PSK, socket: near, pskCallback, checkServerIdentity: () => undefined })
  await once(socket, 'secureConnect')
  await new Promise(setImmediate)
  isHolding = true
  const upgraded = await upgradeToTunnels(socket, { host: 'node' }, NEVER)
  assert.equal(upgraded.writableLength, 0)
  const session = connect('https://node', { createConnection: () => upgraded })
  t.after(() => session.destroy())
  await once(session, 'remoteSettings')
})
