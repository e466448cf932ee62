/* Pushes and previews on a cluster whose node has a bubblewrap that does not work. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { chmodSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { commitFolder, runGit } from '../../support/git-repository.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

const SERVER = "require('http').createServer((request, response) => response.end()).listen(process.env.PORT)"

function projectFile(edition: string): string {
  const web = { path: '.', command: 'node server.js', hosts: ['shop.example'], 'healthy-for': '0s' }
  return stringify({
    name: 'shop',
    test: 'curl -fsS $SITE_URL',
    services: { web: { ...web, env: { EDITION: edition } } },
    environments: { preview: { services: { web: { hosts: ['{preview}.shop.example'] } } } },
  })
}

test('without a sandbox, pushes and previews are refused until an admin accepts them', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const folder = join(cwd, 'forge/shop')
  await writeFolder(cwd, { 'bin/bwrap': '#!/bin/sh\nexit 1\n' })
  chmodSync(join(cwd, 'bin/bwrap'), 0o755)

  const env = { PATH: [join(cwd, 'bin'), process.env['PATH']].join(delimiter) }
  const cluster = await startCluster(t, home, { workers: {}, config: { rate_limit_enabled: false }, start: { env } })
  const run = p2pRunner({ cwd, includesStderr: true })
  await run('login', '--credential-file', cluster.operatorFile)

  const commit = async (edition: string): Promise<void> => {
    await writeFolder(folder, { 'p2p.yaml': projectFile(edition), 'server.js': SERVER })
    commitFolder(folder)
  }
  const edition = (): Promise<string> => run('exec', 'shop-web', '--', 'printenv', 'EDITION')
  const endedPush = (): Promise<string> =>
    eventually(
      () => run('repos'),
      (text) => / (failed|deployed|succeeded),/.test(text),
    )

  await commit('first')
  await run('deploy', folder)
  await commit('second')

  const port = await freePort()
  const flags = ['--listen=127.0.0.1', `--port=${port}`, '--export-all', `--base-path=${cwd}/forge`]
  const daemon = spawn(join(runGit(cwd, '--exec-path'), 'git-daemon'), flags, { stdio: 'ignore' })
  t.after(() => daemon.kill())
  const connect = ['repos', 'add', `git://127.0.0.1:${port}/shop`, '--project', 'shop']

  await t.test('a refused push names both fixes, and leaves production running', async () => {
    // The daemon may not be listening yet.
    await eventually(
      () => p2p(connect, { cwd }),
      ({ code }) => code === 0,
    )

    const status = await endedPush()
    assert.match(status, /Pushes of shop are refused, because there is no sandbox on coordinator-1.*Install bubblewrap/)
    assert.ok(status.includes(`p2p ${connect.join(' ')} --without-sandbox`), status)
    assert.equal(await edition(), 'first\n')
  })

  await t.test('the acceptance deploys that push, outlives other settings, and can be taken back', async () => {
    await run(...connect, '--without-sandbox')
    await eventually(edition, (text) => text === 'second\n')
    await endedPush()

    await run(...connect)
    assert.match(await run('repos'), /its pushes run even without a sandbox/)

    await run(...connect, '--require-sandbox')
    await commit('third')
    await p2p(['repos', 'deploy', 'shop'], { cwd })
    assert.match(await endedPush(), /Pushes of shop are refused/)
    assert.equal(await edition(), 'second\n')
  })

  await t.test(
    "a preview and a token's rehearsal need their own acceptance, but a deployer's rehearsal does not",
    async () => {
      await run('previews', 'allow', 'shop', '--hosts', '*.shop.example')
      const json = async (line: string) => JSON.parse(await p2pRunner({ cwd })(...line.split(' '), '-o', 'json'))
      const { token } = await json('users add branches --program previews --project shop')
      const { ca_fingerprint: fingerprint } = await json('ca show')
      const asToken = { cwd, env: { P2P_URL: cluster.url, P2P_FINGERPRINT: fingerprint, P2P_TOKEN: token } }

      for (const args of [
        ['deploy', folder, '--preview', 'cart'],
        ['try', folder],
      ]) {
        const { code, stderr } = await p2p(args, asToken)
        assert.notEqual(code, 0)
        assert.match(stderr, /Previews of shop are refused.*Install bubblewrap.*previews allow shop.*--without-sandbox/)
      }
      await run('try', folder)

      await run('previews', 'allow', 'shop', '--hosts', '*.shop.example', '--without-sandbox')
      await p2pRunner(asToken)('deploy', folder, '--preview', 'cart')
    },
  )
})
