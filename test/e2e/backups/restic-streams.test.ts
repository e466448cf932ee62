import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { chmodSync, existsSync, globSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { test } from 'node:test'
import { RESTIC } from '../../../scripts/parts.ts'
import { Repository } from '../../../src/backups/agent/repository.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { until } from '../../support/until.ts'
import { isLeftOut } from '../support/left-out.ts'
import { makeHome } from '../support/node-process.ts'

const BACKUP = { name: 'shop', time: '2026-03-01T03:00:00.000Z', format: 'dump' } as const

/** Dies in the middle of a backup, after restic has begun to read. */
const CRASH = `
import { Repository } from '${new URL('../../../src/backups/agent/repository.ts', import.meta.url).href}'
import { systemClock } from '${new URL('../../../src/platform/index.ts', import.meta.url).href}'
await new Repository(systemClock, '', JSON.parse(process.argv[1]), new AbortController().signal).store(${JSON.stringify(BACKUP)}, async (write) => {
  await write(Buffer.alloc(4_000_000))
  process.kill(process.pid, 'SIGKILL')
})`

/** Whether any process still has the repository in its environment. */
function isInUse(path: string): boolean {
  return readdirSync('/proc').some((pid) => {
    try {
      return readFileSync(`/proc/${pid}/environ`, 'latin1').includes(`RESTIC_REPOSITORY=${path}`)
    } catch {
      return false
    }
  })
}

for (const [part, directory] of [
  ['restic 0.14', RESTIC.oldest],
  ['current restic', RESTIC.current],
] as const) {
  test(`${part}: a stream that fails, or whose node crashes, makes no backup`, {
    skip: isLeftOut(part),
    timeout: 240_000,
  }, async (t) => {
    const path = join(makeHome(t).directory, 'repository')
    const env = { PATH: directory, RESTIC_REPOSITORY: path, RESTIC_PASSWORD: 'secret' }
    const repository = new Repository(systemClock, path, env, new AbortController().signal)
    await repository.list('create')
    const content = randomBytes(4_000_000)
    const failing = repository.store(BACKUP, (write) =>
      write(content).then(() => Promise.reject(new Error('half-way'))),
    )
    await assert.rejects(failing, /half-way/)
    const node = spawn(
      process.execPath,
      ['--conditions=source', '--input-type=module', '-e', CRASH, JSON.stringify(env)],
      { stdio: 'ignore' },
    )
    assert.deepEqual(await once(node, 'exit'), [null, 'SIGKILL'])
    await until(() => !isInUse(path))

    const { id } = await repository.store(BACKUP, (write) => write(content))
    assert.deepEqual(await repository.list(), [{ id, time: BACKUP.time, format: 'dump' }])
    assert.ok(content.equals(await buffer(repository.read({ id, format: 'dump' }))))
    const stranger = new Repository(
      systemClock,
      path,
      { ...env, RESTIC_PASSWORD: 'other' },
      new AbortController().signal,
    )
    await assert.rejects(stranger.list('create'), /has a different key/)
  })

  test(`${part}: prunes only its own snapshots, and names a missing or damaged repository`, {
    skip: isLeftOut(part),
    timeout: 240_000,
  }, async (t) => {
    // The name must not be taken for the cause of an error.
    const path = join(makeHome(t).directory, 'signature')
    const env = { PATH: directory, RESTIC_REPOSITORY: path, RESTIC_PASSWORD: 'secret' }
    const repository = new Repository(systemClock, path, env, new AbortController().signal)
    const restic = (...args: string[]) =>
      execFileSync('restic', ['--no-cache', ...args], { env, input: 'x' }).toString()
    await assert.rejects(repository.unlock(), /The repository is missing.*mount it/)
    assert.deepEqual(await repository.list('ignore'), [])
    assert.equal(existsSync(path), false)
    await repository.list('create')
    const store = (time: string) => repository.store({ ...BACKUP, time }, (write) => write(randomBytes(1_000)))
    const older = await store(BACKUP.time)
    const newer = await store('2026-03-02T03:00:00.000Z')
    restic('backup', '--stdin', '--stdin-filename', 'foreign')

    const { backups, expired } = await repository.listExpired(1)
    assert.deepEqual([backups.map(({ id }) => id), expired], [[newer.id, older.id], [older.id]])
    await repository.prune(expired)
    assert.match(restic('snapshots'), /foreign[^]*2 snapshots/)
    await assert.rejects(buffer(repository.read(older)), /no longer has this backup/)
    for (const pack of globSync(join(path, 'data/*/*'))) {
      chmodSync(pack, 0o600)
      writeFileSync(pack, Buffer.alloc(statSync(pack).size))
    }
    await assert.rejects(buffer(repository.read(newer)), /may be damaged/)
  })
}
