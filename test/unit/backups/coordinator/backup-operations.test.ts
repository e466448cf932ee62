import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { BackupTask, TaskEvent } from '../../../../src/backups/contract/backup-task.ts'
import type { BackupOperation, ServiceBackup } from '../../../../src/backups/contract/service-backups.ts'
import { CliError } from '../../../../src/base/errors.ts'
import { delay, HOUR_MS } from '../../../../src/base/time.ts'
import type { CliContext } from '../../../../src/client/context.ts'
import type { Session } from '../../../../src/client/session/connect.ts'
import { followBackup } from '../../../../src/client/session/follow/follow-backup.ts'
import { Cluster } from '../../deploy/coordinator/cluster.ts'

const BOB = { by: 'bob', mayRestorePrivileges: false, isForced: false }

/** A service with data and a schedule. Only restic is simulated, and its tasks of the kind `slow` never end. */
async function start(cron = '0 0 29 2 *') {
  const cluster = new Cluster()
  const restic = { slow: '', attempts: 0, backups: [] as ServiceBackup[] }
  cluster.onHost = (_nodeId, host) => void host.data.add('db')
  cluster.backupTask = async function* (_nodeId, sent): AsyncGenerator<TaskEvent> {
    const task = sent as BackupTask
    if (task.action === 'backup') restic.attempts++
    const id = leader().operations.list().at(-1)?.id ?? 0
    // A real stream ends when its caller gives up.
    const leading = cluster.coordinator
    while (task.action === restic.slow) {
      yield { phase: 'storing', bytes: 5 }
      if (cluster.coordinator !== leading || leading?.operations.get(id)?.cancelledBy) throw new Error('It was closed')
      await Promise.race([delay(cluster.clock, 500), stopping.promise])
    }
    if (task.action !== 'backup') return yield { result: { backups: restic.backups } }
    const backup = { id: String(restic.attempts).padStart(8, '0'), time: task.time, format: 'files' as const }
    restic.backups = [backup, ...restic.backups]
    yield { result: { backup, check_ms: 7 } }
  }
  let stopping = Promise.withResolvers<void>()
  const leader = () => cluster.coordinator ?? assert.fail('no leader')
  const backups = () => leader().serviceBackups
  const statusOf = ({ id }: BackupOperation) =>
    backups()
      .get('db')
      .operations.find((each) => each.id === id) ?? assert.fail(`${id} is unknown`)
  const passUntil = async (isMet: () => boolean): Promise<void> => {
    for (let seconds = 0; !isMet(); seconds++) {
      assert.ok(seconds < 200, JSON.stringify(backups().get('db')))
      await cluster.pass(1_000)
    }
  }
  const ended = async (starting: BackupOperation | Promise<BackupOperation>): Promise<BackupOperation> => {
    const started = await cluster.awaited(Promise.resolve(starting))
    await passUntil(() => statusOf(started).state !== 'running')
    return statusOf(started)
  }
  const stopLeader = async (): Promise<void> => {
    const stopped = cluster.killCoordinator()
    stopping.resolve()
    await stopped
    stopping = Promise.withResolvers()
    restic.slow = ''
  }
  await cluster.startCoordinator()
  await cluster.startWorker('w1')
  await cluster.awaited(cluster.orchestrator.deploy({ service: 'db', artifact: cluster.upload('db', '1.0.0') }, 'ada'))
  await cluster.ended('db')
  await ended(backups().set('db', { settings: { to: '/nas', cron, keep: 100 } }, 'ada'))
  return {
    cluster,
    restic,
    leader,
    backups,
    ended,
    passUntil,
    stopLeader,
    /** Returns an operation once its task is under way. */
    async slow(action: BackupTask['action'], begin: () => Promise<BackupOperation>): Promise<BackupOperation> {
      restic.slow = action
      const started = await cluster.awaited(begin())
      await passUntil(() => statusOf(started).bytes > 0)
      return started
    },
    async [Symbol.asyncDispose]() {
      await stopLeader()
      await cluster.stop()
    },
  }
}

test('the next leader repeats a backup, and the client that follows it sees it through', async () => {
  await using db = await start()
  const started = await db.slow('backup', () => db.backups().run('db', 'ada'))
  let printed = ''
  const cli = {
    stderr: { write: (text: string) => void (printed += text) },
    environment: {},
    wallMs: () => 0,
    pause: (ms: number) => delay(db.cluster.clock, ms),
  }
  const call = async () => {
    if (!db.cluster.coordinator) throw new CliError('P2P_CLI_UNREACHABLE', 'No leader responds')
    return db.backups().get('db')
  }
  const followed = followBackup(cli as unknown as CliContext, { call } as unknown as Session, 'db', started)
  await db.stopLeader()
  await db.cluster.pass(1_000)
  await db.cluster.startCoordinator()
  const { id, state, check_ms: checkMs } = await db.cluster.awaited(followed)
  assert.deepEqual([id, state, checkMs], [started.id, 'succeeded', 7])
  assert.match(printed, /^No leader responds; retrying\nBackup 00000002 of db was stored and read back/)
  const { backups, failure } = db.backups().get('db')
  assert.deepEqual([backups.length, failure], [1, undefined])
})

test('the next leader repeats neither a change of settings nor a backup from long ago', async () => {
  await using db = await start()
  const set = await db.slow('open', () => db.backups().set('db', { settings: { to: '/other' } }, 'ada'))
  await db.stopLeader()
  await db.cluster.startCoordinator()
  assert.match((await db.ended(set)).message ?? '', /leader changed.*Run the command again/)
  assert.equal(db.backups().get('db').settings?.to, '/nas')
  const backup = await db.slow('backup', () => db.backups().run('db', 'ada'))
  await db.stopLeader()
  db.cluster.machine.jumpWall(13 * HOUR_MS)
  await db.cluster.startCoordinator()
  assert.equal((await db.ended(backup)).state, 'failed')
  assert.equal(db.restic.attempts, 1)
})

test('backups leave their service free, and stay out of the history that earlier releases read', async () => {
  await using db = await start()
  const listed = () =>
    db
      .leader()
      .operations.list()
      .map(({ kind }) => kind)
  for (let i = 0; i < 10; i++) await db.ended(db.backups().run('db', 'ada'))
  assert.deepEqual(listed(), ['deploy'])
  assert.equal(db.backups().get('db').operations.length, 8)
  await db.slow('backup', () => db.backups().run('db', 'ada'))
  await db.cluster.awaited(db.cluster.orchestrator.restart('db', 'ada'))
  assert.deepEqual(listed(), ['restart', 'deploy', 'backup'])
  assert.equal((await db.cluster.vault.store.range('deploy/operation/')).length, 2)
})

test('a cancelled backup does not begin again before its next time, and is no failure', async () => {
  await using db = await start('*/2 * * * *')
  db.restic.slow = 'backup'
  await db.passUntil(() => db.restic.attempts > 0)
  const [running = assert.fail()] = db.backups().get('db').operations
  await db.cluster.awaited(db.leader().operations.cancel(Number(running.id), BOB))
  const { state, message = '' } = await db.ended(running)
  assert.equal(state, 'failed')
  assert.match(message, /^Cancelled by bob/)
  await db.cluster.pass(5_000)
  await db.stopLeader()
  await db.cluster.startCoordinator()
  await db.cluster.pass(30_000)
  assert.deepEqual([db.restic.attempts, db.backups().get('db').failure], [1, undefined])
  await db.passUntil(() => db.restic.backups.length > 0)
})
