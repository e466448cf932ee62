import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TransportError } from '../../../../src/base/errors.ts'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { isoTime } from '../../../../src/base/time.ts'
import type { BackupTask, TaskEvent, TaskResult } from '../../../../src/backups/contract/backup-task.ts'
import { type ClusterBackups, createClusterBackups } from '../../../../src/backups/coordinator/cluster-backups.ts'
import type { ClusterBackupsNeeds } from '../../../../src/backups/coordinator/directory-facts.ts'
import type { BackupOperation, ServiceBackup } from '../../../../src/backups/contract/service-backups.ts'
import {
  OperationRunner,
  type OperationRunnerNeeds,
} from '../../../../src/deploy/coordinator/operations/operation-runner.ts'
import { OperationStore } from '../../../../src/deploy/coordinator/operations/operation-store.ts'
import { systemRandom } from '../../../../src/platform/index.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryStore } from '../../../support/memory-store.ts'
import { until } from '../../../support/until.ts'

const NAS = { to: '/nas', keep: 1 }

/** A leader whose node keeps its repositories in memory. */
function leader({ project = undefined as string | undefined, hasData = true } = {}) {
  const place = [{ nodeId: 'w1', instances: 1 }]
  const deployment = {
    service: 'db',
    generation: 1,
    count: 0,
    project,
    dependsOn: [],
    granted: { write: [] as string[] },
  }
  const plan = {
    service: 'db',
    generation: 1,
    deployments: [deployment],
    nodes: place,
    ...(hasData && { data: place }),
  }
  const node = {
    repositories: new Map<string, ServiceBackup[]>(),
    hasRestic: true,
    isLocked: false,
    isOnline: true,
    made: 0,
    capacity: Infinity,
    /** Makes the node go offline in the next backup. */
    isFailing: false,
  }
  const perform = (task: BackupTask): TaskEvent => {
    if (!node.hasRestic) return { failure: 'restic is not installed' }
    if (!('repository' in task)) return { result: {} }
    if (task.action === 'prune' && node.isLocked) return { failure: 'It is locked' }
    const to = task.repository.to.replace(/\/$/, '')
    const ifMissing = task.action === 'open' ? task.if_missing : 'fail'
    if (!node.repositories.has(to) && ifMissing === 'fail')
      return { failure: 'The repository is missing', is_missing: true }
    if (!node.repositories.has(to) && ifMissing === 'create') node.repositories.set(to, [])
    const backups = node.repositories.get(to) ?? []
    const result: TaskResult = { backups }
    if (task.action === 'backup' && backups.length >= node.capacity) return { failure: 'It is full' }
    if (task.action === 'backup') {
      result.backup = { id: String(++node.made).repeat(8), time: isoTime(node.made * 1_000), format: 'files' }
      node.repositories.set(to, [result.backup, ...backups])
    } else if (task.action === 'prune')
      node.repositories.set(
        to,
        backups.filter(({ id }) => !task.ids.includes(id)),
      )
    else if (task.action === 'list') result.expired = backups.slice(Number(task.keep)).map(({ id }) => id)
    return { result }
  }
  async function* breakOff(): AsyncGenerator<TaskEvent> {
    if (node.isOnline) yield { phase: 'storing', bytes: 1 }
    node.isOnline = false
    throw new TransportError('P2P_TRANSPORT_CHANNEL_CLOSED', 'the peer stopped responding')
  }
  const clock = new ManualClock()
  const store = new MemoryStore()
  const operations = new OperationStore(store)
  const needs = {
    clock,
    random: systemRandom,
    log: silentLogger,
    store,
    identity: { cluster: 'test', role: 'coordinator', nodeId: 'c1' },
    recovery: {},
    membership: {
      get: (nodeId: string) => ({
        status: nodeId !== 'w1' || node.isOnline ? 'alive' : 'dead',
        record: {},
      }),
    },
    operations,
    runner: () => runner,
    state: { plans: () => [plan] },
    artifacts: { get: () => undefined },
    reconciler: {
      advice: { bestSourceText() {}, remedy() {} },
      lend: () => () => {},
      inTurn: async () => {},
      isCurrent: () => true,
      reports: () => new Map(),
      onChange: () => () => {},
      requestPass() {},
      planNodes: () => [],
    },
    secretValue: () => 'old key',
    allowsBackups: () => true,
    calls: {
      call: async (_method: string, { task }: { task?: BackupTask }) =>
        !task || (node.isFailing && task.action === 'backup') ? breakOff() : [perform(task)],
    },
  } as unknown as ClusterBackupsNeeds
  const backups = createClusterBackups(needs)
  const runner = new OperationRunner({
    withChecks: ({ steps }: { steps: unknown }) => steps,
    ...needs,
    store: operations,
    holds: { release: async () => {} },
  } as unknown as OperationRunnerNeeds)
  runner.register(backups.handlers)
  runner.start()
  const statusOf = ({ id }: BackupOperation) =>
    backups.get('db').operations.find((each) => each.id === id) ?? assert.fail(id)
  const ended = async (starting: Promise<BackupOperation>): Promise<string> => {
    const started = await starting
    await until(() => statusOf(started).state !== 'running')
    const operation = statusOf(started)
    return [`${operation.state}: ${operation.message}`, ...operation.notes].join('\n')
  }
  return {
    needs,
    clock,
    node,
    deployment,
    backups,
    runner,
    statusOf,
    ended,
    set: (more: Partial<Parameters<ClusterBackups['set']>[1]> = {}) =>
      ended(backups.set('db', { settings: NAS, ...more }, 'ada')),
    run: () => ended(backups.run('db', 'ada')),
    scan: () => ended(backups.scan('db', {}, 'ada')),
    restore: (digit: string) => backups.replaced('db', { name: 'db', id: digit.repeat(8) }),
    /** The first digits of the listed backups. */
    listed: () =>
      backups
        .get('db')
        .backups.map(({ id }) => id[0])
        .join(''),
  }
}

test('a known repository that is missing or empty is an error, until the user starts again', async () => {
  const { node, set, run, scan, listed } = leader()
  await set()
  await run()
  node.repositories.clear()
  for (const attempt of [set, () => set({ settings: { to: '/nas/' } }), run, scan])
    assert.match(await attempt(), /^failed: .*is missing/)
  assert.equal(node.repositories.size, 0)
  node.repositories.set('/nas', [])
  for (const attempt of [set, scan]) assert.match(await attempt(), /^failed: .*is empty.*mount it.*--new-repository/)
  assert.equal(listed(), '1')
  node.repositories.clear()
  assert.match(await set({ new_repository: true }), /^succeeded[^]*no longer in the repository: 11111111/)
  assert.equal(listed(), '')
})

test('nothing is shown as recoverable while the repository is missing', async () => {
  const { node, backups, set, run, scan } = leader()
  await set()
  await run()
  const [stored = []] = node.repositories.values()
  node.repositories.clear()
  await scan()
  assert.equal(backups.get('db').latest_recoverable, undefined)
  node.repositories.set('/nas', stored)
  await scan()
  assert.equal(backups.get('db').latest_recoverable, stored[0]?.time)
})

test('no repository is created at an earlier destination, or for an existing key', async () => {
  const { node, set, run } = leader()
  assert.match(await set({ key_secret: 'key' }), /^failed: .*is missing/)
  await set()
  await run()
  await set({ settings: { to: '/other' } })
  node.repositories.delete('/nas')
  assert.match(await set(), /^failed: .*is missing/)
  assert.deepEqual([...node.repositories.keys()], ['/other'])
})

test('lists no backup that is being pruned, and prunes it later if that fails', async () => {
  const { node, set, run, listed } = leader()
  await set()
  await run()
  node.isLocked = true
  assert.match(await run(), /Warning: Old backups were not removed/)
  assert.equal(listed(), '2')
  node.isLocked = false
  assert.doesNotMatch(await run(), /Warning/)
  assert.equal(node.repositories.get('/nas')?.length, 1)
})

test('a full destination works again once fewer backups are kept', async () => {
  const { node, set, run, listed } = leader()
  node.capacity = 3
  await set({ settings: { ...NAS, keep: 9 } })
  for (let i = 0; i < 3; i++) await run()
  for (let i = 0; i < 2; i++) assert.match(await run(), /^failed: .*full/)
  assert.equal(listed(), '321')
  await set()
  assert.match(await run(), /^succeeded/)
  assert.equal(listed(), '4')
})

test('says which writable folders the backups do not hold', async () => {
  const { deployment, backups, set } = leader()
  deployment.granted.write.push('/srv/scans')
  assert.match(await set(), /Warning: \/srv\/scans is a folder of the node, and is not in the backups/)
  assert.equal(backups.get('db').left_out?.length, 1)
})

test('warns if the previous backup has disappeared', async () => {
  const { node, set, run } = leader()
  await set()
  await run()
  node.repositories.set('/nas', [])
  assert.match(await run(), /Warning: .*Backup 11111111 has disappeared/)
})

test('the schedule ends with its service, whose backups a successor prunes only after it has restored one', async () => {
  const { backups, set, run, restore, listed } = leader()
  await set()
  await run()
  await run()
  await backups.release('db', false)
  assert.equal(backups.get('db').next_run, undefined)
  assert.match(await set(), /not pruned until you restore one/)
  await run()
  await run()
  assert.equal(listed(), '42')
  await restore('4')
  await run()
  assert.equal(listed(), '52')
  await restore('2')
  await run()
  assert.equal(listed(), '6')
})

test('a new cluster does not prune the backups that it finds', async () => {
  const { node, set, run, listed } = leader()
  node.repositories.set('/nas', [{ id: '0badcafe', time: isoTime(0), format: 'files' }])
  await set({ key_secret: 'key' })
  await run()
  assert.equal(listed(), '10')
})

test('a dry run finds a missing restic, and changes nothing', async () => {
  const { node, backups, set } = leader()
  assert.match(await set({ dry_run: true }), /^succeeded/)
  assert.equal(node.repositories.size, 0)
  assert.equal(backups.get('db').settings, undefined)
  node.hasRestic = false
  assert.match(await set({ dry_run: true }), /^failed: On w1: restic is not installed/)
})

test("warns of a missing restic for a project's service that has no data yet", async () => {
  const { node, set, run } = leader({ project: 'shop', hasData: false })
  node.hasRestic = false
  assert.match(await set(), /once it has data\nWarning: .*restic is not installed/)
  assert.equal(await run(), 'skipped: db has no data to back up')
})

test('the next leader lists a backup that was interrupted', async () => {
  const { needs, clock, node, backups, runner, set, run } = leader()
  const failureOfNext = async () => {
    const next = createClusterBackups(needs)
    await next.load()
    return next.record('db')?.failure?.reason
  }
  await set()
  await run()
  assert.equal(await failureOfNext(), undefined)
  clock.advance(5_000)
  node.isFailing = true
  await backups.run('db', 'ada')
  await until(() => !node.isOnline)
  await Promise.all([runner.stop(), backups.stop()])
  assert.match((await failureOfNext()) ?? '', /interrupted/)
})

test('a backup waits for a lost node, but only until a restore is requested', async () => {
  const { clock, node, backups, statusOf, ended, set, run } = leader()
  await set()
  await run()
  node.isFailing = true
  const backup = backups.run('db', 'ada')
  await until(() => !node.isOnline)
  const passSeconds = async (seconds: number): Promise<void> => {
    for (let i = 0; i < seconds; i++) {
      await new Promise(setImmediate)
      clock.advance(1_000)
    }
  }
  await passSeconds(30)
  assert.equal(statusOf(await backup).state, 'running')
  const context = {
    operation: () => ({ by: 'ada' }),
    signal: new AbortController().signal,
    waitFor: (work: unknown) => work,
    report() {},
  }
  void backups.stage({ directory: 'db', nodeId: 'w2', backup: { name: 'db', id: '11111111' } }, false, context as never)
  await passSeconds(2)
  assert.match(await ended(backup), /^failed: Node w1 is offline/)
})
