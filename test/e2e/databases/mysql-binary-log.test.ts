/* Runs the library of the key `database` against a real MySQL. */
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, utimesSync } from 'node:fs'
import { userInfo } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { MYSQL } from '../../../scripts/parts.ts'
import { DAY_MS } from '../../../src/base/time.ts'
import { calling, libraryOf } from '../../../src/databases/engines/library.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, freePort } from '../support/node-process.ts'

test("MySQL's old binary logs are deleted, unless a setting needs them", {
  skip: isLeftOut('mysql server'),
}, async (t) => {
  const directory = temporaryDirectory(t)
  const data = join(directory, 'data/main')
  const library = libraryOf({ managedDatabase: { kind: 'mysql', version: '9', name: 'app', port: 'sql' } })
  const tools = `kind=mysql major=9 database=app\n${library}`
  await writeFolder(directory, { tools, admin: 'of-admin', user: 'app_1', password: 'of-app', 'data/lost+found': '' })

  const env = {
    PATH: `${join(MYSQL, 'bin')}:${process.env['PATH']}`,
    P2P_DATABASE_TOOLS: join(directory, 'tools'),
    P2P_DATABASE_DIRECTORY: data,
    P2P_DATABASE_PORT: String(await freePort()),
  }
  const run = async (line: string): Promise<string> => (await promisify(execFile)('sh', calling(line), { env })).stdout

  /** Runs the server until it is healthy. @returns for how many seconds it keeps its log */
  async function retentionWith(...settings: string[]): Promise<number> {
    const args = [...calling('start "$@"'), `--user=${userInfo().username}`, ...settings]
    const server = spawn('sh', args, { env, stdio: 'ignore' })
    const exited = once(server, 'exit')
    try {
      await eventually(
        () => run('check && echo healthy').catch(String),
        (output) => output === 'healthy\n',
      )

      const files = await run("as_admin sql -e 'SHOW BINARY LOGS'")
      assert.equal(await run("check && as_admin sql -e 'SHOW BINARY LOGS'"), files, 'later checks rotate nothing')
      return Number(await run("as_admin sql -e 'SELECT @@binlog_expire_logs_seconds'"))
    } finally {
      server.kill()
      await exited
    }
  }

  assert.equal(await retentionWith('--binlog_expire_logs_seconds=2592000'), 2_592_000)
  const oldLog = join(data, 'binlog.000001')
  const yesterday = new Date(Date.now() - DAY_MS)
  utimesSync(oldLog, yesterday, yesterday)

  for (const setting of ['--server-id=7', '--log_bin=changes'])
    assert.equal(await retentionWith(setting), 2_592_000, setting)
  assert.ok(existsSync(oldLog))

  assert.equal(await retentionWith('--log_bin_trust_function_creators=1'), 3_600)
  assert.ok(!existsSync(oldLog))
  assert.equal(await retentionWith('--performance_schema=0'), 3_600)
})
