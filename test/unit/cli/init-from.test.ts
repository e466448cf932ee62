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
      {
        web: {
          ...APP,
          build: true,
          volumes: ['storage:storage/app'],
          env: { LOG_CHANNEL: 'stderr' },
          secrets: { APP_KEY: { generate: true, length: 32 } },
        },
      },
    ],
    [{ 'pom.xml': '' }, { web: { ...WEB, build: true } }],
    [
      { 'index.php': '', 'wp-includes/version.php': '' },
      { web: { ...APP, build: true, volumes: ['uploads:wp-content/uploads'] } },
    ],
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

test('proposes a database for each driver, and leaves the choice to the user if the app supports several', async (t) => {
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

async function servicesOf(t: TestContext, files: Record<string, string>) {
  const { text = '', stderr, code, user } = await init(t, files, 'shop')
  assert.equal(code, 0, stderr)
  return { services: parseProjectFile(text, 'p2p.yaml').services, stderr, text, folder: join(user.folder, 'my app') }
}

const GENERATED = { generate: true }
const RAILS = { 'config.ru': '', 'config/application.rb': '', 'bin/rails': '' }

test('knows Rails however it is started or packaged', async (t) => {
  const app = { ...RAILS, 'config/database.yml': 'production:\n  adapter: sqlite3\n  database: db/a.sqlite3\n' }
  const Dockerfile = 'FROM ruby AS base\nENV ROOT=/rails\nWORKDIR $ROOT\nFROM base AS build\nWORKDIR /tmp\nFROM base'
  const forms: [files: Record<string, string>, mount: string, directory: string][] = [
    [{}, 'storage', '{volume:storage}'],
    [{ Procfile: 'web: bundle exec puma' }, 'storage', '{volume:storage}'],
    [{ Dockerfile }, '/rails/storage', '/rails/storage'],
  ]
  for (const [files, mount, directory] of forms) {
    assert.partialDeepStrictEqual((await servicesOf(t, { ...app, ...files })).services['web'], {
      env: { RAILS_ENV: 'production', DATABASE_URL: `sqlite3:${directory}/production.sqlite3` },
      secrets: { SECRET_KEY_BASE: GENERATED },
      volumes: [`storage:${mount}`],
      release: 'ruby bin/rails db:prepare',
    })
  }
  assert.match(
    (await servicesOf(t, { ...app, Dockerfile: 'FROM ruby' })).stderr,
    /warning: Rails saves files in storage/,
  )
})

test('connects a database as the app expects it, and migrates it', async (t) => {
  const npm = (json: object) => ({ 'package.json': JSON.stringify(json) })
  const cases: [files: Record<string, string>, env: object, release?: string][] = [
    [
      { ...npm({ dependencies: { pg: '8' } }), 'knexfile.js': 'const { DB_HOST, DB_PASS } = process.env' },
      { DB_HOST: '{url:db.host}', DB_PASS: '{url:db.password}' },
      'knex migrate:latest',
    ],
    [
      {
        ...npm({ devDependencies: { '@sveltejs/kit': '2', postgres: '3' } }),
        'drizzle.config.ts': 'env.POSTGRES_URL',
        'drizzle/0.sql': '',
      },
      { POSTGRES_URL: '{url:db}' },
      'drizzle-kit migrate',
    ],
    [
      {
        ...npm({ scripts: { migrate: 'prisma migrate dev' } }),
        'prisma/migrations/a': '',
        'prisma/schema.prisma': 'datasource db {\n provider = "sqlite"\n url = env("DATABASE_URL")\n}',
      },
      { DATABASE_URL: 'file:{volume:data}/app.db' },
      'prisma migrate deploy',
    ],
    [
      { 'requirements.txt': '-r lists/a.txt', 'lists/a.txt': '-r a.txt\nSQLAlchemy\nasyncpg', 'alembic.ini': '' },
      {
        DATABASE_URL: 'postgresql+asyncpg://{url:db.user}:{url:db.password}@{url:db.host}:{url:db.port}/{url:db.name}',
      },
      'python3 -m alembic upgrade head',
    ],
    [{ 'go.mod': 'module a\nrequire github.com/lib/pq v1.10.0' }, { DATABASE_URL: '{url:db}?sslmode=disable' }],
    [
      { artisan: '', 'bootstrap/app.php': '', '.env.example': 'DB_CONNECTION=mysql' },
      { DB_CONNECTION: 'mysql', DB_PORT: '{url:db.port}' },
      'php artisan migrate --force',
    ],
    [
      {
        ...RAILS,
        Procfile: 'web: rake db:migrate && puma',
        'config/database.yml': 'production:\n  queue:\n    adapter: postgresql',
      },
      { QUEUE_DATABASE_URL: '{url:db}_queue' },
    ],
  ]
  for (const [files, env, release] of cases) {
    const { web } = (await servicesOf(t, { Procfile: 'web: sleep 60', ...files })).services
    assert.partialDeepStrictEqual(web?.env, env)
    assert.equal(web?.release, release)
  }
})

test('takes over render.yaml, and names the rest', async (t) => {
  const blueprint = `databases: [{ name: main, postgresMajorVersion: 16 }]
envVarGroups: [{ name: all, envVars: [{ key: KEY, generateValue: true }, { key: FORMAT, value: other }] }]
services:
  - type: web
    name: site
    runtime: python
    region: ohio
    buildCommand: ./build.sh
    startCommand: gunicorn a:b
    disk: { name: files, mountPath: /var/data }
    envVars:
      - fromGroup: all
      - { key: URL, fromDatabase: { name: main, property: connectionString } }
      - { key: FORMAT, value: "{data}" }
      - { key: UPLOADS, value: /var/data/uploads }
      - { key: API_TOKEN, value: hunter2 }
      - { key: OTHER, fromService: { name: elsewhere, type: pserv, property: host } }
  - { type: cron, name: nightly, runtime: docker, schedule: 0 3 * * *, dockerCommand: ./clean }`
  const script = '#!/bin/sh\nset -e\npip install -r requirements.txt\npython css.py\npython manage.py migrate'
  const { services, stderr, text } = await servicesOf(t, {
    'render.yaml': blueprint,
    'build.sh': script,
    Dockerfile: '',
    'fly.toml': '',
  })
  assert.deepEqual(services, {
    db: { database: 'postgres:16' },
    site: {
      ...APP,
      container: false,
      build: { command: 'python3 css.py' },
      command: 'gunicorn a:b',
      web: {},
      release: 'python3 manage.py migrate',
      env: { URL: '{url:db}', FORMAT: '{brace}data}', UPLOADS: '{volume:site-files}/uploads' },
      secrets: { API_TOKEN: 'API_TOKEN', KEY: GENERATED },
      volumes: ['site-files'],
    },
    nightly: { ...APP, command: './clean', cron: '0 3 * * *' },
  })
  assert.match(
    stderr,
    /except for services\.region.*set shop\/API_TOKEN.*OTHER of site.*nothing was taken from fly\.toml/s,
  )
  assert.doesNotMatch(text + stderr, /hunter2/)
})

test('takes over fly.toml and app.json', async (t) => {
  const toml = `processes = { jobs = "./work", app = "./serve" }
http_service = { internal_port = 3000, processes = ["app"] }
mounts = { source = "data", destination = "/data", processes = ["app"] }
deploy.release_command = "./migrate"
env = { PORT = 3000, MODE = "a" }`
  assert.deepEqual((await servicesOf(t, { 'fly.toml': toml, Dockerfile: '' })).services, {
    jobs: { ...APP, command: './work', env: { MODE: 'a' } },
    app: { ...APP, command: './serve', env: { MODE: 'a' }, port: 3_000, volumes: ['data:/data'], release: './migrate' },
  })
  const json = {
    env: { KEY: { generator: 'secret' }, MAIL: {}, THEME: { required: false } },
    addons: ['heroku-redis:mini', 'papertrail'],
    formation: { web: { quantity: 3 } },
  }
  const { services, stderr } = await servicesOf(t, { 'app.json': JSON.stringify(json), Procfile: 'web: sleep 60' })
  assert.deepEqual(services['web'], {
    ...APP,
    count: 3,
    env: { REDIS_URL: '{url:redis}' },
    secrets: { KEY: GENERATED, MAIL: 'MAIL' },
  })
  assert.match(stderr, /THEME is not set.*add-on papertrail/s)
})

test("writes nothing if another platform's file is invalid", async (t) => {
  for (const [file, content] of Object.entries({
    'render.yaml': 'services: [1]',
    'fly.toml': 'a = hunter2',
    'app.json': '{"env":',
  })) {
    const { code, text, stderr } = await init(t, { [file]: content, Procfile: 'web: sleep 60' })
    assert.deepEqual(
      [code, text, stderr.includes(`Cannot read ${file}`), stderr.includes('hunter2')],
      [2, undefined, true, false],
    )
  }
})

test('writes down the version of Node.js, unless the app limits it', async (t) => {
  for (const [node, isWritten] of [
    [undefined, true],
    ['>=18', true],
    ['22.x', false],
  ] as const) {
    const { folder } = await servicesOf(t, {
      'package.json': JSON.stringify({ engines: { node }, scripts: { build: 'a' } }),
    })
    assert.equal(existsSync(join(folder, '.node-version')), isWritten)
  }
})

test('names the variables, processes and folders that it leaves out', async (t) => {
  const files = {
    Procfile: 'web: node a.js\ncss: tailwindcss --watch',
    'a.js': 'process.env.MAIL_URL',
    'apps/api/go.mod': '',
  }
  const { services, stderr } = await servicesOf(t, files)
  assert.deepEqual(Object.keys(services), ['web'])
  assert.match(stderr, /web needs: MAIL_URL.*"css" line was skipped.*apps\/api has its own packages/s)
})

test('connects what the code or its profiles select, and warns of a database that has no declared driver', async (t) => {
  const flask = (line: string, packages = 'flask') => ({
    'app.py': `app = Flask(__name__)\n${line}`,
    'requirements.txt': packages,
  })
  const gradle = ['spring-boot-starter-web', 'postgresql', 'mysql-connector-j'].map(
    (name) => `implementation 'group:${name}'`,
  )
  const cases: [files: Record<string, string>, expected: RegExp][] = [
    [flask('url = "sqlite:///app.db"'), /warning: app\.py opens a database/],
    [flask('key = os.environ["MAIL_KEY"]'), /warning: the code has no default .*: MAIL_KEY/],
    [flask('os.getenv("DB") == "postgres"', 'psycopg\npymysql'), /postgres:17.*DB: postgres/s],
    [
      { 'build.gradle': gradle.join('\n'), 'src/main/resources/application-postgres.properties': '' },
      /PROFILES_ACTIVE: postgres.*DATASOURCE_URL: jdbc:postgresql:/s,
    ],
    [{ 'go.mod': 'module a' }, /warning: no code was found that reads PORT/],
  ]
  for (const [files, expected] of cases) {
    const { text, stderr } = await init(t, files, 'blog')
    assert.match(text + stderr, expected)
  }
})
