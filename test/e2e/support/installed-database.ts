/* Runs an installed database server through its library, without a node. */
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { promisify } from 'node:util'
import type { DatabaseKind } from '../../../src/base/services/databases.ts'
import { serverOf } from '../../../src/databases/engines/engines.ts'
import { withLibrary } from '../../../src/databases/engines/library.ts'
import { freePort } from '../../support/free-port.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { eventually } from './node-process.ts'

/** PostgreSQL refuses to run as root. The capability lets it read a checkout in any folder. */
const AS_USER =
  process.getuid?.() === 0
    ? 'setpriv --reuid nobody --regid nogroup --clear-groups --inh-caps +dac_read_search --ambient-caps +dac_read_search'.split(
        ' ',
      )
    : ['env']

/** Prepares the files and variables that a node gives the installed server. */
export async function installedDatabase(t: TestContext, kind: DatabaseKind, version: string, prefix: string) {
  let stop = async (): Promise<unknown> => undefined
  t.after(() => stop())
  const directory = temporaryDirectory(t)
  const data = join(directory, 'data')
  mkdirSync(data)
  for (const folder of [directory, data]) chmodSync(folder, 0o777)
  const tools = `kind=${kind} major=${version} database=app extensions='{}'`
  for (const [name, text] of Object.entries({ tools, admin: 'first', user: 'app_1', password: 'second' }))
    writeFileSync(join(directory, name), text)
  const port = String(await freePort())
  const env = {
    PATH: `${prefix}/bin:${process.env['PATH']}`,
    LOCPATH: directory,
    P2P_DATABASE_TOOLS: join(directory, 'tools'),
    P2P_DATABASE_PORT: port,
    P2P_DATABASE_DIRECTORY: data,
    P2P_DATA: data,
    P2P_PORT: port,
    PGDATA: join(data, 'main'),
    REDIS_PASSWORD: 'second',
  }
  const words = (line: string, args: string[]) => [...AS_USER.slice(1), 'sh', '-c', line, 'sh', ...args]
  const sh = async (line: string, ...args: string[]): Promise<string> => {
    const running = promisify(execFile)(AS_USER[0] as string, words(line, args), { env, cwd: directory })
    const { stdout } = await running.catch(({ stdout, stderr }) => Promise.reject(new Error(`${stdout}${stderr}`)))
    return stdout.trim()
  }
  const library = (line: string) =>
    withLibrary(
      { managedDatabase: { kind, version, name: 'app', port: 'main' } },
      `${serverOf(kind).collations ?? ''}${line}`,
    )
  const call = (line: string, ...args: string[]) => sh(library(line), ...args)
  const start = async (...settings: string[]) => {
    await stop()
    const child = spawn(AS_USER[0] as string, words(library('start "$@" >>log 2>&1'), settings), {
      env,
      cwd: directory,
      stdio: 'ignore',
    })
    const exited = once(child, 'exit')
    stop = () => (child.kill(serverOf(kind).stopSignal), exited)
    const isHealthy = () =>
      call('check').then(
        () => true,
        () => false,
      )
    await eventually(isHealthy, (is) => is || child.exitCode !== null)
    assert.equal(child.exitCode, null, readFileSync(join(directory, 'log'), 'utf8'))
  }
  return { directory, data, sh, call, start, stop: () => stop() }
}
