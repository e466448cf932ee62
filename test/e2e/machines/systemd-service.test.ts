import assert from 'node:assert/strict'
import { cpSync, existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { SANDBOX } from '../../../scripts/parts.ts'
import { NEEDRESTART_FILE } from '../../../src/machines/client/system-service/needrestart.ts'
import { isLeftOut } from '../support/left-out.ts'
import { bootMachine, type Machine } from '../support/machine.ts'
import { eventually } from '../support/node-process.ts'

const skip = isLeftOut('systemd-nspawn') && 'no machine can be booted here'
const CONFIGURATION = '/srv/team/config/coordinator.yaml'
const STATE = '/srv/team/data/coordinator'

/** Keeps a counter in its data directory, which shows whether the data survived. */
const COUNTER = `import { readFileSync, writeFileSync } from 'node:fs'
import { defineService, method } from 'p2p-core/service'
export default defineService({
  name: 'counter', version: '1.0.0', description: 'Counts',
  methods: {
    next: method({ description: 'Counts on', public: true, handler: (_, { service }) => {
      const file = service.dataDirectory + '/count'
      let count = 0
      try { count = Number(readFileSync(file, 'utf8')) } catch {}
      writeFileSync(file, String(count + 1))
      return { count: count + 1 }
    } }),
  },
})
`

function write(machine: Machine, path: string, text: string): void {
  const file = join(machine.root, path)
  mkdirSync(dirname(file), { recursive: true })
  writeFileSync(file, text)
}

interface Status {
  installed: boolean
  running: boolean
  pid?: number
  restarts?: number
  user?: string
}

async function statusOf(machine: Machine): Promise<Status> {
  return JSON.parse((await machine.p2p(['service', 'status', '--output', 'json'])).stdout) as Status
}

/** Returns the next count as soon as the node and its service respond. */
async function nextCount(machine: Machine): Promise<number> {
  const { stdout } = await eventually(
    () => machine.p2p(['call', 'counter/next', '--output', 'json']),
    ({ code }) => code === 0,
  )
  return (JSON.parse(stdout) as { count: number }).count
}

/** A program keeps running through a reload, and through a crash loop, which the status reports. */
async function checkReloads(machine: Machine): Promise<void> {
  write(
    machine,
    '/srv/idle/manifest.json',
    JSON.stringify({ version: '1.0.0', exec: { command: 'sleep', args: ['4321'] } }),
  )
  const deployed = await machine.p2p(['deploy', '/srv/idle', '--healthy-for', '1s'])
  assert.equal(deployed.code, 0, deployed.stderr)
  const programs = (): Promise<string> => machine.must(['pgrep', '-xf', '[^ ]*sleep 4321'])
  const before = await programs()
  const valid = readFileSync(join(machine.root, CONFIGURATION), 'utf8')
  write(machine, CONFIGURATION, `${valid}prot: 1\n`)
  assert.notEqual((await machine.run(['systemctl', 'reload', 'p2p'])).code, 0)
  assert.match((await machine.p2p(['service', 'reload'])).stderr, /coordinator\.yaml:3:/)
  write(machine, CONFIGURATION, valid)
  await machine.must(['systemctl', 'reload', 'p2p'])

  // After a crash, no node process can start with this file, but the shim stays for the sake of the program.
  write(machine, CONFIGURATION, `${valid}prot: 1\n`)
  const { node } = JSON.parse(readFileSync(join(machine.root, STATE, 'process.json'), 'utf8')) as {
    node: { pid: number }
  }
  await machine.must(['kill', '-KILL', String(node.pid)])
  const looping = await eventually(
    () => machine.p2p(['service', 'status']),
    ({ code }) => code === 1,
  )
  assert.match(looping.stdout, /^State +restarting$/m)
  await machine.must(['systemctl', 'is-active', 'p2p'])
  write(machine, CONFIGURATION, valid)
  await eventually(
    () => statusOf(machine),
    ({ running }) => running,
  )
  await eventually(
    () => machine.p2p(['exec', 'idle', '--', 'true']),
    ({ code }) => code === 0,
  )
  assert.equal(await programs(), before)
}

test('a node installed as a systemd service survives a crash and a reboot with its services and data', {
  skip,
}, async (t) => {
  const machine = await bootMachine(t)
  write(machine, CONFIGURATION, 'coordinator_mode: true\nport: 443\n')
  write(machine, '/srv/counter/main.ts', COUNTER)
  write(machine, '/srv/counter/manifest.json', JSON.stringify({ version: '1.0.0', limits: { memoryMb: 200 } }))

  const unasked = await machine.p2p(['service', 'install', '--config', CONFIGURATION])
  assert.equal(unasked.code, 2, 'without a terminal it changes nothing')
  assert.equal((await statusOf(machine)).installed, false)

  const installed = await machine.p2p(['service', 'install', '--config', CONFIGURATION, '--yes'])
  assert.equal(installed.code, 0, installed.stderr)
  const recoveryKey = /P2PR-\S+/.exec(installed.stderr)?.[0]
  assert.ok(recoveryKey !== undefined, 'the recovery key is shown during installation')
  assert.ok(!(await machine.must(['journalctl', '--no-pager'])).includes(recoveryKey), 'the recovery key is not logged')
  const first = await statusOf(machine)
  assert.deepEqual([first.running, first.user, first.restarts], [true, 'p2p', 0])
  const again = await machine.p2p(['service', 'install', '--config', CONFIGURATION, '--yes'])
  assert.match(again.stderr, /Nothing to do/)
  assert.equal((await statusOf(machine)).pid, first.pid, 'reinstalling does not restart the node')

  assert.equal((await machine.p2p(['login', '--credential-file', `${STATE}/operator.json`])).code, 0)
  const deployed = await machine.p2p(['deploy', '/srv/counter'])
  assert.equal(deployed.code, 0, deployed.stderr)
  assert.equal(await nextCount(machine), 1)
  await checkLimits(machine)
  assert.equal(
    await machine.must(['systemctl', 'show', 'p2p', '--property=OOMPolicy,OOMScoreAdjust']),
    'OOMPolicy=continue\nOOMScoreAdjust=-900\n',
  )
  await checkReloads(machine)
  await checkSandbox(machine)

  await machine.must(['kill', '-KILL', String(first.pid)])
  assert.equal(await nextCount(machine), 2)
  assert.equal((await statusOf(machine)).restarts, 1)

  await machine.must(['systemctl', 'stop', 'p2p'])
  assert.match(
    (await machine.run(['systemctl', 'show', 'p2p', '--property=Result,ActiveState'])).stdout,
    /Result=success\nActiveState=inactive/,
  )

  await machine.reboot()
  assert.equal(await nextCount(machine), 3)

  const { stderr: farewell } = await machine.p2p(['service', 'uninstall'])
  assert.match(farewell, new RegExp(`The node's data remains in:\\n {2}${STATE}\\n {2}/srv/team/dist/services/plot\\n`))
  assert.ok(statSync(join(machine.root, STATE, 'vault')).size > 0)
  assert.ok(!existsSync(join(machine.root, NEEDRESTART_FILE)))
  assert.equal((await statusOf(machine)).installed, false)

  assert.equal((await machine.p2p(['service', 'install', '--config', CONFIGURATION, '--yes'])).code, 0)
  assert.equal(await nextCount(machine), 4, 'it continues with the retained data')
  const purge = await machine.p2p(['service', 'uninstall', '--purge'])
  assert.match(purge.stderr, /Cannot prompt without a terminal; use --yes/)
  assert.equal((await statusOf(machine)).running, true)
  assert.equal((await machine.p2p(['service', 'uninstall', '--purge', '--yes'])).code, 0)
  assert.equal(statSync(join(machine.root, STATE), { throwIfNoEntry: false }), undefined)
})

test('a worker is installed in place as a systemd service, runs as the owner of its directory and joins once approved', {
  skip,
}, async (t) => {
  const machine = await bootMachine(t)
  const worker = '/home/ann/team/config/worker.yaml'
  write(machine, '/srv/first/coordinator.yaml', 'coordinator_mode: true\nnode_id: first\n')
  write(machine, worker, 'node_id: second\ncoordinator_addresses: ["127.0.0.1:8001"]\n')
  await machine.must(['useradd', 'ann'])
  await machine.must(['chown', '-R', 'ann:', '/home/ann'])
  await machine.must(['chmod', '700', '/home/ann'])

  const early = await machine.p2p(['service', 'install', '--config', worker, '--yes'])
  assert.equal(early.code, 75)
  assert.match(early.stderr, /Cannot reach a coordinator at 127\.0\.0\.1:8001 .* Nothing was installed/)
  assert.equal((await statusOf(machine)).installed, false)
  const other = await machine.p2p(['service', 'install', '--config', worker, '--user', 'p2p', '--yes'])
  assert.equal(other.code, 2)
  assert.match(other.stderr, /no access to \/home\/ann\. Run the node as the owner with --user ann\./)
  const unprivileged = [
    'setpriv',
    '--reuid=ann',
    '--regid=ann',
    '--clear-groups',
    '/opt/node',
    '/opt/p2p-core/bin/p2p.cjs',
  ]
  const refused = await machine.run([...unprivileged, 'service', 'install', '--config', worker])
  assert.equal(refused.code, 77)
  assert.ok(
    refused.stderr.includes(`\n  sudo /opt/node /opt/p2p-core/bin/p2p.cjs service install --config ${worker}\n`),
  )

  const start = ['systemd-run', '--unit=first', '/opt/node', '/opt/p2p-core/bin/p2p.cjs']
  await machine.must([...start, '--config', '/srv/first/coordinator.yaml'])
  const login = ['login', '--credential-file', '/srv/first/data/coordinator/operator.json']
  await eventually(
    () => machine.p2p(login),
    ({ code }) => code === 0,
  )
  const journal = await machine.must(['journalctl', '--no-pager', '--unit=first'])
  assert.match(journal, /The recovery key is hidden/)
  assert.doesNotMatch(journal, /P2PR-/, 'no recovery key is logged when the unit was installed by other means')
  const installed = await machine.p2p(['service', 'install', '--config', worker, '--yes'])
  assert.equal(installed.code, 0, installed.stderr)
  assert.match(installed.stderr, /joins the cluster once it is approved\n$/)
  const fingerprint = /--fingerprint (\w+)/.exec(installed.stderr)?.[1] ?? ''
  const approve = ['nodes', 'approve', 'second', '--fingerprint', fingerprint]
  const approved = await eventually(
    () => machine.p2p(approve),
    ({ code }) => code === 0,
  )
  assert.equal(approved.code, 0, approved.stderr)
  await eventually(
    () => machine.p2p(['nodes']),
    ({ stdout }) => /^second +worker +alive/m.test(stdout),
  )
  assert.equal((await statusOf(machine)).user, 'ann')
})

/** Checks that the node owns its cgroup, and that service limits are enforced if this hierarchy has the controllers. */
async function checkLimits(machine: Machine): Promise<void> {
  const group = '/sys/fs/cgroup/system.slice/p2p.service'
  assert.equal((await machine.must(['stat', '--format=%U', group])).trim(), 'p2p')
  const controllers = (await machine.must(['cat', `${group}/cgroup.controllers`])).trim().split(' ')
  if (!controllers.includes('memory') || !controllers.includes('cpu')) return
  const limits = await machine.must(['sh', '-c', `cat ${group}/service-counter-*/memory.max`])
  assert.equal(limits.trim(), String(200 * 2 ** 20))
}

/** The unit's restrictions must leave bubblewrap the system calls that it needs. */
async function checkSandbox(machine: Machine): Promise<void> {
  cpSync([join(SANDBOX, 'bwrap'), '/usr/bin/bwrap'].find(existsSync) as string, join(machine.root, 'srv/bwrap'))
  const unit = await machine.must(['systemctl', 'cat', 'p2p'])
  const settings = unit.match(/^(User|NoNewPrivileges|Protect|Private|Restrict|Lock|SystemCall)\w*=.*/gm) ?? []
  const properties = settings.map((setting) => `--property=${setting}`)
  await machine.must(['systemd-run', '--wait', '--pipe', ...properties, '/srv/bwrap', '--ro-bind', '/', '/', 'true'])
}
