import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { type AddressInfo, connect } from 'node:net'
import { join } from 'node:path'
import { describe, test } from 'node:test'
import { createServer } from 'node:tls'
import type { ApiNodeStatus } from '../../../src/api/types.ts'
import { formatRecoveryKey, RECOVERY_KEY_BYTES } from '../../../src/storage/vault/recovery-key.ts'
import { interrupt } from '../support/interrupt-setup.ts'
import { isLeftOut } from '../support/left-out.ts'
import { type Cleanup, eventually, p2pRunner } from '../support/node-process.ts'
import { startS3 } from '../support/s3-server.ts'
import { lacksServers, setupOf, shopOwner } from '../support/server-shop.ts'
import { bootServers, type Laptop, reinstall, type Server, writeOn } from '../support/ssh-servers.ts'

/** Serves S3 with TLS at an address that the servers and the laptop reach and trust. @returns the value for `--backup-to` */
async function startBucket(t: Cleanup, servers: readonly Server[], laptop: Laptop): Promise<string> {
  const host = '10.250.0.1'
  const { port } = new URL(await startS3(t, { accessKey: 'id', secretKey: 'right-4711' }))
  const keyFile = join(laptop.cwd, 's3.key')
  const certFile = join(laptop.cwd, 's3.pem')
  const request = `req -x509 -newkey rsa:2048 -nodes -subj /CN=s3 -addext subjectAltName=IP:${host}`.split(' ')
  execFileSync('openssl', [...request, '-keyout', keyFile, '-out', certFile], { stdio: 'ignore' })
  const cert = readFileSync(certFile, 'utf8')
  execFileSync('ip', ['address', 'add', `${host}/32`, 'dev', 'lo'])
  const relay = createServer({ cert, key: readFileSync(keyFile) }, (near) => {
    const far = connect(Number(port), '127.0.0.1')
    for (const [from, to] of [[near, far] as const, [far, near] as const]) from.on('error', () => to.destroy()).pipe(to)
  }).listen(0, host)
  await once(relay, 'listening')
  t.after(() => relay.close())
  for (const [command = '', ...words] of [laptop.prefix, ...servers.map((one) => one.host.prefix)])
    execFileSync(command, [...words, 'ip', 'route', 'add', host, 'dev', 'docker0'])
  for (const server of servers)
    for (const path of ['etc/ssl/cert.pem', 'etc/ssl/certs/ca-certificates.crt']) writeOn(server, path, cert)
  Object.assign(laptop.env, {
    NODE_EXTRA_CA_CERTS: certFile,
    AWS_ACCESS_KEY_ID: 'id',
    AWS_SECRET_ACCESS_KEY: 'right-4711',
  })
  return `s3://backups/shop?endpoint=https://${host}:${(relay.address() as AddressInfo).port}`
}

/** Sets a secret, and waits until every destination has a backup of the coordinator with it. */
async function backUpCoordinator(laptop: Laptop): Promise<void> {
  const { json } = shopOwner(laptop)
  await p2pRunner({ ...laptop, input: String(Date.now()) })('secrets', 'set', 'last')

  const secrets = await json<{ name: string; updated_at_ms: number }[]>('secrets', 'list')
  const sinceMs = secrets.find(({ name }) => name === 'last')!.updated_at_ms
  await eventually(
    () => json<ApiNodeStatus>('status'),
    ({ backup }) => backup?.places.every(({ last_good: time = '' }) => Date.parse(time) > sinceMs) === true,
  )
}

const lacksS3 = lacksServers || isLeftOut('seaweedfs')

// Both wait for minutes, for backups of the coordinator and for lost nodes. Each has its own network.
describe('restores of lost machines', { concurrency: true }, () => {
  test('setup and a deploy bring three lost machines back from S3', { skip: lacksS3 }, async (t) => {
    const { servers, laptop } = await bootServers(t, ['a', 'b', 'c'], { hasPackages: true })
    const [a] = servers as [Server]
    const bucket = await startBucket(t, servers, laptop)
    const { run, attempt, refusal, openShop, contents, recoveryKey, assertThreeCoordinators } = shopOwner(laptop)
    await run(...setupOf(servers, '--backup-to', bucket))
    const filled = await openShop(3)
    // The last backup comes from a coordinator that began as a worker.
    await a.must(['systemctl', 'restart', 'p2p'])
    await backUpCoordinator(laptop)
    const key = recoveryKey()
    laptop.env['P2P_RECOVERY_KEY'] = key

    await reinstall(a)
    assert.match(await refusal(setupOf([a])), /still runs at .*--replace NAME/)
    rmSync(join(laptop.cwd, 'xdg'), { recursive: true })
    assert.match(await refusal(setupOf([a], '--restore', bucket)), /is still running \(. at /)
    await Promise.all(servers.slice(1).map(reinstall))
    const restore = setupOf(servers, '--restore', bucket)
    const otherKey = formatRecoveryKey(randomBytes(RECOVERY_KEY_BYTES))
    assert.match(await refusal(restore, { P2P_RECOVERY_KEY: otherKey }), /recovery key does not open.*P2P_RECOVERY_KEY/)
    assert.match(await refusal(restore, { P2P_RECOVERY_KEY: key.slice(0, -1) }), /mistyped recovery key/)
    assert.match(
      await refusal(restore, { AWS_SECRET_ACCESS_KEY: 'wrong' }),
      /nothing was changed.*(signature|credentials)/i,
    )
    assert.match(await refusal(setupOf(servers, '--restore', '/mnt/nas')), /Mount the directory/)
    assert.ok(
      servers.every(({ root }) => !existsSync(join(root, 'etc/p2p-core')) && !existsSync(join(root, 'opt/p2p-core'))),
    )

    for (const at of [/: Restoring /, /Gateways added/]) await interrupt(laptop, restore, { how: 'kill', at, nth: 1 })
    assert.match(await run(...restore), /Deploy or push these again.*: shop\n/)
    await assertThreeCoordinators()
    await run('deploy', 'shop')
    await eventually(contents, (text) => text === filled)
    await Promise.all([
      eventually(
        () => attempt(['backups', 'run', 'shop']),
        ({ code }) => code === 0,
      ),
      backUpCoordinator(laptop),
    ])
    for (const server of servers)
      assert.equal((await server.run(['grep', '-rlsF', key, '/etc', '/var/lib/p2p-core', '/var/log'])).stdout, '')
  })

  test('restores the only coordinator from a surviving worker, at another address', {
    skip: lacksServers,
  }, async (t) => {
    const { servers, laptop } = await bootServers(t, ['a', 'b', 'spare'], { hasPackages: true })
    const [a, b, spare] = servers as [Server, Server, Server]
    const { run, refusal, nodes, recoveryKey } = shopOwner(laptop)
    await run(...setupOf([a, b]))
    await backUpCoordinator(laptop)
    await a.powerOff()
    assert.match(await refusal(setupOf([spare, b], '--replace', 'a')), /--restore .* node:b/)
    laptop.env['P2P_RECOVERY_KEY'] = recoveryKey()
    assert.doesNotMatch(await run(...setupOf([spare, b], '--restore', 'node:b')), /have been reset/)
    assert.deepEqual(
      (await nodes()).map(({ node_id: id, address, status }) => `${id} ${address} ${status}`),
      [`a ${spare.host.address} alive`, `b ${b.host.address} alive`],
    )
    assert.match(await run('secrets', 'list'), /last/)
  })
})
