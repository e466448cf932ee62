import assert from 'node:assert/strict'
import { type ChildProcess, execFile } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { before, test, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { gunzipSync } from 'node:zlib'
import { NEEDRESTART } from '../../../scripts/parts.ts'
import { NEEDRESTART_FILE } from '../../../src/machines/client/system-service/needrestart.ts'
import { isLeftOut } from '../support/left-out.ts'
import { bootMachine } from '../support/machine.ts'
import { eventually } from '../support/node-process.ts'
import { makeOverlayRoot, type OverlayRoot } from '../support/overlay-root.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const run = promisify(execFile)
const root = resolve(import.meta.dirname, '../../..')
const skip =
  (process.platform !== 'linux' || process.getuid?.() !== 0 || isLeftOut('network namespaces')) &&
  'packages are installed as root on Linux'

const output = mkdtempSync(join(tmpdir(), 'p2p-packages-'))
let files: string[] = []
const fileOf = (ending: string): string => join(output, files.find((name) => name.endsWith(ending)) as string)

before(async () => {
  if (skip) return
  const args = ['--conditions=source', 'scripts/package/main.ts', '--processor', process.arch, '--output', output]
  await run(process.execPath, args, { cwd: root })
  files = readdirSync(output)
})
process.once('exit', () => rmSync(output, { recursive: true, force: true }))

test('packages contain the runtime files and nothing else', { skip }, async () => {
  assert.equal(files.length, 3, files.join(' '))
  for (const name of files) assert.ok(statSync(join(output, name)).size < 80 * 2 ** 20, `${name} is below 80 MiB`)
  const { stdout } = await run('tar', ['--full-time', '-tvzf', fileOf('.tar.gz')], { maxBuffer: 2 ** 26 })
  const entries = stdout.trim().split('\n')
  for (const entry of entries)
    assert.match(entry, /^[-dl]rw[-x]r-[-x]r-[-x] 0\/0 .* 1985-10-26 \d\d:\d\d:00 p2p-core\//)
  const names = entries.map((entry) => entry.split(/ p2p-core\/| -> /)[1] as string)
  for (const name of [
    'bin/p2p',
    'lib/node',
    'lib/npm',
    'lib/p2p-core/dist/p2p.js',
    'LICENSE.node',
    'share/man/man1/p2p.1.gz',
  ]) {
    assert.ok(names.includes(name), name)
  }
  const own = names.filter((name) => !name.includes('/node_modules/'))
  assert.deepEqual(
    own.filter((name) => /\/plot$|package-lock|^(?!lib\/p2p-core\/examples\/).*\.ts$(?<!\.d\.ts)/.test(name)),
    ['lib/p2p-core/templates/client/fetch.ts'],
    'no key, and no source except the examples and the template that p2p types copies',
  )
})

test('the archive runs on a machine without Node.js', { skip }, async (t) => {
  const directory = temporaryDirectory(t, 'p2p-archive-')
  await run('tar', ['-xzf', fileOf('.tar.gz'), '-C', directory])
  const env = { PATH: '/nowhere:/usr/bin:/bin', HOME: directory }
  const node = join(directory, 'p2p-core/lib/node')
  const { stdout } = await run(join(directory, 'p2p-core/bin/p2p'), ['doctor', '--output', 'json'], { env })
  const { stdout: version } = await run(node, ['--version'])
  assert.ok(stdout.includes(version.trim().slice(1)), `it runs on the bundled Node.js: ${stdout}`)

  const page = gunzipSync(readFileSync(join(directory, 'p2p-core/share/man/man1/p2p.1.gz'))).toString()
  for (const command of ['local', 'token create', 'completions']) {
    assert.match(page, new RegExp(`^\\.SS "p2p ${command} `, 'm'), 'the manual page has every command')
  }
})

test('the Debian package can be installed, run, upgraded, removed and purged', { skip }, async (t) => {
  const machine = await makeOverlayRoot(t, '900m')
  const must = async (...command: string[]): Promise<string> => {
    const { code, output: said } = await machine.run(command)
    assert.equal(code, 0, `${command.join(' ')}: ${said}`)
    return said
  }
  const installed = await must('dpkg', '--force-depends', '--install', fileOf('.deb'))
  assert.match(installed, /no node is running yet.*\n +sudo p2p service install --config \/etc\/p2p-core\/node\.yaml/)
  assert.match(await must('p2p', '--version'), /^\d+\.\d+\.\d+\n$/)
  assert.match(await must('stat', '--format=%U %a', '/var/lib/p2p-core'), /^p2p 750$/m)
  for (const file of ['man/man1/p2p.1.gz', 'bash-completion/completions/p2p', 'zsh/vendor-completions/_p2p']) {
    await must('test', '-s', `/usr/share/${file}`)
  }
  assert.match(await must('cat', '/usr/lib/p2p-core/apparmor-profile'), /^profile p2p-core /m)
  assert.equal(await must('sh', '/usr/lib/p2p-core/apparmor-launcher', 'echo', 'launched'), 'launched\n')
  await must('bash', '-n', '/usr/share/bash-completion/completions/p2p')

  const unconfigured = await machine.run(['p2p', '--config', '/etc/p2p-core/node.yaml'])
  assert.equal(unconfigured.code, 2, 'systemd does not restart it')
  assert.match(unconfigured.output, /coordinator_addresses is missing/)
  await must('sed', '-i', 's/^#coordinator_mode/coordinator_mode/', '/etc/p2p-core/node.yaml')
  const first = await runOnce(t, machine)
  assert.match(first, /Recovery key/)

  await must('dpkg', '--force-depends', '--install', fileOf('.deb'))
  assert.match(
    await must('cat', '/etc/p2p-core/node.yaml'),
    /^coordinator_mode: true$/m,
    'the configuration survives an upgrade',
  )
  assert.doesNotMatch(await runOnce(t, machine), /Recovery key/, 'it opens the existing vault')

  const removed = await must('dpkg', '--remove', 'p2p-core')
  assert.match(removed, /kept the vault and key file in \/var\/lib\/p2p-core.*\n.*apt purge p2p-core/)
  await must('test', '-s', '/var/lib/p2p-core/state/vault')
  await must('test', '-s', '/var/lib/p2p-core/plot')
  assert.notEqual((await machine.run(['test', '-e', '/usr/lib/p2p-core'])).code, 0)

  await must('dpkg', '--purge', 'p2p-core')
  for (const path of ['/var/lib/p2p-core', '/etc/p2p-core']) {
    assert.notEqual((await machine.run(['test', '-e', path])).code, 0, `${path} is gone`)
  }
  assert.notEqual((await machine.run(['id', 'p2p'])).code, 0, 'its system user is gone')
})

/** The scripts of release 3.5 pause the node from prerm until postinst. */
const PAUSING_RELEASE = '32186a2b4b274e0f415dc22b850e24f082150c25'

test('under systemd, upgrades of the Debian package keep a node and its programs running', {
  skip: skip || (['systemd-nspawn', 'needrestart'].some(isLeftOut) && 'no machine with needrestart can be booted here'),
}, async (t) => {
  const machine = await bootMachine(t, { hasDpkg: true })
  const at = (path: string): string => join(machine.root, path)
  const must = (line: string): Promise<string> => machine.must(['sh', '-c', line])
  const config = '/etc/p2p-core/node.yaml'
  const unpack = 'dpkg --force-depends --unpack /srv/p2p.deb'
  const configure = 'dpkg --force-depends --configure p2p-core'
  cpSync(fileOf('.deb'), at('srv/p2p.deb'))
  await must(`${unpack} && ${configure}`)
  await must(
    `printf 'coordinator_mode: true\\nnode_id: c1\\n' >>${config} && p2p service install --yes --config ${config}`,
  )
  mkdirSync(at('srv/idle'))
  writeFileSync(
    at('srv/idle/manifest.json'),
    JSON.stringify({ version: '1.0.0', exec: { command: 'sleep', args: ['4321'] } }),
  )
  await must('p2p login && p2p deploy /srv/idle --healthy-for 1s')
  const program = (): Promise<string> => machine.must(['pgrep', '-xf', '[^ ]*sleep 4321'])
  const nodeProcess = (): string =>
    JSON.stringify(
      (JSON.parse(readFileSync(at('var/lib/p2p-core/state/process.json'), 'utf8')) as { node: object }).node,
    )
  const reachesProgram = () =>
    eventually(
      () => machine.run(['p2p', 'exec', 'idle', '--', 'true']),
      ({ code }) => code === 0,
    )
  const started = await program()

  await t.test('an invalid config file aborts the upgrade, and the node process stays', async () => {
    const valid = readFileSync(at(config), 'utf8')
    const before = nodeProcess()
    writeFileSync(at(config), `${valid}prot: 1\n`)
    const { code, stderr } = await machine.run(unpack.split(' '))
    writeFileSync(at(config), valid)
    assert.notEqual(code, 0)
    assert.match(stderr, /node\.yaml:\d+:1: [^]*the old one stays installed/)
    assert.match(await must('dpkg --status p2p-core'), /^Status: install ok installed$/m)
    await reachesProgram()
    assert.deepEqual([nodeProcess(), await program()], [before, started])
  })

  for (const isPausing of [false, true]) {
    await t.test(
      `the new node runs before the package is configured${isPausing ? ', also after the scripts of 3.5' : ''}`,
      async () => {
        for (const script of isPausing ? ['prerm', 'postrm'] : []) {
          const { stdout } = await run('git', ['show', `${PAUSING_RELEASE}:scripts/package/debian/${script}`], {
            cwd: root,
          })
          writeFileSync(at(`var/lib/dpkg/info/p2p-core.${script}`), stdout)
        }
        const before = nodeProcess()
        await must(unpack)
        await eventually(
          async () => nodeProcess(),
          (now) => now !== before,
        )
        await reachesProgram()
        const next = nodeProcess()
        await must(configure)
        assert.deepEqual([nodeProcess(), await program()], [next, started])
      },
    )
  }

  await t.test('needrestart leaves the service alone with either override', async () => {
    cpSync(NEEDRESTART, at('srv/needrestart'), { recursive: true, verbatimSymlinks: true })
    await must('cp -r /srv/needrestart/etc/needrestart /etc && cp -r /srv/needrestart/usr /')
    const overrides = [NEEDRESTART_FILE, '/etc/needrestart/conf.d/p2p-core.conf']
    for (const hidden of overrides) {
      const said = await must(`mv ${hidden} /srv/hidden && needrestart -r a -l 2>&1 && mv /srv/hidden ${hidden}`)
      assert.match(said, /being deferred:\n(.*\n)*? systemctl restart p2p\.service/)
      assert.equal(await program(), started)
    }
  })

  await t.test('p2p status names an outdated unit, and its advice replaces it', async () => {
    const unit = '/etc/systemd/system/p2p.service'
    await must(`sed -i '/^ExecReload=/d' ${unit} && systemctl daemon-reload`)
    const status = await eventually(
      () => must('p2p status'),
      (text) => text.includes('outdated systemd unit'),
    )
    assert.match((await machine.run(['p2p', 'why', 'c1'])).stdout, /differs from the unit of \S+ in ExecReload/)
    const advice = /^Installation .* run: sudo (.*?)\. This restarts/m.exec(status)?.[1]
    await must(`${advice} --yes`)
    assert.match(readFileSync(at(unit), 'utf8'), /^ExecReload=/m)
    await reachesProgram()
    await eventually(
      () => must('p2p status'),
      (text) => /^Status +healthy$/m.test(text),
    )
  })
})

const AS_ITS_USER = ['setpriv', '--reuid=p2p', '--regid=p2p', '--init-groups', '--']

/** Runs the installed node as its system user until it is ready, then stops it. @returns its output */
async function runOnce(t: TestContext, machine: OverlayRoot): Promise<string> {
  const node = machine.start([...AS_ITS_USER, 'p2p', '--config', '/etc/p2p-core/node.yaml'])
  t.after(() => node.kill('SIGKILL'))
  const said = await readyText(node)
  node.kill('SIGTERM')
  const [code] = await once(node, 'close')
  assert.equal(code, 0, said)
  return said
}

/** Returns a node's output up to the point where it is ready. */
async function readyText(node: ChildProcess): Promise<string> {
  let said = ''
  const isReady = new Promise<void>((ready) => {
    for (const stream of [node.stdout, node.stderr]) {
      stream?.on('data', (chunk) => {
        said += chunk
        if (said.includes('Ready: ')) ready()
      })
    }
  })
  const hasEnded = once(node, 'close').then(() => true)
  assert.notEqual(await Promise.race([isReady, hasEnded]), true, `The node exited before it was ready:\n${said}`)
  return said
}

test('installing the Debian package on a full disk reports the error and leaves nothing behind', {
  skip,
}, async (t) => {
  const machine = await makeOverlayRoot(t, '100m')
  const { code, output: said } = await machine.run(['dpkg', '--force-depends', '--install', fileOf('.deb')])
  assert.notEqual(code, 0)
  assert.match(said, /No space left on device/)
  for (const path of ['/usr/bin/p2p', '/usr/lib/p2p-core', '/etc/p2p-core']) {
    assert.notEqual((await machine.run(['test', '-e', path])).code, 0, path)
  }
})

/** Returns the arguments of an exec-form Containerfile instruction. */
function instruction(name: string): string[] {
  const text = readFileSync(join(root, 'Containerfile'), 'utf8')
  const line = new RegExp(`^${name} .*?(\\[.*\\])$`, 'm').exec(text)?.[1]
  assert.ok(line, `the Containerfile has ${name} in exec form`)
  return JSON.parse(line) as string[]
}

test('the Containerfile command is healthy once the node is ready, and shuts down cleanly', { skip }, async (t) => {
  const machine = await makeOverlayRoot(t, '900m')
  const made = await machine.run(['dpkg', '--force-depends', '--install', fileOf('.deb')])
  assert.equal(made.code, 0, made.output)
  await machine.run(['sed', '-i', 's/^#coordinator_mode/coordinator_mode/', '/etc/p2p-core/node.yaml'])
  const health = instruction('HEALTHCHECK')
  assert.equal((await machine.run(health)).code, 1, 'the node is not running yet')

  // Run it as a container engine does: as PID 1, with the configured user and working directory.
  const first = ['unshare', '--pid', '--fork', '--kill-child', '--mount-proc', ...AS_ITS_USER]
  const command = [...instruction('ENTRYPOINT'), ...instruction('CMD')]
  const container = machine.start([...first, 'env', '--chdir=/var/lib/p2p-core', ...command])
  t.after(() => container.kill('SIGKILL'))
  const said = await readyText(container)
  assert.equal((await machine.run(health)).code, 0, said)
  const pid = container.pid as number
  const init = Number(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'))
  process.kill(init, 'SIGTERM')
  const [code] = await once(container, 'close')
  assert.equal(code, 0)
})

test('the Containerfile builds an image that runs a healthy node', {
  skip: skip || (['container engines', 'current Docker'].some(isLeftOut) && 'no container engine'),
}, async () => {
  // The engine needs a process with its own namespaces.
  await assert.doesNotReject(
    run(process.execPath, ['--conditions=source', 'test/e2e/support/run-containerfile.ts', output], { cwd: root }),
  )
})
