import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { detectService } from '../../../src/builds/detect/detect-service.ts'
import { provideFile } from '../../../src/cli/deploy/push-file.ts'
import { processContext } from '../../../src/cli/process-context.ts'
import { chooseProject } from '../../../src/project-file/init/choose-project.ts'
import { proposeProject } from '../../../src/project-file/init/propose-project.ts'
import { parseProjectFile } from '../../../src/project-file/project/project-file.ts'
import type { PushClientInput } from '../../../src/pushes/contract/repository.ts'
import { fc } from '../../support/fast-check.ts'
import { writeFolder } from '../bundles/archive/support.ts'
import { fakeUser } from '../cli/fake-context.ts'

type Files = Record<string, string>

const CONTEXT = processContext()
const EXPRESS = {
  'package.json': '{"scripts":{"start":"node main.js"},"dependencies":{"express":"5"}}',
  'main.js': 'require("./lib/http").start()',
}
const FLASK = { 'requirements.txt': 'flask', 'app.py': 'app = Flask(__name__)' }
const BOT = { 'requirements.txt': 'schedule', 'main.py': 'run()' }
const IMAGE = { Dockerfile: 'FROM node:24\nWORKDIR /app\nCOPY . .\nEXPOSE 3000\nCMD ["npm", "start"]' }
const DATABASE = 'db: { image: postgres }'

const compose = (...services: string[]): Files => ({ 'compose.yaml': `services: { ${services.join(', ')} }` })
const dockerfile = (...lines: string[]): Files => ({ Dockerfile: ['FROM python:3.13', ...lines].join('\n') })

async function folderWith(t: TestContext, files: Files): Promise<string> {
  const { folder } = fakeUser(t)
  await writeFolder(folder, files)
  return folder
}

async function propose(t: TestContext, files: Files, hasEngine = false) {
  const proposed = await proposeProject(await folderWith(t, files), {
    name: 'shop',
    domain: 'test',
    nodes: { hasEngine },
  })
  return { ...proposed, services: parseProjectFile(proposed.text, 'p2p.yaml').services }
}

async function push(t: TestContext, files: Files, input: Partial<PushClientInput> = {}) {
  const stderr = { write: () => true }
  const cli = { ...CONTEXT, stderr, environment: {}, workingDirectory: await folderWith(t, files) }
  return provideFile(cli, { token: '', project: 'shop', variables: { prefix: 'shop', values: {} }, ...input })
}

test('a Compose file is the plan only if it runs the app in production', async (t) => {
  const app = { ...EXPRESS, ...IMAGE }
  const ofDatabase = { 'db/Dockerfile': 'FROM postgres\nCOPY db/init.sql /' }
  const cases: [files: Files, isPlan: boolean, hasEngine?: boolean][] = [
    [{ ...app, ...compose('web: { build: . }', DATABASE) }, true],
    [{ ...app, ...compose('web: { image: shop, x-p2p-hosts: [shop.example] }') }, true],
    [compose('blog: { image: ghost }', DATABASE), true],
    [{ ...app, ...compose('web: { build: . }') }, false, false],
    [{ ...app, ...compose(DATABASE) }, false],
    [{ ...app, ...compose('web: { image: team/shop }') }, false],
    [{ ...app, ...compose('web: { build: ., profiles: [all] }', DATABASE) }, false],
    [{ ...app, ...compose('web: { build: ., volumes: ["./:/app"] }') }, false],
    [{ ...app, ...compose('web: { build: ., command: npm run dev }') }, false],
    [{ ...app, ...compose('web: { build: { target: dev } }') }, false],
    [{ ...app, ...compose('web: { build: ., develop: { watch: [] } }') }, false],
    [{ ...app, ...ofDatabase, ...compose('db: { build: { dockerfile: db/Dockerfile } }') }, false],
    [{ ...app, 'compose.yaml': 'services: [' }, false],
    [{ 'Cargo.toml': '', ...compose(DATABASE) }, false],
  ]

  for (const [files, isPlan, hasEngine = true] of cases) {
    const { composeFile } = await chooseProject(await folderWith(t, files), { nodes: { hasEngine } })
    assert.equal(composeFile, isPlan ? 'compose.yaml' : undefined, JSON.stringify(files))
  }
})

test('a project that was deployed from a Compose file keeps it', async (t) => {
  const files = { ...EXPRESS, ...compose(DATABASE) }

  assert.equal(typeof (await push(t, files)).file, 'object')
  assert.equal((await push(t, files, { usesCompose: true })).file, 'own')
  assert.equal((await push(t, files, { usesCompose: true, preview: 'sale' })).file, 'own')
})

test('p2p init and a push decide alike for any repository', async (t) => {
  const below = (files: Files): Files =>
    Object.fromEntries(Object.entries(files).map(([path, text]) => [`api/${path}`, text]))
  const services = ['web: { build: . }', 'api: { build: api }', 'jobs: { build: ., command: node jobs.js }', DATABASE]
  const parts = fc.tuple(
    fc.constantFrom({}, EXPRESS, FLASK, BOT, { 'Cargo.toml': '' }, { Gemfile: '' }, { 'index.html': 'open' }),
    fc.constantFrom({}, below(FLASK), below({ ...EXPRESS, ...IMAGE })),
    fc.constantFrom<Files>({}, IMAGE, { Procfile: 'worker: python main.py' }),
    fc.subarray(services).map((chosen) => (chosen.length > 0 ? compose(...chosen) : {})),
  )

  const agree = fc.asyncProperty(parts, async (chosen) => {
    const files = Object.assign({}, ...chosen) as Files
    const { file, error } = await push(t, files, { domain: 'apps.example' })

    const user = fakeUser(t)
    await writeFolder(user.folder, files)
    const { code, stderr } = await user.run('init', 'shop', '--from', '.', '--domain', 'apps.example')
    const written = join(user.folder, 'p2p.yaml')

    assert.equal(stderr.includes('p2p deploy compose.yaml'), file === 'own')
    assert.equal(code !== 0, error !== undefined)
    if (error) assert.ok(!existsSync(written))
    else if (typeof file === 'object') assert.equal(readFileSync(written, 'utf8'), file.files[0]?.text)
  })
  await fc.assert(agree, { numRuns: 40 })
})

test('without an engine, a program gets the command and the directory of its container', async (t) => {
  const nested = { 'requirements.txt': 'fastapi', 'src/shop/api.py': '' }
  const server = 'CMD ["uvicorn", "shop.api:app", "--host", "0.0.0.0", "--port", "80", "--reload"]'
  const uvicorn = 'uvicorn shop.api:app --host 0.0.0.0 --port $PORT'
  const cases: [files: Files, command: string | undefined][] = [
    [{ ...nested, ...dockerfile('WORKDIR /code', 'COPY src .', server) }, `cd src && exec ${uvicorn}`],
    [{ ...nested, ...dockerfile('COPY . /app', 'WORKDIR /app/src', server) }, `cd src && exec ${uvicorn}`],
    [
      { ...nested, ...dockerfile('WORKDIR /app', 'COPY . .', 'ENV PYTHONPATH=/app/src', server) },
      `export PYTHONPATH=src && exec ${uvicorn}`,
    ],
    [
      { ...FLASK, ...dockerfile('ENTRYPOINT ["tini", "--"]', 'CMD ["sh", "-c", "/venv/bin/gunicorn -b :80 app:app"]') },
      'gunicorn -b :$PORT app:app',
    ],
    [{ ...EXPRESS, 'live.js': '', Dockerfile: 'FROM node\nCMD node live.js' }, 'node live.js'],
    [{ ...FLASK, 'run.sh': 'gunicorn -b :$PORT app:app', ...dockerfile('CMD ./run.sh') }, 'bash run.sh'],
    // These would fail outside their image, or are no better than what is detected.
    [{ ...FLASK, 'run.sh': 'echo >/etc/shop\ngunicorn -b :$PORT app:app', ...dockerfile('CMD ./run.sh') }, undefined],
    [{ ...FLASK, ...dockerfile('CMD python app.py') }, undefined],
    [{ ...FLASK, Procfile: 'web: gunicorn app:app', ...dockerfile('CMD gunicorn -w 9 app:app') }, undefined],
    [{ ...EXPRESS, Dockerfile: 'FROM node\nCMD node server.js' }, undefined],
  ]

  for (const [files, command] of cases) {
    const { web } = (await propose(t, files)).services
    assert.deepEqual([web?.command, web?.build, web?.hosts], [command, { dockerfile: false }, ['shop.test']])
  }
})

test("a Compose file's other commands become workers and the release command", async (t) => {
  const { services, summary } = await propose(t, {
    ...FLASK,
    ...dockerfile('WORKDIR /app', 'COPY . .'),
    ...compose(
      'web: { build: ., ports: [80], depends_on: { seed: { condition: service_completed_successfully } } }',
      'jobs: { build: ., command: [rq, worker] }',
      'tables: { build: ., command: flask db upgrade }',
      'seed: { build: ., command: flask seed }',
    ),
  })

  assert.deepEqual(Object.keys(services), ['web', 'jobs'])
  assert.deepEqual([services['web']?.release, services['jobs']?.command], ['flask db upgrade', 'rq worker'])
  assert.match(summary.join('\n'), /seed of compose\.yaml was left out/)
})

test('a start script or a Dockerfile comes before a main file that is not a service', async (t) => {
  const kindOf = async (files: Files) => (await detectService(await folderWith(t, files), {})).kind

  assert.equal(await kindOf(EXPRESS), 'program')
  assert.equal(await kindOf({ ...EXPRESS, 'main.js': 'export default app' }), 'program')
  assert.equal(await kindOf({ 'main.ts': 'Deno.serve(handle)', ...IMAGE }), 'dockerfile')
  assert.equal(await kindOf({ ...EXPRESS, ...IMAGE, 'main.js': 'export class Run {}' }), 'described')
})

const NODE_BOT = { 'package.json': '{"scripts":{"start":"node bot.js"}}', 'bot.js': 'run()' }
const GO_BOT = { 'go.mod': 'module example.com/bot\ngo 1.24\n', 'main.go': 'package main\nfunc main() {}' }
const BOT_IMAGE = { Dockerfile: 'FROM base\nWORKDIR /app\nCOPY . .\nCMD ["./run"]' }
const WORKER_LINE = { Procfile: 'worker: ./run\nrelease: ./migrate' }
const BUILT = 'bot: { build: . }'

for (const [name, app] of Object.entries({ 'Node.js': NODE_BOT, Go: GO_BOT })) {
  test(`an app in ${name} that is declared as a worker gets no host`, async (t) => {
    for (const hasEngine of [true, false])
      for (const files of [
        WORKER_LINE,
        { ...WORKER_LINE, ...BOT_IMAGE },
        { ...BOT_IMAGE, ...compose(BUILT, DATABASE) },
      ]) {
        const { services, text } = await propose(t, { ...app, ...files }, hasEngine)
        assert.deepEqual(Object.keys(services), ['worker'], text)
        assert.doesNotMatch(text, /\bweb\b|hosts|PORT/)
        assert.equal(services['worker']?.release, 'Procfile' in files ? './migrate' : undefined)
      }
  })

  test(`an app in ${name} keeps its host unless a file declares otherwise`, async (t) => {
    const variants: Files[] = [
      {},
      { Procfile: 'release: ./migrate\nconsole: sh' },
      { ...WORKER_LINE, Dockerfile: `${BOT_IMAGE.Dockerfile}\nEXPOSE 80` },
      { ...WORKER_LINE, 'a.js': 'process.env.APP_PORT', 'a.go': 'os.Getenv("APP_PORT")' },
      compose('bot: { build: ., expose: [80] }'),
      compose('bot: { build: ., labels: [traefik.enable=true] }'),
      compose('bot: { build: ., network_mode: host }'),
      compose(BUILT, 'front: { image: other, depends_on: [bot] }'),
      compose(BUILT, 'front: { image: caddy }'),
    ]
    for (const files of variants) {
      const { services, text } = await propose(t, { ...app, ...BOT_IMAGE, ...files }, true)
      assert.deepEqual(services['web']?.hosts, ['shop.test'], text)
    }
  })
}

test('an app without a server gets no host, and its command is guessed or asked for', async (t) => {
  for (const script of ['main.py', 'app.py', 'bot.py']) {
    const { services } = await propose(t, { 'requirements.txt': 'schedule', [script]: 'run()' })
    assert.deepEqual(services, { worker: { path: '.', build: true, command: `python3 ${script}`, grant: ['net'] } })
  }

  const unclear = { 'requirements.txt': 'schedule', 'a.py': '', 'b.py': '' }
  const [warning] = (await propose(t, unclear)).setup.warnings
  assert.deepEqual([warning?.isFatal, warning?.until], [true, { service: 'worker', path: ['command'] }])

  const user = fakeUser(t)
  await writeFolder(user.folder, unclear)
  user.stderrTerminal = { columns: 80, rows: 24 }
  user.typed = ['python3 b.py\n']
  await user.run('init', 'shop', '--from', '.')
  const text = readFileSync(join(user.folder, 'p2p.yaml'), 'utf8')
  assert.match(text, /command: python3 b\.py/)
  assert.doesNotMatch(text, /Before the first deploy/)
})

test("a name without Latin letters gives way to the folder's", async (t) => {
  const json = '{"name":"习惯","scripts":{"start":"node main.js"}}'
  const root = await folderWith(t, { 'habits/package.json': json, '习惯/package.json': json })

  assert.equal((await proposeProject(join(root, 'habits'))).name, 'habits')
  assert.match((await proposeProject(join(root, '习惯'))).name, /^app-[\da-f]{6}$/)
})

test('a variable that the code can do without is no question', async (t) => {
  const uses = [
    'if os.environ.get("SPARE"):\n    os.environ.get("SPARE").split(",")',
    "a = int(os.getenv('SPARE')) if os.getenv('SPARE') else 1",
    'def serve(environ):\n    return environ["SPARE"] + request.environ["SPARE"]',
    'try:\n    a = os.environ["SPARE"]\nexcept KeyError:\n    a = 1',
    'os.environ.setdefault("SPARE", "1")\na = os.environ["SPARE"]',
  ]

  for (const use of uses) {
    const { missingVariables } = await propose(t, {
      ...FLASK,
      'settings.py': `${use}\nos.environ["NEEDED"]`,
      '.env.example': 'NEEDED=',
    })
    assert.deepEqual(missingVariables, ['NEEDED'], use)
  }
})

test("a Compose file's other services are named, but not the app or a database that the proposal has", async (t) => {
  const app = { ...FLASK, 'requirements.txt': 'flask\npsycopg' }
  const published = ['web: { image: team/shop:1 }', 'api: { image: team/store, depends_on: [db] }']

  for (const service of published) {
    const { text } = await propose(t, { ...app, ...compose(DATABASE, service, 'search: { image: solr }') })
    assert.match(text, /also runs search\./)
  }
})

test('the start command of a generated image is shown only if a node can run that image', async (t) => {
  assert.match((await propose(t, FLASK, true)).text, /--bind 0\.0\.0\.0/)
  assert.doesNotMatch((await propose(t, FLASK)).text, /0\.0\.0\.0/)
})

test('a guess from source text blocks no deploy', async (t) => {
  const { missingSecrets, setup } = await propose(t, {
    'package.json': '{"scripts":{"build":"next build","start":"next start"},"dependencies":{"next":"15"}}',
    'app/pay.ts': 'pay(process.env.STRIPE_KEY!)\ndb.sync({ force: true })',
    '.env.example': 'STRIPE_KEY=',
  })

  const fatal = setup.warnings.filter(({ isFatal }) => isFatal)
  assert.deepEqual([missingSecrets, fatal, setup.questions.map(({ variable }) => variable)], [[], [], ['STRIPE_KEY']])
})

test('an address that the app composes from its parts keeps that default', async (t) => {
  const settings = (parts: string): Files => ({
    ...FLASK,
    'requirements.txt': 'flask\npsycopg',
    'settings.py': `getenv("DB_HOST"), getenv("DB_PASSWORD")\nuri = getenv("DB_URI", f"${parts}/shop")`,
  })
  const isSet = async (parts: string) => 'DB_URI' in ((await propose(t, settings(parts))).services['web']?.env ?? {})

  assert.deepEqual([await isSet('app:{DB_PASSWORD}@{DB_HOST}'), await isSet('{DB_HOST}')], [false, true])
})
