import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, suite, test, type TestContext } from 'node:test'
import { gunzipSync } from 'node:zlib'
import type { ApiDeployPlan, ApiDeployRequest, ApiRollout } from '../../../src/api/types.ts'
import { type FakeUser, fakeUser, NOW_MS } from './fake-context.ts'
import {
  problem,
  type StubAnswer,
  type StubNode,
  stubNode,
  type TestAuthority,
  testAuthority,
  writeOperatorFile,
} from './stub-node.ts'

let authority: TestAuthority
before(async () => {
  authority = await testAuthority()
})

const ROLLOUT: ApiRollout = {
  service: 'shop',
  generation: 4,
  from_version: '1.2.0',
  to_version: '1.3.0',
  state: 'running',
  done: 0,
  wanted: 2,
  nodes: [
    { node_id: 'worker-1', state: 'starting' },
    { node_id: 'worker-2', state: 'waiting' },
  ],
  started_at_ms: NOW_MS,
}
const SUCCEEDED: ApiRollout = {
  ...ROLLOUT,
  state: 'succeeded',
  done: 2,
  nodes: [
    { node_id: 'worker-1', state: 'done' },
    { node_id: 'worker-2', state: 'done' },
  ],
  ended_at_ms: NOW_MS + 12_000,
}

const PLAN: ApiDeployPlan = {
  service: 'shop',
  from_version: '1.2.0',
  to_version: '1.3.0',
  changes: [
    { path: 'version', from: '1.2.0', to: '1.3.0' },
    { path: 'config.page', to: '10' },
    { path: 'config.old', from: '5' },
  ],
  nodes: [
    { node_id: 'worker-1', from: 1, to: 1, replaces: true },
    { node_id: 'worker-2', from: 0, to: 1, replaces: false },
    { node_id: 'worker-3', from: 1, to: 0, replaces: false },
    { node_id: 'worker-4', from: 1, to: 1, replaces: false },
  ],
  incompatible: [],
  refusals: [],
  warnings: ['it has one instance only'],
}
const NO_CHANGE: ApiDeployPlan = { ...PLAN, from_version: '1.3.0', changes: [], nodes: [], warnings: [] }

function events(...rollouts: ApiRollout[]): StubAnswer {
  const body = rollouts.map((rollout) => `event: rollout\ndata: ${JSON.stringify(rollout)}\n\n`).join('')
  return { body: `retry: 2000\n\n${body}`, headers: { 'content-type': 'text/event-stream' } }
}

/** Sets up a stub coordinator that stores bundles in memory, a signed-in user and a service in the folder `shop`. */
async function shop(t: TestContext): Promise<{ user: FakeUser; node: StubNode; uploaded: () => Buffer }> {
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  node.answers['POST /auth/token'] = { body: { access_token: 't', expires_in: 43_200, role: 'admin' } }
  writeOperatorFile(user, node.url, authority)

  node.answers['GET /api/deployments'] = { body: { deployments: [] } }
  let bytes = Buffer.alloc(0)
  let begun = { digest: '', size_bytes: 0 }
  const status = (): StubAnswer => {
    const isWhole = begun.size_bytes > 0 && bytes.length === begun.size_bytes
    const artifact = isWhole ? { service: 'shop', version: '1.3.0' } : undefined
    return { body: { ...begun, offset: bytes.length, artifact } }
  }
  node.answers['POST /api/artifacts'] = ({ body }) => {
    begun = body as typeof begun
    const take = (request: { path: string; body: unknown }): StubAnswer => {
      const offset = Number(new URL(request.path, node.url).searchParams.get('offset'))
      if (offset !== bytes.length) return problem('P2P_DEPLOY_INVALID', 400)
      bytes = Buffer.concat([bytes, request.body as Buffer])
      return status()
    }
    node.answers[`PUT /api/artifacts/${begun.digest}`] ??= take
    node.answers[`GET /api/artifacts/${begun.digest}`] ??= status
    return status()
  }
  node.answers['POST /api/deployments/shop/plan'] = { body: PLAN }
  node.answers['PUT /api/deployments/shop'] = { status: 202, body: ROLLOUT }
  node.answers['GET /api/deployments/shop/rollout/events'] = events(ROLLOUT, SUCCEEDED)

  mkdirSync(join(user.folder, 'shop'))
  writeFileSync(join(user.folder, 'shop/manifest.json'), JSON.stringify({ name: 'shop', version: '1.3.0' }))
  writeFileSync(join(user.folder, 'shop/main.js'), 'export default 1\n')
  return { user, node, uploaded: () => bytes }
}

const asked = (node: StubNode, key: string) =>
  node.requests.filter(({ method, path }) => `${method} ${path.split('?')[0]}` === key)

/** Replaces the service in the folder `shop` with these files. */
function replaceShop({ folder }: FakeUser, files: Record<string, string>): void {
  rmSync(join(folder, 'shop'), { recursive: true })
  mkdirSync(join(folder, 'shop'))
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, 'shop', name), text)
}

const NODE_APP = { 'package.json': '{"version":"1.3.0"}', 'server.js': '' }

suite('p2p deploy', () => {
  test('passes new and retained secrets to a detected app as environment variables', async (t) => {
    const { user, node, uploaded } = await shop(t)
    replaceShop(user, NODE_APP)
    const deployment = { service: 'shop', secrets: { API_KEY: 'shop/key' } }
    node.answers['GET /api/deployments/shop'] = { body: { deployment } }
    const { code, stderr } = await user.run('deploy', 'shop', '--secret', 'DB_URL=shop/db')
    assert.equal(code, 0, stderr)
    assert.match(stderr, /^Environment variables from secrets: API_KEY, DB_URL$/m)
    assert.match(gunzipSync(uploaded()).toString(), /"API_KEY":"\{secret:API_KEY\}","DB_URL":"\{secret:DB_URL\}"/)
  })

  test('refuses a flag that cannot affect the service, before uploading', async (t) => {
    const { user, uploaded } = await shop(t)
    writeFileSync(join(user.folder, 'shop.yaml'), 'a: 1')
    const site = { 'index.html': '' }
    const cases: [files: Record<string, string>, flags: string, error: RegExp][] = [
      [site, '--secret A=b --config shop.yaml --once', /static site .* cannot use --secret A, --config, --once/],
      [NODE_APP, '--config shop.yaml', /--config has no effect on shop/],
      [NODE_APP, '--secret a-b=c', /--secret a-b: .*environment variables/],
      [NODE_APP, '--once --host shop.example', /because it is a job/],
      [{ 'manifest.json': '{"exec":{"command":"a"}}' }, '--host shop.example', /because it has no port/],
    ]
    for (const [files, flags, error] of cases) {
      replaceShop(user, files)
      const { code, stderr } = await user.run('deploy', 'shop', ...flags.split(' '))
      assert.match(stderr, error)
      assert.deepEqual([code, uploaded().length], [2, 0])
    }
  })

  test('lets --env override env files, and skips the listen address in a file', async (t) => {
    const { user, node } = await shop(t)
    replaceShop(user, NODE_APP)
    writeFileSync(join(user.folder, 'a.env'), 'A=file\nB=first\nPORT=3000\n')
    writeFileSync(join(user.folder, 'b.env'), 'B=second\n')
    const flags = '--env A=b=$C --env-file a.env --env-file b.env --unset-env OLD --no-release'
    const { code, stderr } = await user.run('deploy', 'shop', ...flags.split(' '))
    assert.equal(code, 0, stderr)
    assert.match(stderr, /^B: b\.env:1 overrides a\.env:2\nA: --env overrides a\.env:1$[^]*^Skipped PORT/m)
    const { env, release } = (asked(node, 'PUT /api/deployments/shop')[0]?.body ?? {}) as ApiDeployRequest
    assert.deepEqual([env, release], [{ A: 'b=$C', B: 'second', OLD: null }, null])
  })

  test('edits and lists variables without a bundle', async (t) => {
    const { user, node } = await shop(t)
    node.answers['GET /api/deployments/shop/env'] = { body: { env: { B: '2', A: '1' } } }
    assert.equal((await user.run('env', 'set', 'shop', 'A=1', 'B=')).code, 0)
    assert.equal((await user.run('env', 'unset', 'shop', 'A')).code, 0)
    assert.deepEqual(
      asked(node, 'PUT /api/deployments/shop').map(({ body }) => body),
      [{ env: { A: '1', B: '' } }, { env: { A: null } }],
    )
    assert.match((await user.run('env', 'list', 'shop')).output, /^A +1\nB +2$/m)
    const { code, stderr } = await user.run('env', 'set', 'shop', 'hunter2')
    assert.deepEqual([code, stderr.includes('hunter2')], [2, false])
  })

  test('asks before a deploy changes both the host and the secrets of a service', async (t) => {
    const { user, node } = await shop(t)
    const deployment = { service: 'shop', secrets: { DB: 'shop/db' } }
    node.answers['GET /api/deployments/shop'] = { body: { deployment } }
    node.answers['GET /api/hosts'] = { body: { hosts: [{ host: 'shop.example', service: 'shop' }] } }
    node.answers['POST /api/hosts/staging.example/plan'] = { status: 204 }
    user.typed = ['n\n']
    const { code, stderr } = await user.run('deploy', 'shop', '--host', 'staging.example', '--secret', 'DB=staging/db')
    assert.match(stderr, /shop already serves shop\.example, which would also get the new DB.*--name shop-staging/)
    assert.deepEqual([code, asked(node, 'PUT /api/deployments/shop')], [2, []])
  })

  test('deploys nothing if a host would be refused', async (t) => {
    const { user, node } = await shop(t)
    node.answers['GET /api/deployments'] = { body: { deployments: [] } }
    node.answers['GET /api/hosts'] = { body: { hosts: [] } }
    node.answers['POST /api/hosts/shop.example/plan'] = { status: 204 }
    node.answers['POST /api/hosts/blog.example%2Fshop/plan'] = problem('P2P_RPC_ACCESS_DENIED', 403)
    const { code } = await user.run('deploy', 'shop', '--host', 'shop.example', '--host', 'blog.example/shop')
    assert.deepEqual([code, asked(node, 'PUT /api/deployments/shop'), asked(node, 'PUT /api/hosts')], [77, [], []])
  })

  test('prints each line of the release command once, and fails with it', async (t) => {
    const { user, node } = await shop(t)
    const at = (total: number, ...lines: string[]) => ({ state: 'running' as const, output: { lines, total } })
    const reason = 'the release command on worker-1 exited with code 3'
    node.answers['PUT /api/deployments/shop'] = { status: 202, body: { ...ROLLOUT, release: { state: 'waiting' } } }
    node.answers['GET /api/deployments/shop/rollout/events'] = events(
      { ...ROLLOUT, release: at(1, 'one') },
      { ...ROLLOUT, release: at(2, 'one', 'two') },
      { ...ROLLOUT, state: 'rolled-back', reason, release: { ...at(9, 'nine'), state: 'failed' } },
    )
    const { code, stderr } = await user.run('deploy', 'shop', '--release', 'node migrate.js')
    assert.equal(code, 1)
    assert.deepEqual(stderr.split('\n').slice(-7, -2), [
      '  | one',
      '  | two',
      '  (6 lines omitted; see p2p logs shop)',
      '  | nine',
      `Not deployed: shop 1.3.0; the previous version keeps running: ${reason}`,
    ])
  })

  test('shows what a rollout is waiting for', async (t) => {
    const { user, node } = await shop(t)
    const waiting = { ...ROLLOUT, reason: 'waits for the end of migrate, which failed' }
    node.answers['GET /api/deployments/shop/rollout/events'] = events(waiting, SUCCEEDED)
    const { stderr } = await user.run('deploy', 'shop')
    assert.match(stderr, /^0 of 2 updated: waits for the end of migrate, which failed$/m)
  })

  test('packs, uploads, shows the plan and follows the rollout to its end', async (t) => {
    const { user, node, uploaded } = await shop(t)
    const { TMPDIR: before } = process.env
    process.env.TMPDIR = user.folder
    t.after(() => {
      if (before === undefined) delete process.env.TMPDIR
      else process.env.TMPDIR = before
    })
    const { code, output, stderr } = await user.run('deploy', 'shop', '--count', '2', '--reason', 'new prices')
    assert.equal(code, 0, stderr)
    assert.equal(output, '')
    const digest = createHash('sha256').update(uploaded()).digest('hex')
    assert.deepEqual(asked(node, 'POST /api/artifacts')[0]?.body, { digest, size_bytes: uploaded().length })
    const body = { count: 2, reason: 'new prices', artifact: digest }
    assert.deepEqual(asked(node, 'POST /api/deployments/shop/plan')[0]?.body, body)
    assert.deepEqual(asked(node, 'PUT /api/deployments/shop')[0]?.body, body)
    const lines = stderr.split('\n')
    assert.match(lines[0] as string, /^Packed shop 1\.3\.0: 2 files, \d+ B$/)
    assert.deepEqual(lines.slice(2), [
      'shop 1.2.0 -> 1.3.0',
      '  ~ version      1.2.0 -> 1.3.0',
      '  + config.page  10',
      '  - config.old   5',
      'On the nodes:',
      '  ~ worker-1  1 instance, replaced',
      '  + worker-2  1 instance',
      '  - worker-3  1 instance',
      'warning: it has one instance only',
      'worker-1: starting',
      'worker-2: waiting',
      '0 of 2 updated',
      'worker-1: done',
      'worker-2: done',
      '2 of 2 healthy',
      'Done: shop 1.3.0 is running, 2 of 2 healthy, after 12 s',
      '',
    ])
    assert.deepEqual(
      readdirSync(user.folder).filter((name) => name.startsWith('p2p-bundle-')),
      [],
      'no copy of the bundle is left',
    )
  })

  test('maps every flag to the request', async (t) => {
    const { user, node } = await shop(t)
    writeFileSync(join(user.folder, 'shop.yaml'), 'pageSize: 10\nnested: { snake_key: true }\n')
    const flags = [
      '--every --label disk=ssd --label rack=a=b --spread-by rack',
      '--strategy canary --batch 3 --watch 5m',
      '--config shop.yaml --secret db_password=shop/db',
      '--grant net,childProcess --grant read=/srv/data --force --detach',
      '--per-node 2 --memory 64 --cpus 0.5 --healthy-for 1s --deadline 2m --after stock=healthy --after mail',
      '--cron @daily --time-zone Europe/Berlin --retries 1',
    ]
    const { code, stderr } = await user.run('deploy', './shop', ...flags.join(' ').split(' '))
    assert.equal(code, 0, stderr)
    const body = asked(node, 'PUT /api/deployments/shop')[0]?.body as { artifact: string }
    assert.deepEqual(body, {
      artifact: body.artifact,
      count: 'every',
      placement: { labels: { disk: 'ssd', rack: 'a=b' }, spread_by: 'rack', per_node_max: 2 },
      reserve: { memory_mb: 64, cpus: 0.5 },
      healthy_ms: 1_000,
      deadline_ms: 120_000,
      depends_on: [
        { service: 'stock', healthy: true },
        { service: 'mail', healthy: false },
      ],
      job: { kind: 'cron', schedule: '@daily', time_zone: 'Europe/Berlin', retries: 1 },
      update: { kind: 'canary', nodes: 1, watch_ms: 300_000, batch: 3 },
      config: { pageSize: 10, nested: { snake_key: true } },
      secrets: { db_password: 'shop/db' },
      granted: { net: true, child_process: true, read: ['/srv/data'], write: [] },
      force: true,
    })
    assert.match(stderr, /Rolling out shop 1\.3\.0\. Check progress: p2p history shop --follow\n$/)
    assert.equal(asked(node, 'GET /api/deployments/shop/rollout/events').length, 0)
  })

  test('--no-job turns a job into a service', async (t) => {
    const { user, node } = await shop(t)
    const { code, stderr } = await user.run('deploy', 'shop', '--no-job', '--detach')
    assert.equal(code, 0, stderr)
    const body = asked(node, 'PUT /api/deployments/shop')[0]?.body as { artifact: string }
    assert.deepEqual(body, { artifact: body.artifact, job: null })
  })

  test('validates flags before packing or uploading', async (t) => {
    const { user, node } = await shop(t)
    writeFileSync(join(user.folder, 'list.yaml'), '- 1\n')
    writeFileSync(join(user.folder, 'long.json'), '{"channel": 1029384756102938475}')
    writeFileSync(join(user.folder, 'latin.yaml'), Buffer.from('street: Hauptstraße', 'latin1'))
    const cases: [argv: string[], said: RegExp][] = [
      [['nowhere'], /Directory "nowhere" not found/],
      [['shop/main.js'], /Directory .* not found/],
      [['shop', '--count', 'many'], /an integer from 0 to 10000, or "every"/],
      [['shop', '--count', '-1'], /Expected an integer/],
      [['shop', '--count', '2', '--every'], /cannot be used together/],
      [['shop', '--label', 'ssd'], /--label "ssd": expected name=value/],
      [['shop', '--label', 'a=1', '--label', 'a=2'], /--label a is specified twice/],
      [['shop', '--strategy', 'blue-green'], /Allowed choices are rolling, canary, all-at-once/],
      [['shop', '--watch', '5m'], /--watch requires --strategy canary/],
      [['shop', '--strategy', 'all-at-once', '--batch', '2'], /--batch requires/],
      [['shop', '--strategy', 'canary', '--watch', 'long'], /expected a duration/],
      [['shop', '--once', '--cron', '@daily'], /cannot be used together/],
      [['shop', '--no-job', '--cron', '@daily'], /--no-job cannot be used with/],
      [['shop', '--time-zone', 'UTC'], /--time-zone requires --cron/],
      [['shop', '--retries', '2'], /--retries requires/],
      [['shop', '--after', 'stock=soon'], /--after "stock=soon": expected SERVICE or SERVICE=healthy/],
      [['shop', '--deadline', 'soon'], /--deadline "soon": expected a duration/],
      [['shop', '--cpus', 'many'], /number of cores/],
      [['shop', '--grant', 'root'], /--grant "root": expected net/],
      [['shop', '--grant', 'read=data'], /Paths must be absolute/],
      [['shop', '--config', 'none.yaml'], /Cannot read --config none\.yaml/],
      [['shop', '--config', 'list.yaml'], /must contain a YAML or JSON object/],
      [
        ['shop', '--config', 'long.json'],
        /long\.json:1:13: channel: 1029384756102938475 would lose .*; put it in quotes/,
      ],
      [['shop', '--config', 'latin.yaml'], /perhaps Windows-1252; save it as UTF-8/],
    ]
    for (const [argv, said] of cases) {
      const { code, output, stderr } = await user.run('deploy', ...argv)
      assert.equal(code, 2, argv.join(' '))
      assert.equal(output, '')
      assert.match(stderr, said)
    }
    assert.deepEqual(node.requests, [])
  })

  test('names the file and the fix when a folder cannot be packed', async (t) => {
    const { user, node } = await shop(t)
    writeFileSync(join(user.folder, 'shop/manifest.json'), '{"name": "shop", "version": "next"}')
    const { code, stderr } = await user.run('deploy', 'shop')
    assert.notEqual(code, 0)
    assert.match(stderr, /"manifest.json" has an invalid version "next": expected/)
    assert.equal(asked(node, 'POST /api/artifacts').length, 0)
  })

  test('skips the upload of a known bundle, and the deploy if nothing changed', async (t) => {
    const { user, node } = await shop(t)
    await user.run('deploy', 'shop')
    node.answers['POST /api/deployments/shop/plan'] = { body: NO_CHANGE }
    node.requests.length = 0
    const { code, stderr } = await user.run('deploy', 'shop')
    assert.equal(code, 0)
    assert.match(stderr, /The coordinator already has this bundle\nshop 1\.3\.0: nothing to change\n$/)
    assert.ok(node.requests.every(({ method }) => method !== 'PUT'))
  })

  test('exits with 1 and the reasons if the plan is refused, unless --force is set', async (t) => {
    const { user, node } = await shop(t)
    const refused: ApiDeployPlan = {
      ...PLAN,
      incompatible: [{ method: 'shop/buy', what: 'vanishes', callers: ['cart', 'mail'] }],
      refusals: [{ code: 'INCOMPATIBLE', message: 'cart would break' }],
    }
    node.answers['POST /api/deployments/shop/plan'] = { body: refused }
    const { code, stderr } = await user.run('deploy', 'shop')
    assert.equal(code, 1)
    assert.match(stderr, /breaks: shop\/buy: vanishes; called by cart, mail\n/)
    assert.match(
      stderr,
      /refused: cart would break \(INCOMPATIBLE\)\nNothing was changed\. Use --force to deploy anyway\n$/,
    )
    assert.equal(asked(node, 'PUT /api/deployments/shop').length, 0)
    assert.equal((await user.run('deploy', 'shop', '--force')).code, 0)
  })

  test('prompts for requested permissions on a terminal, and requires --grant in a script', async (t) => {
    const { user, node } = await shop(t)
    const message = 'its manifest asks for net, which is not granted: --grant net grants it'
    const refused = { ...PLAN, refusals: [{ code: 'P2P_DEPLOY_REFUSED', message, grant: ['net'] }] }
    node.answers['POST /api/deployments/shop/plan'] = ({ body }) => ({
      body: (body as ApiDeployRequest).granted?.net === true ? PLAN : refused,
    })
    const begun = (): unknown[] => asked(node, 'PUT /api/deployments/shop').map(({ body }) => body)
    assert.match((await user.run('deploy', 'shop')).stderr, /--grant net grants it/)
    user.typed = ['n\n']
    assert.equal((await user.run('deploy', 'shop')).code, 2)
    assert.deepEqual(begun(), [])
    user.typed = ['y\n']
    const { code, stderr } = await user.run('deploy', 'shop')
    assert.equal(code, 0)
    assert.match(stderr, /shop requests net\. Grant these permissions\? \[y\/N\] /)
    assert.equal((begun()[0] as ApiDeployRequest).granted?.net, true)
  })

  test("reports the rollout's outcome in the exit code and the last line", async (t) => {
    const { user, node } = await shop(t)
    const ends: [ApiRollout, RegExp][] = [
      [
        { ...SUCCEEDED, state: 'rolled-back', reason: 'worker-1: port 80 is taken' },
        /^Rolled back: shop 1\.3\.0 failed, 1\.2\.0 is running again, after 12 s: worker-1: port 80 is taken$/m,
      ],
      [{ ...SUCCEEDED, state: 'failed', done: 1 }, /^Failed: shop 1\.3\.0, 1 of 2 healthy/m],
      [{ ...ROLLOUT, state: 'superseded' }, /^Superseded: a newer deployment of shop/m],
      [{ ...ROLLOUT, generation: 5 }, /^Superseded: a newer deployment of shop/m],
    ]
    for (const [rollout, said] of ends) {
      node.answers['GET /api/deployments/shop/rollout/events'] = events(ROLLOUT, rollout)
      const { code, stderr } = await user.run('deploy', 'shop')
      assert.equal(code, 1)
      assert.match(stderr, said)
    }
  })

  test('omits the instance count when no instances are desired', async (t) => {
    const { user, node } = await shop(t)
    const none = { ...SUCCEEDED, nodes: [], done: 0, wanted: 0 }
    node.answers['PUT /api/deployments/shop'] = { status: 202, body: none }
    node.answers['GET /api/deployments/shop'] = { body: status('shop', {}, { job: { kind: 'cron' } }) }
    const { stderr } = await user.run('deploy', 'shop', '--cron', '@daily')
    assert.match(stderr, /warning: it has one instance only\nDone: shop 1\.3\.0, after 12 s\n$/)
  })

  /** Accepts the deploy of a job. @returns whether that has happened, because the command also reads the service beforehand */
  function acceptJob(node: Awaited<ReturnType<typeof shop>>['node']): () => boolean {
    let isDeployed = false
    node.answers['PUT /api/deployments/shop'] = () => {
      isDeployed = true
      return { status: 202, body: { ...SUCCEEDED, nodes: [], done: 0, wanted: 0 } }
    }
    return () => isDeployed
  }

  test('waits for a one-off job and passes on its last log lines and exit code', async (t) => {
    const { user, node } = await shop(t)
    const isDeployed = acceptJob(node)
    const run = (attempt: number, state: string) => ({ at_ms: NOW_MS + attempt, node_id: 'w1', state })
    const failed = (attempt: number) => ({ ...run(attempt, 'failed'), exit: 'exited with code 3', exit_code: 3 })
    const jobs = [
      { runs: [run(1, 'running')] },
      { runs: [failed(1)], is_retried: true },
      { runs: [run(2, 'running'), failed(1)] },
      { runs: [failed(2), failed(1)] },
    ]
    let asked = 0
    node.answers['GET /api/deployments/shop'] = () => ({
      body: status(
        'shop',
        { job: isDeployed() ? jobs[Math.min(asked++, jobs.length - 1)] : { runs: [] } },
        { job: { kind: 'once' } },
      ),
    })
    const line = (message: string) => ({
      message,
      timestamp: '',
      level: 'INFO',
      node_id: 'w1',
      logger_name: '',
      fields: {},
    })
    node.answers['GET /api/logs'] = { body: { logs: [line('no table orders'), line('begins')], total: 2 } }
    const { code, stderr, output } = await user.run('deploy', 'shop', '--once')
    assert.match(stderr, /w1: failed: exited with code 3; retrying\nw1: running\nw1: failed: .*code 3\n$/)
    assert.deepEqual([code, output], [3, 'begins\nno table orders\n'])
    const left = await user.run('deploy', 'shop', '--once', '--detach')
    assert.match(left.stderr, /--after shop waits for this job\n$/)
    assert.equal(left.code, 0)
  })

  test('stops waiting for a job that somebody stops, and fails', async (t) => {
    const { user, node } = await shop(t)
    const isDeployed = acceptJob(node)
    const job = { kind: 'once' }
    const running = status('shop', { job: { runs: [{ at_ms: NOW_MS + 1, node_id: 'w1', state: 'running' }] } }, { job })
    const stopped = status('shop', {}, { job, is_stopped: true })
    const answers = [running, running]
    node.answers['GET /api/deployments/shop'] = () => ({ body: (isDeployed() && answers.shift()) || stopped })
    const { code, stderr } = await user.run('deploy', 'shop', '--once')
    assert.match(stderr, /w1: running\nshop was stopped, so its run has no result\. To run it again: p2p start shop\n$/)
    assert.equal(code, 1)
  })

  test('reconnects and keeps following the rollout', async (t) => {
    const { user, node } = await shop(t)
    const answers = [events(ROLLOUT), problem('P2P_HTTP_STOPPING', 503, { retryable: true }), events(SUCCEEDED)]
    node.answers['GET /api/deployments/shop/rollout/events'] = () => answers.shift() as StubAnswer
    const { code, stderr } = await user.run('deploy', 'shop')
    assert.equal(code, 0, stderr)
    assert.match(stderr, /refused with P2P_HTTP_STOPPING; retrying\n/)
  })

  test('Ctrl-C leaves the rollout running and shows how to follow it', async (t) => {
    const { user, node } = await shop(t)
    node.answers['GET /api/deployments/shop/rollout/events'] = () => {
      user.stop.abort(new Error('received SIGINT'))
      return events(ROLLOUT)
    }
    const { code, stderr } = await user.run('deploy', 'shop')
    assert.equal(code, 130)
    assert.match(stderr, /continues in the background\. Check progress: p2p history shop --follow\n$/)
  })

  test('prints the final rollout as JSON to stdout and everything else to stderr', async (t) => {
    const { user } = await shop(t)
    const { output } = await user.run('deploy', 'shop', '--output', 'json')
    assert.deepEqual(JSON.parse(output), SUCCEEDED)
    const detached = await user.run('deploy', 'shop', '--detach', '-o', 'json')
    assert.deepEqual(JSON.parse(detached.output), ROLLOUT)
  })

  test('shows upload and per-node progress bars within 80 columns on a terminal', async (t) => {
    const { user } = await shop(t)
    user.stderrTerminal = { columns: 80, rows: 24 }
    user.environment.NO_COLOR = '1'
    const { stderr } = await user.run('deploy', 'shop')
    assert.match(stderr, /Uploading {2}█{24} {2}100 %/)
    assert.match(stderr, / {2}worker-1 {2}██████████░{10} {2}starting\n/)
    assert.match(stderr, / {2}worker-2 {2}█{20} {2}done\n/)
    // oxlint-disable-next-line no-control-regex
    const lines = stderr.replaceAll(/\u001B\[[\d?]*[A-Za-z]/g, '').split(/[\r\n]/)
    assert.deepEqual(
      lines.filter((line) => line.length > 80),
      [],
    )
  })
})

suite('bundle upload', () => {
  test("resumes from the coordinator's offset after a part fails", async (t) => {
    const { user, node, uploaded } = await shop(t)
    const failures = [problem('P2P_STORAGE_OVERLOADED', 503), problem('P2P_ARTIFACT_OFFSET_MISMATCH', 409)]
    let take: ((request: never) => StubAnswer) | undefined
    const begin = node.answers['POST /api/artifacts'] as (request: never) => StubAnswer
    node.answers['POST /api/artifacts'] = (request) => {
      const answer = begin(request as never)
      const path = `PUT /api/artifacts/${(request.body as { digest: string }).digest}`
      take ??= node.answers[path] as (request: never) => StubAnswer
      const takes = take
      node.answers[path] = (part) => {
        return failures.shift() ?? takes(part as never)
      }
      return answer
    }
    const { code, stderr } = await user.run('deploy', 'shop')
    assert.equal(code, 0, stderr)
    assert.equal(stderr.split('retrying').length, 3)
    assert.ok(uploaded().length > 0)
  })

  test('gives up when a part keeps failing or is rejected', async (t) => {
    const { user, node } = await shop(t)
    const begin = node.answers['POST /api/artifacts'] as (request: never) => StubAnswer
    let refusal = problem('P2P_STORAGE_OVERLOADED', 503)
    node.answers['POST /api/artifacts'] = (request) => {
      const answer = begin(request as never)
      node.answers[`PUT /api/artifacts/${(request.body as { digest: string }).digest}`] = () => refusal
      return answer
    }
    const failing = await user.run('deploy', 'shop')
    assert.match(failing.stderr, /refused with P2P_STORAGE_OVERLOADED\n.*\n$/)
    assert.equal(node.requests.filter(({ method }) => method === 'PUT').length, 5)
    refusal = problem('P2P_DEPLOY_INVALID', 400)
    node.requests.length = 0
    const refused = await user.run('deploy', 'shop')
    assert.equal(refused.code, 2)
    assert.equal(node.requests.filter(({ method }) => method === 'PUT').length, 1)
  })

  test('deploys nothing on Ctrl-C and explains how to resume', async (t) => {
    const { user, node } = await shop(t)
    const begin = node.answers['POST /api/artifacts'] as (request: never) => StubAnswer
    node.answers['POST /api/artifacts'] = (request) => {
      const answer = begin(request as never)
      node.answers[`PUT /api/artifacts/${(request.body as { digest: string }).digest}`] = () => {
        user.stop.abort(new Error('received SIGINT'))
        return { hangs: true }
      }
      return answer
    }
    const { code, stderr } = await user.run('deploy', 'shop')
    assert.equal(code, 130)
    assert.match(stderr, /Interrupted; nothing was deployed\. Run the same command to resume/)
    assert.equal(asked(node, 'POST /api/deployments/shop/plan').length, 0)
  })
})

suite('p2p plan', () => {
  test('packs a folder and exits with 3 for changes, 0 for none and 1 if refused', async (t) => {
    const { user, node } = await shop(t)
    const changed = await user.run('plan', 'shop')
    assert.equal(changed.code, 3)
    assert.match(changed.output, /^shop 1\.2\.0 -> 1\.3\.0\n {2}~ version/)
    assert.equal(asked(node, 'PUT /api/deployments/shop').length, 0)
    node.answers['POST /api/deployments/shop/plan'] = { body: NO_CHANGE }
    const same = await user.run('plan', 'shop')
    assert.deepEqual([same.code, same.output], [0, 'shop 1.3.0: nothing to change\n'])
    const refusals = [{ code: 'P2P_DEPLOY_REFUSED', message: 'the version goes backwards' }]
    node.answers['POST /api/deployments/shop/plan'] = { body: { ...PLAN, refusals } }
    assert.equal((await user.run('plan', 'shop')).code, 1)
  })

  test('uploads no bundle for a service name', async (t) => {
    const { user, node } = await shop(t)
    node.answers['POST /api/deployments/cart/plan'] = { body: { ...PLAN, service: 'cart' } }
    const { code, output } = await user.run('plan', 'cart', '--count', '5', '--output', 'json')
    assert.equal(code, 3)
    assert.equal((JSON.parse(output) as ApiDeployPlan).service, 'cart')
    assert.deepEqual(asked(node, 'POST /api/deployments/cart/plan')[0]?.body, { count: 5 })
    assert.equal(asked(node, 'POST /api/artifacts').length, 0)
    const folder = await user.run('plan', './card')
    assert.equal(folder.code, 2)
    assert.match(folder.stderr, /Directory "\.\/card" not found/)
  })

  test('marks a new service as new', async (t) => {
    const { user, node } = await shop(t)
    const { from_version: _none, ...plan } = PLAN
    node.answers['POST /api/deployments/shop/plan'] = { body: plan }
    assert.match((await user.run('plan', 'shop')).output, /^shop 1\.3\.0, new\n/)
  })
})

const ROLLBACK = {
  summary: 'Roll back shop to generation 1',
  changes: [{ path: 'granted.net', from: 'false', to: 'true' }],
  restored: [],
  notes: [],
  refusals: [],
  fingerprint: 'f',
}

suite('service changes', () => {
  test('rollback warns of restored access, and asks only on a terminal', async (t) => {
    const { user, node } = await shop(t)
    const route = 'POST /api/deployments/shop/rollback'
    node.answers[route] = { status: 202, body: ROLLOUT }
    node.answers['GET /api/deployments/shop/rollback'] = {
      body: { ...ROLLBACK, restored: ['shop is granted net again'] },
    }
    const { code, stderr } = await user.run('rollback', 'shop')
    assert.equal(code, 0)
    assert.match(
      stderr,
      /^Roll back shop to generation 1\n {2}~ granted\.net {2}false -> true\nwarning: shop is granted net/,
    )
    user.typed = ['n\n']
    assert.equal((await user.run('rollback', 'shop')).code, 2)
    assert.equal(asked(node, route).length, 1)
  })

  test('scale, rollback, start and restart send the request and follow the rollout', async (t) => {
    const { user, node } = await shop(t)
    node.answers['GET /api/deployments/shop/rollback'] = { body: ROLLBACK }
    for (const verb of ['scale', 'rollback', 'start', 'restart']) {
      node.answers[`POST /api/deployments/shop/${verb}`] = { status: 202, body: ROLLOUT }
    }
    for (const [argv, body] of [
      [['scale', 'shop', '3'], { count: 3 }],
      [['scale', 'shop', 'every'], { count: 'every' }],
      [['rollback', 'shop'], { fingerprint: 'f' }],
      [['rollback', 'shop', '2'], { generation: 2, fingerprint: 'f' }],
      [['start', 'shop'], undefined],
      [['restart', 'shop'], undefined],
    ] as const) {
      node.requests.length = 0
      const { code, stderr } = await user.run(...argv)
      assert.equal(code, 0, stderr)
      assert.match(stderr, /Done: shop 1\.3\.0 is running/)
      assert.deepEqual(asked(node, `POST /api/deployments/shop/${argv[0]}`)[0]?.body, body)
    }
    assert.equal((await user.run('scale', 'shop', 'lots')).code, 2)
    assert.equal((await user.run('rollback', 'shop', '0')).code, 2)
  })

  test('scale prompts first if the service has data', async (t) => {
    const { user, node } = await shop(t)
    node.answers['POST /api/deployments/shop/scale'] = { status: 202, body: ROLLOUT }
    const plan = { service: 'shop', changes: [{ path: 'count', from: '1', to: '2' }] }
    const confirmations = [{ code: 'SPLITS_DATA', message: 'It splits' }]
    node.answers['POST /api/deployments/shop/plan'] = { body: { ...plan, confirmations } }
    user.typed = ['n\n']
    const { code, stderr } = await user.run('scale', 'shop', '2')
    assert.equal(code, 2)
    assert.match(stderr, /^It splits\. Continue\?/)
    assert.equal(asked(node, 'POST /api/deployments/shop/scale').length, 0)
    user.typed = []
    assert.equal((await user.run('scale', 'shop', '2', '--yes')).code, 0)
    node.answers['POST /api/deployments/shop/plan'] = { body: { ...plan, confirmations: [] } }
    assert.equal((await user.run('scale', 'shop', '2')).code, 0)
  })

  test('stop waits for all instances to exit, and --node affects only that node', async (t) => {
    const { user, node } = await shop(t)
    node.answers['POST /api/deployments/shop/stop'] = { body: status('shop') }
    assert.match((await user.run('stop', 'shop', '--detach')).stderr, /^Stopping: shop on all nodes\./)
    const instance = { node_id: 'w1', id: 'shop#1', version: '1.0.0', generation: 1, health: 'healthy', restarts: 0 }
    const answers = [
      {
        body: status('shop', { running: 0, instances: [{ ...instance, state: 'stopping' }] }),
        headers: { 'x-p2p-index': '7' },
      },
      { body: status('shop', { running: 0, instances: [] }), headers: { 'x-p2p-index': '8' } },
    ]
    node.answers['GET /api/deployments/shop'] = () => answers.shift() as StubAnswer
    const stopped = await user.run('stop', 'shop')
    assert.equal(stopped.stderr, 'Stopped: shop on all nodes. To start it again: p2p start shop\n')
    assert.equal(node.requests.at(-1)?.path, '/api/deployments/shop?index=7&wait=25s')
    node.answers['POST /api/dashboard/control-service'] = { body: { success: true } }
    assert.equal((await user.run('stop', 'inventory', '--node', 'w1')).stderr, 'Stopped: inventory on w1\n')
    assert.equal((await user.run('start', 'inventory', '--node', 'w1')).stderr, 'Started: inventory on w1\n')
    assert.equal((await user.run('restart', 'inventory', '--node', 'w1')).stderr, 'Restarted: inventory on w1\n')
    assert.deepEqual(
      asked(node, 'POST /api/dashboard/control-service').map(({ body }) => body),
      ['stop', 'start', 'restart'].map((action) => ({ worker_id: 'w1', service_name: 'inventory', action })),
    )
  })

  test("prints the coordinator's error for an unknown service", async (t) => {
    const { user, node } = await shop(t)
    const detail = 'No service shpo was deployed; did you mean shop?'
    node.answers['POST /api/deployments/shpo/plan'] = problem('P2P_DEPLOY_UNKNOWN_SERVICE', 404, { detail })
    const { code, stderr } = await user.run('scale', 'shpo', '2')
    assert.equal(code, 1)
    assert.match(stderr, /did you mean shop\?\n\(P2P_DEPLOY_UNKNOWN_SERVICE\)/)
  })

  test('remove prompts first', async (t) => {
    const { user, node } = await shop(t)
    node.answers['DELETE /api/deployments/shop'] = { status: 204 }
    node.answers['GET /api/deployments/shop'] = { body: status('shop', { data: { node_ids: ['w1', 'w2'] } }) }
    user.typed = ['n\n']
    assert.equal((await user.run('remove', 'shop')).code, 2)
    assert.equal(asked(node, 'DELETE /api/deployments/shop').length, 0)
    user.typed = []
    assert.match((await user.run('remove', 'shop')).stderr, /use --yes/)
    const { code, stderr } = await user.run('remove', 'shop', '--yes')
    assert.deepEqual([code, stderr], [0, 'Removed: shop. Its data stays on w1, w2\n'])
  })

  test("history --follow shows how a project's last deploy ended, even if its operation has expired", async (t) => {
    const { user, node } = await shop(t)
    const steps = [{ service: 'blog-web', state: 'failed', reason: 'it crashed' }]
    const deploy = { number: 2, state: 'failed', by: 'ada', at_ms: NOW_MS, steps }
    node.answers['GET /api/deployments/blog/rollout'] = problem('P2P_DEPLOY_UNKNOWN_SERVICE', 404)
    node.answers['GET /api/projects/blog'] = { body: { name: 'blog', services: ['blog-web'], deploy } }
    const { code, stderr } = await user.run('history', 'blog', '--follow')
    assert.equal(code, 1)
    assert.match(stderr, /it crashed[^]*Not deployed: blog-web/)
  })

  test('history lists each generation, and --follow follows the latest rollout', async (t) => {
    const { user, node } = await shop(t)
    const deployment = {
      generation: 4,
      version: '1.3.0',
      count: 2,
      by: 'person:ada',
      at_ms: NOW_MS - 60_000,
      reason: '',
    }
    const history = [
      { deployment, state: 'failed', reason: 'no disk' },
      { deployment: { ...deployment, generation: 3, reason: 'new prices' }, state: 'succeeded' },
    ]
    node.answers['GET /api/deployments/shop/history'] = { body: { history } }
    const { output } = await user.run('history', 'shop')
    assert.match(output, /^ +4 +1\.3\.0 +failed +2 +1 min ago +ada +no disk$/m)
    assert.match(output, /^ +3 +1\.3\.0 +succeeded +2 +1 min ago +ada +new prices$/m)
    node.answers['GET /api/deployments/shop/rollout'] = { body: { rollout: ROLLOUT } }
    assert.match((await user.run('history', 'shop', '--follow')).stderr, /Done: shop/)
    node.answers['GET /api/deployments/shop/rollout'] = { body: { rollout: { ...SUCCEEDED, state: 'failed' } } }
    const ended = await user.run('history', 'shop', '-f')
    assert.equal(ended.code, 1, 'a finished rollout is reported immediately')
    node.answers['GET /api/deployments/shop/rollout'] = { body: {} }
    assert.equal((await user.run('history', 'shop', '-f')).stderr, 'No rollout of shop is in progress\n')
  })
})

function status(service: string, more: object = {}, deployment: object = {}) {
  return {
    deployment: {
      service,
      version: '1.3.0',
      generation: 4,
      is_stopped: false,
      by: 'ada',
      at_ms: NOW_MS,
      depends_on: [],
      reason: '',
      ...deployment,
    },
    healthy: 2,
    running: 2,
    wanted: 2,
    instances: ['w1', 'w2'].map((nodeId) => ({
      node_id: nodeId,
      id: `${service}#1`,
      version: '1.3.0',
      generation: 4,
      state: 'running',
      health: 'healthy',
      restarts: 2,
    })),
    problems: [],
    ...more,
  }
}

suite('p2p drain', () => {
  const DRAIN = { id: 5, kind: 'drain', subject: 'w1', state: 'running', steps: [] }

  test('asks before it drains the only gateway', async (t) => {
    const { user, node } = await shop(t)
    let drains = 0
    node.answers['POST /api/nodes/w1/drain'] = () => ({ body: { drains: ++drains } })
    node.answers['GET /api/gateways'] = { body: { gateways: [{ node_id: 'w1', state: 'running' }] } }
    node.answers['GET /api/hosts'] = { body: { hosts: [{ name: 'shop.example' }] } }
    assert.match((await user.run('drain', 'w1', '--detach')).stderr, /all sites are unreachable.*use --yes/s)
    assert.equal(drains, 0)
    assert.equal((await user.run('drain', 'w1', '--detach', '--yes')).code, 0)
    assert.equal(drains, 1)
  })

  test('follows the operation through a restart of the coordinator, and reports how it ended', async (t) => {
    const { user, node } = await shop(t)
    node.answers['POST /api/nodes/w1/drain'] = { body: { operation: DRAIN } }
    node.answers['POST /rpc'] = { body: { result: { waiting: 0, aside: 0, tasks: [] } } }
    const answers = [
      { body: DRAIN, headers: { 'x-p2p-index': '7' } },
      problem('P2P_STORAGE_CLOSED', 503),
      { body: { ...DRAIN, state: 'succeeded' } },
      { body: { ...DRAIN, state: 'failed', message: 'Not empty: db remains on w1' } },
    ]
    node.answers['GET /api/operations/5'] = () => answers.shift() as StubAnswer
    const drained = await user.run('drain', 'w1')
    assert.deepEqual(
      [drained.code, drained.stderr],
      [0, 'refused with P2P_STORAGE_CLOSED; retrying\nDrained: w1 can be shut down. To undo: p2p undrain w1\n'],
    )
    assert.equal(asked(node, 'GET /api/operations/5').at(-1)?.path, '/api/operations/5?index=7&wait=25s')
    const failed = await user.run('drain', 'w1')
    assert.deepEqual([failed.code, failed.stderr], [1, 'Not empty: db remains on w1. To undo: p2p undrain w1\n'])
  })

  test('--detach and Ctrl-C do not wait', async (t) => {
    const { user, node } = await shop(t)
    node.answers['POST /api/nodes/w1/drain'] = { body: { operation: DRAIN } }
    node.answers['POST /api/nodes/w1/undrain'] = { body: {} }
    assert.equal((await user.run('drain', 'w1', '--detach')).code, 0)
    assert.equal(asked(node, 'GET /api/operations/5').length, 0)
    assert.equal((await user.run('undrain', 'w1')).code, 0)
    node.answers['GET /api/operations/5'] = () => {
      user.stop.abort(new Error('received SIGINT'))
      return { hangs: true }
    }
    const { code, stderr } = await user.run('drain', 'w1')
    assert.equal(code, 130)
    assert.match(stderr, /continues in the background.*p2p operations 5 --follow\n$/)
  })
})

suite('p2p move', () => {
  const way = (copied: number, more: object = {}) => ({
    move: { id: '1', from: 'w1', to: 'w2', state: 'copying', size_bytes: 2_048, copied_bytes: copied, ...more },
  })

  test('shows copy progress until the service is running with its data', async (t) => {
    const { user, node } = await shop(t)
    node.answers['POST /api/deployments/shop/move'] = { status: 202, body: status('shop', way(0)) }
    const answers = [
      way(1_024),
      way(1_024, { reason: 'w1 does not answer' }),
      { ...way(2_048), problems: ['w1: stopped by a user: run p2p start shop --node w1'] },
      way(2_048, { state: 'over' }),
    ]
    node.answers['GET /api/deployments/shop'] = () => ({ body: status('shop', answers.shift()) })
    const { code, stderr } = await user.run('move', 'shop', 'w2')
    assert.equal(code, 0, stderr)
    assert.deepEqual(stderr.split('\n'), [
      'Copying: 0 % of 2.0 KiB',
      'Copying: 50 % of 2.0 KiB',
      'Waiting: w1 does not answer',
      'Starting on w2',
      'Moved: shop is on w2',
      '',
    ])
    assert.deepEqual(asked(node, 'POST /api/deployments/shop/move')[0]?.body, { to: 'w2' })
  })

  test('gives the reason and exits with 1 after a rollback', async (t) => {
    const { user, node } = await shop(t)
    node.answers['POST /api/deployments/shop/move'] = { status: 202, body: status('shop', way(0)) }
    const failed = { last_move: { id: '1', from: 'w1', to: 'w2', failure: 'w2: the disk is full' } }
    const answers = [{ ...way(0, { state: 'cancelled' }), ...failed }, failed]
    node.answers['GET /api/deployments/shop'] = () => ({ body: status('shop', answers.shift()) })
    const { code, stderr } = await user.run('move', 'shop', 'w2')
    assert.equal(code, 1)
    assert.match(stderr, /Rolling back: w2: the disk is full\nNot moved: w2: the disk is full\. shop stays on w1/)
  })

  test('prompts before moving without data', async (t) => {
    const { user, node } = await shop(t)
    node.answers['POST /api/deployments/shop/move'] = { status: 202, body: status('shop') }
    user.typed = ['n\n']
    assert.equal((await user.run('move', 'shop', 'w2', '--without-data')).code, 2)
    assert.equal(asked(node, 'POST /api/deployments/shop/move').length, 0)
    assert.equal((await user.run('move', 'shop', 'w2', '--without-data', '--yes', '--from', 'w1')).code, 0)
    const body = { to: 'w2', from: 'w1', without_data: true }
    assert.deepEqual(asked(node, 'POST /api/deployments/shop/move')[0]?.body, body)
  })
})

suite('p2p jobs and p2p services', () => {
  test('jobs shows schedule, next and last run', async (t) => {
    const { user, node } = await shop(t)
    const cron = { kind: 'cron', schedule: '0 3 * * *', time_zone: 'Europe/Berlin' }
    const runs = [
      { at_ms: NOW_MS - 7_200_000, node_id: 'w1', state: 'succeeded' },
      { at_ms: NOW_MS - 3_600_000, node_id: 'w2', state: 'failed', exit: 'exit code 3' },
    ]
    node.answers['GET /api/deployments'] = {
      body: {
        deployments: [
          status('shop'),
          status('backup', { job: { next_run_ms: NOW_MS + 3_600_000, runs } }, { job: cron }),
          status(
            'nightly',
            { job: { runs: [{ ...runs[0], state: 'running' }], left_out: { runs: 2, since_ms: NOW_MS - 7_200_000 } } },
            { job: cron },
          ),
          status('migrate', { job: { runs: [] } }, { job: { kind: 'once' }, is_stopped: true }),
        ],
      },
    }
    const { output } = await user.run('jobs')
    assert.match(output, /^backup +0 3 \* \* \* \(Europe\/Berlin\) +in 1 h +1 h ago +w2 +failed: exit code 3$/m)
    assert.match(output, /^nightly .* running; 2 later runs skipped$/m)
    assert.match(output, /^migrate +once, stopped +- +- +- +-$/m)
    assert.doesNotMatch(output, /shop/)
  })

  test('jobs run starts a job, shows its node and passes on its exit code', async (t) => {
    const { user, node } = await shop(t)
    const job = { kind: 'cron', schedule: '0 3 * * *', time_zone: 'UTC' }
    const before = { at_ms: NOW_MS - 3_600_000, node_id: 'w2', state: 'failed', exit: 'exit code 3' }
    const run = (state: string, more: object = {}) => ({ at_ms: NOW_MS, node_id: 'w1', state, ...more })
    const answers = [[before], [before], [run('running'), before], [run('failed', { exit: 'exit code 7' }), before]]
    let asked = 0
    node.answers['GET /api/deployments/backup'] = () => ({
      body: status('backup', { job: { runs: answers[Math.min(asked++, answers.length - 1)] } }, { job }),
    })
    node.answers['POST /api/deployments/backup/start'] = { status: 202, body: { ...SUCCEEDED, service: 'backup' } }
    node.answers['GET /api/logs'] = { body: { logs: [], total: 0 } }
    const { code, stderr } = await user.run('jobs', 'run', 'backup')
    assert.equal(stderr, 'w1: running\nw1: failed: exit code 7\n')
    assert.equal(code, 1)
  })

  test('jobs run exits with the reason when no node is eligible', async (t) => {
    const { user, node } = await shop(t)
    const job = { job: { kind: 'cron', schedule: '0 3 * * *', time_zone: 'UTC', retries: 0 } }
    const night = status('night', { job: { runs: [] }, instances: [], problems: ['no node has gpu=yes'] }, job)
    node.answers['GET /api/deployments/night'] = { body: night }
    node.answers['POST /api/deployments/night/start'] = { status: 202, body: { ...ROLLOUT, state: 'succeeded' } }
    const { code, stderr } = await user.run('jobs', 'run', 'night')
    assert.equal(code, 1)
    assert.equal(stderr, 'no node has gpu=yes\nnight will start when a node is available. Check the result: p2p jobs\n')
  })

  test('jobs run rejects a long-running service', async (t) => {
    const { user, node } = await shop(t)
    node.answers['GET /api/deployments/cart'] = { body: status('cart') }
    const { code, stderr } = await user.run('jobs', 'run', 'cart')
    assert.match(stderr, /cart is a long-running service, not a job/)
    assert.equal(code, 2)
  })

  test('services counts instances across nodes and reports problems', async (t) => {
    const { user, node } = await shop(t)
    const record = { version: '1.3.0', status: 'healthy', description: 'Sells', methods: [] }
    const clusterNode = (node_id: string, services: object) => ({ node_id, status: 'alive', services })
    node.answers['GET /cluster/nodes'] = {
      body: {
        nodes: [
          clusterNode('w1', { shop: record, system: record }),
          clusterNode('w2', { shop: record, system: { ...record, status: 'failing', version: '1.2.0' } }),
        ],
      },
    }
    node.answers['GET /api/deployments'] = {
      body: {
        deployments: [
          status('shop', { healthy: 1, problems: ['w2 has no room'] }),
          status('cart', { instances: [] }, { is_stopped: true }),
        ],
      },
    }
    const { output, stderr } = await user.run('services')
    assert.match(output, /^cart +stopped +2\/2 +1\.3\.0 +0 +- +-$/m)
    assert.match(output, /^shop +degraded +1\/2 +1\.3\.0 +4 +w1, w2 +Sells$/m)
    assert.match(output, /^system +degraded +1\/2 +1\.2\.0, 1\.3\.0 +0 +w1, w2 +Sells$/m)
    assert.equal(stderr, 'shop: w2 has no room\nsystem: w2: failing\n')
    node.answers['GET /api/deployments'] = problem('P2P_HTTP_COORDINATOR_ONLY', 403)
    assert.match((await user.run('services')).output, /^shop +healthy +2\/2/m, 'a worker returns its own view')
  })

  test('fits lists into 80 or 120 columns and keeps long names distinguishable', async (t) => {
    const { user, node } = await shop(t)
    user.environment = { NO_COLOR: '1' }
    const names = ['worker-of-the-orders-department-frankfurt-17', 'worker-of-the-orders-department-frankfurt-18']
    const long = 'customer-order-fulfilment-and-invoicing'
    const iso = new Date(NOW_MS - 180_000).toISOString()
    const record = { version: '12.40.1-beta.3', status: 'healthy', description: 'Takes orders '.repeat(6), methods: [] }
    const nodes = names.map((node_id) => ({
      node_id,
      role: 'worker',
      status: 'suspected',
      drain: 'drained',
      address: '2001:db8:85a3:1234:5678:8a2e:370:7334',
      port: 8002,
      services: { [long]: record, system: record },
      last_seen: iso,
      metadata: { started_at: iso, version: '3.0.0' },
    }))
    const found = status(long, {
      problems: [`${names[0]}: it ended: Cannot find module "./invoices/templates/german.js" (main.js:1:1)`],
      instances: names.map((node_id, index) => ({
        node_id,
        id: `${long}#${index}`,
        version: '12.40.1-beta.3',
        generation: 112,
        state: 'backoff',
        health: 'failing',
        restarts: 3,
        reason: 'Cannot find module "./invoices/german.js" (main.js:1:1)',
      })),
    })
    const { deployment } = found
    node.answers['GET /cluster/nodes'] = { body: { nodes } }
    node.answers['GET /api/deployments'] = { body: { deployments: [found] } }
    node.answers[`GET /api/deployments/${long}`] = { body: found }
    node.answers[`GET /services/${long}`] = problem('P2P_SERVICE_NOT_FOUND', 404)
    node.answers[`GET /api/deployments/${long}/history`] = {
      body: {
        history: [
          {
            deployment: { ...deployment, by: 'person:margaret@example.org' },
            state: 'rolled-back',
            reason: 'It '.repeat(40),
          },
        ],
      },
    }
    for (const columns of [80, 120]) {
      user.terminal = { columns, rows: 40 }
      const shown: Record<string, string> = {}
      for (const argv of [['nodes'], ['services'], ['history', long]]) {
        const { code, output } = await user.run(...argv)
        assert.equal(code, 0)
        for (const line of output.split('\n')) assert.ok(line.length <= columns, `${columns}: ${line}`)
        shown[argv[0] as string] = output
      }
      assert.match(shown['nodes'] as string, /^worker-of-\S+…\S+frankfurt-17 +worker +suspected, drained +3 min ago/m)
      assert.match(shown['nodes'] as string, /frankfurt-18 /)
      assert.match(shown['services'] as string, /^customer-\S+invoicing +healthy +2\/2 +12\.40\.1-beta\.3/m)
      node.answers['GET /cluster/nodes'] = { body: { nodes: [] } }
      const { output } = await user.run('services', long)
      node.answers['GET /cluster/nodes'] = { body: { nodes } }
      for (const line of output.split('\n')) assert.ok(line.length <= columns, `${columns}: ${line}`)
      assert.match(output, /^custom\S*ing#1 +worker-\S*-18 /m)
    }
  })

  test('services NAME lists every instance, and works for a service with none', async (t) => {
    const { user, node } = await shop(t)
    node.answers['GET /api/deployments'] = { body: { deployments: [status('shop')] } }
    node.answers['GET /api/deployments/shop'] = { body: status('shop') }
    node.answers['GET /services/shop'] = problem('P2P_SERVICE_NOT_FOUND', 404)
    node.answers['GET /cluster/nodes'] = { body: { nodes: [] } }
    const { code, output } = await user.run('services', 'shop')
    assert.equal(code, 0)
    assert.match(output, /^Instances +2 healthy, 2 running, 2 desired$/m)
    assert.match(output, /^shop#1 +w2 +1\.3\.0 +4 +healthy +2 +-$/m)
    node.answers['GET /api/deployments/shpo'] = problem('P2P_DEPLOY_UNKNOWN_SERVICE', 404)
    node.answers['GET /services/shpo'] = problem('P2P_SERVICE_NOT_FOUND', 404)
    assert.equal((await user.run('services', 'shpo')).code, 2)
  })

  test('services NAME shows the ports of a program', async (t) => {
    const { user, node } = await shop(t)
    const shown = status('shop')
    shown.instances = shown.instances.map((each, i) => ({ ...each, ports: { web: 43_210 + i, admin: 9_000 } }))
    node.answers['GET /api/deployments'] = { body: { deployments: [shown] } }
    node.answers['GET /api/deployments/shop'] = { body: shown }
    node.answers['GET /services/shop'] = problem('P2P_SERVICE_NOT_FOUND', 404)
    node.answers['GET /cluster/nodes'] = { body: { nodes: [] } }
    const { output } = await user.run('services', 'shop')
    assert.match(output, /^INSTANCE .* PORTS +STATE/m)
    assert.match(output, /^shop#1 +w2 .* web 43211, admin 9000 +healthy/m)
  })

  test('explains the cause and fix when calling a deployed service that is not running', async (t) => {
    const { user, node } = await shop(t)
    node.answers['GET /services/shop'] = problem('P2P_SERVICE_NOT_FOUND', 404)
    node.answers['GET /cluster/nodes'] = { body: { nodes: [] } }
    node.answers['GET /api/deployments/shop'] = { body: status('shop', {}, { is_stopped: true }) }
    assert.match(
      (await user.run('call', 'shop/sell', '--param', 'n=1')).stderr,
      /not running on any node\. It is stopped\. Start it with: p2p start shop/,
    )
    node.answers['GET /api/deployments/shop'] = { body: status('shop') }
    assert.match(
      (await user.run('call', 'shop/sell', '--param', 'n=1')).stderr,
      /not running on any node\. For the cause, run: p2p why shop/,
    )
  })
})

suite('p2p secrets', () => {
  const SECRET = {
    name: 'shop/db',
    version: 2,
    updated_at_ms: NOW_MS - 60_000,
    by: 'person:ada',
    used_by: ['shop', 'cart'],
  }

  test('list shows names and users', async (t) => {
    const { user, node } = await shop(t)
    node.answers['GET /api/secrets'] = { body: { secrets: [SECRET] } }
    assert.match((await user.run('secrets', 'list')).output, /^shop\/db +2 +1 min ago +ada +shop, cart$/m)
  })

  test('set reads the value from a prompt or stdin and never prints it', async (t) => {
    const { user, node } = await shop(t)
    node.answers['PUT /api/secrets/shop%2Fdb'] = { body: SECRET }
    user.typed = ['hunter2\r']
    const typed = await user.run('secrets', 'set', 'shop/db')
    assert.equal(typed.code, 0, typed.stderr)
    assert.match(
      typed.stderr,
      /Set: shop\/db, version 2; rolling out to shop, cart\. For the result, run: p2p operations\n$/,
    )
    user.typed = []
    user.piped = '-----BEGIN KEY-----\nabc\n-----END KEY-----\n'
    const piped = await user.run('secrets', 'set', 'shop/db')
    assert.deepEqual(
      asked(node, 'PUT /api/secrets/shop%2Fdb').map(({ body }) => body),
      [{ value: 'hunter2' }, { value: '-----BEGIN KEY-----\nabc\n-----END KEY-----' }],
    )
    assert.doesNotMatch(typed.stderr + typed.output + piped.stderr + piped.output, /hunter2|BEGIN KEY/)
    assert.match(piped.stderr, /final newline is dropped.*--keep-newline/)

    await user.run('secrets', 'set', 'shop/db', '--keep-newline')
    assert.deepEqual(asked(node, 'PUT /api/secrets/shop%2Fdb').at(-1)?.body, {
      value: '-----BEGIN KEY-----\nabc\n-----END KEY-----\n',
    })
  })

  test('set warns about a value that is too short to be masked', async (t) => {
    const { user, node } = await shop(t)
    node.answers['PUT /api/secrets/shop%2Fdb'] = { body: SECRET }
    user.piped = 'false'
    assert.match((await user.run('secrets', 'set', 'shop/db')).stderr, /shorter than 6 characters, so it is not masked/)
    user.piped = 'sesame'
    assert.doesNotMatch((await user.run('secrets', 'set', 'shop/db')).stderr, /Warning/)
  })

  test('rejects an empty, oversized or binary value before sending it', async (t) => {
    const { user, node } = await shop(t)
    for (const [piped, said] of [
      ['\n', /The value is empty; nothing was changed/],
      ['x'.repeat(65_537), /longer than 65536 bytes/],
    ] as const) {
      user.piped = piped
      const { code, stderr } = await user.run('secrets', 'set', 'a')
      assert.equal(code, 2)
      assert.match(stderr, said)
    }
    const missing = await user.run('secrets', 'set', 'a', '--value-fd', '1023')
    assert.equal(missing.code, 2)
    assert.match(missing.stderr, /Cannot read the value from --value-fd 1023/)
    assert.equal(asked(node, 'PUT /api/secrets/a').length, 0)
  })

  test('delete prompts first', async (t) => {
    const { user, node } = await shop(t)
    node.answers['DELETE /api/secrets/shop%2Fdb'] = { status: 204 }
    assert.equal((await user.run('secrets', 'delete', 'shop/db')).code, 2)
    assert.deepEqual((await user.run('secrets', 'delete', 'shop/db', '--yes')).stderr, 'Deleted: shop/db\n')
  })
})

suite('p2p hosts set', () => {
  test('reports whether the host routes to a service or redirects', async (t) => {
    const { user, node } = await shop(t)
    node.answers['PUT /api/hosts'] = ({ body }) => ({ body })
    node.answers['GET /api/hosts'] = { body: { hosts: [] } }
    node.answers['GET /api/gateways'] = { body: { gateways: [] } }
    const routed = await user.run('hosts', 'set', 'shop.example', '--service', 'shop')
    assert.match(routed.stderr, /^shop\.example routes to shop\n/)
    const redirected = await user.run('hosts', 'set', 'old.example', '--redirect', 'https://shop.example')
    assert.match(redirected.stderr, /^old\.example redirects to https:\/\/shop\.example\n/)
  })

  test('names --password-fd if the descriptor is unreadable', async (t) => {
    const { user } = await shop(t)
    const { code, stderr } = await user.run('hosts', 'set', 'shop.example', '--password-fd', '1023')
    assert.equal(code, 2)
    assert.match(stderr, /Cannot read the value from --password-fd 1023/)
  })
})

suite('the source of a deploy', () => {
  const deployed = (service: string, source?: object) => ({ deployment: { service, source, secrets: {} } })
  const named = async (t: TestContext) => {
    const setup = await shop(t)
    writeFileSync(join(setup.user.folder, 'shop/package.json'), '{"name":"blog"}')
    return setup
  }

  test('is sent', async (t) => {
    const { user, node } = await named(t)
    assert.equal((await user.run('deploy', 'shop')).code, 0)
    const { source } = (asked(node, 'PUT /api/deployments/shop')[0]?.body ?? {}) as ApiDeployRequest
    assert.deepEqual(source, { package: 'blog' })
  })

  test("keeps another application's service from being replaced without a question", async (t) => {
    const { user, node, uploaded } = await named(t)
    node.answers['GET /api/deployments/shop'] = { body: deployed('shop', { package: 'shop' }) }
    const refused = await user.run('deploy', 'shop')
    assert.match(refused.stderr, /from package shop, but this folder is package blog.*--name NAME.*--force/)
    assert.deepEqual([refused.code, uploaded().length], [2, 0])
    assert.match((await user.run('plan', 'shop')).stderr, /warning: shop was deployed from package shop/)
    assert.equal((await user.run('deploy', 'shop', '--force')).code, 0)
    user.typed = ['y\n']
    assert.equal((await user.run('deploy', 'shop')).code, 0)
    user.typed = []
    for (const source of [undefined, { package: 'blog', remote: 'git.example/blog' }]) {
      node.answers['GET /api/deployments/shop'] = { body: deployed('shop', source) }
      assert.equal((await user.run('deploy', 'shop')).code, 0)
    }
  })

  test('names the service that already runs the same application, unless another environment is requested', async (t) => {
    const { user, node } = await named(t)
    const deployments = [deployed('old'), deployed('blog', { package: 'blog' })]
    node.answers['GET /api/deployments'] = { body: { deployments } }
    assert.match(
      (await user.run('deploy', 'shop')).stderr,
      /warning: package blog already runs as blog\. .*--name blog/,
    )
    assert.doesNotMatch((await user.run('deploy', 'shop', '--name', 'shop')).stderr, /already runs/)
  })

  test('is shown in the history', async (t) => {
    const { user, node } = await shop(t)
    const source = { commit: '3f0a9c1'.padEnd(40, '0'), is_modified: true }
    const deployment = { generation: 1, version: '1.3.0', count: 1, at_ms: NOW_MS, by: 'ada', reason: '', source }
    node.answers['GET /api/deployments/shop/history'] = { body: { history: [{ deployment, state: 'succeeded' }] } }
    assert.match((await user.run('history', 'shop')).output, /COMMIT.*\n.* 3f0a9c1 \(modified\) /)
  })
})

test('a failed deploy names the hosts that the coordinator has routed, and those that it has not', async (t) => {
  const { user, node } = await shop(t)
  node.answers['GET /api/hosts'] = { body: { hosts: [{ host: 'blog.example', service: 'blog' }] } }
  for (const host of ['shop.example', 'blog.example%2Fshop'])
    node.answers[`POST /api/hosts/${host}/plan`] = { status: 204 }
  for (const from of [undefined, '1.2.0']) {
    const steps = [
      { host: 'shop.example', state: from ? 'skipped' : 'succeeded' },
      { host: 'blog.example/shop', state: 'skipped' },
    ]
    node.answers['POST /api/deployments/shop/hosts'] = { body: { id: 1, state: 'failed', steps } }
    const rollout = { ...ROLLOUT, from_version: from }
    node.answers['PUT /api/deployments/shop'] = { status: 202, body: rollout }
    node.answers['GET /api/deployments/shop/rollout/events'] = events({
      ...rollout,
      state: 'failed',
      reason: 'crashed',
    })
    const { code, stderr } = await user.run('deploy', 'shop', '--host', 'shop.example', '--host', 'blog.example/shop')
    assert.equal(code, 1)
    assert.match(stderr, from ? /shop\.example was not routed/ : /shop\.example is routed to shop/)
    assert.match(stderr, /blog\.example\/shop was not routed/)
  }
})
