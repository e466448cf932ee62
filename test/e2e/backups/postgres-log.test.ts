/* A node's part in continuous backups, with the oldest and the newest PostgreSQL and restic, but without a cluster. */
import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { NEW_POSTGRES, OLD_POSTGRES, RESTIC } from '../../../scripts/parts.ts'
import type { LogCursor } from '../../../src/backups/contract/backup-task.ts'
import { POSTGRES_LOG } from '../../../src/databases/engines/postgres/log.ts'
import { Repository } from '../../../src/backups/agent/repository.ts'
import { runScript, type ScriptRunner } from '../../../src/databases/engines/service-script.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { withCleanup } from '../../support/cleanup.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { isLeftOut } from '../support/left-out.ts'
import { leaveStaleLock } from '../support/stale-lock.ts'

const CHAIN = '0000000a'
const missing = ['restic 0.14', 'postgresql 13', 'postgresql 18'].find(isLeftOut)
/** PostgreSQL refuses to run as root. */
const AS_USER = process.getuid?.() === 0 ? 'setpriv --reuid=65534 --regid=65534 --clear-groups' : ''
process.env['PATH'] = `${RESTIC.oldest}:${process.env['PATH']}`

for (const [major, prefix] of Object.entries({ 13: OLD_POSTGRES, 18: NEW_POSTGRES })) {
  test(
    `the log of PostgreSQL ${major} is stored only while it continues the chain`,
    { skip: missing && `needs ${missing}` },
    (t) =>
      withCleanup(async (cleanup) => {
        const { signal } = t
        const cwd = temporaryDirectory(cleanup)
        chmodSync(cwd, 0o777)
        const env = {
          PATH: `${join(prefix, 'bin')}:${process.env['PATH']}`,
          PGDATA: join(cwd, 'data'),
          PGHOST: cwd,
          PGUSER: 'postgres',
        }
        const shell = (line: string) => execFileSync('sh', ['-ec', line], { cwd, env, stdio: 'pipe' })
        const start = `${AS_USER} pg_ctl start -l log -o "-h '' -k ${cwd} -c fsync=off"`
        const stop = `${AS_USER} pg_ctl stop`
        const insert = (count: number) => shell(`psql -c "INSERT INTO rows SELECT generate_series(1, ${count})"`)
        shell(`${AS_USER} initdb --no-sync --wal-segsize=1 -U postgres; ${start}`)
        cleanup.after(() => shell(`${stop} -m immediate`))
        shell('psql -c "CREATE TABLE rows (n int)"')
        const run: ScriptRunner = (script) =>
          runScript(
            async (command) => {
              const child = spawn(command.command, command.args, { cwd, env: { ...env, ...command.env } })
              command.takeOutput?.(child.stdout, child.stderr)
              command.takeInput?.(child.stdin)
              command.signal?.addEventListener('abort', () => child.stdout.destroy())
              const [code] = await once(child, 'close')
              return { code, signal: null }
            },
            { secrets: {} },
            { env: {}, ...script },
          )
        const key = { repository: join(cwd, 'db_wal'), password: 'key' }
        const repository = new Repository(
          systemClock,
          key.repository,
          { RESTIC_REPOSITORY: key.repository, RESTIC_PASSWORD: key.password },
          signal,
        )
        const access = { name: 'db_wal', to: cwd, password: key.password, credentials: {} }
        const store = ({ token, stored }: LogCursor = {}) =>
          POSTGRES_LOG.store(
            { run, repository, signal, onProgress() {} },
            { action: 'store_log', repository: access, service: 'db', chain: CHAIN, token, stored },
          )
        await repository.list('create')
        await POSTGRES_LOG.begin(run, { next: CHAIN }, signal)

        const first = await store()
        assert.equal(first.log?.is_changed, true)
        shell(`${stop}; cp -a data snapshot; ${start}`)
        insert(30_000)
        await leaveStaleLock(key, cwd)
        const { log: last } = await store(first.log)
        assert.equal(last?.is_changed, true)
        shell(`${stop} -m immediate; ${start}`)
        const afterCrash = await store({ token: last.token })
        assert.deepEqual(
          afterCrash.log_spans?.map(({ end }) => end),
          [last.stored],
        )
        assert.ok(afterCrash.log)

        shell(`${stop}; rm -r data; mv snapshot data; ${start}`)
        assert.match((await store(afterCrash.log)).log_gap ?? '', /went back to an earlier state/)
        // The new history is now the longer one, and a new leader has no cursor.
        insert(60_000)
        for (const cursor of [afterCrash.log, {}])
          assert.match((await store(cursor)).log_gap ?? '', /went back to an earlier state/)

        rmSync(key.repository, { recursive: true })
        for (const result of [await store(), await POSTGRES_LOG.scan(repository, undefined)])
          assert.deepEqual(result, { log_spans: [], log_ends: {}, is_log_missing: true })
      }),
  )
}
