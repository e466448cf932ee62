import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { proposeProject } from '../../../src/project-file/init/propose-project.ts'
import { parseProjectFile } from '../../../src/project-file/project/project-file.ts'
import { writeFolder } from '../bundles/archive/support.ts'
import { fakeUser } from '../cli/fake-context.ts'

const APP = { path: '.', grant: ['net'] }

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

test('writes the web process, the workers and the release command of a Procfile, and lists each guess', async (t) => {
  const Procfile = `web: gunicorn a:b\r\nrelease: python manage.py migrate\r\nworker: celery -A "a: b" # c\r\nconsole: python\r\n`
  const { code, stderr, text = '' } = await init(t, { Procfile, 'package.json': '{"name":"@acme/shop"}' })
  assert.equal(code, 0, stderr)
  assert.deepEqual(parse(text), {
    name: 'shop',
    services: {
      web: { ...APP, release: 'python3 manage.py migrate' },
      worker: { ...APP, command: 'celery -A "a: b" # c' },
    },
  })
  assert.match(text, /gunicorn.*named shop.*release command.*worker is.*Skipped the Procfile's "console"/s)
})

test('describes a site, an image, an unbuilt app and a folder with only a worker', async (t) => {
  const cases: [files: Record<string, string>, services: object][] = [
    [{ 'index.html': '' }, { web: { path: '.', count: 2 } }],
    [
      { Dockerfile: '', Procfile: 'job: python a.py' },
      { web: APP, job: { ...APP, command: 'python a.py' } },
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
    [{ 'pom.xml': '' }, { web: { ...APP, build: true } }],
    [
      { 'index.php': '', 'wp-includes/version.php': '' },
      { web: { ...APP, build: true, volumes: ['uploads:wp-content/uploads'] } },
    ],
    [
      { 'package.json': '{"name":"my-app","dependencies":{"node-red":"5"}}', Procfile: 'web: node-red' },
      { web: { ...APP, build: true, volumes: ['home:~'] } },
    ],
    [{ 'package.json': '{"scripts":{"build":"astro build"}}' }, { web: { ...APP, count: 2, build: true } }],
    [
      {
        'pnpm-workspace.yaml': 'packages:\n  - "apps/*" # sites\n  - lib\n',
        'apps/api/package.json': '{"scripts":{"start":"node dist/main.js"}}',
        'lib/package.json': '{"scripts":{"build":"tsc"}}',
      },
      { api: { ...APP, path: 'apps/api', build: true } },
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
    assert.ok(text.includes(`web runs 1 instance, because ${reason}`), stderr)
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
    const { text = '' } = await init(t, { Procfile, ...files }, 'shop')
    const { web, worker, ...others } = parseProjectFile(text, 'p2p.yaml').services
    assert.deepEqual(
      Object.values(others).map(({ database }) => database),
      databases,
      text,
    )
    assert.deepEqual([Object.keys(web?.env ?? {}).length, worker?.env], [databases.length, web?.env])
    assert.match(text, /depends on/)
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
      build: { command: 'python3 css.py', dockerfile: false },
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
    stderr + text,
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
    buildpacks: [{ url: 'heroku/nodejs' }, { url: 'https://git.example/a/ffmpeg' }],
  }
  const { services, stderr, text } = await servicesOf(t, {
    'app.json': JSON.stringify(json),
    Procfile: 'web: sleep 60',
  })
  assert.deepEqual(services['web'], {
    ...APP,
    count: 3,
    env: { REDIS_URL: '{url:redis}' },
    secrets: { KEY: GENERATED, MAIL: 'MAIL' },
  })
  assert.match(stderr + text, /warning: the add-on papertrail.*warning: the buildpack ffmpeg.*THEME is not set/s)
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
    'a.js': '',
    '.env.example': 'MAIL_URL=',
    'apps/api/go.mod': '',
  }
  const { services, stderr, text } = await servicesOf(t, files)
  assert.deepEqual(Object.keys(services), ['web'])
  assert.match(text, /web needs.*: MAIL_URL/)
  assert.match(stderr, /"css" line was skipped.*apps\/api has its own packages/s)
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
    [flask('url = "sqlite:///app.db"'), /warning: app\.py seems to open a database/],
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

type Files = Record<string, string>
type Guess = [files: Files, services: object, printed?: RegExp]

async function checkGuesses(t: TestContext, guesses: Guess[]): Promise<void> {
  for (const [files, expected, printed = /./] of guesses) {
    const { services, stderr, text } = await servicesOf(t, files)
    assert.partialDeepStrictEqual(services, expected, text + stderr)
    assert.match(stderr + text, printed)
  }
}

function nodeApp(code: string, packages: string[] = [], scripts: object = { start: 'node server.js' }): Files {
  const dependencies = Object.fromEntries(['express', ...packages].map((name) => [name, '*']))
  return { 'package.json': JSON.stringify({ scripts, dependencies }), 'server.js': code }
}

function djangoApp(settings: string, packages = 'psycopg', root = ''): Files {
  return {
    'requirements.txt': `django\n${packages}`,
    [`${root}manage.py`]: 'os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")',
    [`${root}shop/wsgi.py`]: '',
    [`${root}shop/settings.py`]: settings,
  }
}

function goApp(code: string, ...modules: string[]): Files {
  return { 'go.mod': `module a\n${modules.map((name) => `require ${name} v1.0.0\n`).join('')}`, 'main.go': code }
}

const SPRING = { 'pom.xml': '<artifactId>spring-boot-starter-web</artifactId>' }

test('passes over a Dockerfile that cannot work in production, and says why', async (t) => {
  const without = { web: { build: { dockerfile: false } } }
  await checkGuesses(t, [
    [
      { ...SPRING, Dockerfile: 'FROM a\nARG JAR=target/*.jar\nCOPY ${JAR} a.jar' },
      without,
      /copies target\/\*\.jar.*generated Dockerfile/s,
    ],
    [{ ...nodeApp(''), Dockerfile: 'FROM node\nRUN npm ci' }, without, /not used, because it has no CMD/],
    [
      { ...nodeApp(''), Dockerfile: 'FROM node\nCMD ["npm", "run", "dev"]' },
      without,
      /for development \(npm run dev\)/,
    ],
    [{ Dockerfile: 'FROM a\nCOPY dist /a' }, { web: { path: '.' } }, /warning: Dockerfile may not work in production/],
    [{ Dockerfile: 'FROM python:3.8-buster\nRUN apt-get update\nCMD a' }, {}, /warning: .* no longer maintained/],
  ])
  const Dockerfile = 'FROM node\nCOPY package*.json yarn.lock* ./\nCOPY --from=a /dist .\nCMD npm start'
  assert.equal((await servicesOf(t, { ...nodeApp(''), Dockerfile })).services['web']?.build, undefined)
})

test('finds apps in subfolders', async (t) => {
  const below = (folder: string, files: Files): Files =>
    Object.fromEntries(Object.entries(files).map(([path, content]) => [`${folder}/${path}`, content]))
  const site = { 'package.json': '{"scripts":{"build":"vite build"}}' }
  const tools = '{"scripts":{"start":"concurrently a b"},"dependencies":{"concurrently":"9"}}'
  await checkGuesses(t, [
    [
      { 'package.json': tools, ...below('api', nodeApp('process.env.DATABASE_URL', ['pg'])), ...below('client', site) },
      { api: { path: 'api', env: { DATABASE_URL: '{url:db}' } }, client: { path: 'client', build: true } },
      /warning: api and client are separate services/,
    ],
    [
      { ...nodeApp('express.static("client/dist")'), ...below('client', site) },
      { web: { build: { command: '(cd client && npm install --include=dev && npm run build)' } } },
    ],
    [
      djangoApp('STATIC_ROOT = "a"\nenv.db()', 'psycopg', 'src/'),
      {
        web: {
          build: { command: 'python3 src/manage.py collectstatic --noinput' },
          release: 'python3 src/manage.py migrate --noinput',
        },
      },
      /gunicorn --pythonpath src .*shop\.wsgi/,
    ],
    [
      { 'pyproject.toml': '', 'src/shop/main.py': 'app = FastAPI()', 'src/shop/__init__.py': '' },
      {},
      /--app-dir src .*shop\.main:app/,
    ],
  ])
})

test('configures Django through the variables that its settings read', async (t) => {
  const debug = (expression: string, env: object): Guess => [djangoApp(`DEBUG = ${expression}`), { web: { env } }]
  await checkGuesses(t, [
    debug('os.getenv("DEBUG", True)', { DEBUG: '' }),
    debug('env.bool("DJANGO_DEBUG", default=True)', { DJANGO_DEBUG: 'False' }),
    debug('int(os.getenv("DEBUG", 1))', { DEBUG: '0' }),
    debug('os.getenv("MODE") != "live"', { MODE: 'live' }),
    debug('"CLOUD" not in os.environ', { CLOUD: 'true' }),
    [
      djangoApp('ALLOWED_HOSTS = env.list("HOSTS")\nMEDIA_ROOT = BASE_DIR / "files"'),
      { web: { env: { HOSTS: '{host:web}' }, volumes: ['media:files'] } },
      /its own address as HOSTS/,
    ],
    [djangoApp('"django.db.backends.sqlite3"'), {}, /warning: web uses SQLite/],
    [
      {
        'manage.py': 'os.environ.setdefault("DJANGO_SETTINGS_MODULE", "config.settings.local")',
        'config/settings/local.py': '',
        'config/settings/production.py': 'SECRET_KEY = env("SIGNING")\nCELERY_BEAT_SCHEDULE = {}',
        'config/celery_app.py': '',
        'requirements/production.txt': 'psycopg',
      },
      {
        db: {},
        web: { env: { DJANGO_SETTINGS_MODULE: 'config.settings.production' }, secrets: { SIGNING: GENERATED } },
        worker: { command: 'python3 -m celery -A config.celery_app worker' },
        scheduler: { command: 'python3 -m celery -A config.celery_app beat' },
      },
    ],
  ])
})

test('chooses a runtime that suits old packages, unless the app pins one', async (t) => {
  const old = { 'app.py': 'app = Flask(__name__)', 'requirements.txt': 'Flask==2.3.0\nPillow==9.5.0\nnumpy==1.26.4' }
  await checkGuesses(t, [
    [old, {}, /Using Python 3\.11, chosen from the package pillow 9\.5\.0/],
    [{ ...old, '.python-version': '3.12' }, {}, /Using Python 3\.12, chosen from \.python-version$/m],
    [{ ...RAILS, Gemfile: '', 'Gemfile.lock': '    activesupport (6.1.7)' }, {}, /Using Ruby 3\.1/],
  ])
  const locks = {
    'package-lock.json': JSON.stringify({ packages: { 'node_modules/jwa': { version: '1.4.1' } } }, undefined, '\t'),
    'yarn.lock': 'jwa@^1.4.1:\n  version "1.4.1"',
    'pnpm-lock.yaml': 'packages:\n  jwa@1.4.1:',
  }
  for (const [file, content] of Object.entries(locks)) {
    const { folder } = await servicesOf(t, { ...nodeApp(''), [file]: content })
    assert.equal(readFileSync(join(folder, '.node-version'), 'utf8'), '24\n')
  }
})

test('moves each step of a Node.js app to where it can run', async (t) => {
  const prisma = {
    'db/schema.prisma': 'datasource db {\n provider = "postgresql"\n}',
    'prisma.config.ts': 'schema: "db"',
  }
  await checkGuesses(t, [
    [nodeApp('', [], { start: 'nodemon --inspect server.js' }), { web: { command: 'node server.js' } }],
    [
      { 'package.json': '{"dependencies":{"koa":"3"}}', 'app.js': 'app.listen(process.env.PORT)' },
      { web: { command: 'node app.js' } },
    ],
    [
      nodeApp('', [], { start: 'npm run css && node server.js', css: 'sass a b' }),
      { web: { build: { command: 'npm run css' }, command: 'node server.js' } },
    ],
    [
      nodeApp('', ['pg'], { start: 'node server.js', build: 'knex migrate:latest && tsc' }),
      { web: { build: { command: 'npx tsc' }, release: 'knex migrate:latest' } },
    ],
    [{ ...nodeApp(''), ...prisma }, { web: { build: { command: 'npx prisma generate' }, release: 'prisma db push' } }],
    [
      nodeApp('', ['pg'], {
        start: 'node server.js',
        build: 'run-s db:migrate pack',
        'db:migrate': 'knex migrate:latest',
      }),
      { web: { build: { command: 'npm run pack' }, release: 'knex migrate:latest' } },
    ],
    [{ ...nodeApp('', ['tsx'], { start: 'tsx watch app.ts' }), 'app.ts': '' }, { web: { command: 'tsx app.ts' } }],
    [
      {
        ...nodeApp('', ['@sveltejs/kit'], { build: 'vite build' }),
        'svelte.config.js': 'import a from "@sveltejs/adapter-auto"',
      },
      { web: { build: { env: { GCP_BUILDPACKS: '1' } } } },
    ],
    [nodeApp('', [], { start: 'node --env-file=.env server.js' }), {}, /warning: the script "start" needs a file/],
    [nodeApp('', [], { start: 'nodemon main.ts' }), {}, /warning: package\.json has no start script for production/],
  ])
})

test('makes the app and the node agree on the port', async (t) => {
  await checkGuesses(t, [
    [goApp('http.ListenAndServe(":3000", nil)'), { web: { port: 3_000 } }],
    [goApp('os.Getenv("HTTP_ADDR")'), { web: { env: { HTTP_ADDR: ':{port}' } } }],
    [nodeApp('app.listen(process.env.APP_PORT)'), { web: { env: { APP_PORT: '{port}' } } }],
    [nodeApp('app.listen(4000)'), {}, /warning: server\.js seems to listen on port 4000/],
    [{ Dockerfile: 'FROM a\nEXPOSE 80\nCMD ["uvicorn", "--port", "8000"]' }, { web: { port: 8_000 } }],
    [{ Dockerfile: 'FROM a\nEXPOSE 80 81\nCMD pg_isready -p 5432 && ./app' }, { web: { port: 80 } }],
  ])
})

test('recognises a database by the examples and defaults of its variables', async (t) => {
  const mongo = 'mongodb://root:{secret:MONGO_INITDB_ROOT_PASSWORD}@{uses:mongo}/app?authSource=admin'
  await checkGuesses(t, [
    [
      nodeApp('connect(process.env.STORE || "mongodb://localhost/a")', ['mongoose']),
      { web: { env: { STORE: mongo }, uses: { mongo: 'mongo:main' } }, mongo: { image: 'mongo:8' } },
    ],
    [
      {
        ...nodeApp('', ['pg', 'mysql2']),
        '.env.sample': 'MAIN="mysql://a:hunter2@localhost/a"\nTEST_DB_URL=mysql://a',
      },
      { db: { database: 'mysql:8.4' }, web: { env: { MAIN: '{url:db}' } } },
    ],
    [
      {
        ...SPRING,
        'src/main/resources/application.properties': 'spring.profiles.active=h2,jpa',
        'src/main/resources/application-postgres.properties': '',
      },
      { web: { env: { SPRING_PROFILES_ACTIVE: 'postgres,jpa' } } },
    ],
    [nodeApp('process.env.DATABASE_URL', ['pg', 'sqlite3']), { db: { database: 'postgres:17' } }],
    [
      nodeApp('process.env.REDIS_CACHE_URL, process.env.REDIS_QUEUE_HOST', ['ioredis']),
      {},
      /warning: the app does not seem to read the password of redis wherever it reads the host/,
    ],
    [nodeApp('sequelize.sync({ force: true })', ['pg']), {}, /warning: server\.js may empty the database/],
    [nodeApp('new Database("./data/a.db")', ['better-sqlite3']), { web: { volumes: ['data:data'] } }],
    [
      {
        'requirements.txt': 'flask\nflask_sqlalchemy',
        'app.py': 'app = Flask(__name__)\nos.getenv("DATABASE_URI", "sqlite:///a.db")',
      },
      { web: { env: { DATABASE_URI: 'sqlite:///{volume:data}/app.db' } } },
    ],
    [
      {
        'requirements.txt': 'fastapi\nasyncpg',
        'main.py': 'app = FastAPI()',
        'alembic.ini': '',
        'migrations/env.py': '',
      },
      { web: { release: 'python3 -m alembic upgrade head' } },
    ],
    [
      {
        ...SPRING,
        'src/main/resources/application-prod.yml':
          'spring.datasource.url: jdbc:mysql://a\nspring.jpa.hibernate.ddl-auto: create-drop',
      },
      {
        db: { database: 'mysql:8.4' },
        web: { env: { SPRING_PROFILES_ACTIVE: 'prod', SPRING_JPA_HIBERNATE_DDLAUTO: 'update' } },
      },
    ],
  ])
})

test('copies no example value, and prints only the variables that the app cannot start without', async (t) => {
  const code = 'process.env.PAGE_SIZE!; process.env.PAY_API_KEY!; process.env.MAIL_TOKEN'
  const example =
    'PAGE_SIZE=20\nPAY_API_KEY=hunter2\nCOLOUR=red\nSITE_URL=http://localhost:3000\nSEARCH=http://localhost:1/a'
  const { services, stderr, text } = await servicesOf(t, { ...nodeApp(code, ['better-auth']), '.env.example': example })
  assert.deepEqual(services['web']?.env, {
    SITE_URL: 'https://{host:web}',
    BETTER_AUTH_URL: 'https://{host:web}',
  })
  assert.deepEqual(services['web']?.secrets, { BETTER_AUTH_SECRET: GENERATED })
  assert.match(stderr, /--create PAGE_SIZE=20\n.*--create --secret PAY_API_KEY\n/)
  assert.doesNotMatch(stderr, /MAIL_TOKEN|SEARCH|COLOUR/)
  assert.match(text, /web needs.*: COLOUR, SEARCH\n.*may read.*: MAIL_TOKEN\n/)
  assert.doesNotMatch(text + stderr, /hunter2/)
})

test('adds the workers and volumes that the code calls for', async (t) => {
  const rails = { ...RAILS, Gemfile: 'gem "sidekiq"' }
  await checkGuesses(t, [
    [{ ...rails, Dockerfile: 'FROM a\nCMD rails server' }, { worker: { command: 'bundle exec sidekiq' } }],
    [{ ...rails, Dockerfile: 'FROM a\nCMD supervisord' }, {}, /warning: unless the image runs the background jobs/],
    [
      { Dockerfile: 'FROM a\nENTRYPOINT ["serve"]', Procfile: 'jobs: work' },
      { jobs: { container: { command: 'env' } } },
    ],
    [
      { artisan: '', 'bootstrap/app.php': '', 'public/index.php': '', 'routes/console.php': 'Schedule::command("a")' },
      { scheduler: { command: 'php artisan schedule:work' } },
    ],
    [nodeApp('multer({ dest: "public/files/" })', ['multer']), { web: { volumes: ['uploads:public/files'] } }],
    [goApp('const uploadDir = "./files"'), { web: { volumes: ['uploads:files'] } }],
    [goApp('os.Getenv("SESSION_KEY")'), { web: { secrets: { SESSION_KEY: { generate: true } } } }],
    [
      {
        'pom.xml': '<artifactId>spring-boot-starter-web</artifactId>',
        'src/main/resources/application.properties': 'file.upload-dir=${FILES:./files}',
      },
      { web: { volumes: ['uploads:files'] } },
    ],
    [nodeApp('writeFileSync("a")'), {}, /# - server\.js writes files/],
    [nodeApp('', ['express-session']), {}, /1 instance, because express-session keeps state in memory/],
    [goApp('err := godotenv.Load()\nif err != nil {\nlog.Fatal(err)'), { web: { build: { install: 'touch .env' } } }],
  ])
})

test("respects an image's own folders, and reads the modules of a Java project", async (t) => {
  const sqlite = nodeApp('process.env.DATABASE_URL', ['better-sqlite3'])
  await checkGuesses(t, [
    [{ ...sqlite, Dockerfile: 'FROM a\nENV DATABASE_URL=file:/store/a.db' }, { web: { volumes: ['data:/store'] } }],
    [
      { ...djangoApp('env.db()', 'psycopg', 'src/'), Dockerfile: 'FROM a\nWORKDIR /app/src\nCMD poetry run gunicorn' },
      { web: { release: 'poetry run python3 manage.py migrate --noinput' } },
    ],
    [
      {
        'settings.gradle.kts': '',
        'server/api/build.gradle.kts': 'implementation(libs.spring.web)\nruntimeOnly(libs.db)',
        'gradle/libs.versions.toml':
          'spring-web = "a:spring-boot-starter-web:3"\ndb = { group = "a", name = "postgresql" }',
      },
      { db: {}, web: { env: { SPRING_DATASOURCE_USERNAME: '{url:db.user}' } } },
    ],
    [
      {
        'pom.xml': '<artifactId>quarkus-rest</artifactId>',
        'src/main/resources/application.properties': 'quarkus.hibernate-orm.database.generation=drop-and-create',
      },
      { web: { env: { QUARKUS_HIBERNATE_ORM_DATABASE_GENERATION: 'update' } } },
    ],
    [
      {
        'go.mod': 'module a\nrequire github.com/lib/pq v1.0.0 // indirect',
        'main.go': 'import _ "github.com/lib/pq"\nDir("./client/dist")',
        'client/package.json': '{"scripts":{"build":"a"}}',
      },
      { db: {}, web: { build: true } },
      /The build of web includes client/,
    ],
    [{ 'deno.json': '', 'main.ts': '' }, {}, /warning: no build uses deno\.json/],
    [
      { 'manage.py': 'DJANGO_SETTINGS_MODULE", "a.settings"', 'a/asgi.py': '', 'requirements.txt': '' },
      {},
      /uvicorn .*a\.asgi:application/,
    ],
  ])
})

const LISTENS = 'app.listen(process.env.PORT)'

test('writes two instances only if they are known to agree', async (t) => {
  const chat = ['socket.io', '@socket.io/redis-adapter', 'ioredis']
  const cases: [files: Files, reason: RegExp, count?: number | undefined, sticky?: true][] = [
    [nodeApp('', ['pg']), /1 instance, because it may keep sessions/],
    [nodeApp('', ['next']), /1 instance, because Next\.js keeps its cache/],
    [nodeApp('', ['socket.io']), /1 instance, because socket\.io keeps state/, undefined, true],
    [nodeApp('', chat), /1 instance/, undefined, true],
    [nodeApp('createAdapter(a, b)', chat), /1 instance, because it may keep/, undefined, true],
    [djangoApp('env.db()'), /2 instances.*Django keeps sessions.*If the app keeps other state/, 2],
    [djangoApp('env.db()\nfrom django.core.cache import cache'), /1 instance/],
  ]
  for (const [files, reason, count, sticky] of cases) {
    const { services, text } = await servicesOf(t, files)
    assert.deepEqual([services['web']?.count, services['web']?.sticky], [count, sticky], text)
    assert.match(text, reason)
  }
})

test('prints three lines if nothing blocks a deploy, and says what it does not know', async (t) => {
  const known = await servicesOf(t, {
    ...nodeApp(`${LISTENS}; process.env.MAIL_TOKEN`),
    '.node-version': '24',
    'vercel.json': '{}',
  })
  assert.match(known.stderr, /^Wrote .*\n {2}web: Express, 1 instance\nSet "hosts" .*\n$/)
  const unknown = await servicesOf(t, { 'Cargo.toml': '', Dockerfile: '' })
  assert.match(unknown.stderr, /web: Rust.*framework of web is unknown/s)
  const { stderr, text } = await init(t, { 'Shop.sln': '', 'src/Web/Dockerfile': '' })
  assert.equal(text, undefined)
  assert.match(stderr, /uses \.NET \(Shop\.sln\)/)
  assert.partialDeepStrictEqual(parse(/\{.*\}/.exec(stderr)?.[0] ?? ''), {
    services: { web: { container: { build: { dockerfile: 'src/Web/Dockerfile' } } } },
  })
  assert.match((await init(t, { 'mix.exs': '{:phoenix, "1"}' })).stderr, /uses Elixir.*phx\.gen\.release/)
})

test('moves Phoenix to the default domain without its old addresses, and lists what is missing', async (t) => {
  const { folder } = fakeUser(t)
  await writeFolder(folder, {
    'mix.exs': '[{:phoenix, "1"}, {:postgrex, "1"}]',
    'config/runtime.exs': 'System.get_env("DATABASE_URL")\nSystem.get_env("BUCKET") ||\n raise "missing"',
    'rel/overlays/bin/migrate': '',
    Dockerfile: 'FROM a\nWORKDIR /app\nEXPOSE 4000',
    'fly.toml':
      'env = { PHX_HOST = "a.fly.dev", API = "https://b.fly.dev/v1", API_KEY = "a", OWNER = "changeme" }\n[http_service]\ninternal_port = 4000',
  })
  const { text, steps, missingSecrets, missingVariables } = await proposeProject(folder, {
    name: 'shop',
    domain: 'apps.example',
  })
  assert.partialDeepStrictEqual(parseProjectFile(text, 'p2p.yaml').services['web'], {
    hosts: ['shop.apps.example'],
    env: { PHX_HOST: '{host:web}', DATABASE_URL: '{url:db}' },
    secrets: { SECRET_KEY_BASE: { generate: true, length: 64 } },
    release: '/app/bin/migrate',
  })
  assert.doesNotMatch(text, /fly\.dev/)
  assert.deepEqual([missingSecrets, missingVariables, steps.length], [['API_KEY'], ['BUCKET', 'API'], 4])
  assert.equal(existsSync(join(folder, 'p2p.yaml')), false)
})

test('turns the secret build arguments of fly.toml into build secrets', async (t) => {
  const { folder } = fakeUser(t)
  const secrets = ['NPM_TOKEN', 'COMPOSER_AUTH', 'BUNDLE_GEMS__EXAMPLE__COM']
  const lines = secrets.map((name) => `${name} = "hunter2"\n`).join('')
  await writeFolder(folder, {
    Dockerfile: 'FROM a',
    'fly.toml': `[processes]\nweb = "a"\nworker = "b"\n[build.args]\n${lines}FLAVOUR = "slim"`,
  })

  const proposed = await proposeProject(folder, { name: 'shop' })
  assert.doesNotMatch(JSON.stringify(proposed), /hunter2/)
  assert.deepEqual(proposed.missingSecrets, secrets)
  assert.match(proposed.steps.join('\n'), /--mount=type=secret,id=NPM_TOKEN.*p2p secrets set shop\/NPM_TOKEN/s)

  const keys = { ...APP, build: { secrets }, container: { build: { args: { FLAVOUR: 'slim' } } } }
  const services = { web: { ...keys, command: 'a' }, worker: { ...keys, command: 'b' } }
  assert.deepEqual(parse(proposed.text), { name: 'shop', services })
})

test("copies no secret from Render's build command", async (t) => {
  const { folder } = fakeUser(t)
  const cases: [command: string, expected: RegExp][] = [
    [
      'MODE=a NPM_TOKEN=hunter2 make',
      /MODE=a NPM_TOKEN="\$NPM_TOKEN" make.*secrets: \[ ?NPM_TOKEN.*secrets set shop\/NPM_TOKEN/s,
    ],
    ["export API_KEY='hunter2'; make", /export API_KEY="\$API_KEY" && make/],
    [
      'DB_PASSWORD=hunter2 npx prisma migrate deploy',
      /release: DB_PASSWORD="\$DB_PASSWORD".*secrets set shop\/DB_PASSWORD/s,
    ],
    ['git clone https://ada:hunter2@a.example/b', /seems to contain a secret/],
    ['npm config set //a.example/:_authToken hunter2', /seems to contain a secret/],
    ['upload --auth-token=hunter2', /seems to contain a secret/],
    ['upload --auth-token $TOKEN', /command: upload --auth-token \$TOKEN/],
  ]

  for (const [buildCommand, expected] of cases) {
    const service = { type: 'web', name: 'web', runtime: 'node', startCommand: 'node a.js', buildCommand }
    await writeFolder(folder, { 'render.yaml': JSON.stringify({ services: [service] }) })

    const { text } = await proposeProject(folder, { name: 'shop' })
    assert.doesNotMatch(text, /hunter2/)
    assert.match(text, expected)
  }
})

test('accounts for every part of a workspace', async (t) => {
  const root = { 'package.json': '{"workspaces":["packages/*"],"scripts":{"build":"tsc -p packages/api"}}' }
  const site = {
    ...root,
    'packages/site/package.json': '{"scripts":{"build":"vite build"}}',
    'packages/site/index.html': '',
  }
  await checkGuesses(t, [
    [
      { ...site, 'packages/api/package.json': '{"dependencies":{"hono":"4"}}', 'packages/ui/package.json': '{}' },
      { site: { count: 2 } },
      /warning: packages\/api has its own packages.*libraries.*: packages\/ui/s,
    ],
    [{ ...site, 'backend/Api.csproj': '' }, {}, /warning: backend has its own packages/],
    [
      { ...site, 'backend/go.mod': '', 'backend/Dockerfile': 'FROM a\nCOPY packages/site /a\nCOPY backend /b' },
      { backend: { path: '.', container: { build: { dockerfile: 'backend/Dockerfile' } } } },
      /packages\/site has no service of its own, because another one builds it/,
    ],
  ])
})

test('reads schemas and files of settings, and gives SQLite a path or a URL as the code expects', async (t) => {
  const sqlite = (code: string, DB_URL: string): Guess => [
    nodeApp(code, ['@libsql/client']),
    { web: { env: { DB_URL } } },
  ]
  await checkGuesses(t, [
    sqlite('createClient({ url: process.env.DB_URL })', 'file:{volume:data}/app.db'),
    sqlite('createClient({ url: "file:" + process.env.DB_URL })', '{volume:data}/app.db'),
    [
      { ...nodeApp(''), '.env.schema': '# @optional\nTHEME=\n\n# @type=url\nCORS_ORIGIN=\nSIZE=1' },
      {},
      /warning: web may need a value for CORS_ORIGIN/,
    ],
    [
      { ...goApp(''), 'config.yaml': 'jwt_key: abcdefgh' },
      {},
      /warning: config\.yaml seems to have a value for jwt_key/,
    ],
    [{ ...djangoApp(''), 'docker/uwsgi.ini': 'attach-daemon = ./send' }, {}, /warning: .*other processes.*send/],
    [
      { ...RAILS, 'config/database.yml': 'production:\n  audit:\n    adapter: postgresql\n    migrations_paths: a' },
      { web: { env: { AUDIT_DATABASE_URL: '{url:db}_audit' } } },
    ],
    [
      { 'render.yaml': 'services: [{ type: WEB, name: a, domains: [a.example.net] }]' },
      {},
      /# hosts: \[a\.example\.net/,
    ],
  ])
  assert.match(
    (await init(t, { 'render.yaml': 'services: [{ type: wbe, name: a }]' })).stderr,
    /services\.0\.type: .*"web"/,
  )
})

test('gives a volume to a data folder only if the app writes files and git ignores the folder', async (t) => {
  const write = 'file_put_contents($file, $text);'
  const cases: [code: string, ignored: string, volume?: string][] = [
    [`$savePath = '_notes'; ${write}`, '/vendor\r\n/_notes/\r\n', 'data:_notes'],
    [`$options = ['dir' => __DIR__ . '/data']; ${write}`, 'data/*', 'data:data'],
    [`$dir = 'data'; ${write}`, 'data/*.log'],
    [`$dir = 'dist'; ${write}`, 'dist'],
    [`$dir = 'data';`, 'data'],
  ]
  for (const [code, ignored, volume] of cases) {
    const { text = '' } = await init(t, { 'index.php': `<?php ${code}`, '.gitignore': ignored })
    assert.equal(/volumes: \[(.*)\]/.exec(text)?.[1], volume, code)
  }
})

test('makes a heroku-postbuild that only migrates the release command, and warns of a pg that hangs', async (t) => {
  const release = 'cd api && npx knex migrate:latest'
  const scripts = { start: 'node server.js', 'heroku-postbuild': release }
  for (const pg of ['^7.4.1', '^8.0.0']) {
    const files = { 'package.json': JSON.stringify({ scripts, dependencies: { pg } }), 'server.js': '' }
    const { text = '' } = await init(t, files)
    assert.partialDeepStrictEqual(parse(text), { services: { web: { build: true, release } } })
    assert.equal(/never connects.*npm add pg@8/.test(text), pg === '^7.4.1')
  }
})

test('warns of a Vite site that is built for another address', async (t) => {
  for (const base of ['https://pages.example/shop/', '/shop/', '/', './']) {
    const { text = '' } = await init(t, {
      'package.json': '{"scripts":{"build":"vite build"},"devDependencies":{"vite":"7"}}',
      'index.html': '<script type="module" src="/src/main.jsx"></script>',
      'vite.config.js': `export default { base: '${base}' }`,
    })
    assert.equal(text.includes(`load its scripts from ${base}`), base.includes('shop'), base)
  }
})

test('pg without settings gets the variables that it reads by itself', async (t) => {
  const envOf = async (code: string) => (await servicesOf(t, nodeApp(code, ['pg']))).services['web']?.env
  assert.deepEqual(await envOf('const pool = new pg.Pool()'), {
    PGHOST: '{url:db.host}',
    PGPORT: '{url:db.port}',
    PGUSER: '{url:db.user}',
    PGPASSWORD: '{url:db.password}',
    PGDATABASE: '{url:db.name}',
  })
  assert.deepEqual(await envOf('new Pool({ connectionString: process.env.DATABASE_URL })'), {
    DATABASE_URL: '{url:db}',
  })
})

test('the migration of Knex or Sequelize uses a section that its settings have', async (t) => {
  const section = '{ connection: process.env.DATABASE_URL }'
  const onlyDevelopment = `module.exports = {\n development: ${section},\n // production: {}\n}`
  const knex = nodeApp(LISTENS, ['pg'])
  const sequelize = nodeApp(LISTENS, ['pg', 'sequelize-cli'])
  const cases: [files: Files, release: string][] = [
    [{ ...knex, 'knexfile.js': onlyDevelopment }, 'knex migrate:latest --env development'],
    [{ ...knex, 'knexfile.js': `module.exports = ${section}` }, 'knex migrate:latest'],
    [
      { ...knex, 'knexfile.js': `const production = ${section}\nexport default { development: {}, production }` },
      'knex migrate:latest',
    ],
    [
      {
        ...nodeApp(LISTENS, ['pg'], { start: 'node server.js', migrate: 'knex migrate:latest' }),
        'knexfile.js': onlyDevelopment,
      },
      'knex migrate:latest --env development',
    ],
    [
      {
        ...sequelize,
        '.sequelizerc': "module.exports = { 'config': path.resolve('src', 'db.js') }",
        'src/db.js': onlyDevelopment,
      },
      'sequelize-cli db:migrate --env development',
    ],
  ]
  for (const [files, release] of cases) {
    const { services, stderr, text } = await servicesOf(t, files)
    assert.equal(services['web']?.release, release, text)
    assert.doesNotMatch(stderr, /warning/)
  }
})
