import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import {
  Client,
  credentials,
  Metadata,
  Server,
  ServerCredentials,
  type ServerDuplexStream,
  status,
} from '@grpc/grpc-js'
import { checkGrpcHealth } from '../../../src/runtime/host/grpc-probe.ts'
import { findCommand } from '../../../src/runtime/processes/system-tools.ts'
import { startTestGateway } from '../support/gateway.ts'
import { eventually, freePort } from '../support/node-process.ts'

const same = (bytes: Buffer): Buffer => bytes
const CODEC = { requestSerialize: same, requestDeserialize: same, responseSerialize: same, responseDeserialize: same }
const CHAT = { path: '/shop.Shop/Chat', requestStream: true, responseStream: true, ...CODEC }

test('gRPC calls stream in both directions, with their status, trailers and cancellation', async (t) => {
  const cancelled = Promise.withResolvers<void>()
  const server = new Server()
  server.addService(
    { chat: CHAT },
    {
      chat(call: ServerDuplexStream<Buffer, Buffer>) {
        const trailers = new Metadata()
        trailers.set('x-user', call.metadata.get('x-user')[0] ?? 'nobody')
        call.on('data', (message: Buffer) => {
          if (String(message) === 'wait') call.once('cancelled', () => cancelled.resolve())
          if (String(message) === 'fail') call.emit('error', { code: status.NOT_FOUND, details: 'no such thing' })
          else if (String(message) === 'crash') server.forceShutdown()
          else call.write(message)
        })
        call.on('end', () => call.end(trailers))
      },
    },
  )
  const port = await promisify(server.bindAsync.bind(server))('127.0.0.1:0', ServerCredentials.createInsecure())
  t.after(() => server.forceShutdown())
  const door = await startTestGateway(t, { shop: port })
  await door.lead('shop.example', 'shop', { settings: { grpc: true } } as object)
  const client = new Client(
    `127.0.0.1:${door.gateway.httpsPort}`,
    credentials.createSsl(Buffer.from(door.plan().identity.trustPem)),
    {
      'grpc.ssl_target_name_override': 'shop.example',
      'grpc.default_authority': 'shop.example',
      'grpc.enable_http_proxy': 0,
    },
  )
  t.after(() => client.close())
  const chat = (path = CHAT.path) => {
    const metadata = new Metadata()
    metadata.set('x-user', 'ada')
    const call = client.makeBidiStreamRequest(path, same, same, metadata).on('error', () => {})
    const ended = new Promise<{ code: number; details: string; metadata: Metadata }>((resolve) =>
      call.on('status', resolve),
    )
    const say = async (message: Buffer): Promise<Buffer> => {
      call.write(message)
      return (await once(call, 'data'))[0] as Buffer
    }
    return { call: call.resume(), ended, say }
  }

  for (let round = 0; round < 3; round++) {
    const { call, ended, say } = chat()
    for (const message of [Buffer.from('hello'), Buffer.alloc(2_000_000, 'x')])
      assert.ok(message.equals(await say(message)))
    call.end()
    const { code, metadata } = await ended
    assert.deepEqual([code, metadata.get('x-user')], [status.OK, ['ada']])
  }

  const failing = chat()
  await failing.say(Buffer.from('hello'))
  failing.call.write(Buffer.from('fail'))
  assert.partialDeepStrictEqual(await failing.ended, { code: status.NOT_FOUND, details: 'no such thing' })
  assert.equal((await chat('/shop.Shop/Unknown').ended).code, status.UNIMPLEMENTED, 'a trailers-only response')

  const waiting = chat()
  await waiting.say(Buffer.from('wait'))
  waiting.call.cancel()
  await cancelled.promise
  await assert.rejects(checkGrpcHealth(port, '', t.signal), /gRPC status 12/)

  const crashing = chat()
  await crashing.say(Buffer.from('hello'))
  crashing.call.write(Buffer.from('crash'))
  assert.notEqual((await crashing.ended).code, status.OK)
  assert.deepEqual(
    door.log.lines.filter(({ level }) => level === 'ERROR'),
    [],
  )
})

test('etcdctl writes, reads and watches through a gateway, and etcd passes the gRPC health check', {
  skip: findCommand('etcdctl', '/') === undefined && 'there is no etcdctl',
}, async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'p2p-gateway-etcd-'))
  const port = await freePort()
  const url = `http://127.0.0.1:${port}`
  const peerUrl = `http://127.0.0.1:${await freePort()}`
  const urls = [`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`, `--listen-peer-urls=${peerUrl}`]
  const etcd = spawn('etcd', [`--data-dir=${folder}`, ...urls], { stdio: 'ignore' })
  const exited = once(etcd, 'exit')
  t.after(async () => {
    etcd.kill('SIGKILL')
    await exited
    rmSync(folder, { recursive: true, force: true })
  })
  await eventually(
    () =>
      checkGrpcHealth(port, '', t.signal).then(
        () => true,
        () => false,
      ),
    Boolean,
  )
  await assert.rejects(checkGrpcHealth(port, 'unknown', t.signal), /gRPC status 5/)
  const door = await startTestGateway(t, { etcd: port })
  await door.door.setHost({
    name: '127.0.0.1',
    path: '/',
    service: 'etcd',
    by: 'test',
    atMs: 0,
    settings: { grpc: true },
  })
  // This host shares the service's tunnels and uses HTTP/1.1 on them.
  await door.door.setGateway(door.gateway)
  await door.door.setHost({ name: 'etcd.example', path: '/', service: 'etcd', by: 'test', atMs: 0 })
  await eventually(
    () => door.ask('etcd.example', '/version').catch(() => undefined),
    (answer) => answer?.status === 200,
  )
  const args = [
    `--endpoints=https://127.0.0.1:${door.gateway.httpsPort}`,
    '--insecure-skip-tls-verify',
    '--insecure-transport=false',
    '--dial-timeout=60s',
    '--command-timeout=60s',
  ]
  const env = { PATH: process.env['PATH'], ETCDCTL_API: '3' }
  const etcdctl = async (...more: string[]) =>
    (await promisify(execFile)('etcdctl', [...args, ...more], { env })).stdout

  assert.equal(await etcdctl('put', 'colour', 'blue'), 'OK\n')
  assert.match((await door.ask('etcd.example', '/version')).body, /etcdserver/)
  assert.equal(await etcdctl('get', 'colour'), 'colour\nblue\n')
  const watch = spawn('etcdctl', [...args, 'watch', '--rev=1', 'colour'], { env })
  t.after(() => watch.kill('SIGKILL'))
  let seen = ''
  watch.stdout.on('data', (chunk: Buffer) => (seen += String(chunk)))
  await eventually(
    async () => seen,
    (text) => text.includes('blue'),
  )
  await etcdctl('put', 'colour', 'green')
  await eventually(
    async () => seen,
    (text) => text.includes('green'),
  )
})
