import assert from 'node:assert/strict'
import { test } from 'node:test'
import { VERSION } from '../../../../src/base/version.ts'
import { identityProblem } from '../../../../src/machines/client/reboot/identity.ts'
import type { Login } from '../../../../src/client/session/sign-in/login-file.ts'
import { leadOf, ownershipProblems, systemProblems } from '../../../../src/machines/client/setup/checks.ts'
import type { SetupClusterState } from '../../../../src/machines/client/setup/cluster.ts'
import { profileProblem } from '../../../../src/machines/client/setup/credentials.ts'
import { defaultToSet, s3Secret } from '../../../../src/machines/client/setup/database-backups.ts'
import { plannedProtection } from '../../../../src/machines/client/setup/existing-data.ts'
import type { DataSafety } from '../../../../src/machines/contract/data-safety.ts'
import { CONFIG_FILE, type Machine, machineOf } from '../../../../src/machines/client/setup/machine.ts'
import { changedConfig, newConfig } from '../../../../src/machines/client/setup/node-settings.ts'
import { needsStart, planSetup } from '../../../../src/machines/client/setup/plan.ts'
import { pairUp } from '../../../../src/machines/client/setup/repair.ts'
import type { SetupRequest } from '../../../../src/machines/client/setup/request.ts'
import { changesOf, planText, summaryText } from '../../../../src/machines/client/setup/texts.ts'
import { systemdUnit, UNIT_REVISION } from '../../../../src/machines/client/system-service/systemd-unit.ts'

const REQUEST: SetupRequest = {
  without: [],
  coordinators: undefined,
  acme: undefined,
  backupTo: undefined,
  s3Credentials: {},
  admin: 'ada',
  profile: 'default',
}
const UNIT = systemdUnit({
  command: ['/opt/p2p-core/bin/p2p'],
  configurationFile: CONFIG_FILE,
  user: 'p2p',
  writablePaths: [],
})
const LOCAL = '/var/backups/p2p-core'
const backupTo = (to: string | string[]): Changes => ({
  config: newConfig('a', undefined, { backup: { every: '6h', to } }),
})
const BACKUP = { backup: { every: '6h', to: '/mnt/own' } }
const addressOf = (name: string): string => `10.0.0.${name.charCodeAt(0)}`

type Changes = Record<string, string | undefined>

function empty(name: string, changes: Changes = {}): Machine {
  const facts = {
    os_release: 'PRETTY_NAME="Debian 12"\nVERSION_ID="12"\nID=debian',
    processor: 'x86_64',
    systemd: 'yes',
    hostname: name,
    addresses: addressOf(name),
    memory_kb: '2000000',
    free_kb: '9000000',
    time_s: '1001',
    ...changes,
  }
  const present = Object.entries(facts).filter(([, value]) => value !== undefined)
  return machineOf({ destination: `root@${name}`, host: name, dialled: changes['dialled'] }, new Map(present), {
    fromMs: 1_000_000,
    toMs: 1_002_000,
  })
}

function worker(name: string, changes: Changes = {}): Machine {
  const installed = {
    vault: 'yes',
    marker: 'p2p-1',
    package: JSON.stringify({ version: VERSION }),
    unit: UNIT,
    enabled: 'enabled',
  }
  return empty(name, {
    ...installed,
    config: newConfig(name, 'a:8001', {}),
    running: 'yes',
    revision: UNIT_REVISION,
    ...changes,
  })
}

function coordinator(name: string, changes: Changes = {}): Machine {
  return worker(name, {
    config: `# mine\n${newConfig(name, undefined, BACKUP)}`,
    operator: '{"cluster":"p2p-1"}',
    etcd: 'yes',
    postgres: 'yes',
    ...changes,
  })
}

function viewOf(nodes: string, coordinators = 'a'): SetupClusterState {
  return {
    version: VERSION,
    nodes: nodes.split('').map((id) => ({ id, address: addressOf(id), isAlive: true })),
    coordinators: coordinators.split('').map((id) => ({ node_id: id, state: 'standby' })),
    gateways: nodes.split('').slice(0, 3),
    users: ['ada'],
    defaultBackups: {},
  }
}

const plan = (machines: Machine[], view?: SetupClusterState, request: Partial<SetupRequest> = {}) =>
  planSetup(machines, leadOf(machines, undefined), view, { ...REQUEST, ...request })

function roles(...args: Parameters<typeof plan>): string[] {
  return plan(...args).machines.map(
    (one) => `${one.nodeId}${one.isCoordinator ? ' coordinator' : ''}${one.becomesGateway ? ' gateway' : ''}`,
  )
}

test('gives three or more machines three coordinators and three gateways, unless told otherwise', () => {
  const machines = ['a', 'b', 'c', 'd'].map((name) => empty(name))
  assert.deepEqual(roles(machines), ['a coordinator gateway', 'b coordinator gateway', 'c coordinator gateway', 'd'])
  assert.deepEqual(
    plan(machines).machines.map(({ packages }) => packages.join()),
    ['etcd-server,postgresql', 'etcd-server,postgresql', 'etcd-server,postgresql', ''],
  )
  for (const request of [{ without: ['postgresql' as const] }, { coordinators: 1 }])
    assert.ok(plan(machines, undefined, request).machines.every(({ packages }) => !packages.includes('postgresql')))
  assert.deepEqual(roles(machines.slice(0, 2)), ['a coordinator gateway', 'b gateway'])
  assert.deepEqual(roles(machines, undefined, { coordinators: 1 }), [
    'a coordinator gateway',
    'b gateway',
    'c gateway',
    'd',
  ])
  assert.match(plan(machines, undefined, { coordinators: 5 }).problems.join(), /needs as many machines/)
})

test('names nodes after their machines, without using a name twice', () => {
  const machines = [
    coordinator('a'),
    empty('x', { hostname: 'B.example' }),
    empty('y', { hostname: 'b' }),
    empty('z', { hostname: '$(;)' }),
  ]
  assert.deepEqual(
    plan(machines, viewOf('ab')).machines.map(({ nodeId }) => nodeId),
    ['a', 'b-2', 'b-3', 'node'],
  )
})

test('plans nothing for machines that are right, and only the new one of one more', () => {
  const { machines, problems } = plan(
    [coordinator('a'), coordinator('b'), coordinator('c'), empty('d')],
    viewOf('abc', 'abc'),
  )
  assert.deepEqual([problems, machines.map((one) => changesOf(one).length)], [[], [0, 0, 0, 3]])
  assert.deepEqual(roles([coordinator('a'), empty('d')], viewOf('abc', 'abc')), ['a coordinator', 'd'])
})

test('resumes a promotion, and a start whose recovery key was not delivered', () => {
  const view = viewOf('abc', 'ab')
  const joining = { ...view, coordinators: [...view.coordinators, { node_id: 'c', state: 'joining' as const }] }
  assert.deepEqual(plan([coordinator('a'), coordinator('b'), coordinator('c')], joining).machines.map(changesOf), [
    [],
    [],
    ['make it a coordinator'],
  ])
  assert.equal(plan([coordinator('a', { marker: 'new' })], viewOf('a')).isNewCluster, true)
})

test("updates an outdated command only to the cluster's release", () => {
  const old = [coordinator('a', { package: '{"version":"3.0.0"}' })]
  assert.equal(plan(old, viewOf('a')).lead.installsProgram, true)
  const older = { ...viewOf('a'), version: '3.0.0' }
  assert.equal(plan(old, older).lead.installsProgram, false)
  assert.equal(plan([coordinator('a', { package: '{"version":"99.0.0"}' })], viewOf('a')).lead.installsProgram, false)
  assert.match(plan([...old, empty('b')], older).problems.join(), /the cluster runs 3\.0\.0\. Run "p2p upgrade" first/)
})

test("adds a setting to every coordinator, keeps the file's comments, and names the terms", () => {
  const request = { ...REQUEST, acme: { email: 'ops@shop.example', directory: undefined } }
  const planned = plan([coordinator('a'), worker('b')], viewOf('ab'), request)
  assert.deepEqual(
    planned.machines.map(({ changedKeys }) => changedKeys),
    [['acme'], []],
  )
  assert.match(
    changedConfig(planned.lead.machine, planned.shared),
    /^# mine\n[\s\S]*letsencrypt[\s\S]*ops@shop\.example/,
  )
  assert.match(planText(planned, request, {}), /you accept its Subscriber Agreement/)
  assert.match(plan([coordinator('a')], viewOf('abc', 'abc'), request).problems.join(), /Name the machines of b, c too/)
})

test("sends the coordinator's backups to other machines, unless they have a destination", () => {
  const to = (...args: Parameters<typeof plan>) => plan(...args).shared.backup.to
  const a = empty('a')
  const b = empty('b')
  const c = empty('c')
  assert.equal(to([a]), LOCAL)
  assert.deepEqual(to([a, b]), [LOCAL, 'node:b'])
  assert.deepEqual(to([a, b, c]), [LOCAL, 'node:b', 'node:c'])
  assert.equal(to([a, b], undefined, { backupTo: '/mnt/nas' }), '/mnt/nas/p2p-core')
  const local = coordinator('a', backupTo(LOCAL))
  assert.deepEqual(to([local, b], viewOf('a')), [LOCAL, 'node:b'])
  assert.deepEqual(to([coordinator('a', backupTo([LOCAL, 'node:b'])), worker('b'), c], viewOf('ab')), [
    LOCAL,
    'node:b',
    'node:c',
  ])
  for (const own of ['/mnt/own', 'node:office', [LOCAL, 'node:office']])
    assert.deepEqual(to([coordinator('a', backupTo(own)), b], viewOf('a')), own)
  assert.equal(to([local, worker('b')], { ...viewOf('ab'), version: '3.6.0' }), LOCAL)
  assert.deepEqual(plan([local, empty('d')], viewOf('abc', 'abc')).problems, [])
})

test("sets the default for databases, but leaves an admin's", () => {
  const toSet = (request: Partial<SetupRequest>, settings?: { to: string; keep?: number }) =>
    defaultToSet({ ...REQUEST, ...request }, 'b', { ...viewOf('ab'), defaultBackups: { settings } })
  const nas = { backupTo: '/mnt/nas' }
  const onNas = { to: '/mnt/nas/p2p-databases' }
  assert.deepEqual(toSet({}), { to: 'node:b' })
  for (const own of [undefined, { to: 'node:b' }, { to: '/mnt/old/p2p-databases' }])
    assert.deepEqual(toSet(nas, own), onNas)
  for (const kept of [onNas, { to: 'node:office' }, { to: 'node:b', keep: 3 }])
    assert.deepEqual([toSet({}, kept), toSet(nas, kept)], [undefined, undefined])
  assert.equal(toSet({ without: ['restic'] }), undefined)

  const s3Credentials = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'key' }
  const s3 = { backupTo: 's3://bucket/shop?region=eu-west-1', s3Credentials }
  assert.deepEqual(toSet(s3), {
    to: 's3:https://s3.eu-west-1.amazonaws.com/bucket/shop/p2p-databases',
    credentials: 'backups/setup-s3',
  })
  assert.equal(
    s3Secret({ ...REQUEST, ...s3 }),
    'AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=key\nAWS_DEFAULT_REGION=eu-west-1\n',
  )
})

test('says what is left on a single machine', () => {
  const single = plan([empty('a', { docker: 'Docker version 26.1.5+dfsg1, build 411e817' })])
  assert.equal(defaultToSet(REQUEST, single.backupNode, undefined), undefined)

  const facts = { view: viewOf('a'), url: '', secretFiles: [], backupWarnings: [] }
  const summary = summaryText(single, REQUEST, facts)
  assert.match(summary, /backups stay on its own disk.*Databases get no backups/s)
  assert.doesNotMatch(summary, /Upgrade Docker/)
  assert.match(summaryText(single, { ...REQUEST, without: ['nftables'] }, facts), /Upgrade Docker on a to 28/)
})

test('warns about Ubuntu 26.04, and not about the recommended systems', () => {
  const textFor = (id: string, version: string): string =>
    planText(plan([empty('a', { os_release: `ID=${id}\nVERSION_ID="${version}"` })]), REQUEST, {})
  assert.match(textFor('ubuntu', '26.04'), /never been tested on Ubuntu 26\.04 \(a\).* Ubuntu 24\.04 or Debian 13/)
  assert.doesNotMatch(textFor('ubuntu', '24.04') + textFor('debian', '13'), /Warning/)
})

test("installs the launcher of the AppArmor profile, unless the machine's command is too old to write it", () => {
  const installsUnit = (changes: Changes, version = VERSION): boolean =>
    plan([coordinator('a', changes)], { ...viewOf('a'), version }).lead.installsUnit
  assert.equal(installsUnit({}), false)
  assert.equal(installsUnit({ lacks_launcher: 'yes' }), true)
  assert.equal(installsUnit({ lacks_launcher: 'yes', package: '{"version":"3.0.0"}' }, '3.0.0'), false)
})

test("closes the ports of a running node without a restart, unless the machine's command is too old for that", () => {
  const leadOfPlan = (changes: Changes, version = VERSION) =>
    plan([coordinator('a', changes)], { ...viewOf('a'), version }).lead
  assert.equal(leadOfPlan({}).closesPorts, false)
  assert.deepEqual(changesOf(leadOfPlan({ lacks_port_rule: 'yes' })), [
    "close programs' ports to other machines, with an nftables table",
  ])
  assert.equal(needsStart(leadOfPlan({})), false)
  assert.equal(needsStart(leadOfPlan({ lacks_port_rule: 'yes' })), true, 'the step that installs the rule runs')

  const old = { lacks_port_rule: 'yes', package: '{"version":"3.0.0"}' }
  assert.equal(leadOfPlan(old, '3.0.0').closesPorts, false)
  assert.partialDeepStrictEqual(leadOfPlan(old), { installsProgram: true, closesPorts: true, restarts: false })
})

test('refuses systems that cannot run a node', () => {
  const problem = (changes: Changes): string => systemProblems([empty('a', changes)]).join()
  for (const release of [
    'ID=debian\nVERSION_ID="13"',
    'ID=ubuntu\nVERSION_ID="24.04"',
    'ID=ubuntu\nVERSION_ID="26.04"',
  ])
    assert.equal(problem({ os_release: release, processor: 'aarch64' }), '')
  for (const release of [
    'ID=debian\nVERSION_ID="11"',
    'ID=ubuntu\nVERSION_ID="22.04"',
    'ID=fedora\nVERSION_ID=41',
    undefined,
  ])
    assert.match(problem({ os_release: release }), /not supported/)
  assert.match(problem({ processor: 'armv7l' }), /on armv7l, which is not supported/)
  assert.match(problem({ systemd: undefined }), /without systemd/)
  assert.match(problem({ time_s: '900' }), /100 s behind/)
  assert.match(problem({ memory_kb: '250000' }), /only 244 MB/)
})

test('refuses what would fail halfway', () => {
  const problem = (changes: Changes, request = {}): string =>
    plan([empty('a', changes)], undefined, request).problems.join()
  const listeners = 'LISTEN 0 511 0.0.0.0:80 0.0.0.0:* users:(("nginx",pid=7,fd=6))'
  assert.match(
    problem({ sockets: '   0: 00000000:0050 00000000:0000 0A 0', listeners }),
    /Port 80 of root@a is in use by nginx/,
  )
  assert.match(problem({ free_kb: '102400' }), /100 MB free/)
  assert.match(problem({ dpkg_interrupted: 'yes', missing: 'git' }), /dpkg --configure -a/)
  assert.match(problem({}, { backupTo: '/mnt/nas' }), /has no directory \/mnt\/nas/)
  const unmounted = plan([empty('a', { backup_parent: 'yes' }), empty('b')], undefined, { backupTo: '/mnt/nas' })
  assert.match(unmounted.problems.join(), /^root@b has no directory/)
  assert.match(problem({}, { backupTo: 's3://bucket/p2p' }), /Set AWS_ACCESS_KEY_ID/)
  const lost = { ...viewOf('a'), nodes: [{ id: 'b', address: addressOf('b'), isAlive: false }] }
  assert.match(plan([coordinator('a'), empty('b')], lost).problems.join(), /add --replace b$/)
})

test("never takes over a node's state", () => {
  const problem = (machines: Machine[], view?: SetupClusterState, signedIn?: string): string =>
    ownershipProblems(machines, leadOf(machines, signedIn), { view, signedIn }).join()
  assert.match(problem([empty('a'), worker('b')]), /root@b already belongs to a cluster.*--restore.*node:b$/)
  assert.equal(problem([empty('b'), coordinator('a')]), '')
  assert.equal(problem([empty('b'), coordinator('a')], viewOf('a'), 'p2p-1'), '')
  assert.equal(problem([worker('b'), coordinator('a')], viewOf('ab')), '')
  assert.match(problem([worker('b')]), /as a worker/)
  assert.match(problem([coordinator('a'), worker('b', { marker: 'p2p-2' })], viewOf('ab')), /another cluster, p2p-2/)
  assert.match(problem([coordinator('a', { marker: undefined })], viewOf('a')), /which setup did not create/)
  assert.match(problem([worker('a', { config: undefined })]), /has a node's data/)
  assert.match(problem([empty('a', { unit: '[Service]' })]), /installed by hand/)
  const joined = [coordinator('a'), worker('b', { marker: undefined })]
  assert.equal(problem(joined, viewOf('ab')), '')
  assert.match(problem(joined, viewOf('a')), /belongs to another cluster/)
})

test('keeps the login to another cluster', () => {
  const problem = (url: string) =>
    profileProblem({ url, cluster: 'p2p-2' } as Login, 'default', undefined, [empty('a')])
  assert.match(problem('https://other:8001') ?? '', /--profile NAME/)
  assert.deepEqual([problem('https://127.0.0.1:8001'), problem('https://a:8001')], [undefined, undefined])
})

test('refuses a mistake in a config file with its place, and repairs a copied one', () => {
  const withMistake = (name: string, text: string) =>
    coordinator(name, { config: newConfig(name, undefined, BACKUP) + text })
  const problems = (...machines: Machine[]) => plan(machines, viewOf('ab', 'ab')).problems
  const [only, ...others] = problems(withMistake('a', 'alerts: { scrpt: /bin/true }'), coordinator('b'))
  assert.match(only ?? '', /root@a.*node\.yaml:10:.*scrpt/)
  assert.deepEqual(others, [])
  assert.match(problems(coordinator('a'), withMistake('b', 'lables: {}')).join(), /root@b.*lables/)
  assert.deepEqual(
    problems(withMistake('a', 'alerts: { script: /bin/true }'), withMistake('b', 'alerts: { scrpt: /bin/true }')),
    [],
  )
})

test('tells each node the public address that none of its interfaces has', () => {
  const addresses = (machines: Machine[], view?: SetupClusterState) =>
    plan(machines, view).machines.map(({ keys }) => keys['public_address'])
  const cloud = { dialled: '203.0.113.1' }
  assert.deepEqual(
    addresses([empty('a', cloud), empty('b', { dialled: addressOf('b') }), empty('c', { dialled: '127.0.0.1' })]),
    ['203.0.113.1', undefined, undefined],
  )
  assert.deepEqual(addresses([empty('a', cloud), empty('b', cloud)]), [undefined, undefined])
  assert.deepEqual(addresses([coordinator('a', cloud)], { ...viewOf('a'), version: '3.8.0' }), [undefined])
  const upgraded = plan([coordinator('a', cloud)], viewOf('abc', 'abc'))
  assert.deepEqual([upgraded.lead.changedKeys, upgraded.problems], [['public_address'], []])
})

test('adds the rules that ufw lacks, and opens no port that its admin has limited', () => {
  const rules = (tuples: string[], request = {}) => {
    const ufw = tuples.map((tuple) => `### tuple ### ${tuple}`).join('\n')
    const b = empty('b', { addresses: '10.0.0.98 172.17.0.1 2001:db8::2', bridges: '172.17.0.1' })
    return plan([empty('a', { ufw, missing: 'docker.io' }), b, empty('c')], undefined, request).lead.firewallRules
  }
  const fromPeers = (port: number) =>
    ['b', 'c'].map((name) => `allow from ${addressOf(name)} to any port ${port} proto tcp`)
  const bridges = 'allow in on br-+ to any port 61000:64999 proto tcp'
  assert.deepEqual(
    rules(['limit tcp 22 0.0.0.0/0 any 0.0.0.0/0 OpenSSH - in', 'deny any any 0.0.0.0/0 any 192.0.2.9 in']),
    [...[80, 443, 8001, 8802].map((port) => `allow ${port}/tcp`), ...fromPeers(8101), bridges],
  )
  const web = 'allow tcp 80,443 0.0.0.0/0 any 198.51.100.0/24 Nginx%20Full - in'
  const containers = 'allow tcp 61000:64999 0.0.0.0/0 any 0.0.0.0/0 in_br-+ comment=50'
  assert.deepEqual(
    rules([
      web,
      containers,
      'allow tcp 8001 0.0.0.0/0 any 192.0.2.1 in',
      'allow any 8100:8900 0.0.0.0/0 any 10.0.0.0/24 in',
    ]),
    fromPeers(8001),
  )
  assert.deepEqual(rules([web, 'allow any any 0.0.0.0/0 any 10.0.0.0/8 in']), [bridges])
  assert.deepEqual(rules([], { without: ['ufw'] }), [])
})

test("waits for a machine's own updates, and replaces a unit that a power failure emptied", () => {
  assert.deepEqual(plan([empty('a', { dpkg_holder: 'unattended-upgr (process 9)', missing: 'git' })]).problems, [])
  assert.match(plan([empty('a', { dpkg_holder: 'aptitude (process 9)' })]).problems.join(), /held by aptitude/)
  const emptied = coordinator('a', { unit: '', running: undefined })
  assert.deepEqual(ownershipProblems([emptied], emptied, { view: undefined, signedIn: undefined }), [])
  assert.equal(plan([emptied]).lead.installsUnit, true)
})

test('a successor gets the name, labels and roles of the lost node, before any other machine', () => {
  const machines = [coordinator('a'), worker('f'), empty('x')]
  const view = { ...viewOf('abcdef', 'abcde'), gateways: ['a', 'b', 'c', 'd'] }
  for (const isVoter of [false, true]) {
    const succession = { nodeId: 'b', labels: { disk: 'ssd' }, isGateway: true, seat: { isVoter, of: 5 } }
    const planned = planSetup(
      machines,
      machines[0] as Machine,
      view,
      REQUEST,
      new Map([[machines[2] as Machine, succession]]),
    )
    const [, other, own] = planned.machines
    assert.deepEqual([planned.problems, other?.becomesCoordinator, other?.becomesGateway], [[], false, false])
    assert.deepEqual(
      [
        own?.nodeId,
        own?.keys['labels'],
        own?.becomesGateway,
        own?.becomesCoordinator,
        own?.isCoordinator,
        own?.packages,
      ],
      ['b', { disk: 'ssd' }, true, true, !isVoter, ['etcd-server', 'postgresql']],
    )
  }
})

test('pairs a lost node by an earlier note, its address or its name, and never with a machine in use', () => {
  const lost = ['a', 'b', 'c', 'd'].map((nodeId) => ({ nodeId, endpoints: [{ host: addressOf(nodeId), port: 8001 }] }))
  const machines = [
    empty('x', { hostname: 'c.example' }),
    empty('y', { hostname: 'c', addresses: addressOf('b') }),
    empty('b', { succession: '{"nodeId":"a"}' }),
    worker('d'),
  ]
  assert.deepEqual(
    [...pairUp(lost, machines)].map(([id, { host }]) => `${id} ${host}`),
    ['a b', 'b y', 'c x'],
  )
})

test("reboots only a node's own machine, and only if the node will start again", () => {
  const problem = (changes: Changes, bootId = 'boot-1', own = 'boot-0'): string =>
    identityProblem(worker('b', { identity: 'boot-1', ...changes }), { nodeId: 'b', bootId }, own) ?? ''
  assert.equal(problem({}), '')
  assert.match(problem({}, 'boot-2'), /not the machine of b/)
  assert.match(problem({ config: 'node_id: c' }), /not the machine of b/)
  assert.match(problem({}, ''), /cannot prove/)
  assert.match(problem({}, 'boot-1', 'boot-1'), /runs on this computer/)
  assert.match(problem({ config: newConfig('b', 'a:8001', { lables: 1 }) }), /would not start again.*lables/)
  assert.match(problem({ enabled: 'disabled' }), /systemctl enable p2p/)
})

const DATABASE: DataSafety = {
  name: 'shop-db',
  kind: 'database',
  services: ['shop-db'],
  has_data: true,
  state: 'at-risk',
  copies: { complete: 1, wanted: 1, nodes: ['a'] },
  machine_loss: { extent: 'all', text: 'all' },
  total_loss: { extent: 'all', text: 'all' },
  risks: [],
  lacks: ['backups', 'copies'],
  offers: [],
}

test('existing data is offered backups with a second machine, and copies with a third', () => {
  const offered = (nodeIds: string[]): number[] => {
    const view = { ...viewOf('a'), data: [DATABASE] }
    const { backups, copies } = plannedProtection(view, { nodeIds, setsDefault: nodeIds.length > 1 })
    return [backups.length, copies.length]
  }
  assert.deepEqual(offered(['a']), [0, 0])
  assert.deepEqual(offered(['a', 'b']), [1, 0])
  assert.deepEqual(offered(['a', 'b', 'c']), [1, 1])
})

test('the cluster is not ready while copies are missing', () => {
  const machine = empty('a')
  const plan = planSetup([machine], machine, undefined, REQUEST)
  const summaryWith = (risks: DataSafety['risks']): string =>
    summaryText(plan, REQUEST, {
      view: { ...viewOf('a'), data: [{ ...DATABASE, risks }] },
      url: '',
      secretFiles: [],
      backupWarnings: [],
    })
  assert.match(summaryWith([]), /^The cluster is ready/)

  const summary = summaryWith([{ cause: 'missing-copies', text: 'shop-db has 2 of 3 copies', fix: 'Wait' }])
  assert.doesNotMatch(summary, /\bready\b/)
  assert.match(summary, /Left for you:\n {2}- shop-db has 2 of 3 copies/)
})
