/* Sends each project through `p2p test`, `p2p dev`, `p2p deploy` and a push, and compares their verdicts and messages. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { test } from 'node:test'
import { runGit } from '../../support/git-repository.ts'
import { LAYOUTS, type Layout, MISTAKES, writeProject } from '../../support/projects/layouts.ts'
import { startCluster } from '../support/cluster.ts'
import { startDev } from '../support/dev-process.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

test('what passes p2p test and p2p dev also deploys, by command and by push', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const env = { XDG_CONFIG_HOME: join(cwd, 'xdg') }
  const cluster = await startCluster(t, home, { workers: {}, config: { rate_limit_enabled: false } })
  const run = p2pRunner({ cwd, includesStderr: true })
  await run('login', '--credential-file', cluster.operatorFile)

  const gitPort = await freePort()
  const flags = ['--listen=127.0.0.1', `--port=${gitPort}`, '--export-all', `--base-path=${cwd}`]
  const daemon = spawn(join(runGit(cwd, '--exec-path'), 'git-daemon'), flags, { stdio: 'ignore' })
  t.after(() => daemon.kill())

  /** @returns the output of each path, and whether it has succeeded */
  async function tryAll(name: string, rows: Record<string, Layout>) {
    const folder = join(cwd, name)
    await writeProject(folder, name, rows)

    const command = async (...args: string[]) => {
      const { code, stdout, stderr } = await p2p(args, { cwd: folder, env })
      return { isPassed: code === 0, output: stdout + stderr }
    }
    const tested = await command('test')

    const dev = startDev(t, ['--port', String(await freePort()), '--site-port', String(await freePort())], env, folder)
    const developed = {
      isPassed: (await dev.said(/ is (ready|incomplete)|Not applied/)).endsWith('ready'),
      output: dev.output(),
    }
    await dev.stop()

    const deployed = await command('deploy')

    const connect = ['repos', 'add', `git://127.0.0.1:${gitPort}/${name}`, '--project', name, '--without-sandbox']
    await eventually(
      () => command(...connect),
      ({ isPassed }) => isPassed,
    )
    await eventually(
      async () => JSON.parse(await p2pRunner({ cwd })('repos', '-o', 'json')) as { name: string; last_push?: object }[],
      (listed) => listed.some((each) => each.name === name && each.last_push),
    )
    const pushed = await command('repos', 'log', name, '--follow')

    return { tested, developed, deployed, pushed }
  }

  const wrong = await tryAll('wrong', MISTAKES)
  for (const [path, { isPassed, output }] of Object.entries(wrong)) {
    await t.test(`each mistake is refused in the same words: ${path}`, () => {
      const shown = Object.values(MISTAKES).filter(({ isOnlyLocal }) => path !== 'pushed' || !isOnlyLocal)
      for (const { message } of shown) assert.ok(output.includes(message), `lacks "${message}":\n${output}`)
      assert.equal(isPassed, false)
    })
  }

  const right = await tryAll('right', LAYOUTS)
  for (const [path, { isPassed, output }] of Object.entries(right)) {
    await t.test(`each layout works: ${path}`, () => {
      assert.ok(isPassed, output)
      assert.doesNotMatch(output, /passed only to|venv.*(Installing|does not use)/)
    })
  }
  for (const key of Object.keys(LAYOUTS)) assert.match(await run('call', `right-${key}/answer`), /^42$/m)
})
