/*
 * Measures the time from a push to a real Gitea until its build starts and until a gateway serves it, with and without a webhook. With more
 * than one repository, it also measures the CPU time that idle ones cost the leader and the git processes that it starts. Linux only.
 *
 *   node --conditions=source bench/repositories.ts [--rounds 3] [--repositories 50] [--ssh]
 */
import './support/prepare.ts'
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type { ApiResult } from '../src/api/types.ts'
import { startCluster } from '../test/e2e/support/cluster.ts'
import { startGitea } from '../test/e2e/support/gitea.ts'
import { ask, getJson, signIn } from '../test/e2e/support/node-api.ts'
import { type Cleanup, eventually, freePort, makeHome, p2pRunner } from '../test/e2e/support/node-process.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { commitFolder, runGit } from '../test/support/git-repository.ts'
import { writeFolder } from '../test/unit/bundles/archive/support.ts'

const WINDOW_MS = 60_000
const TICK_MS = 10
const FILE =
  'name: shop\nservices:\n  web: { path: ., build: "mkdir dist && cp page dist/index.html", grant: [net], hosts: [shop.localhost] }\n'

async function main(t: Cleanup, rounds: number, count: number, isSsh: boolean): Promise<void> {
  const forge = await startGitea(t)
  const home = makeHome(t)
  const env = { SSL_CERT_FILE: forge.certificateFile, NODE_EXTRA_CA_CERTS: forge.certificateFile }
  const cluster = await startCluster(t, home, { workers: {}, config: { rate_limit_enabled: false }, start: { env } })
  const api = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  const run = p2pRunner({ cwd: home.directory })
  const port = await freePort()
  await run('login', '--credential-file', cluster.operatorFile)
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(port), '--https-port', String(await freePort()))
  const page = (): Promise<string> =>
    new Promise((resolve, reject) => {
      get({ host: '127.0.0.1', port, headers: { host: 'shop.localhost' } }, (response) => resolve(text(response))).on(
        'error',
        reject,
      )
    })
  const folder = join(home.directory, 'shop')
  const url = `${forge.url}/team/shop.git`
  await forge.api('user/repos', { name: 'shop', private: true })
  await writeFolder(folder, { 'p2p.yaml': FILE, page: '' })
  commitFolder(folder)
  const gitEnvironment = { ...process.env, GIT_SSL_CAINFO: forge.certificateFile }
  const words = [
    '-c',
    `http.extraHeader=Authorization: token ${forge.token}`,
    'push',
    '--quiet',
    url,
    'HEAD:refs/heads/main',
  ]
  const push = (): unknown => execFileSync('git', words, { cwd: folder, env: gitEnvironment })
  const connect = async (project: string): Promise<ApiResult<'POST /api/repos'>> => {
    const access = isSsh ? { url: `${forge.sshUrl}/team/shop.git` } : { url, token: forge.token }
    const response = await ask(api, {
      method: 'POST',
      path: '/api/repos',
      body: { ...access, project, branch: 'main', without_sandbox: true },
    })
    const connected = JSON.parse((await response.toArray()).join('')) as ApiResult<'POST /api/repos'>
    const key = connected.repository.deploy_key
    if (key) await forge.api('repos/team/shop/keys', { title: project, key, read_only: true })
    return connected
  }
  const idle = () =>
    eventually(
      () => getJson<ApiResult<'GET /api/repos'>>(api, '/api/repos'),
      ({ repositories }) => repositories.every(({ last_push: last }) => /succeeded|failed/.test(last?.state ?? '')),
    )
  const builds = (): number => cluster.coordinator.output().split('Build started').length
  const measurePushes = async (title: string): Promise<void> => {
    const untilBuild: string[] = []
    const untilServed: string[] = []
    for (let round = 0; round < rounds; round++) {
      const failure = (await idle()).repositories[0]?.last_push?.message
      if (failure !== undefined) throw new Error(`The push failed: ${failure}`)
      const before = builds()
      writeFileSync(join(folder, 'page'), `${title} ${round}`)
      runGit(folder, 'commit', '--all', '--message', title)
      push()
      const pushedMs = performance.now()
      const elapsed = (): string => ((performance.now() - pushedMs) / 1_000).toFixed(1)
      await eventually(async () => builds() > before, Boolean)
      untilBuild.push(elapsed())
      await eventually(page, (body) => body === `${title} ${round}`)
      untilServed.push(elapsed())
    }
    console.log(
      `${title}: the build starts after ${untilBuild.join(', ')} s, and is served after ${untilServed.join(', ')} s`,
    )
  }
  const measureCpu = async (title: string): Promise<void> => {
    const ticks = (): number[] =>
      (readFileSync(`/proc/${cluster.coordinator.pid}/stat`, 'utf8').split(') ')[1] as string).split(' ').map(Number)
    const before = ticks()
    await pause(WINDOW_MS)
    const after = ticks()
    const share = (...fields: number[]): string =>
      ((fields.reduce((sum, at) => sum + after[at]! - before[at]!, 0) * TICK_MS * 100) / WINDOW_MS).toFixed(2)
    console.log(`${title}: the leader uses ${share(11, 12)} % of a core, and its child processes ${share(13, 14)} %`)
  }

  push()
  const { repository, webhook_secret: secret } = await connect('shop')
  await measurePushes('Without a webhook')
  const config = { url: repository.webhook_url, content_type: 'json', secret }
  await forge.api('repos/team/shop/hooks', { type: 'gitea', active: true, events: ['push'], config })
  await measurePushes('With a webhook')
  await idle()
  if (count === 1) return
  for (let round = 0; round < rounds; round++) await measureCpu('1 repository')
  // Their first jobs fail, because the file names another project. They are polled all the same.
  for (let index = 1; index < count; index++) await connect(`other-${index}`)
  await idle()
  for (let round = 0; round < rounds; round++) await measureCpu(`${count} repositories`)
}

const options = {
  rounds: { type: 'string', default: '3' },
  repositories: { type: 'string', default: '50' },
  ssh: { type: 'boolean', default: false },
} as const
const { values } = parseArgs({ options })
await withCleanup((t) => main(t, Number(values.rounds), Number(values.repositories), values.ssh))
