import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { globSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { VERSION } from '../../../src/base/version.ts'
import { commandLine } from '../../../src/client/run-tool.ts'
import type { ServiceBackupStatus } from '../../../src/backups/contract/service-backups.ts'
import { fc } from '../../support/fast-check.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { isLeftOut } from '../support/left-out.ts'
import { type Cleanup, eventually, P2P, p2p, p2pRunner } from '../support/node-process.ts'
import { startPebble } from '../support/pebble.ts'
import { bootServers, type Laptop, PASSWORD, type Server, writeOn } from '../support/ssh-servers.ts'
import { interrupt } from '../support/interrupt-setup.ts'

const skip = [
  'systemd-nspawn',
  'network namespaces',
  'sshd, sudo',
  'bubblewrap',
  'etcd, etcdctl',
  'pebble',
  'restic 0.14',
  'nginx, mosquitto, gunicorn, postgres',
].some(isLeftOut)

/** The servers have no Node.js and no npm but those that setup brings, and no registry. */
const APP = {
  'p2p.yaml': `name: shop
services:
  db: { database: "postgres:15", copies: 1, healthy-for: 0s }
  web:
    path: .
    build: true
    hosts: [shop.example]
    healthy-for: 0s
    env: { DATABASE_URL: "{url:db}", npm_config_offline: "true" }
`,
  'package.json': '{"scripts":{"build":"mkdir dist && cp server.js dist","start":"node dist/server.js"}}',
  'server.js': `const query = ['-Atc', 'SELECT text FROM greeting', process.env.DATABASE_URL]
require('http').createServer((_, response) => {
  require('child_process').execFile('/usr/lib/postgresql/15/bin/psql', query, (error, text) => response.end(error?.message ?? text.trim()))
}).listen(process.env.PORT)`,
}

/** Runs `p2p` in a terminal, and types one of the passwords each time it asks for sudo's. @returns what the terminal has shown */
async function inTerminal({ cwd, prefix, env }: Laptop, args: readonly string[], passwords: string[]): Promise<string> {
  // No person types before the command has turned the echo off.
  const line = `stty -echo; ${commandLine([...prefix, process.execPath, P2P, ...args])}`
  const child = spawn('script', ['-qec', line, '/dev/null'], { cwd, env: { ...process.env, ...env } })
  let shown = ''
  child.stdout.on('data', (text) => {
    shown += text
    if (/Password for sudo on .*: $/.test(shown)) child.stdin.write(`${passwords.shift() ?? '\u0004'}\n`)
  })
  await once(child, 'close')
  return shown.replaceAll('\r', '')
}

/** Starts Pebble where the servers can reach it, and makes them trust it. Its challenges go to the first server. */
async function startAuthority(t: Cleanup, servers: readonly Server[]) {
  const relay = createServer((near) => {
    const far = connect(80, servers[0]?.host.controlAddress)
    for (const [from, to] of [[near, far] as const, [far, near] as const]) from.on('error', () => to.destroy()).pipe(to)
  }).listen(0, '127.0.0.1')
  await once(relay, 'listening')
  t.after(() => relay.close())
  const pebble = await startPebble(t, {
    httpPort: (relay.address() as AddressInfo).port,
    refused: [],
    name: 'pebble.test',
  })
  for (const server of servers) {
    writeOn(
      server,
      'etc/hosts',
      `127.0.0.1 localhost ${server.name} shop.example\n${server.host.testAddress} pebble.test\n`,
    )
    for (const path of ['etc/ssl/cert.pem', 'etc/ssl/certs/ca-certificates.crt']) writeOn(server, path, pebble.ca)
  }
  return pebble
}

test('two commands turn empty servers into an app with a database, HTTPS and backups', { skip }, async (t) => {
  const { servers, laptop } = await bootServers(t, ['a', 'b', 'c'], { hasPackages: false })
  const [a, b, c] = servers as [Server, Server, Server]
  const pebble = await startAuthority(t, servers)
  const first = `root@${a.host.address}`
  const second = `ann@${b.host.address}`
  const third = `root@${c.host.address}`
  // The address must reach the config files as text, through two shells and YAML.
  const email = "o'$PWD&id@shop.example"
  const flags = ['--without', 'docker', '--without', 'git', '--yes']
  const two = ['setup', first, second, ...flags]
  const three = ['setup', first, second, third, ...flags]
  const run = p2pRunner({ ...laptop, includesStderr: true })
  const json = async <T>(...args: string[]): Promise<T> =>
    JSON.parse(await p2pRunner(laptop)(...args, '-o', 'json')) as T
  const mainPids = () => Promise.all(servers.map((one) => one.must(['systemctl', 'show', 'p2p', '-P', 'MainPID'])))
  const refusal = async (args: string[], env = {}): Promise<string> => {
    const { code, stderr } = await p2p(args, { ...laptop, env: { ...laptop.env, ...env } })
    assert.equal(code, 2, stderr)
    return stderr
  }

  await t.test('names every problem before it changes anything', async () => {
    const known = readFileSync(laptop.knownHosts, 'utf8')
    const keyOf = ({ host }: Server): string =>
      known.split('\n').find((line) => line.startsWith(`${host.address} `)) as string
    writeFileSync(laptop.knownHosts, `${keyOf(b)}\n${keyOf(b).replace(b.host.address, c.host.address)}\n`)
    assert.match(
      await refusal(three),
      /key of root@\S+ is unknown.*\n.*ann@\S+ cannot use sudo without a password.*\n.*key of root@\S+ has changed/,
    )
    writeFileSync(laptop.knownHosts, known)
    await a.must(['rm', '/usr/bin/sudo'])
    assert.match(
      await inTerminal(laptop, ['setup', `ann@${a.host.address}`, second], [PASSWORD, '', 'wrong']),
      /Nothing was changed.*\n.*ann@\S+ has no sudo.*\n.*ann@\S+ cannot use sudo \(.*incorrect password.*connect as root/,
    )
    writeOn(b, 'etc/sudoers.d/ann', 'ann ALL=(ALL) NOPASSWD: ALL\n')
    assert.match(await refusal([...two, `root@${b.host.address}`]), /are the same machine/)

    await b.must(['systemd-run', '--unit=web', '--socket-property=ListenStream=80', 'true'])
    await c.must([
      'systemd-run',
      '--unit=apt',
      '-p',
      'Type=exec',
      '-p',
      'StandardOutput=file:/var/lib/dpkg/lock-frontend',
      'sleep',
      'infinity',
    ])
    a.host.filter(`ip saddr ${c.host.address} tcp dport 8001 reject with tcp reset`)
    assert.match(
      await refusal(three),
      /Port 80 of ann@.*\n.*dpkg lock of root@\S+ is held by sleep.*\n.*cannot reach port 8001/,
    )
    await b.must(['systemctl', 'stop', 'web.socket'])
    await c.must(['systemctl', 'stop', 'apt'])
    a.host.filter()
    for (const { root } of servers) assert.deepEqual(globSync(['opt/*', 'etc/p2p*', 'var/*/p2p*'], { cwd: root }), [])
  })

  await t.test('resumes after interruptions, and delivers a recovery key that works', async () => {
    // The first interruption loses the key that the node prints at its first start.
    await interrupt(laptop, two, { how: 'cut', at: /^a: Installing the service/, nth: 1 })
    const generated = fc.record({ how: fc.constantFrom('kill', 'cut'), nth: fc.integer({ min: 1, max: 3 }) })
    for (const point of fc.sample(generated, 3))
      await interrupt(laptop, two, { ...point, at: /^(\w|Recovery key|Password of ada): / })
    assert.match(await run(...two), /signed in as ada[\s\S]*DNS records[\s\S]*80, 443 on a, b[\s\S]*--email/)
    const [file = ''] = globSync(join(laptop.cwd, 'xdg/p2p/recovery-key-*'))
    assert.equal(statSync(file).mode & 0o777, 0o600)
    const drill = [
      'setpriv',
      '--reuid=p2p',
      '--regid=p2p',
      '--init-groups',
      '/usr/local/bin/p2p',
      'storage',
      'drill',
      '--recovery-key',
    ]
    await a.must([...drill, '--config', '/etc/p2p-core/node.yaml'], { P2P_RECOVERY_KEY: readFileSync(file, 'utf8') })
  })

  await t.test('adds a third machine, which makes three coordinators, and turns on HTTPS', async () => {
    const args = [...three, '--email', email, '--acme-directory', pebble.directory]
    await interrupt(laptop, args, { how: 'kill', at: /^Adding the coordinators/, nth: 1 })
    await run(...args)
    const { coordinators } = await json<{ coordinators: { state: string }[] }>('coordinators')
    assert.deepEqual(coordinators.map(({ state }) => state).toSorted(), ['leader', 'standby', 'standby'])
    assert.deepEqual(
      (await json<{ state: string }[]>('gateways')).map(({ state }) => state),
      ['running', 'running', 'running'],
    )
    for (const { root } of servers) {
      assert.ok(readFileSync(join(root, 'etc/p2p-core/node.yaml'), 'utf8').includes(email))
    }
  })

  const root = join(laptop.cwd, 'root.pem')
  writeFileSync(root, await pebble.issuerRoot())
  const serves = ({ host }: Server): Promise<string> => {
    const args = [
      '-sS',
      '-m',
      '5',
      '--noproxy',
      '*',
      '--cacert',
      root,
      '--resolve',
      `shop.example:443:${host.controlAddress}`,
      'https://shop.example/',
    ]
    return eventually(
      () => promisify(execFile)('curl', args).then(({ stdout }) => stdout, String),
      (text) => text === 'hello',
    )
  }

  await t.test(
    'builds an app with a database, serves it with a trusted certificate, and backs up both it and the coordinator',
    async () => {
      await writeFolder(join(laptop.cwd, 'shop'), APP)
      assert.match(await run('deploy', 'shop'), /shop-db will be backed up continuously to node:/)
      await run('db', 'shell', 'shop-db', '--', '-c', "CREATE TABLE greeting AS SELECT 'hello' AS text")
      for (const server of servers) await serves(server)
      const status = await eventually(
        () => json<{ backup: { places: { last_good?: string }[] }; nodes_without_sandbox?: string[] }>('status'),
        ({ backup }) => backup.places.filter(({ last_good: good }) => good).length === 3,
      )
      assert.equal(status.nodes_without_sandbox, undefined)
      assert.notDeepEqual(globSync('var/lib/p2p-core/state/coordinator-backups/*', { cwd: c.root }), [])
      await eventually(
        () => json<ServiceBackupStatus[]>('backups'),
        (directories) => directories.some(({ name, last_good: good }) => name === 'shop-db' && good !== undefined),
      )
    },
  )

  await t.test('changes nothing that is right, and leaves the machines of a cluster to it', async () => {
    const before = await mainPids()
    await run('backups', 'default', '--to', 'node:c')
    assert.match(await run(...three), /Nothing to change/)
    assert.match(await run('backups', 'default'), /node:c/)
    assert.match(await refusal(['setup', first, '--coordinators', '1', ...flags]), /already has 3 coordinators/)
    writeOn(c, 'etc/p2p-core/setup-cluster', 'p2p-00000000\n')
    await c.must(['mv', '/var/lib/p2p-core/state/operator.json', '/srv'])
    assert.match(await refusal(three), /belongs to another cluster, p2p-00000000/)
    await c.must(['mv', '/srv/operator.json', '/var/lib/p2p-core/state'])
    assert.deepEqual(await mainPids(), before)
  })

  await t.test(
    'repairs a stopped node, an outdated unit and an outdated command, with a password for sudo',
    async () => {
      const [untouched] = await mainPids()
      await b.must(['systemctl', 'disable', '--now', 'p2p'])
      await c.must(['sed', '-i', '/^OOMScoreAdjust/d', '/etc/systemd/system/p2p.service'])
      await c.must([
        'sed',
        '-i',
        `s/"version": "${VERSION}"/"version": "3.0.0"/`,
        '/opt/p2p-core/lib/p2p-core/package.json',
      ])
      for (const server of [b, c]) writeOn(server, 'etc/sudoers.d/ann', 'ann ALL=(ALL) ALL\n')
      const shown = await inTerminal(
        laptop,
        ['setup', first, second, `ann@${c.host.address}`, ...flags],
        ['wrong', PASSWORD],
      )
      assert.match(shown, /start the node\n[\s\S]*in place of 3\.0\.0\n {2}update the systemd service[\s\S]*is ready/)
      assert.equal(shown.match(/Password for sudo on ann@\S+, ann@/g)?.length, 2)
      for (const text of [shown, await c.must(['journalctl', '--all'])]) assert.ok(!text.includes(PASSWORD.trim()))
      writeOn(b, 'etc/sudoers.d/ann', 'ann ALL=(ALL) NOPASSWD: ALL\n')
      assert.match(await run(...three), /Nothing to change/)
      assert.equal((await mainPids())[0], untouched)
    },
  )

  await t.test('survives a reboot of each machine', async () => {
    await Promise.all(servers.map((server) => server.reboot()))
    for (const server of servers) await serves(server)
  })
})
