/* `rehearse: true`, for deploys and pushes. SQLite itself says what each generated migration does to rows and to the old queries. */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { test } from 'node:test'
import { parse, stringify } from 'yaml'
import { fc } from '../../support/fast-check.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { gitClient, NO_FORGE, variablesFor } from '../support/git-client.ts'
import { startGitea } from '../support/gitea.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

interface Version {
  migrations: string[]
  /** The column that holds a note's text. */
  column: string
}

const FIRST: Version = { migrations: ['CREATE TABLE notes (text)'], column: 'text' }
const skip = NO_FORGE || ['bubblewrap', 'curl'].some(isLeftOut)

/** Each works on an empty database. */
const CHANGES: ((column: string, fresh: string) => [sql: string, column: string])[] = [
  (column, fresh) => [`ALTER TABLE notes ADD COLUMN ${fresh}`, column],
  (column, fresh) => [`CREATE INDEX ${fresh} ON notes (${column})`, column],
  (column, fresh) => [`ALTER TABLE notes RENAME COLUMN ${column} TO ${fresh}`, fresh],
  (column) => [`DROP TABLE notes; CREATE TABLE notes (${column})`, column],
  (column) => [`UPDATE notes SET ${column} = substr(${column}, instr(${column}, ' ') + 1)`, column],
  (column, fresh) => [
    `CREATE TABLE ${fresh} (${column}, owner NOT NULL DEFAULT 1); INSERT INTO ${fresh} SELECT ${column}, NULL FROM notes`,
    column,
  ],
]

type Expectation = 'migration fails' | 'rows are lost' | 'old code fails' | 'old code passes'

const OUTPUTS: Record<Expectation, RegExp> = {
  'migration fails': /NOT NULL.*deployed over the data that the running code wrote/,
  'rows are lost': /GET \/notes no longer shows all that POST \/notes wrote/,
  'old code fails': /warning: The code of revision \d+ fails on the new data/,
  'old code passes': /The code of revision \d+ still passes/,
}

function expectationOf(running: Version, next: Version): Expectation {
  using db = new DatabaseSync(':memory:')
  db.exec(`${running.migrations.join(';')}; INSERT INTO notes (${running.column}) VALUES ('all kept')`)
  const works = (sql: string): boolean => {
    try {
      db.exec(sql)
      return true
    } catch {
      return false
    }
  }

  if (!works(next.migrations.at(-1) as string)) return 'migration fails'
  if (!db.prepare(`SELECT 1 FROM notes WHERE ${next.column} = 'all kept'`).get()) return 'rows are lost'
  return works(`INSERT INTO notes (${running.column}) VALUES ('more')`) ? 'old code passes' : 'old code fails'
}

function changed({ migrations, column }: Version, index: number): Version {
  const [sql, next] = (CHANGES[index] as (typeof CHANGES)[number])(column, `name${migrations.length}`)
  return { migrations: [...migrations, sql], column: next }
}

const TEST = `word=$(tr -dc a-z </dev/urandom | head -c 12)
curl -fsS -d "first$word $word" $SITE_URL/notes && curl -fsS $SITE_URL/notes | grep -q $word && curl -fsS $SITE_URL/key | grep -qx none`

function filesOf({ migrations, column }: Version, name: string, keys = {}): Record<string, string> {
  const open = "const db = new (require('node:sqlite').DatabaseSync)(process.env.DATA + '/notes.db')"
  const web = {
    path: '.',
    command: 'node server.js',
    release: 'node migrate.js',
    build: { install: false, command: 'echo compiling' },
    hosts: [`${name}.example`],
    volumes: ['data'],
    'healthy-for': '0s',
    env: { DATA: '{volume:data}' },
  }
  return {
    'p2p.yaml': stringify({ name, rehearse: true, test: TEST, services: { web }, ...keys }),
    'migrate.js': `${open}
const all = ${JSON.stringify(migrations)}
db.exec('BEGIN;' + all.slice(db.prepare('PRAGMA user_version').get().user_version).join(';') + '; PRAGMA user_version = ' + all.length + '; COMMIT')`,
    'server.js': `${open}
require('http').createServer(async (request, response) => {
  try {
    if (request.url === '/key') return response.end(process.env.PAY_KEY ?? 'none')
    if (request.url === '/') return response.end('Notes')
    if (request.method === 'POST') db.prepare('INSERT INTO notes (${column}) VALUES (?)').run(await new Response(request).text())
    response.end(db.prepare('SELECT ${column} AS text FROM notes').all().map(({ text }) => text).join(' '))
  } catch (error) {
    console.error(error)
    response.writeHead(500).end()
  }
}).listen(process.env.PORT)`,
  }
}

test('with "rehearse: true", production gets only what has passed', { skip }, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const forge = await startGitea(t)
  const cluster = await startCluster(t, home, {
    workers: {},
    config: { rate_limit_enabled: false },
    start: { env: variablesFor(forge) },
  })
  const run = p2pRunner({ cwd, includesStderr: true })
  const json = async (...args: string[]) => JSON.parse(await p2pRunner({ cwd })(...args, '-o', 'json'))
  const latest = async (project: string): Promise<number> =>
    (await json('history', project, '--by', 'revision'))[0].number
  await run('login', '--credential-file', cluster.operatorFile)

  const deploy = async (version: Version, flags: string[] = [], options: { keys?: object; env?: object } = {}) => {
    await writeFolder(join(cwd, 'shop'), filesOf(version, 'shop', options.keys))
    return p2p(['deploy', 'shop', ...flags], { cwd, env: { ...options.env } })
  }
  const tokenFor = async (kind: string) => ({
    P2P_URL: cluster.url,
    P2P_FINGERPRINT: (await json('ca', 'show')).ca_fingerprint,
    P2P_TOKEN: (await json('users', 'add', kind, '--program', kind, '--project', 'shop')).token,
  })
  const untilRehearsing = () =>
    eventually(
      () => run('previews'),
      (text) => /try-deploy +ready/.test(text),
    )
  let running = FIRST

  await t.test("a first deploy is rehearsed, and production reuses the rehearsal's build", async () => {
    const { code, stderr } = await deploy(FIRST)
    assert.equal(code, 0, stderr)
    assert.match(stderr, /Passed: /)
    assert.match(await run('history', 'shop', '--build', '1'), /Reusing the previous build/)

    await p2pRunner({ cwd, input: 'of production' })('env', 'set', 'shop', '--secret', 'PAY_KEY')
    assert.doesNotMatch((await deploy(FIRST)).stderr, /Rehearsing/)
    await writeFolder(join(cwd, 'shop'), filesOf(FIRST, 'shop', { rehearse: false }))
    const { stdout } = await p2p(['plan', 'shop'], { cwd })
    assert.match(stdout, /no longer has "rehearse: true"/)
  })

  await t.test('each migration gets the verdict that SQLite gives it', async () => {
    const indexes = CHANGES.map((_, index) => index)
    const [order = []] = fc.sample(fc.shuffledSubarray(indexes, { minLength: indexes.length }), 1)
    const seen = new Set<Expectation>()
    for (const index of order) {
      const next = changed(running, index)
      const expected = expectationOf(running, next)
      const isAccepted = expected.startsWith('old code')
      seen.add(expected)

      const before = await latest('shop')
      const { code, stderr } = await deploy(next)
      assert.match(stderr, OUTPUTS[expected])
      assert.deepEqual([code, await latest('shop')], isAccepted ? [0, before + 1] : [1, before], stderr)
      if (isAccepted) running = next
    }
    assert.equal(seen.size, Object.keys(OUTPUTS).length)
  })

  await t.test('p2p try repeats a failure, and --intended accepts a loss', async () => {
    const emptied = changed(running, 3)
    await writeFolder(join(cwd, 'shop'), filesOf(emptied, 'shop'))
    const tried = await p2p(['try', 'shop', '--from-running', '-o', 'json'], { cwd })
    assert.match(JSON.parse(tried.stdout).warnings.join(), /lacks these variables of shop: PAY_KEY/)
    assert.deepEqual([tried.code, JSON.parse(tried.stdout).step], [1, 'migration'], tried.stderr)

    const { code, stderr } = await deploy(emptied, ['--intended'])
    assert.equal(code, 0, stderr)
    assert.match(stderr, /warning: GET \/notes no longer shows/)
    running = emptied
  })

  await t.test('a test that fails only on the new code names its first failed request', async () => {
    const files = filesOf(running, 'shop')
    files['server.js'] = (files['server.js'] as string).replace('INSERT INTO notes', 'INSERT INTO missing')
    await writeFolder(join(cwd, 'shop'), files)

    const { code, stdout } = await p2p(['try', 'shop', '--from-running', '-o', 'json'], { cwd })
    assert.equal(code, 1)
    assert.match(
      JSON.parse(stdout).message,
      /first failed request was POST \/notes: 500.*the change has broken the app/,
    )
  })

  await t.test("a renamed service and an environment's own keys are rehearsed as they would be deployed", async () => {
    const { web } = parse(filesOf(running, 'shop')['p2p.yaml'] as string).services
    await writeFolder(join(cwd, 'shop'), filesOf(running, 'shop', { services: { site: web } }))
    const renamed = await p2p(['try', 'shop', '--from-running', '-o', 'json'], { cwd })
    const { verdict, old_code: oldCode } = JSON.parse(renamed.stdout)
    assert.deepEqual([verdict, oldCode?.verdict], ['passed', 'passes'], renamed.stdout)

    const staging = { services: { web: { hosts: ['staging.example'], release: 'exit $CODE', env: { CODE: 7 } } } }
    const keys = { environments: { staging, preview: { env: { CODE: 9 }, services: { web: { env: { CODE: 8 } } } } } }
    const { code, stdout } = await deploy(running, ['--environment', 'staging', '-o', 'json'], { keys })
    assert.equal(code, 1)
    assert.match(JSON.parse(stdout).rehearsal.message, /exited with code 8/)
  })

  await t.test('after a skipped rehearsal it says what it cannot try, and after a rollback it can again', async () => {
    const skipped = changed(running, 0)
    assert.doesNotMatch((await deploy(skipped, ['--skip-rehearsal'])).stderr, /Rehearsing/)
    const failing = { keys: { test: 'false' } }
    assert.match((await deploy(changed(skipped, 1), [], failing)).stderr, /Revision \d+ was not rehearsed/)

    await run('rollback', 'shop', '--yes')
    assert.match((await deploy(changed(skipped, 1), [], failing)).stderr, /The test failed on revision \d+/)
    running = skipped
  })

  await t.test('a deploy token rehearses its deploy but no preview, and two deploys take turns', async () => {
    const env = await tokenFor('deploy')
    assert.match((await p2p(['try', 'shop'], { cwd, env })).stderr, /is limited to the project shop/)

    await writeFolder(join(cwd, 'other'), filesOf(running, 'shop', { test: 'until [ -e go ]; do sleep 0.1; done' }))
    const other = p2p(['try', 'other', '--from-running'], { cwd })
    await untilRehearsing()
    const second = deploy(changed(running, 1), [], { env })
    await eventually(
      () => run('audit', '-o', 'json'),
      (text) => text.includes('person:deploy'),
    )
    await writeFolder(join(cwd, 'other'), { go: '' })

    const { code, stderr } = await second
    assert.equal(code, 0, stderr)
    assert.match(stderr, /Waiting: .*Passed: /s)
    assert.match((await other).stdout, /passed without a request/)
  })

  await t.test("an agent's rehearsal gives way to a deploy", async () => {
    await run('previews', 'allow', 'shop')
    const waiting = { test: 'until [ -e over ]; do sleep 0.1; done' }
    await writeFolder(join(cwd, 'other'), filesOf(running, 'shop', waiting))
    const agent = p2p(['try', 'other', '--from-running'], { cwd, env: await tokenFor('agent') })
    await untilRehearsing()

    const { code, stderr } = await deploy(changed(changed(running, 1), 0))
    await writeFolder(join(cwd, 'other'), { over: '' })
    assert.equal(code, 0, stderr)
    assert.notEqual((await agent).code, 0)
  })

  await t.test("a push is rehearsed on the leader, without production's secrets", async () => {
    const { create, push } = await gitClient(forge, cwd)
    const settled = async (commit: string) => {
      await run('repos', 'deploy', 'blog').catch(() => {})
      await eventually(
        () => run('repos'),
        (text) => text.includes(commit.slice(0, 7)),
      )
      const { code, stdout, stderr } = await p2p(['repos', 'log', 'blog', '--follow'], { cwd })
      return { code, log: stdout + stderr }
    }
    await create('blog')
    await push('blog', 'Open the blog', filesOf(FIRST, 'blog'))
    await p2pRunner({ cwd, input: forge.token })('repos', 'add', `${forge.url}/team/blog.git`, '--token')
    assert.equal((await p2p(['repos', 'log', 'blog', '--follow'], { cwd })).code, 0)
    await p2pRunner({ cwd, input: 'of production' })('env', 'set', 'blog', '--secret', 'PAY_KEY')
    const before = await latest('blog')

    const lossy = await settled(await push('blog', 'Start again', filesOf(changed(FIRST, 3), 'blog')))
    assert.match(lossy.log, OUTPUTS['rows are lost'])
    assert.deepEqual([lossy.code, await latest('blog')], [1, before])

    const renaming = await settled(await push('blog', 'Rename', filesOf(changed(FIRST, 2), 'blog')))
    assert.match(renaming.log, OUTPUTS['old code fails'])
    assert.equal(renaming.code, 0, renaming.log)
    assert.equal(await latest('blog'), before + 1)
  })

  await eventually(
    () => run('previews'),
    (text) => !text.includes('try-'),
  )
})
