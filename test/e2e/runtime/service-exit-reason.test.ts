import assert from 'node:assert/strict'
import { networkInterfaces } from 'node:os'
import { describe, test } from 'node:test'
import { findCommand } from '../../../src/runtime/processes/system-tools.ts'
import { freePort } from '../support/node-process.ts'
import { service, startServices, type Tree } from '../support/service-node.ts'

const once = { restart: { policy: 'never' } }

/** Returns the files of a program that is never restarted. */
function program(name: string, command: string, file: string, text: string): Tree {
  return {
    [`${name}/${file}`]: text,
    [`${name}/manifest.json`]: JSON.stringify({ exec: { command, args: [file] }, ...once }),
  }
}

describe('the exit reason', { skip: process.platform === 'win32' }, () => {
  test('is the error from stdout or stderr, not the last line', async (t) => {
    const node = await startServices(t, {
      ...program('crash', process.execPath, 'main.mjs', `setTimeout(() => { throw new RangeError('no seats left') })`),
      ...program('quiet', 'sh', 'run.sh', `echo 'cannot open the ledger'; echo closing; exit 4`),
    })
    await node.until(() => ['crash', 'quiet'].every((name) => node.instances(name)[0]?.state === 'failed'))
    assert.match(node.instances('crash')[0]?.reason ?? '', /exited with code 1: .*RangeError: no seats left$/)
    assert.match(node.instances('quiet')[0]?.reason ?? '', /exited with code 4: cannot open the ledger$/)
  })

  for (const kind of ['process', 'thread']) {
    test(`is what a service of kind ${kind} logged right before process.exit`, async (t) => {
      const exits = `initialize({ logger }) { setTimeout(() => { logger.error('The tax table is empty'); process.exit(1) }, 10) }`
      const node = await startServices(t, {
        'tax/main.js': service('tax', '', exits),
        'tax/manifest.json': JSON.stringify({ kind, ...once }),
      })
      await node.until(() => node.instances('tax')[0]?.state === 'failed')
      assert.ok(node.log.some(({ level, message }) => level === 'ERROR' && message === 'The tax table is empty'))
      if (kind === 'process')
        assert.match(node.instances('tax')[0]?.reason ?? '', /exited with code 1: The tax table is empty$/)
    })
  }
})

/** Use the system Python, because the sandbox may hide other installations. */
const python = findCommand('/usr/bin/python3', '/')

test('Python output appears in the log while the program runs', { skip: python === undefined }, async (t) => {
  const ticker = program('ticker', python as string, 'main.py', `print('tick')\nimport time\ntime.sleep(3600)`)
  const node = await startServices(t, ticker)
  await node.until(() => node.log.some(({ message }) => message === 'tick'))
})

test('a program can open its stdout by path', { skip: process.platform !== 'linux' }, async (t) => {
  const node = await startServices(
    t,
    program('named', 'sh', 'run.sh', 'echo in >/dev/stdout; echo out >>/dev/stderr; exec sleep 3600'),
  )
  await node.until(() => ['in', 'out'].every((text) => node.log.some(({ message }) => message === text)))
  assert.equal(node.instances('named')[0]?.restarts, 0)
})

test('children of a shell can save their data after the shell exits', {
  skip: process.platform === 'win32',
}, async (t) => {
  const child = `process.on('SIGINT', () => setTimeout(() => { console.log('saved'); process.exit() }, 500)); console.log('open'); setInterval(() => {}, 1000)`
  const node = await startServices(t, {
    'books/child.cjs': child,
    'books/run.sh': `trap 'exit 0' INT\n"$1" child.cjs & wait`,
    'books/manifest.json': JSON.stringify({
      exec: { command: 'sh', args: ['run.sh', process.execPath] },
      stopSignal: 'SIGINT',
      stopTimeoutMs: 60_000,
    }),
  })
  await node.until(() => node.log.some(({ message }) => message === 'open'))
  await node.manager.host.stop('books')
  assert.ok(node.log.some(({ message }) => message === 'saved'))
})

for (const address of ['127.0.0.1', '::1']) {
  for (const kind of ['http', 'tcp']) {
    test(`a program that listens only on ${address} passes its ${kind} check`, {
      skip: !hasAddress(address),
    }, async (t) => {
      const server = `require('node:http').createServer((_, answer) => answer.end()).listen(Number(process.argv[2]), '${address}')`
      const node = await startServices(t, {
        'page/server.cjs': server,
        'page/manifest.json': JSON.stringify({
          exec: { command: process.execPath, args: ['server.cjs', '{port}'] },
          ports: { web: 0 },
          permissions: { net: true },
          health: { kind, ...(kind === 'http' && { path: '/' }) },
        }),
      })
      await node.until(() => node.instances('page')[0]?.state === 'running')
    })
  }
}

function hasAddress(address: string): boolean {
  return Object.values(networkInterfaces()).some((found) => found?.some((own) => own.address === address))
}

test('a UDP-only program is healthy, and a program on the wrong port gets a hint', {
  skip: process.platform !== 'linux',
}, async (t) => {
  const listening = (name: string, text: string): Tree => ({
    [`${name}/main.cjs`]: text,
    [`${name}/manifest.json`]: JSON.stringify({
      exec: { command: process.execPath, args: ['main.cjs'], env: { AT: '{port}' } },
      ports: { main: 0 },
      permissions: { net: true },
    }),
  })
  const port = await freePort()
  const node = await startServices(t, {
    ...listening('names', `require('node:dgram').createSocket('udp4').bind(Number(process.env.AT), '127.0.0.1')`),
    ...listening('stuck', `console.error(new Error('no tenant')); setInterval(() => {}, 1e3)`),
    ...listening('stubborn', `require('node:http').createServer().listen(${port}, '127.0.0.1')`),
  })
  await node.until(() => node.instances('names')[0]?.state === 'running')
  const told = `(the program listens on port ${port}; add "ports: { http: ${port} }", or make it listen on PORT or {port})`
  await node.until(() => node.instances('stubborn')[0]?.reason?.includes(told) === true)
  assert.match(node.instances('stubborn')[0]?.reason ?? '', /nothing listens at 127/)
  await node.until(() => node.instances('stuck')[0]?.reason?.endsWith('the app logged: Error: no tenant') === true)
})

test('a program that times out on another port is not called slow', async (t) => {
  const port = await freePort()
  const tree = {
    'stubborn/main.cjs': `require('node:http').createServer().listen(${port}, '127.0.0.1')`,
    'stubborn/manifest.json': JSON.stringify({
      exec: { command: process.execPath, args: ['main.cjs'] },
      ports: { main: 0 },
      permissions: { net: true },
      startTimeoutMs: 1_000,
    }),
  }
  const node = await startServices(t, tree, { processStartMs: 3_000 })

  const reason = (): string => node.instances('stubborn')[0]?.reason ?? ''
  await node.until(() => reason().startsWith('not ready within') && reason().includes(`listens on port ${port};`))
  assert.doesNotMatch(reason(), /needs longer/)
})

test('a program that exits successfully right away gets a hint about the likely cause', async (t) => {
  const node = await startServices(t, {
    'greet/main.cjs': `console.log('hello')`,
    'greet/manifest.json': JSON.stringify({ exec: { command: process.execPath, args: ['main.cjs'] } }),
  })
  await node.until(() =>
    /exited with code 0 \(.* job, deploy it with --once or --cron/.test(node.instances('greet')[0]?.reason ?? ''),
  )
})

test('a silent exit, a syntax error and a server that closes each show their cause', async (t) => {
  const node = await startServices(t, {
    ...program('silent', process.execPath, 'main.cjs', 'process.exit(1)'),
    ...program('script', process.execPath, 'main.cjs', '\nconst = 1'),
    ...program('module', process.execPath, 'main.mjs', '\nconst = 1'),
    'closes/main.cjs': `const server = require('node:net').createServer(() => {
      console.error(new Error("EROFS: read-only file system, mkdir 'data'"))
      server.close()
    }).listen(process.env.AT, '127.0.0.1')
    setInterval(() => {}, 1e3)`,
    'closes/manifest.json': JSON.stringify({
      exec: { command: process.execPath, args: ['main.cjs'], env: { AT: '{port}' } },
      ports: { main: 0 },
      permissions: { net: true },
      health: { kind: 'tcp', intervalMs: 1_000, timeoutMs: 1_000, failures: 1 },
      ...once,
    }),
  })
  const reasons = {
    silent: /^exited with code 1\. It printed nothing$/,
    script: /SyntaxError: .*main\.cjs:2\)$/,
    module: /SyntaxError: .*main\.mjs:2\)$/,
    closes: /nothing listens at 127.*the app logged: Error: EROFS.*"volumes: \[data:data\]"/,
  }
  for (const [name, reason] of Object.entries(reasons)) {
    await node.until(() => node.instances(name)[0]?.state === 'failed')
    assert.match(node.instances(name)[0]?.reason ?? '', reason)
  }
})

test('a worker that exits with code 0 after some work is restarted without a warning', async (t) => {
  const node = await startServices(t, {
    'mailer/main.cjs': 'setTimeout(() => process.exit(0), 3_000)',
    'mailer/manifest.json': JSON.stringify({
      exec: { command: process.execPath, args: ['main.cjs'] },
      restart: { attempts: 1 },
    }),
  })
  await node.until(() => (node.instances('mailer')[0]?.restarts ?? 0) >= 1)
  const exits = node.log.filter(({ message }) => message.startsWith('Service exited'))
  assert.deepEqual([...new Set(exits.map(({ level }) => level))], ['INFO'])
})
