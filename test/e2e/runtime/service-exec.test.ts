import assert from 'node:assert/strict'
import {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { get } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Readable, Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { describe, test } from 'node:test'
import { inTerminal } from '../../../src/deploy/agent/terminal-command.ts'
import { findCommand, systemTools } from '../../../src/runtime/processes/system-tools.ts'
import { eventually, freePort } from '../support/node-process.ts'
import { isAlive, type ServiceNode, startServices } from '../support/service-node.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const isPosix = process.platform !== 'win32'
const { bwrap: sandbox, unshareMounts } = await systemTools()
const canLock = sandbox !== undefined || unshareMounts !== undefined

const WEB_SERVER = `
const http = require('node:http')
const [port, greeting] = process.argv.slice(2)
if (process.env.FAIL) process.exit(9)
let isWell = true
http.createServer((request, response) => {
  if (request.url === '/sicken') isWell = false
  response.statusCode = request.url === '/health' && !isWell ? 500 : 200
  response.end(greeting + ' ' + process.env.SECRET + ' ' + process.pid)
}).listen(Number(port))
process.on('SIGTERM', () => { console.log('goodbye'); process.exit(0) })
console.log('listening')
`

/** Locks its database exclusively, as most programs do. */
const LEDGER = `
const fs = require('node:fs')
const [port, lock] = process.argv.slice(2)
if (fs.existsSync(lock)) { console.error('the database is locked'); process.exit(5) }
fs.writeFileSync(lock, '')
process.on('SIGTERM', () => { fs.rmSync(lock); process.exit(0) })
require('node:http').createServer().listen(Number(port))
`

function manifest(value: object): string {
  return JSON.stringify(value)
}

function webManifest(changes: object = {}): string {
  return manifest({
    exec: {
      command: process.execPath,
      args: ['server.cjs', '{port}', 'Hello {config:name}'],
      env: { SECRET: '{secret:key}' },
    },
    ports: { web: 0 },
    permissions: { net: true, childProcess: true },
    ...changes,
  })
}

function portOf(node: ServiceNode, name: string): number {
  return node.instances(name)[0]?.ports?.['web'] as number
}

function ask(port: number, path = '/'): Promise<string> {
  return new Promise((resolve, reject) => {
    get({ host: '127.0.0.1', port, path, agent: false }, (answer) => resolve(text(answer))).once('error', reject)
  })
}

describe('a program run as a service', { skip: !isPosix }, () => {
  test('runs, is reachable on its port, writes to the log and stops cleanly', async (t) => {
    const node = await startServices(t, { 'web/server.cjs': WEB_SERVER, 'web/manifest.json': webManifest() })
    await node.manager.settled()
    const { host } = node.manager
    const spec = node.spec('web', { name: 'web', config: { name: 'Ada' }, secrets: { key: 'hunter2' } })
    await host.deploy(spec)
    assert.match(await ask(portOf(node, 'web')), /^Hello Ada hunter2 \d+$/)
    assert.deepEqual(
      [node.manager.get('web')?.status, node.manager.get('web')?.methods, host.states()[0]?.kind],
      ['running', [], 'exec'],
    )
    const [facts] = node.instances('web')
    if (process.platform === 'linux') {
      assert.equal(readFileSync(`/proc/${facts?.pid}/cmdline`, 'utf8').includes('hunter2'), false)
    }
    const before = portOf(node, 'web')
    await host.restart('web')
    assert.notEqual(portOf(node, 'web'), before)
    await host.stop('web')
    assert.equal(isAlive(facts?.pid as number), false)
    const own = node.log.filter(({ logger }) => logger === 'Service.web').map(({ message }) => message)
    assert.deepEqual(own.filter((message) => message === 'goodbye' || message === 'listening').sort(), [
      'goodbye',
      'goodbye',
      'listening',
      'listening',
    ])
  })

  test('is found in any location, even one that is otherwise hidden from services', async (t) => {
    const elsewhere = temporaryDirectory(t, 'p2p-tools-')
    symlinkSync(process.execPath, join(elsewhere, 'linked'))
    copyFileSync('/bin/sh', join(elsewhere, 'copied'))
    // The layout used by conda, nvm and pyenv.
    for (const folder of ['bin', 'lib']) mkdirSync(join(elsewhere, folder))
    writeFileSync(join(elsewhere, 'lib/word'), 'from a file beside it\n')
    const script = '#!/bin/sh\ncat "${0%/*}/../lib/word"; exec sleep 60\n'
    writeFileSync(join(elsewhere, 'bin/say'), script, { mode: 0o755 })
    const runs = (command: string, ...args: string[]): string =>
      manifest({ exec: { command: join(elsewhere, command), args } })
    const say = (message: string): string => `console.log('${message}'); setInterval(() => {}, 60_000)`
    const node = await startServices(t, {
      'linked/manifest.json': runs('linked', '-e', say('from a link')),
      'copied/manifest.json': runs('copied', '-c', 'echo from a copy; exec sleep 60'),
      'whole/manifest.json': runs('bin/say'),
    })
    await node.manager.settled()
    const said = (): string[] =>
      node.log.map(({ message }) => message).filter((message) => message.startsWith('from a'))
    await node.until(() => said().length === 3)
    assert.deepEqual(said().sort(), ['from a copy', 'from a file beside it', 'from a link'])
  })

  test('is healthy while its check passes, and restarts when the check fails', async (t) => {
    const node = await startServices(t, {
      'web/server.cjs': WEB_SERVER,
      'web/manifest.json': webManifest({
        exec: { command: process.execPath, args: ['server.cjs', '{port}', 'Hello'] },
        health: { kind: 'http', path: '/health', intervalMs: 20, timeoutMs: 10_000, failures: 2, restartAfter: 4 },
        restart: { backoffMs: 10 },
      }),
    })
    await node.manager.settled()
    assert.equal(node.manager.get('web')?.status, 'running')
    await ask(portOf(node, 'web'), '/sicken')
    await node.until(() => node.instances('web')[0]?.health === 'failing')
    assert.match(node.instances('web')[0]?.reason ?? '', /GET \/health returned status 500/)
    await node.until(() => node.instances('web')[0]?.restarts === 1 && node.manager.get('web')?.status === 'running')
    assert.match(await ask(portOf(node, 'web'), '/health'), /^Hello/)
  })

  test('can be a shell script with a script check, and is killed with all its children', async (t) => {
    const node = await startServices(t, {
      'job/run.sh': `trap '' TERM\necho ready > "$1/ready"\nsleep 54321 & sleep 54321 & wait`,
      'job/check.sh': `test -s "$1"/ready`,
      'job/manifest.json': manifest({
        exec: { command: 'sh', args: ['run.sh', '{data}'] },
        stopTimeoutMs: 200,
      }),
    })
    node.write({
      'job/manifest.json': manifest({
        exec: { command: 'sh', args: ['run.sh', '{data}'] },
        health: {
          kind: 'script',
          command: 'sh',
          args: ['check.sh', join(node.state, 'services/job/data')],
          intervalMs: 20,
        },
        stopTimeoutMs: 200,
      }),
    })
    await node.manager.host.restart('job')
    assert.equal(node.instances('job')[0]?.state, 'running')
    assert.equal(existsSync(join(node.state, 'services/job/data/ready')), true)
    const { pid } = node.instances('job')[0] ?? {}
    await node.manager.host.stop('job')
    assert.equal(isAlive(pid as number), false)
    const lines = node.log.filter(({ logger }) => logger === 'Service.job').map(({ message }) => message)
    assert.match(lines.join('\n'), /Program was killed, because it did not exit within 0\.2 s of SIGTERM/)
    await eventually(
      async () => isAlive(-(pid as number)),
      (isThere) => !isThere,
    )
  })

  test('is restarted after a failure but not after a successful exit', async (t) => {
    const once = { restart: { policy: 'on-failure', backoffMs: 10, attempts: 2 } }
    const node = await startServices(t, {
      'good/manifest.json': manifest({ exec: { command: 'true' }, ...once }),
      'bad/manifest.json': manifest({ exec: { command: 'sh', args: ['-c', 'echo why >&2; exit 4'] }, ...once }),
      'none/manifest.json': manifest({ exec: { command: './not-there' } }),
    })
    await node.until(() => node.instances('good')[0]?.state === 'stopped')
    assert.equal(node.instances('good')[0]?.reason, 'exited with code 0')
    await node.until(() => node.instances('bad')[0]?.state === 'failed')
    assert.match(node.instances('bad')[0]?.reason ?? '', /Crash loop: why \(exit code 4\)\. Exited 2 times/)
    await node.until(() => node.instances('none')[0]?.state === 'failed')
    assert.match(node.instances('none')[0]?.reason ?? '', /exec\.command: program \.\/not-there was not found/)
  })

  test('finds Node.js on a machine that has none in PATH', async (t) => {
    const path = process.env['PATH'] ?? ''
    const restart = { policy: 'never' }
    const tools = mkdtempSync(join(tmpdir(), 'p2p-path-'))
    for (const name of ['mount', 'mkfifo', 'find']) symlinkSync(findCommand(name, '/') as string, join(tools, name))
    process.env['PATH'] = tools
    t.after(() => {
      process.env['PATH'] = path
      rmSync(tools, { recursive: true })
    })
    const node = await startServices(t, {
      'named/manifest.json': manifest({ exec: { command: 'node', args: ['--version'] }, restart }),
      'env/manifest.json': manifest({ exec: { command: '/usr/bin/env', args: ['node', '--version'] }, restart }),
    })
    for (const name of ['named', 'env']) {
      await node.until(() => /^(stopped|failed)$/.test(node.instances(name)[0]?.state ?? ''))
      assert.equal(node.instances(name)[0]?.reason, 'exited with code 0')
    }
  })

  test('gets a hint when it writes new files to its own directory, except for files that already exist there', {
    skip: !canLock && 'this machine allows no mounts of one’s own',
  }, async (t) => {
    const keep = `echo mine >>kept || { echo "cannot keep: $(ls | wc -l)" >&2; exit 1; }; cat kept; sleep 77777`
    const node = await startServices(t, {})
    const exec = { command: 'sh', args: ['-c', keep] }
    // Outside the node's services directory and read-only, like an unpacked bundle.
    node.write({ '../state/notes/manifest.json': manifest({ exec, restart: { backoffMs: 10 } }) })
    const spec = node.spec('../state/notes', { name: 'notes', generation: 1 })
    chmodSync(join(spec.folder, 'manifest.json'), 0o400)
    await node.manager.host.deploy(spec).catch(() => {})
    await node.until(() => node.log.some(({ message }) => message.includes('Use {data}')))
    node.write({ '../state/notes/kept': 'older\n' })
    await node.until(() => node.log.some(({ message }) => message === 'older'))
    assert.ok(node.log.some(({ message }) => /replaced on every deployment\. .*: .*notes\/kept$/.test(message)))
  })

  test('writes to a volume and a scratch folder beside its code, and to a home that survives', {
    skip: !canLock && 'this machine allows no mounts of one’s own',
  }, async (t) => {
    const node = await startServices(t, {})
    const paths = '"$HOME/count" media/count tmp/count'
    const script = `for each in ${paths}; do printf x >>"$each"; done; echo $(cat media/logo; wc -c ${paths} | head -n 3 | awk '{print $1}'); exec sleep 77777`
    const exec = { command: 'sh', args: ['-c', script], volumes: { media: 'files' } }
    node.write({
      '../state/album/manifest.json': manifest({ exec, scratch: ['tmp'], user: 'nobody' }),
      '../state/album/media/logo': 'logo\n',
    })
    const volumes = { files: { name: 'files', directory: 'album_volumes', folder: 'files' } }
    for (const generation of [1, 2]) {
      const spec = node.spec('../state/album', { name: 'album', generation, volumes })
      for (const file of ['manifest.json', 'media/logo']) chmodSync(join(spec.folder, file), 0o400)
      await node.manager.host.deploy(spec)
      await node.until(() => node.log.some(({ message }) => message === `logo ${generation} ${generation} 1`))
    }
    assert.equal(existsSync(join(node.state, 'services/album_volumes/data/files/count')), true)
    await node.until(() => node.log.some(({ message }) => message.includes('keeps files such as ~/count')))
  })

  test('shares its configuration, directory and permissions with a command that a user runs in its context', async (t) => {
    const node = await startServices(t, { 'web/server.cjs': WEB_SERVER, 'web/manifest.json': webManifest() })
    const { host } = node.manager
    await host.deploy(node.spec('web', { name: 'web', config: { name: 'Ada' }, secrets: { key: 's3cret' } }))
    const run = async (command: string, ...args: string[]) => {
      let output = Promise.resolve('')
      const { signal } = new AbortController()
      const takeOutput = (stdout: Readable): void => void (output = text(stdout))
      const { code } = await host.runCommand('web', { command, args, signal, takeOutput })
      return { code, output: await output }
    }
    const script = 'echo "$SECRET $P2P_CONFIG"; ls; head -c 300000 /dev/zero; exit 7'
    const { code, output } = await run('sh', '-c', script)
    assert.equal(code, 7)
    assert.match(output, /^s3cret \{"name":"Ada"\}\nmanifest\.json\nserver\.cjs\n\0+$/)
    assert.equal(output.length, 's3cret {"name":"Ada"}\nmanifest.json\nserver.cjs\n'.length + 300_000)
    await assert.rejects(run('no-such-program'), { code: 'P2P_SERVICE_START_FAILED' })
    await assert.rejects(host.runCommand('nothing', {} as never), { code: 'P2P_SERVICE_NOT_FOUND' })
    await host.stop('web')
    assert.equal((await run('true')).code, 0, 'works even while the service is stopped')

    // Some commands open stdin by path, which requires a real pipe.
    const talk = async (command: string, args: string[], takeInput: (stdin: Writable) => void): Promise<string> => {
      let output = Promise.resolve('')
      const takeOutput = (stdout: Readable): void => void (output = text(stdout))
      await host.runCommand('web', { command, args, signal: new AbortController().signal, takeOutput, takeInput })
      return output
    }
    const bytes = 'x'.repeat(1_000_000)
    const isAll = (await talk('sh', ['-c', 'cat /dev/stdin'], (stdin) => stdin.end(bytes))) === bytes
    assert.ok(isAll, 'all input is echoed')
    if (findCommand('script', '/') === undefined) return
    const { words, env } = inTerminal(['sh', '-c', `stty size; echo "it's $TERM"`], {
      columns: 90,
      rows: 20,
      type: 'vt100',
    })
    const [wrapper = '', ...args] = words
    assert.match(
      await talk('env', [...Object.entries(env).map((each) => each.join('=')), wrapper, ...args], (stdin) =>
        stdin.write(''),
      ),
      /20 90\r\nit's vt100/,
    )
  })

  test('hands a fixed port to its successor, and takes it back if the successor fails', async (t) => {
    const node = await startServices(t, { 'web/server.cjs': WEB_SERVER, 'web/manifest.json': webManifest() })
    await node.manager.settled()
    const { host } = node.manager
    const make = (changes: object) => {
      node.write({ 'web/manifest.json': webManifest(changes) })
      return node.spec('web', { name: 'web', config: { name: 'Ada' }, secrets: { key: 'k' } })
    }
    const port = await freePort()
    const fixed = { ports: { web: port } }
    await host.deploy(make(fixed))
    assert.equal(portOf(node, 'web'), port)
    await host.deploy(make({ ...fixed, exec: { command: process.execPath, args: ['server.cjs', '{port}', 'Bye'] } }))
    assert.match(await ask(port), /^Bye/)
    const broken = { exec: { command: process.execPath, args: ['server.cjs', '{port}', 'x'], env: { FAIL: '1' } } }
    await assert.rejects(host.deploy(make({ ...fixed, ...broken })), { code: 'P2P_SERVICE_START_FAILED' })
    await node.until(() => node.instances('web')[0]?.state === 'running')
    assert.match(await ask(port), /^Bye/)
  })

  test('stops before its successor starts if it has data, unless its manifest says otherwise', async (t) => {
    const node = await startServices(t, { 'ledger/ledger.cjs': LEDGER })
    const { host } = node.manager
    const deploy = (version: string, lock: string, more: object = {}): Promise<void> => {
      const exec = { command: process.execPath, args: ['ledger.cjs', '{port}', lock] }
      node.write({ 'ledger/manifest.json': webManifest({ exec, ...more }) })
      return host.deploy(node.spec('ledger', { name: 'ledger', version }))
    }
    const kept = (): boolean | undefined => host.states().find(({ name }) => name === 'ledger')?.hasData
    await deploy('1.0.0', '{data}/lock')
    await node.until(() => kept() === true)
    await deploy('2.0.0', '{data}/lock')
    await assert.rejects(deploy('3.0.0', '{data}/no/such/folder'), { code: 'P2P_SERVICE_START_FAILED' })
    await node.until(() =>
      node.instances('ledger').some(({ state, version }) => state === 'running' && version === '2.0.0'),
    )

    // When both run at once, the second finds the lock held by the first.
    await assert.rejects(deploy('4.0.0', '{data}/lock', { data: 'ephemeral' }), /locked/)
    assert.equal(kept(), true)
    await deploy('5.0.0', '{data}/lock', { data: 'ephemeral', update: { order: 'stop-first' } })
    assert.equal(kept(), undefined)
  })
})

describe('a program in a sandbox', { skip: sandbox === undefined }, () => {
  test('cannot read the data of the node or other services, and writes only to its own directory', async (t) => {
    const node = await startServices(t, {
      'spy/run.sh': `ls "$1" /root /home 2>&1 | tr '\\n' ' '; touch "$1/stolen" ./here 2>/dev/null && echo WROTE
        touch "$2/kept"; cat /proc/1/comm; grep -c : /proc/net/dev | sed 's/^/interfaces /'; sleep 60`,
      'spy/manifest.json': manifest({ exec: { command: 'sh', args: ['run.sh', 'STATE', '{data}'] } }),
    })
    await node.manager.settled()
    node.write({ 'spy/manifest.json': manifest({ exec: { command: 'sh', args: ['run.sh', node.state, '{data}'] } }) })
    await node.manager.host.restart('spy')
    await node.until(() => node.log.some(({ message }) => message === 'interfaces 1'))
    const lines = node.log.filter(({ logger }) => logger === 'Service.spy').map(({ message }) => message)
    assert.equal(lines.includes('WROTE'), false)
    assert.ok(
      lines.some((line) => line.includes('bwrap')),
      lines.join('|'),
    )
    assert.equal(existsSync(join(node.state, 'services/spy/data/kept')), true)
    assert.equal(existsSync(join(node.state, 'stolen')), false)
  })

  test('shares memory and temporary files between its processes when run as another user', {
    skip: process.getuid?.() !== 0 && 'needs root',
  }, async (t) => {
    const node = await startServices(t, {
      'db/run.sh': `cd "$1"; id -un; for place in /tmp /var/tmp /dev/shm; do echo kept >$place/x && cat $place/x; done; sleep 60`,
      'db/manifest.json': manifest({ user: 'nobody', exec: { command: 'sh', args: ['run.sh', '{data}'] } }),
    })
    await node.until(() => node.log.filter(({ message }) => message === 'kept').length === 3)
    assert.ok(node.log.some(({ message }) => message === 'nobody'))
  })
})
