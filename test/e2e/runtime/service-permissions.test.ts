import assert from 'node:assert/strict'
import { once } from 'node:events'
import {
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  rmSync,
  readFileSync,
  realpathSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { dirname, join, resolve } from 'node:path'
import type { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { describe, type TestContext, test } from 'node:test'
import type { ServiceSpec } from '../../../src/runtime/index.ts'
import { parseManifest, requestedPermissions } from '../../../src/service/index.ts'
import { statsOf } from '../../../src/runtime/processes/system-paths.ts'
import { systemTools } from '../../../src/runtime/processes/system-tools.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { eventually } from '../support/node-process.ts'
import { service, startServices } from '../support/service-node.ts'

const { bwrap, unshareNet } = await systemTools()
const NONE = { net: false, childProcess: false, read: [], write: [] }

/** Starts a node without services, beside a directory `outside` that has the given files. Those that begin with `#!` are executable. */
async function machine(t: TestContext, files: Record<string, string> = {}) {
  const outside = realpathSync(temporaryDirectory(t, 'p2p-outside-'))
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(outside, path)), { recursive: true })
    writeFileSync(join(outside, path), content.replaceAll('OUTSIDE', outside), {
      mode: content.startsWith('#!') ? 0o755 : 0o644,
    })
  }
  const node = await startServices(t, {})
  node.write({ '../tool/manifest.json': '{"exec":{"command":"true"}}', '../tool/inner/file': '' })
  /** Runs a command as `p2p exec`, a job or a release command does, and returns all its output. */
  const run = async (
    [command = '', ...args]: string[],
    changes: Partial<ServiceSpec> = {},
    isRelease = false,
  ): Promise<string> => {
    let output: Promise<string>[] = []
    const takeOutput = (...streams: Readable[]): void => void (output = streams.map((stream) => text(stream)))
    const order = { command, args, isRelease, signal: new AbortController().signal, takeOutput }
    await node.manager.host.runCommand('tool', order, node.spec('../tool', { name: 'tool', ...changes }))
    return (await Promise.all(output)).join('')
  }
  return { node, outside, run }
}

test("a manifest requests up to 64 paths of each kind, and relative ones start at the service's folder", () => {
  const requested = (read: string[]) =>
    requestedPermissions(parseManifest({ permissions: { read } }), resolve('/shop')).read
  assert.deepEqual(requested(['../prices', '~/x']), [resolve('/prices'), resolve('/shop/~/x')])
  assert.equal(requested(Array<string>(64).fill('/a')).length, 64)
  assert.throws(() => requested(Array<string>(65).fill('/a')), /permissions\.read/)
})

describe('on Linux, with or without a sandbox', { skip: process.platform !== 'linux' }, () => {
  test('a program and a release command reach the network only with "net"', {
    skip: !bwrap && !unshareNet,
  }, async (t) => {
    const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
    t.after(() => server.close())
    await once(server, 'listening')
    const { port } = server.address() as AddressInfo
    const probe = `require('net').connect(${port}, '127.0.0.1', () => console.log('connected')).on('error', () => console.log('offline'))`
    const { node, run } = await machine(t)
    const command = [process.execPath, '-e', probe]
    assert.equal(await run(command), 'offline\n')
    assert.equal(await run(command, {}, true), 'offline\n')
    assert.equal(await run(command, { permissions: { ...NONE, net: true } }), 'connected\n')
    const exec = { command: process.execPath, args: ['probe.cjs'] }
    node.write({
      '../probe/manifest.json': JSON.stringify({ exec }),
      '../probe/probe.cjs': `${probe}; setInterval(() => {}, 1e6)`,
    })
    await node.manager.host.deploy(node.spec('../probe', { name: 'probe' }))
    const said = () => node.log.find(({ logger }) => logger === 'Service.probe')?.message
    await node.until(() => said() !== undefined)
    assert.equal(said(), 'offline')
  })

  test('a requested path may not leave its grant through a symbolic link', async (t) => {
    const { node, outside, run } = await machine(t, { 'uploads/file': '', 'other/inner/file': '' })
    const uploads = join(outside, 'uploads')
    const refused = { message: /resolves to .*\/other.*no permission/ }
    await run(['ln', '-s', '../other', join(uploads, 'link')], { permissions: { ...NONE, write: [uploads] } })
    const granted = { read: [], write: [uploads] }
    for (const paths of [{ write: [join(uploads, 'link')] }, { read: [join(uploads, 'link/inner')] }]) {
      const permissions = { ...NONE, ...paths }
      await assert.rejects(run(['true'], { permissions, granted }), refused)
      await assert.rejects(run(['true'], { permissions }), refused, 'the link itself is granted later')
    }
    node.write({ '../typed/main.ts': service('typed', '') })
    const spec = node.spec('../typed', {
      name: 'typed',
      granted,
      permissions: { ...NONE, write: [join(uploads, 'link')] },
    })
    await assert.rejects(node.manager.host.deploy(spec), refused)
  })

  test("a wide grant does not include the node's own paths", async (t) => {
    const { node, run } = await machine(t)
    const changes = { permissions: { ...NONE, read: [node.state] }, granted: { read: ['/'], write: [] } }
    await assert.rejects(run(['true'], changes), { message: /belongs to the node/ })
  })

  test("a TypeScript service reads the same system files as a program, and none of the machine's private ones", async (t) => {
    const readable = `readable: method({ description: 'x', public: true, params: z.object({ paths: z.array(z.string()) }), handler: async ({ paths }) => {
      const { readFileSync } = await import('node:fs')
      return paths.filter((path) => { try { return readFileSync(path).length > 0 } catch { return false } })
    } })`
    const node = await startServices(t, { 'reader/main.ts': service('reader', readable) })
    await node.manager.settled()

    const files = globSync(['/etc/*', '/etc/*/*', '/usr/lib/ssl/*/*.key']).filter((path) => statsOf(path)?.isFile())
    const found = new Set((await node.call('reader/readable', { paths: files })) as string[])
    const isPublic = (path: string): boolean =>
      [realpathSync(path), dirname(realpathSync(path))].every((each) => (statSync(each).mode & 0o004) !== 0)
    const expected = files.filter((path) => realpathSync(path) === path && statSync(path).size > 0 && isPublic(path))
    const leaked = [...found].filter((path) => !isPublic(path))
    assert.deepEqual({ leaked, missing: expected.filter((path) => !found.has(path)) }, { leaked: [], missing: [] })
  })

  test('a TypeScript service has a home that lasts, and a temporary folder that does not', async (t) => {
    const visit = `visit: method({ description: 'x', public: true, handler: async () => {
      const [fs, os] = [await import('node:fs'), await import('node:os')]
      return [os.homedir(), os.tmpdir()].map((folder) => (fs.appendFileSync(folder + '/visits', 'x'), fs.readFileSync(folder + '/visits', 'utf8')))
    } })`
    const node = await startServices(t, { '../guest/main.ts': service('guest', visit) })
    await node.manager.host.deploy(node.spec('../guest', { name: 'guest', generation: 1, nodeEnv: 'production' }))
    assert.deepEqual(await node.call('guest/visit'), ['x', 'x'])

    await eventually(async () => existsSync(join(node.state, 'services/guest/data/.p2p-home/visits')), Boolean)
    assert.deepEqual(await node.call('guest/visit'), ['xx', 'xx'])
    await node.manager.host.restart('guest')
    assert.deepEqual(await node.call('guest/visit'), ['xxx', 'x'])
  })

  test('a package that cannot work in a service is named, with the fix', async (t) => {
    const packages = {
      writer: "require('fs').mkdirSync(__dirname + '/cache', { recursive: true })",
      uploader: "require('fs').writeFileSync('upload', '')",
      foreign: "require('./addon.node')",
      unbuilt: "require('./build/Release/addon.node')",
    }
    const node = await startServices(t, {})
    const failureOf = async (name: keyof typeof packages): Promise<string> => {
      node.write({
        [`../${name}/main.ts`]: `import '@acme/${name}'\n${service(name, '')}`,
        [`../${name}/node_modules/@acme/${name}/index.js`]: packages[name],
        [`../${name}/node_modules/@acme/${name}/addon.node`]: 'MZ'.padEnd(4_096),
      })
      const spec = node.spec(`../${name}`, { name, permissions: { ...NONE, childProcess: !bwrap } })
      return node.manager.host.deploy(spec).then(() => 'it started', String)
    }

    assert.match(await failureOf('writer'), /The package @acme\/writer writes to \S+\/cache, .*os\.tmpdir\(\)/)
    assert.match(await failureOf('uploader'), /The package @acme\/uploader writes to \S*upload, .*dataDirectory/)
    assert.match(await failureOf('foreign'), /add-on of @acme\/foreign was not built for this node .*"build: true"/)
    assert.match(await failureOf('unbuilt'), /add-on of @acme\/unbuilt has not been built.*compiler/)
  })

  test("a TypeScript service cannot read its neighbours' compiled code", async (t) => {
    const read = `read: method({ description: 'x', public: true, params: z.object({ path: z.string() }), handler: async ({ path }) => {
      try { return (await import('node:fs')).readFileSync(path).length > 0 } catch { return false }
    } })`
    const source = (name: string): string => `${service(name, read)}\nenum NeedsCompiling { Yes }`
    const node = await startServices(t, { 'one/main.ts': source('one'), 'two/main.ts': source('two') })
    await node.manager.settled()
    const compiled = globSync(join(node.state, 'services/.translated/*/*.mjs'))
    assert.equal(compiled.length, 2)
    for (const path of compiled)
      assert.equal(await node.call('one/read', { path }), readFileSync(path, 'utf8').includes('"one"'))
  })
})

describe('in a sandbox', { skip: bwrap === undefined }, () => {
  test('"read" and "write" allow only what they say, and errors name the missing grant', async (t) => {
    const { node, outside, run } = await machine(t, { 'books/page': 'text\n' })
    const books = join(outside, 'books')
    symlinkSync('books', join(outside, 'alias'))
    assert.match(
      await run(['cat', join(books, 'page')]),
      new RegExp(`No such file.*\np2p: .*--grant read=${books}/page`),
    )
    assert.doesNotMatch(await run(['cat', '/no/such/file']), /--grant/)
    assert.match(await run(['mkdir', '/p2p-lost']), /Read-only/)
    const script = ['sh', '-c', `cd ${outside}/alias && cat page && touch new`]
    assert.match(await run(script, { permissions: { ...NONE, read: [join(outside, 'alias')] } }), /^text\n.*Read-only/)
    assert.equal(await run(script, { permissions: { ...NONE, write: [join(outside, 'alias')] } }), 'text\n')
    assert.ok(existsSync(join(books, 'new')))
    const descriptors = await run(['ls', '-l', '/proc/self/fd/'], { permissions: { ...NONE, write: [books] } })
    assert.equal(descriptors.includes('books'), false, 'a descriptor from outside would lead out of the sandbox')

    const exec = { command: 'cat', args: [join(books, 'page')] }
    node.write({ '../reader/manifest.json': JSON.stringify({ exec, restart: { policy: 'never' } }) })
    await node.manager.host.deploy(node.spec('../reader', { name: 'reader' })).catch(() => {})
    await node.until(() => node.instances('reader')[0]?.reason !== undefined)
    assert.match(node.instances('reader')[0]?.reason ?? '', /--grant read=.*books\/page/)
    assert.ok(node.log.some(({ message }) => /^Missing permission: .*--grant read=/.test(message)))
  })

  test("read access to / shows other processes and all files except the node's", async (t) => {
    const { node, outside, run } = await machine(t, { page: 'text\n' })
    writeFileSync(join(node.state, 'key'), 'secret')
    const script = `exec 2>/dev/null; cat ${outside}/page ${node.state}/key /proc/${process.pid}/root${node.state}/key; ls -d /proc/${process.pid}`
    assert.equal(
      await run(['sh', '-c', script], { permissions: { ...NONE, read: ['/'] } }),
      `text\n/proc/${process.pid}\n`,
    )
  })

  test('a program that runs as root cannot change the mounts or read the password hashes', async (t) => {
    const { run } = await machine(t)
    const [capabilities = '', ...rest] = (
      await run(['sh', '-c', 'grep ^CapPrm /proc/self/status; test -s /etc/shadow -a -r /etc/shadow || echo hidden'])
    ).split('\n')
    const SYS_ADMIN = 1n << 21n
    assert.equal(BigInt(`0x${capabilities.split('\t')[1]}`) & SYS_ADMIN, 0n)
    assert.deepEqual(rest, ['hidden', ''])
  })

  test('a program finds its virtual environment and interpreter, but not the files beside them', async (t) => {
    const { node, outside, run } = await machine(t, {
      'pyenv/bin/python3': '#!/bin/sh\ncd OUTSIDE; cat pyenv/lib/os app/lib/package app/pyvenv.cfg; ls app',
      'pyenv/lib/os': 'standard library\n',
      'app/bin/gunicorn': '#!OUTSIDE/app/bin/python\n',
      'app/lib/package': 'package\n',
      'app/pyvenv.cfg': 'settings\n',
      'app/secrets': '',
    })
    symlinkSync(join(outside, 'pyenv/bin/python3'), join(outside, 'app/bin/python'))
    assert.equal(
      await run([join(outside, 'app/bin/gunicorn')]),
      'standard library\npackage\nsettings\nbin\nlib\npyvenv.cfg\n',
    )

    const data = join(node.state, 'services/tool/data')
    await run(['sh', '-c', `cd ${data}; mkdir bin; cp /bin/cat bin; ln -s ${outside}/app lib`])
    assert.match(
      await run([join(data, 'bin/cat'), join(outside, 'app/secrets')]),
      /No such file/,
      "a service's own links are not an installation",
    )
  })

  test("a shell finds the venv of the service's program, and the interpreter of a granted venv", async (t) => {
    const { node, outside, run } = await machine(t, {
      'pyenv/bin/python3': '#!/bin/sh\ncat OUTSIDE/pyenv/lib/os',
      'pyenv/lib/os': 'standard library\n',
      'venv/bin/activate': '',
      'venv/pyvenv.cfg': '',
    })
    const venv = join(outside, 'venv')
    const python = join(venv, 'bin/python')
    symlinkSync(join(outside, 'pyenv/bin/python3'), python)
    const shell = ['sh', '-c', python]
    assert.equal(
      await run(shell, { manifest: parseManifest({ exec: { command: python } }) }, true),
      'standard library\n',
    )
    assert.equal(await run(shell, { permissions: { ...NONE, read: [venv] } }), 'standard library\n')
    assert.match(
      await run(shell, { permissions: { ...NONE, read: [venv], write: [join(venv, 'bin')] } }),
      /not found/,
      'a link that the service can replace shows nothing',
    )

    const script = `cat ${venv}/bin/activate ${python} ${outside}/pyenv/lib/os; exec sleep 600`
    node.write({ '../hints/manifest.json': JSON.stringify({ exec: { command: 'sh', args: ['-c', script] } }) })
    await node.manager.host.deploy(node.spec('../hints', { name: 'hints' }))
    const advised = () => node.log.flatMap(({ message }) => /--grant read=(\S+),/.exec(message)?.[1] ?? [])
    await node.until(() => advised().length >= 2)
    assert.deepEqual(advised(), [venv, join(outside, 'pyenv/lib/os')])
  })

  test("a program has private scratch directories, and finds the commands in the node's PATH", {
    skip: process.getuid?.() !== 0 && 'needs root',
  }, async (t) => {
    // Outside the home and temporary directories.
    const tools = mkdtempSync('/var/lib/p2p-tools-')
    writeFileSync(join(tools, 'greet'), '#!/bin/sh\necho hello', { mode: 0o755 })
    const path = process.env['PATH']
    process.env['PATH'] = `${path}:${tools}`
    t.after(() => {
      process.env['PATH'] = path
      rmSync(tools, { recursive: true })
    })
    const { run } = await machine(t)
    const files = ['/tmp', '/var/tmp', '/run', '/home', '/root', '/dev/shm'].map((each) => `${each}/p2p-scratch`)
    assert.equal(await run(['sh', '-c', `touch ${files.join(' ')}; greet`]), 'hello\n')
    assert.deepEqual(files.filter(existsSync), [])
  })

  test('a program starts in exec.cwd', async (t) => {
    const { node, run } = await machine(t)
    node.write({ '../tool/manifest.json': '{"exec":{"command":"true","cwd":"inner"}}' })
    assert.match(await run(['pwd']), /\/tool\/inner\n$/)
  })
})
