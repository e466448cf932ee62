/*
 * Times what the developers of a workspace with five services wait for, beside the same commands by hand.
 *
 * - `pushes`: from a push to a real Gitea, with a webhook, until the gateway serves the new code. First with empty caches, and then with
 *   one changed line in one service. By hand, the repository is cloned or pulled, installed once, built and started.
 * - `dev`: from saving a file under `p2p dev` until the new response, for one service's file and for a file that all five use. By hand,
 *   each service runs under `node --watch`.
 *
 * Each service has a variable of its own. Each round has a new cluster and empty caches.
 *   node --conditions=source bench/workspace.ts [--rounds 3] [--changes 3] [--only pushes,dev] [--manager pnpm|npm|yarn] [--log]
 */
import './support/prepare.ts'
import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type { ApiResult } from '../src/api/types.ts'
import { childEnvironment } from '../src/runtime/processes/child-environment.ts'
import { startCluster } from '../test/e2e/support/cluster.ts'
import { gitClient, variablesFor } from '../test/e2e/support/git-client.ts'
import { startGitea } from '../test/e2e/support/gitea.ts'
import { ask, getJson, signIn } from '../test/e2e/support/node-api.ts'
import { type Cleanup, eventually, freePort, makeHome, P2P, p2pRunner } from '../test/e2e/support/node-process.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { writeFolder } from '../test/unit/bundles/archive/support.ts'
import { execute, record, runRounds, visit } from './support/timed-builds.ts'
import { MANAGERS, moneyCode, SERVICES, serviceCode, workspaceFiles } from './support/workspace-app.ts'

const { values: flags } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    changes: { type: 'string', default: '3' },
    only: { type: 'string', default: 'pushes,dev' },
    manager: { type: 'string', default: 'pnpm' },
    log: { type: 'boolean', default: false },
  },
})
const { manager } = flags
const { version, install, lockOnly } = MANAGERS[manager] ?? assert.fail(`Unknown package manager ${manager}`)
const CHANGES = Number(flags.changes)
const POLL_MS = 25
const STATE_POLL_MS = 1_000
const WAIT_MS_MAX = 600_000
/** Long enough for a second reload to show. */
const SETTLE_MS = 1_000
const FETCH_MANAGER = version ? `npm install --global --prefix "$HOME/.local" ${version}` : 'true'

// Both sides use the same tools. The sandbox would hide those in a home folder.
process.env['PATH'] = [dirname(process.execPath), '/usr/bin', process.env['PATH']].join(delimiter)

/** Requests a service's page. */
type Visit = (name: string) => Promise<string>

function environmentOf(home: string): NodeJS.ProcessEnv {
  mkdirSync(home, { recursive: true })
  const PATH = [join(home, '.local/bin'), process.env['PATH']].join(delimiter)
  return { ...childEnvironment(process.env), HOME: home, PATH }
}

async function stop(child: ChildProcess | undefined): Promise<void> {
  if (child?.exitCode === null && child.kill()) await once(child, 'exit')
}

/** @returns the seconds from the start of the work until each of the services responds with the word */
async function untilServed(
  pageOf: Visit,
  names: readonly string[],
  word: string,
  work: () => unknown,
): Promise<number> {
  const startMs = performance.now()
  await work()
  for (const name of names) {
    while (!(await pageOf(name).catch(() => '')).includes(word)) {
      assert.ok(performance.now() - startMs < WAIT_MS_MAX, `${name} does not respond with "${word}"`)
      await setTimeout(POLL_MS)
    }
  }
  return (performance.now() - startMs) / 1_000
}

/** The sides take turns at going first. */
async function compare(
  row: string,
  turn: number,
  ours: () => Promise<number>,
  byHand: () => Promise<number>,
): Promise<void> {
  const first = await (turn % 2 === 0 ? ours : byHand)()
  const second = await (turn % 2 === 0 ? byHand : ours)()
  const [seconds, baseline] = turn % 2 === 0 ? [first, second] : [second, first]
  record({
    [`${row}, s`]: seconds,
    [`${row} by hand, s`]: baseline,
    [`${row}, ratio`]: seconds / baseline,
    [`${row}, s more`]: seconds - baseline,
  })
}

/** Writes the workspace, with its lock file. One that is not compiled is installed too. */
async function createWorkspace(folder: string, isCompiled: boolean): Promise<void> {
  await writeFolder(folder, workspaceFiles(manager, isCompiled))
  const env = environmentOf(join(folder, '../developer'))
  await execute('sh', ['-c', `${FETCH_MANAGER} && ${manager} install ${isCompiled ? lockOnly : ''}`], {
    cwd: folder,
    env,
  })
}

/** Runs the services without P2P Core. */
async function plainServices(cleanup: Cleanup, folder: string, args: readonly string[]) {
  const ports: Record<string, number> = {}
  for (const name of SERVICES) ports[name] = await freePort()
  const children = new Map<string, ChildProcess>()
  cleanup.after(() => Promise.all(children.values().map(stop)))

  const restart = async (name: string): Promise<void> => {
    await stop(children.get(name))
    const env = { PORT: String(ports[name]), ROLE: name }
    children.set(name, spawn(process.execPath, args, { cwd: join(folder, 'apps', name), env, stdio: 'ignore' }))
  }
  const pageOf: Visit = (name) => visit(ports[name] as number, 'localhost')
  return { pageOf, restart }
}

async function measurePushes(cleanup: Cleanup, round: number): Promise<void> {
  const forge = await startGitea(cleanup)
  const home = makeHome(cleanup)
  const cwd = home.directory
  // The builds must still trust the registry.
  const trusted = join(cwd, 'trusted.pem')
  const certificates = [forge.certificateFile, process.env['NODE_EXTRA_CA_CERTS'] ?? forge.certificateFile]
  writeFileSync(trusted, certificates.map((file) => readFileSync(file, 'utf8')).join('\n'))
  const cluster = await startCluster(cleanup, home, {
    workers: {},
    config: { rate_limit_enabled: false },
    start: { env: variablesFor({ ...forge, certificateFile: trusted }) },
  })
  const api = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  const run = p2pRunner({ cwd })
  const port = await freePort()
  await run('login', '--credential-file', cluster.operatorFile)
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(port), '--https-port', String(await freePort()))
  const gateway: Visit = (name) => visit(port, `${name}.localhost`)

  const { git, create } = await gitClient(forge, cwd)
  const url = `${forge.url}/team/shop.git`
  await create('shop')
  await createWorkspace(join(cwd, 'shop'), true)
  const commit = async (): Promise<void> => {
    await git('shop', 'add', '.')
    await git('shop', 'commit', '--message', 'change')
  }
  const push = (): Promise<string> => git('shop', 'push', '--quiet', url, 'HEAD:refs/heads/main')

  const connect = async (): Promise<void> => {
    const body = { url, token: forge.token, project: 'shop', branch: 'main' }
    const response = await ask(api, { method: 'POST', path: '/api/repos', body })
    const { repository, webhook_secret: secret } = JSON.parse(
      (await response.toArray()).join(''),
    ) as ApiResult<'POST /api/repos'>
    const config = { url: repository.webhook_url, content_type: 'json', secret }
    await forge.api('repos/team/shop/hooks', { type: 'gitea', active: true, events: ['push'], config })
  }
  const endOfPush = async (): Promise<void> => {
    const head = await git('shop', 'rev-parse', 'HEAD')
    for (;;) {
      await setTimeout(STATE_POLL_MS)
      const { repositories } = await getJson<ApiResult<'GET /api/repos'>>(api, '/api/repos')
      const { commit: pushed, state, message } = repositories[0]?.last_push ?? {}
      if (pushed !== head) continue
      if (state === 'failed') assert.fail(`${message}\n${await run('repos', 'log', 'shop').catch(String)}`)
      if (state === 'succeeded') return
    }
  }
  const deploy = async (names: readonly string[], word: string, start: () => Promise<unknown>): Promise<number> => {
    const logged = cluster.coordinator.output().length
    const builds = (): number => cluster.coordinator.output().slice(logged).split('Build ended').length - 1
    const ended = endOfPush()
    const served = untilServed(gateway, names, word, async () => {
      await start()
      // Requests would take CPU time from the builds, and the other side gets none until it has built.
      while (builds() < names.length) await Promise.race([setTimeout(POLL_MS), ended])
    })

    const [seconds] = await Promise.all([served, ended])
    assert.equal(builds(), names.length)
    if (flags.log) console.log(cluster.coordinator.output().slice(logged), await run('repos', 'log', 'shop'))
    return seconds
  }

  const clone = join(cwd, 'by-hand')
  const plain = await plainServices(cleanup, clone, ['dist/index.js'])
  const byHand = (names: readonly string[], word: string, fetch: string[], commands: string[]): Promise<number> =>
    untilServed(plain.pageOf, names, word, async () => {
      await git('.', ...fetch)
      const env = { ...environmentOf(join(cwd, 'server')), CI: 'true' }
      await execute('sh', ['-c', commands.join(' && ')], { cwd: clone, env })
      for (const name of names) await plain.restart(name)
    })
  const build = (folder: string): string => `(cd ${folder} && ${manager} run build)`

  await commit()
  await push()
  const folders = ['packages/db', 'packages/money', ...SERVICES.map((name) => `apps/${name}`)]
  await compare(
    'First push',
    round,
    () => deploy(SERVICES, 'first', connect),
    () =>
      byHand(
        SERVICES,
        'first',
        ['clone', '--branch', 'main', url, clone],
        [FETCH_MANAGER, install, ...folders.map(build)],
      ),
  )

  for (let change = 0; change < CHANGES; change++) {
    // The service that was built last would be the easiest.
    const name = SERVICES[change % SERVICES.length] as string
    const word = `change-${change}`
    writeFileSync(join(cwd, 'shop/apps', name, 'src/index.ts'), serviceCode(word))
    await commit()
    await compare(
      'One-line push',
      0,
      () => deploy([name], word, push),
      () => byHand([name], word, ['-C', clone, 'pull'], [build(`apps/${name}`)]),
    )
  }
}

async function measureDev(cleanup: Cleanup): Promise<void> {
  const { directory } = makeHome(cleanup)
  const ours = join(directory, 'shop')
  const theirs = join(directory, 'by-hand')
  for (const folder of [ours, theirs]) await createWorkspace(folder, false)

  const port = await freePort()
  // The first hostname becomes localhost.
  const gateway: Visit = (name) => visit(port, name === SERVICES[0] ? 'localhost' : `${name}.localhost`)
  const args = [P2P, 'dev', '--site-port', String(port)]
  const dev = spawn(process.execPath, args, { cwd: ours, env: environmentOf(join(directory, 'developer')) })
  cleanup.after(() => stop(dev))
  let output = ''
  for (const stream of [dev.stdout, dev.stderr]) stream.on('data', (chunk) => (output += chunk))
  if (flags.log) for (const stream of [dev.stdout, dev.stderr]) stream.pipe(process.stdout)
  await eventually(
    async () => output,
    (text) => text.includes('shop is ready'),
  )

  const plain = await plainServices(cleanup, theirs, ['--watch', 'src/index.ts'])
  await untilServed(plain.pageOf, SERVICES, 'first', () => Promise.all(SERVICES.map(plain.restart)))

  const rows = [
    { row: "Saving a service's file", file: 'apps/web/src/index.ts', code: serviceCode, names: ['web'] },
    { row: 'Saving a shared file', file: 'packages/money/src/index.ts', code: moneyCode, names: SERVICES },
  ]
  for (const [index, { row, file, code, names }] of rows.entries()) {
    for (let change = 0; change < CHANGES; change++) {
      const word = `change-${index}-${change}`
      const save = async (folder: string, pageOf: Visit): Promise<number> => {
        const seconds = await untilServed(pageOf, names, word, () => writeFileSync(join(folder, file), code(word)))
        await setTimeout(SETTLE_MS)
        return seconds
      }

      const printed = output.length
      await compare(
        row,
        change,
        () => save(ours, gateway),
        () => save(theirs, plain.pageOf),
      )
      record({ [`${row}, reloads`]: output.slice(printed).match(/reloaded/gi)?.length ?? 0 })
    }
  }
}

await runRounds(Number(flags.rounds), async (_cleanup, round) => {
  if (flags.only.includes('pushes')) await withCleanup((cleanup) => measurePushes(cleanup, round))
  if (flags.only.includes('dev')) await withCleanup(measureDev)
})
