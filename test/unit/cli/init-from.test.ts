import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { parseProjectFile } from '../../../src/cli/deploy/project/project-file.ts'
import { writeFolder } from '../bundles/archive/support.ts'
import { fakeUser } from './fake-context.ts'

const APP = { path: '.', grant: ['net'] }
const WEB = { ...APP, count: 2 }

function parse(text: string): object {
  const { name, services } = parseProjectFile(text, 'p2p.yaml')
  return { name, services }
}

async function init(t: TestContext, files: Record<string, string>, ...words: string[]) {
  const user = fakeUser(t)
  const file = join(user.folder, 'my app/p2p.yaml')
  await writeFolder(join(user.folder, 'my app'), files)
  const outcome = await user.run('init', ...words, '--from', 'my app')
  return { ...outcome, user, text: existsSync(file) ? readFileSync(file, 'utf8') : undefined }
}

test('writes the web process, the workers and the release command of a Procfile, and prints each guess', async (t) => {
  const Procfile = `web: gunicorn a:b\r\nrelease: python manage.py migrate\r\nworker: celery -A "a: b" # c\r\nconsole: python\r\n`
  const { code, stderr, text = '' } = await init(t, { Procfile, 'package.json': '{"name":"@acme/shop"}' })
  assert.equal(code, 0, stderr)
  assert.deepEqual(parse(text), {
    name: 'shop',
    services: {
      web: { ...WEB, release: 'python3 manage.py migrate' },
      worker: { ...APP, command: 'celery -A "a: b" # c' },
    },
  })
  assert.match(stderr, /named shop.*gunicorn.*release command.*worker is.*Skipped the Procfile's "console"/s)
})

test('describes a site, an image, an unbuilt app and a folder with only a worker', async (t) => {
  const cases: [files: Record<string, string>, services: object][] = [
    [{ 'index.html': '' }, { web: { path: '.', count: 2 } }],
    [
      { Dockerfile: '', Procfile: 'job: python a.py' },
      { web: WEB, job: { ...APP, command: 'python a.py' } },
    ],
    [
      { artisan: '', 'bootstrap/app.php': '', 'public/index.php': '' },
      { web: { ...APP, volumes: ['storage:storage/app'], secrets: { APP_KEY: { generate: true, length: 32 } } } },
    ],
    [{ 'pom.xml': '' }, { web: WEB }],
    [{ 'index.php': '', 'wp-includes/version.php': '' }, { web: { ...APP, volumes: ['uploads:wp-content/uploads'] } }],
    [
      { 'package.json': '{"name":"my-app","dependencies":{"node-red":"5"}}', Procfile: 'web: node-red' },
      { web: { ...APP, build: true, volumes: ['home:~'] } },
    ],
    [{ 'package.json': '{"scripts":{"build":"astro build"}}' }, { web: { ...WEB, build: true } }],
    [
      {
        'pnpm-workspace.yaml': 'packages:\n  - "apps/*" # sites\n  - lib\n',
        'apps/api/package.json': '{"scripts":{"start":"node dist/main.js"}}',
        'lib/package.json': '{"scripts":{"build":"tsc"}}',
      },
      { api: { ...WEB, path: 'apps/api', build: true } },
    ],
    [{ Procfile: 'worker: ./a\nrelease: ./b' }, { worker: { ...APP, command: './a', release: './b' } }],
  ]
  for (const [files, services] of cases) {
    const { text = '', stderr } = await init(t, files, 'blog')
    assert.deepEqual(parse(text), { name: 'blog', services }, stderr)
  }
})

test('gives an app with local state one instance, and says why', async (t) => {
  const Procfile = 'web: sleep 60'
  const cases: [files: Record<string, string>, reason: string][] = [
    [{ Dockerfile: 'FROM a\nVOLUME /data' }, 'it stores files'],
    [{ Procfile, 'manifest.json': '{"env":{"STORE":"{data}"}}' }, 'it stores files'],
    [{ Procfile, 'manifest.json': '{"singleton":true}' }, 'it is a singleton'],
    [{ Procfile, 'manifest.json': '{"ports":{"http":8080}}' }, 'it has a fixed port'],
    [{ Procfile, Gemfile: 'gem "sqlite3"' }, 'it may use SQLite'],
    [{ Procfile, 'manage.py': '' }, 'it may use SQLite'],
    [{ 'index.php': '' }, 'PHP stores sessions in files'],
  ]
  for (const [files, reason] of cases) {
    const { text = '', stderr } = await init(t, files, 'blog')
    assert.doesNotMatch(text, /count/)
    assert.ok(stderr.includes(`web runs 1 instance, because ${reason}`), stderr)
  }
})

test('writes nothing over an existing file, for an empty folder or with the flags of a template', async (t) => {
  const existing = await init(t, { 'index.html': '', 'p2p.yaml': 'mine' })
  assert.deepEqual([existing.code, existing.text], [2, 'mine'])
  assert.match(existing.stderr, /already exists/)
  const empty = await init(t, { 'README.md': '' })
  assert.deepEqual([empty.code > 0, empty.text], [true, undefined])
  const mixed = await init(t, { 'index.html': '' }, '--web')
  assert.deepEqual([mixed.code, mixed.text], [2, undefined])
  assert.match((await mixed.user.run('init')).stderr, /Missing argument/)
})

test('proposes a database for each driver, and only as a comment if the app supports several', async (t) => {
  const Procfile = 'web: sleep 60\nworker: sleep 60'
  const packages = (...names: string[]) => ({
    'package.json': JSON.stringify({
      dependencies: Object.fromEntries(names.map((name) => [name, '1'])),
      devDependencies: { mysql2: '1' },
    }),
  })
  const cases: [files: Record<string, string>, databases: string[]][] = [
    [packages('pg', 'bullmq'), ['postgres:17', 'redis:8']],
    [packages('pg', 'sqlite3'), []],
    [{ 'requirements.txt': '\ufeffDjango>=5\r\npsycopg[binary]==3.2\r\n# redis\r\n' }, ['postgres:17']],
    [{ 'pyproject.toml': '[project]\ndescription = "redis"\ndependencies = ["flask", "PyMySQL>=1"]\n' }, ['mysql:8.4']],
    [{ Gemfile: 'gem "pg", "~> 1.1"\n# gem "redis"\n' }, ['postgres:17']],
    [
      {
        'go.mod':
          'module a\nrequire (\n\tgithub.com/jackc/pgx/v5 v5.7.1\n\tgithub.com/redis/go-redis/v9 v9.0.0 // indirect\n)\n',
      },
      ['postgres:17'],
    ],
  ]
  for (const [files, databases] of cases) {
    const { text = '', stderr } = await init(t, { Procfile, ...files }, 'shop')
    const { web, worker, ...others } = parseProjectFile(text, 'p2p.yaml').services
    assert.deepEqual(
      Object.values(others).map(({ database }) => database),
      databases,
      text,
    )
    assert.deepEqual([Object.keys(web?.env ?? {}).length, worker?.env], [databases.length, web?.env])
    assert.match(stderr, /depends on/)
  }
})
