import assert from 'node:assert/strict'
import { realpathSync } from 'node:fs'
import { test, type TestContext } from 'node:test'
import { abilitiesOf } from '../../../src/base/cluster/node-abilities.ts'
import { migrationOf } from '../../../src/builds/detect/migrations.ts'
import { buildCommands } from '../../../src/builds/tool/commands.ts'
import { findSource } from '../../../src/builds/tool/source-files.ts'
import { proposeProject } from '../../../src/project-file/init/propose-project.ts'
import { parseProjectFile } from '../../../src/project-file/project/project-file.ts'
import { appAdvice } from '../../../src/runtime/processes/app-advice.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

type Files = Record<string, string>

const FLASK = { 'requirements.txt': 'flask\npsycopg2', 'app.py': 'app = Flask(__name__)' }
const NODES = abilitiesOf([{ labels: {}, servers: [], runtimes: { node: '26.1.0', python: '3.11' } }])

async function folderWith(t: TestContext, files: Files): Promise<string> {
  const folder = realpathSync(temporaryDirectory(t))
  await writeFolder(folder, files)
  return folder
}

async function propose(t: TestContext, files: Files): Promise<string> {
  const folder = await folderWith(t, files)
  const { text } = await proposeProject(folder, { name: 'shop', domain: 'test.example', nodes: NODES })
  return text
}

test('the build asks Go whether a program imports an indirect SQLite driver', async (t) => {
  const modules: [Files, RegExp][] = [
    [{ 'go.mod': 'module shop\nrequire github.com/mattn/go-sqlite3 v1.14.0 // indirect' }, /go list -deps/],
    [{ 'go.sum': 'github.com/mattn/go-sqlite3 v1.14.0 h1:a' }, /go list -deps/],
    [{ 'go.sum': 'github.com/mattn/go-sqlite3 v1.14.0/go.mod h1:a' }, /CGO_ENABLED:-0/],
  ]
  for (const [files, expected] of modules) {
    const folder = await folderWith(t, { 'go.mod': 'module shop', 'main.go': 'func main() {}', ...files })
    assert.match(buildCommands(await findSource(folder)).build.at(-1)?.line ?? '', expected)
  }
})

test('a Node.js server builds the package that writes into its public folder', async (t) => {
  const files = {
    'package.json': '{"scripts":{"start":"node index.js"},"dependencies":{"express":"5"}}',
    'index.js': 'app.listen(process.env.PORT)',
    'panel/package.json': '{"scripts":{"build":"vite build"}}',
  }
  assert.doesNotMatch(await propose(t, files), /cd panel/)

  const text = await propose(t, { ...files, 'panel/vite.config.js': "outDir: '../public/panel'" })
  assert.match(text, /cd panel && npm install --include=dev && npm run build/)
  assert.doesNotMatch(text, /path: panel|has its own packages/)
})

test("only the server's fixed port in a Procfile is replaced", async (t) => {
  const files = { 'requirements.txt': 'django', 'manage.py': 'setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")' }
  const lines: [string, string | undefined][] = [
    ['python manage.py runserver 0.0.0.0:8000', 'python3 manage.py runserver 0.0.0.0:$PORT'],
    ['python manage.py runserver --noreload', 'python3 manage.py runserver --noreload 0.0.0.0:$PORT'],
    ['pg_isready -p 5432 && gunicorn -b :8000 shop.wsgi', 'pg_isready -p 5432 && gunicorn -b :$PORT shop.wsgi'],
    ['gunicorn shop.wsgi', undefined],
  ]
  for (const [line, command] of lines) {
    const text = await propose(t, { ...files, Procfile: `web: ${line}` })
    assert.equal(parseProjectFile(text, 'p2p.yaml').services['web']?.command, command)
  }
})

test("DB_PWD gets the database's password", async (t) => {
  const text = await propose(t, { ...FLASK, 'db.py': 'connect(os.getenv("DB_HOST"), os.getenv("DB_PWD"))' })
  assert.match(text, /DB_PWD: "\{url:db\.password\}"/)
})

test('warns of a pinned version that no node has', async (t) => {
  assert.match(await propose(t, { ...FLASK, 'runtime.txt': 'python-3.9.1' }), /Python 3\.9, but the nodes have 3\.11/)
  assert.doesNotMatch(await propose(t, { ...FLASK, 'runtime.txt': 'python-3.11.9' }), /but the nodes have/)
})

test('a migration script runs without its .env', async (t) => {
  const folder = await folderWith(t, { 'package.json': '{"scripts":{"db:migrate":"node --env-file=.env up.js"}}' })
  assert.deepEqual(migrationOf(folder), { command: 'node up.js' })
})

test('a notice that PostgreSQL skips a statement gets no advice', () => {
  const spec = { manifest: {} } as Parameters<typeof appAdvice>[1]
  assert.equal(appAdvice('constraint "a" of relation "b" does not exist, skipping', spec, true), undefined)
  assert.match(appAdvice('relation "b" does not exist', spec, true) ?? '', /lacks this table/)
})

test('an app that uses TLS in production gets the plain URL', async (t) => {
  const text = await propose(t, {
    'package.json': '{"scripts":{"start":"node index.js"},"dependencies":{"express":"5","pg":"8"}}',
    'index.js': `new Pool({
      connectionString: process.env.DATABASE_URL,
      ssl: process.env.NODE_ENV === 'production' ? { rejectUnauthorized: false } : false,
    })`,
  })
  assert.match(text, /DATABASE_URL: "\{url:db\}"/)
})

test("a proposal knows the installed servers from the nodes' records, and guesses nothing without them", () => {
  const record = { labels: {}, servers: ['postgres:15.4', 'garage:2'] }
  assert.deepEqual(abilitiesOf([record, { labels: {} }])?.databases, ['garage:2', 'postgres:15', 'postgres:15.4'])
  assert.equal(abilitiesOf([{ labels: {} }])?.databases, undefined)
})

test('the scripts that get no service are named', async (t) => {
  const scripts = {
    start: 'node server.js',
    build: 'npm run assets',
    assets: 'node assets.js',
    test: 'node --test',
    worker: 'node worker.js',
    mailer: 'node mailer.js',
  }
  const files = { 'package.json': JSON.stringify({ scripts }), 'server.js': '', 'worker.js': '', 'mailer.js': '' }
  const said = async (more: Files): Promise<string> => {
    const folder = await folderWith(t, { ...files, ...more })
    return JSON.stringify(await proposeProject(folder, { name: 'shop', domain: 'test.example', nodes: NODES }))
  }

  assert.match(await said({}), /scripts of package\.json have no service: worker, mailer\./)
  assert.match(await said({ Procfile: 'web: npm start\nworker: npm run worker' }), /have no service: mailer\./)
})
