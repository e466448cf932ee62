import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, globSync, writeFileSync } from 'node:fs'
import { connect as connectHttp2 } from 'node:http2'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import type { Duplex } from 'node:stream'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { connect as connectTls } from 'node:tls'
import { HAPROXY } from '../../../scripts/parts.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { startTestGateway } from '../support/gateway.ts'
import { eventually, freePort } from '../support/node-process.ts'

const PROGRAM = join(HAPROXY, 'usr/sbin/haproxy')
const BALANCER = '127.0.0.2'
const OFFICE = '127.0.0.3'
const STRANGER = '127.0.0.4'
const CDN = '127.0.0.5'
const SENDERS = { v1: 'send-proxy', v2: 'send-proxy-v2 proxy-v2-options crc32c', none: '' }

const dial = (port: number, localAddress: string): Socket => connect({ host: '127.0.0.1', port, localAddress })
const secure = (socket: Socket, protocol: string): Duplex =>
  connectTls({ socket, servername: 'shop.example', rejectUnauthorized: false, ALPNProtocols: [protocol] })

/** @returns the status and the body, or an empty string if the connection closes without a response */
async function get(socket: Duplex, path: string, { before = '', headers = '' } = {}): Promise<string> {
  socket.write(`${before}GET ${path} HTTP/1.0\r\nhost: shop.example\r\n${headers}\r\n`)
  const response = await text(socket).catch(() => '')
  return response.replace(/^HTTP\/1\.1 (\d+).*?\r\n\r\n/s, '$1 ')
}

test('a gateway behind HAProxy in TCP mode', { skip: !existsSync(PROGRAM) && 'there is no HAProxy' }, async (t) => {
  const door = await startTestGateway(
    t,
    {
      shop: (request, response) => response.end(request.headers['x-forwarded-for']),
    },
    {
      probes: {
        resolve: async () => ['192.0.2.1'],
        domainOf: async (name) => name,
        ask: () => Promise.reject(new Error('no response')),
      },
    },
  )
  const { httpPort, httpsPort } = door.gateway
  await door.lead('shop.example', 'shop')
  const admin = { name: 'shop.example', path: '/admin', service: 'shop', by: 'test', atMs: 0 }
  await door.door.setHost({ ...admin, settings: { allow: [OFFICE] } })
  await door.door.setGateway({ ...door.gateway, trustedProxies: [BALANCER, CDN], proxyProtocol: [BALANCER] })
  const local = { before: 'PROXY UNKNOWN\r\n' }
  await eventually(
    () => get(dial(httpPort, BALANCER), '/', local),
    (response) => response === `200 ${BALANCER}`,
  )

  const ports: Record<string, number> = {}
  const lines = ['global', 'maxconn 100', 'nbthread 1', 'defaults', 'mode tcp', `source ${BALANCER}`]
  lines.push('timeout connect 30s', 'timeout client 30s', 'timeout server 30s')
  for (const [version, option] of Object.entries(SENDERS)) {
    for (const [scheme, port] of Object.entries({ http: httpPort, https: httpsPort })) {
      const name = `${version}-${scheme}`
      const check = option && `check port ${httpPort} check-send-proxy`
      ports[name] = await freePort()
      lines.push(`listen ${name}`, `bind 127.0.0.1:${ports[name]}`, 'option httpchk GET /.well-known/p2p/ready')
      lines.push(`server edge 127.0.0.1:${port} ${option} ${check}`)
    }
  }
  const statsPort = await freePort()
  lines.push('listen stats', 'mode http', `bind 127.0.0.1:${statsPort}`, 'stats uri /')
  const config = join(temporaryDirectory(t), 'haproxy.cfg')
  writeFileSync(config, `${lines.join('\n')}\n`)
  const env = { LD_LIBRARY_PATH: globSync(join(HAPROXY, 'usr/lib/*-linux-gnu')).join(':') }
  const haproxy = spawn(PROGRAM, ['-db', '-f', config], { env, stdio: ['ignore', 'ignore', 'inherit'] })
  t.after(() => haproxy.kill('SIGKILL'))
  const through = (name: string, from: string): Socket => dial(ports[name] as number, from)
  const warning = (pattern: RegExp) =>
    eventually(
      async () => door.log.lines.find(({ message }) => pattern.test(message))?.fields,
      (fields) => fields !== undefined,
    )

  await t.test('passes the health checks of both versions', async () => {
    await eventually(
      () => get(dial(statsPort, STRANGER), '/;csv'),
      (stats) => stats.match(/,L7OK,/g)?.length === 4,
    )
  })

  for (const version of ['v1', 'v2']) {
    await t.test(`applies allow lists to the address in a ${version} header, whatever the client claims`, async () => {
      const forged = { headers: `x-forwarded-for: ${OFFICE}\r\n` }
      const plain = (from: string): Duplex => through(`${version}-http`, from)
      const encrypted = (from: string): Duplex => secure(through(`${version}-https`, from), 'http/1.1')
      for (const open of [plain, encrypted]) {
        assert.equal(await get(open(OFFICE), '/admin'), `200 ${OFFICE}`)
        assert.equal(await get(open(STRANGER), '/', forged), `200 ${STRANGER}`)
        assert.match(await get(open(STRANGER), '/admin', forged), /^403/)
        assert.equal(await get(open(CDN), '/admin', forged), `200 ${OFFICE}, ${CDN}`)
      }
      const upgrade = { headers: `${forged.headers}connection: upgrade\r\nupgrade: websocket\r\n` }
      assert.match(await get(encrypted(STRANGER), '/admin', upgrade), /^403/)
      assert.equal(await get(encrypted(OFFICE), '/admin', upgrade), `200 ${OFFICE}`)
      const createConnection = (): Duplex => secure(through(`${version}-https`, STRANGER), 'h2')
      const session = connectHttp2('https://shop.example', { createConnection })
      assert.equal(await text(session.request({ 'x-forwarded-for': OFFICE })), STRANGER)
      session.destroy()
    })
  }

  await t.test("does not trust X-Forwarded-For on the load balancer's own connections", async () => {
    const forged = { ...local, headers: `x-forwarded-for: ${OFFICE}\r\n` }
    assert.equal(await get(dial(httpPort, BALANCER), '/', forged), `200 ${BALANCER}`)
  })

  await t.test('serves direct clients, and refuses a header that a client wrote', async () => {
    assert.equal(await get(dial(httpPort, STRANGER), '/'), `200 ${STRANGER}`)
    const forged = { before: `PROXY TCP4 ${OFFICE} 127.0.0.1 1 80\r\n` }
    assert.match(await get(dial(httpPort, STRANGER), '/admin', forged), /^400/)
    assert.match(await get(through('v2-http', STRANGER), '/admin', forged), /^400/)
    await warning(/unexpected PROXY protocol header/)
  })

  await t.test('refuses a load balancer that sends no header, and says why', async () => {
    assert.equal(await get(through('none-http', OFFICE), '/'), '')
    assert.equal(await get(secure(through('none-https', OFFICE), 'http/1.1'), '/'), '')
    assert.deepEqual(await warning(/without a valid PROXY protocol header/), {
      from: BALANCER,
      reason: 'the connection does not start with a header',
    })
  })

  await t.test('checks a hostname and path through the host that serves them', async (t) => {
    await door.door.setHost({ ...admin, name: '*.shop.example', path: '/' })
    await door.door.setHost({ ...admin, name: 'blue.shop.example' })
    const check = async (name: string, path: string) =>
      (await door.door.check({ name, path }, t.signal))?.map((finding) => finding.text).join('\n')
    assert.match(
      (await check('blue.shop.example', '/')) ?? '',
      /^blue\.shop\.example is served by the host \*\.shop\.example$.*^blue\.shop\.example resolves/ms,
    )
    assert.match((await check('blue.shop.example', '/admin/a')) ?? '', /by the host blue\.shop\.example\/admin$/m)
    assert.equal(await check('other.example', '/'), undefined)
  })

  await t.test('probes idle clients on both ports with TCP keepalive', async (t) => {
    const plain = dial(httpPort, STRANGER)
    const encrypted = dial(httpsPort, STRANGER)
    const session = connectHttp2('https://shop.example', { createConnection: () => secure(encrypted, 'h2') })
    t.after(() => [session, plain].map((each) => each.destroy()))
    await Promise.all([once(plain, 'connect'), once(session, 'connect')])
    for (const port of [httpPort, httpsPort]) {
      const filter = ['state', 'established', 'sport', `:${port}`, 'dst', STRANGER]
      await eventually(
        async () => execFileSync('ss', ['-Htno', ...filter], { encoding: 'utf8' }),
        (sockets) => sockets.includes('timer:(keepalive'),
      )
    }
  })
  haproxy.kill('SIGKILL')
})
