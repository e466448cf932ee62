import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { suite, type TestContext, test } from 'node:test'
import { messageOf } from '../../../src/base/errors.ts'
import { accessInCommand, accessInValue } from '../../../src/project-file/inheritance/production-access.ts'
import { fc } from '../../support/fast-check.ts'
import { HARMLESS_VARIABLES, PRODUCTION_COMMAND, PRODUCTION_VARIABLE } from '../../support/production-values.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'
import { type CopyKind, membersOf } from './copies.ts'

const LIVE = 'postgres://app:hunter22@db.example/live'
const noHost = { isOwn: () => false, ofProduction: [] }

interface Options {
  kind?: CopyKind
  environment?: string
  files?: Record<string, string>
  isCommitted?: boolean
}

/** @returns an empty text if the copy is accepted */
async function refusalOf(t: TestContext, text: string, options: Options = {}): Promise<string> {
  const folder = temporaryDirectory(t)
  await writeFolder(folder, { 'p2p.yaml': `name: shop\n${text}`, ...options.files })
  for (const args of options.isCommitted
    ? [
        ['init', '-q'],
        ['add', '-f', '.'],
      ]
    : [])
    execFileSync('git', args, { cwd: folder })
  return membersOf(folder, options.kind ?? 'staging', options.environment).then(() => '', messageOf)
}

suite('recognising values', () => {
  test('finds every documented form of a credential or an outside database', () => {
    const inValue = fc.property(PRODUCTION_VARIABLE, ([name, value]) => accessInValue(name, value, noHost).length > 0)
    fc.assert(inValue, { numRuns: 2_000 })
    fc.assert(fc.property(PRODUCTION_COMMAND, (command) => accessInCommand(command, noHost).length > 0))
  })

  test("finds nothing in harmless values, or in the addresses of the project's own services", () => {
    const own = [
      ['DB_HOST', '{uses:db}'],
      ['DB_PASSWORD', '{url:db.password}'],
      ['DATABASE_URL', '{url:db}?sslmode=disable'],
      ['DATABASE_URL', 'jdbc:postgresql://{url:db.host}:{url:db.port}/app'],
      ['DATABASE_URL', 'postgres://app:{secret:db|url}@127.0.0.1:{uses:db.port}/app'],
      ['DATABASE_URL', 'host={url:db.host} dbname=app password={url:db.password}'],
      ['DATABASE_URL', 'sqlite3:storage/production.sqlite3'],
      ['DATABASE_URL', '{volume:data}/app.db'],
      ['MYSQL_ROOT_HOST', '%'],
      ['SENTRY_DSN', 'https://0123456789abcdef0123456789abcdef@o1.ingest.sentry.io/2'],
    ] as const
    for (const [name, value] of [...HARMLESS_VARIABLES, ...own])
      assert.deepEqual(accessInValue(name, value, noHost), [], `${name}=${value}`)

    for (const command of [
      'psql "$DATABASE_URL" -f schema.sql',
      'mysql -h $DB_HOST -u app -p"$DB_PASSWORD" shop',
      'pg_isready -h 127.0.0.1 -p {port}',
      'uvicorn main:app --host 0.0.0.0 --port $PORT',
      'code-server --auth none',
      'python3 manage.py migrate auth && node server.js --token-file {file:token}',
    ])
      assert.deepEqual(accessInCommand(command, noHost), [], command)
  })
})

test('the refusal names the place, the cause and both lines to add, but not the value', async (t) => {
  const text = `services:\n  web: { path: ., env: { DATABASE_URL: "${LIVE}" } }\nenvironments: { staging: {} }`
  assert.equal(
    await refusalOf(t, text),
    'p2p.yaml:3:40: staging would inherit DATABASE_URL of web, which names a database outside the project. Write "env: { DATABASE_URL: VALUE }" under environments.staging.services.web, or remove it there with null. To share production\'s on purpose, write "shared: [DATABASE_URL]" under environments.staging',
  )
})

test("production and prod are production, as is an environment with the project's own name", async (t) => {
  const text = `services: { web: { path: ., env: { DB: "${LIVE}" } } }
environments: { production: {}, prod: {}, live: { name: shop }, qa: {} }`
  for (const environment of ['production', 'prod', 'live']) assert.equal(await refusalOf(t, text, { environment }), '')
  assert.match(await refusalOf(t, text, { environment: 'qa' }), /qa would inherit DB/)
})

test('a value that an alias copies from production is inherited, and one that the environment repeats is not', async (t) => {
  const base = `x-app: &app { path: ., env: &env { DB: "${LIVE}" } }\nx-own: &own { env: { DB: "postgres://test/a" } }\nservices: { web: *app }\n`
  const withStaging = (staging: string) => refusalOf(t, `${base}environments: { staging: ${staging} }`)

  assert.match(await withStaging('{ services: { web: { <<: *app } } }'), /would inherit DB/)
  assert.match(await withStaging('{ env: { DB: own }, services: { web: { env: *env } } }'), /would inherit DB/)
  assert.equal(await withStaging('{ services: { web: *own } }'), '')
  assert.equal(await withStaging(`{ env: { DB: "${LIVE}" } }`), '')
})

test("a new service inherits the project's variables, and a database does not get the environment's", async (t) => {
  const added = `env: { DB: "${LIVE}" }\nservices: { web: { path: . } }
environments: { staging: { services: { web: null, tool: { path: . } } } }`
  assert.match(await refusalOf(t, added), /^p2p\.yaml:2:12: staging would inherit DB, .* under environments\.staging, /)

  const database = `services: { db: { database: "postgres:17", env: { API_TOKEN: abcdef } } }
environments: { staging: { env: { API_TOKEN: own } } }`
  assert.match(await refusalOf(t, database), /would inherit API_TOKEN of db/)
})

test('a rehearsal inherits neither the values nor the shared names of the environment that it rehearses', async (t) => {
  const text = (preview: string): string => `services: { web: { path: . } }
environments:
  staging: { shared: [DB], env: { DB: "${LIVE}" } }
  ${preview}`
  const options = { kind: 'rehearsal', environment: 'staging' } as const

  for (const preview of ['', 'preview: {}'])
    assert.match(await refusalOf(t, text(preview), options), /^p2p\.yaml:4:\d+: a rehearsal would inherit DB/)
  assert.equal(await refusalOf(t, text('preview: { env: { DB: own } }'), options), '')
})

test('a scheduled job needs its own values only where it runs', async (t) => {
  const text = `services: { web: { path: . }, nightly: { path: ., cron: "0 3 * * *", env: { DB: "${LIVE}" } } }
environments: { staging: {}, preview: {} }`
  assert.equal(await refusalOf(t, text, { kind: 'preview' }), '')
  for (const kind of ['staging', 'dev'] as const) assert.match(await refusalOf(t, text, { kind }), /DB of nightly/)
})

test("loopback is outside the project, unless the port is one of the project's", async (t) => {
  const text = (port: string): string => `environments: { staging: {} }
services: { db: { database: "mysql:8.4" }, web: { path: ., env: { DB_HOST: 127.0.0.1, DB_PORT: "${port}" } } }`
  assert.match(await refusalOf(t, text('3306')), /would inherit DB_HOST/)
  assert.equal(await refusalOf(t, text('{url:db.port}')), '')
})

test("a URL of one of production's hosts is refused, and other mentions of that host are not", async (t) => {
  const withEnv = (env: string, kind: CopyKind = 'staging') =>
    refusalOf(
      t,
      `services: { web: { path: ., command: sleep 9, env: { ${env} } }, api: { path: ., command: sleep 9, hosts: [localhost] } }
environments: { staging: {}, prod: { services: { api: { hosts: [api.shop.example] } } } }`,
      { kind },
    )

  for (const kind of ['staging', 'dev'] as const) {
    assert.match(
      await withEnv('API: "https://api.shop.example"', kind),
      /API of web, .* Write \{host:api\} in place of/,
    )
    const harmless = `ALLOWED_HOSTS: api.shop.example, FROM: a@api.shop.example, COOKIE_DOMAIN: .api.shop.example, A: "https://{host:api}",
      CORS_ORIGIN: "https://api.shop.example", B: "https://cdn.api.shop.example", C: "https://api.shop.example.org", D: "http://localhost:9"`
    assert.equal(await withEnv(harmless.replace('\n', ''), kind), '')
  }
})

test('a wrong "shared" is refused', async (t) => {
  const refusal = (environments: string) =>
    refusalOf(t, `services: { web: { path: ., env: { API_TOKEN: abcdef } } }\nenvironments: { ${environments} }`)

  assert.match(
    await refusal('staging: { shared: [API_TOKN] }'),
    /^p2p\.yaml:3:\d+: environments\.staging\.shared: staging gets no variable, file or key named API_TOKN, so it cannot be shared\. Did you mean API_TOKEN\?/,
  )
  assert.doesNotMatch(await refusal('staging: { shared: [API_TOKEN=abcdef] }'), /abcdef/)
  assert.match(await refusal('staging: { shared: true }'), /shared: must be a list of names/)
  assert.match(await refusal('staging: {}, prod: { shared: [API_TOKEN] }'), /prod is production/)
  assert.match(await refusal('staging: { services: { web: { shared: [A] } } }'), /directly under an environment/)
})

suite('files in the folder', () => {
  const files = { '.env': `LOG_LEVEL=info\nDATABASE_URL=${LIVE}\n` }
  const project = (web: string, own = '{}'): string =>
    `services: { web: ${web} }\nenvironments: { staging: ${own}, local: ${own} }`

  test('a committed .env reaches a build, where only a variable of the service takes precedence', async (t) => {
    const built = '{ path: ., build: true, command: sleep 60 }'
    const committed = { files, isCommitted: true }
    assert.match(await refusalOf(t, project(built), committed), /^\.env: staging would inherit DATABASE_URL from/)
    assert.equal(await refusalOf(t, project(built, '{ env: { DATABASE_URL: own } }'), committed), '')
    assert.equal(await refusalOf(t, project(built, '{ shared: .env }'), committed), '')
    assert.equal(await refusalOf(t, project(built), { files }), '')
  })

  test("p2p dev accepts the developer's own .env, but not one that is production's env-file", async (t) => {
    const options = { files, kind: 'dev' } as const
    const removed = '{ services: { web: { env-file: null } } }'
    assert.equal(await refusalOf(t, project('{ path: . }'), options), '')
    assert.match(await refusalOf(t, project('{ path: ., env-file: .env }', removed), options), /DATABASE_URL from/)
    assert.equal(await refusalOf(t, project('{ path: ., env-file: .env }', removed), { files }), '')
  })

  test('a Dockerfile must not copy an env file into the image', async (t) => {
    const withImage = (more: Record<string, string>, isCommitted = true) =>
      refusalOf(t, project('{ path: . }'), { files: { ...files, ...more }, isCommitted })
    const Dockerfile = 'FROM scratch\nCOPY . /app\n'
    assert.match(await withImage({ Dockerfile }), /the file \.env in the image of web.* to \.dockerignore/)
    assert.equal(await withImage({ Dockerfile }, false), '')
    assert.match(
      await withImage({ Dockerfile: 'FROM scratch\nCOPY .env /app/\n' }, false),
      /the file \.env in the image/,
    )
    assert.equal(await withImage({ Dockerfile, '.dockerignore': '.env' }), '')
    assert.equal(await withImage({ Dockerfile: 'FROM scratch\nCOPY src .\n' }), '')
  })

  test("a framework's settings for production must not name an outside database, unless a variable replaces them", async (t) => {
    const rails = (production: string): string =>
      `<% size = 5 %>\ndefault: &default\n  pool: <%= ENV.fetch("THREADS") { 5 } %>\ntest:\n  host: ci.example\nproduction:\n  <<: *default\n  ${production}\n`
    const spring = 'src/main/resources/application-prod'
    const cases = [
      ['config/production.json', '{ "db": { "host": "HOST" } }', 'NODE_ENV'],
      ['config/database.yml', rails('host: HOST'), 'DATABASE_URL'],
      ['config/database.yml', rails('cache: { host: HOST }'), 'CACHE_DATABASE_URL'],
      ['config/database.yml', rails('url: postgres://HOST/shop'), 'RAILS_ENV'],
      [`${spring}.properties`, 'spring.datasource.url=jdbc:postgresql://HOST/shop', 'SPRING_DATASOURCE_URL'],
      [`${spring}.yml`, 'spring: { datasource: { url: "jdbc:mysql://HOST/shop" } }', 'SPRING_PROFILES_ACTIVE'],
      [
        'appsettings.Production.json',
        '// Live\n{ "ConnectionStrings": { "Main": "Server=HOST;Database=shop" } }',
        'ConnectionStrings__Main',
      ],
    ] as const
    for (const [file, text, variable] of cases) {
      const refusal = (host: string, own?: string, kind: CopyKind = 'staging') =>
        refusalOf(t, project('{ path: ., command: sleep 9 }', own), {
          kind,
          files: { [file]: text.replace('HOST', host) },
        })

      assert.ok((await refusal('db.example')).startsWith(`${file}: staging would inherit`), text)
      assert.equal(await refusal('db.example', `{ env: { ${variable}: own } }`), '')
      assert.equal(await refusal('db.example', `{ shared: ${file} }`), '')
      assert.equal(await refusal('db.example', '{}', 'dev'), '')
      for (const host of ['localhost', '127.0.0.1', 'db']) assert.equal(await refusal(host), '')
    }

    const generated = rails(
      'host: <%= ENV.fetch("DB_HOST") { "127.0.0.1" } %>\n  password: <%= ENV["SHOP_DATABASE_PASSWORD"] %>',
    )
    assert.equal(await refusalOf(t, project('{ path: . }'), { files: { 'config/database.yml': generated } }), '')
  })

  test("a Procfile's release command and the settings in a mounted folder are searched", async (t) => {
    const procfile = { files: { Procfile: `release: psql ${LIVE} -f schema.sql` } }
    assert.match(await refusalOf(t, project('{ path: . }'), procfile), /^Procfile: staging would inherit "release"/)
    assert.equal(await refusalOf(t, project('{ path: . }', '{ services: { web: { release: false } } }'), procfile), '')

    const mounted = project('{ image: app, container: { mounts: { /etc/app: etc } } }')
    const harmless = { 'etc/site.conf': 'proxy_pass http://app/?token=$arg_token;', 'etc/README.md': LIVE }
    assert.equal(await refusalOf(t, mounted, { files: harmless }), '')
    assert.match(await refusalOf(t, mounted, { files: { 'etc/db.toml': `url = "${LIVE}"` } }), /the file etc in/)
  })

  test('a mounted file and an env file in a command are searched', async (t) => {
    const mounted = project('{ image: app, container: { mounts: { /etc/app.ini: app.ini } } }')
    const withSettings = (text: string) => refusalOf(t, mounted, { files: { 'app.ini': text } })
    assert.match(await withSettings('[mail]\npassword = hunter22'), /the file app\.ini .* holds a credential/)
    assert.equal(await withSettings('[mail]\n; password = example\nport = 25'), '')

    const sourced = project('{ path: ., command: node --env-file=live.env app.js }')
    assert.match(await refusalOf(t, sourced, { files: { 'live.env': 'ACCOUNT=1' } }), /the file live\.env in "command"/)
  })
})
