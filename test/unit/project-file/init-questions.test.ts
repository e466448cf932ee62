import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { proposeProject } from '../../../src/project-file/init/propose-project.ts'
import { hostnamesOf, hostnameWarnings, withHostnames } from '../../../src/project-file/project/host-placeholder.ts'
import { parseProjectFile } from '../../../src/project-file/project/project-file.ts'
import { writeFolder } from '../bundles/archive/support.ts'
import { fakeUser } from '../cli/fake-context.ts'

type Files = Record<string, string>

const node = (code: string): Files => ({
  'package.json': '{"scripts":{"start":"node server.js"},"dependencies":{"express":"5"}}',
  'server.js': `${code}\napp.listen(process.env.PORT)`,
})
const python = (code: string): Files => ({ 'requirements.txt': 'fastapi', 'main.py': `app = FastAPI()\n${code}` })
const go = (code: string): Files => ({ 'go.mod': 'module a', 'main.go': code })
const spring = (settings: string): Files => ({
  'pom.xml': '<artifactId>spring-boot-starter-web</artifactId><artifactId>postgresql</artifactId>',
  'src/main/resources/application.yml': settings,
})

async function propose(t: TestContext, files: Files) {
  const { folder } = fakeUser(t)
  await writeFolder(folder, files)
  const proposed = await proposeProject(folder, { name: 'shop' })
  return { ...proposed, web: parseProjectFile(proposed.text, 'p2p.yaml').services['web'] ?? {} }
}

test('a declared variable that the app needs is a question, and an optional one is not', async (t) => {
  const apps = [
    {
      ...node('use(process.env.NEEDED, process.env.SPARE)\nprocess.env.SIZE || 1\nif (process.env.MAIL) mail()'),
      '.env.example': 'NEEDED=\r\nSIZE=\r\nMAIL=\r\nUNUSED=\r\n\r\n# Optional\r\nSPARE=',
    },
    {
      ...node('const schema = {\n  SPARE: z.string().optional(),\n}'),
      'config.js': 'use(process.env.NEEDED, process.env.SPARE, process.env.SIZE)',
      '.env.example': 'NEEDED=\nSPARE=\nSIZE=',
      Dockerfile: 'FROM node\nENV SIZE=1\nCMD node server.js',
    },
    { ...python('os.environ["NEEDED"]\nos.getenv("SPARE", 1)'), '.env.example': 'NEEDED=\nSPARE=' },
    { Gemfile: 'gem "puma"', 'config.ru': '', 'app.rb': 'ENV.fetch("NEEDED")\nENV.fetch("SPARE") { 1 }' },
    { ...spring('a: ${SPARE}'), 'src/main/resources/application-prod.properties': 'a=1\nb=${NEEDED}' },
    {
      'pom.xml': '<artifactId>quarkus-rest</artifactId>',
      'src/main/resources/application.properties': '%prod.a=${NEEDED}\na=${SPARE}\n%dev.b=${LOCAL}',
    },
    spring('a: ${NEEDED}\nb: ${SPARE:}\n---\nspring.config.activate.on-profile: dev\nc: ${LOCAL}'),
    { ...spring('spring:\n  datasource:\n    url: ${STORE}'), 'src/main/java/A.java': '@Value("${NEEDED}") String a;' },
  ]

  for (const files of apps)
    assert.deepEqual((await propose(t, files)).missingVariables, ['NEEDED'], JSON.stringify(files))
})

test('a name that only the code has is listed, but not asked for', async (t) => {
  const { text, steps } = await propose(t, node('if (!process.env.ISSUER) throw new Error("OIDC_ISSUER must be set")'))
  assert.deepEqual(steps, [])
  assert.match(text, /may read these variables.*: ISSUER\n/)
})

test('each question comes with its command, which quotes neither a credential nor shell syntax', async (t) => {
  const proposed = await propose(t, {
    ...node('use(process.env.REGION, process.env.STRIPE_KEY, process.env.TITLE)'),
    '.env.example': 'REGION=eu-west\nSTRIPE_KEY=hunter2\nTITLE=$(date)',
  })

  const commands = proposed.steps.map((step) => step.split('Run: p2p env set shop --create ')[1])
  assert.deepEqual(commands, ['REGION=eu-west', '--secret STRIPE_KEY', 'TITLE=VALUE'])
  assert.doesNotMatch(JSON.stringify(proposed), /hunter2/)
  assert.doesNotMatch(proposed.text, /eu-west/)
})

test("the app's own address is filled in, and that of another server is not", async (t) => {
  const url = 'https://{host:web}'
  const cases: [files: Files, variable: string, value: string | undefined][] = [
    [node('process.env.APP_URL'), 'APP_URL', url],
    [spring('app:\n  base-url: ${APP_BASE_URL:https://short.example}'), 'APP_BASE_URL', url],
    [spring('app:\n  baseUrl: http://localhost:8080/'), 'APP_BASEURL', `${url}/`],
    [go('getEnv("BASE_URL", "http://localhost:8080")'), 'BASE_URL', url],
    [node('process.env.SSO_CALLBACK_URL || "http://localhost:3000/back"'), 'SSO_CALLBACK_URL', `${url}/back`],
    [python('os.getenv("ALLOWED_HOSTS", "localhost")'), 'ALLOWED_HOSTS', '{host:web}'],
    [{ ...python(''), '.env.example': 'ALLOWED_HOSTS=["localhost"]' }, 'ALLOWED_HOSTS', '["{host:web}"]'],
    [go('getEnv("BASE_URL", "https://api.weather.example")'), 'BASE_URL', undefined],
    [python('os.getenv("BASE_URL", "http://localhost:11434/v1")'), 'BASE_URL', undefined],
  ]

  for (const [files, variable, value] of cases)
    assert.equal((await propose(t, files)).web.env?.[variable], value, JSON.stringify(files))
})

test('{host:KEY} is the first hostname of a service, and a warning says when there is none', () => {
  const env = { URL: 'https://{host:web}/a' }
  const expand = (hosts: string[], unrouted: string[] = []) => {
    const services = { web: { hosts }, worker: { env } }
    const hostnames = hostnamesOf(services, unrouted)
    const keys = withHostnames({ env, generated: [], written: {} }, hostnames)
    return [keys.env?.['URL'], ...hostnameWarnings(services, hostnames)]
  }

  const withoutHost = ['https://localhost/a', '{host:web} is localhost until web has "hosts" in the file']
  assert.deepEqual(expand(['*.shop.example', 'Shop.example/api', 'b.example']), ['https://shop.example/a'])
  assert.deepEqual(expand([]), withoutHost)
  assert.deepEqual(expand(['shop.example'], ['web']), withoutHost)
})

test("a signing key with a public default is generated, and an admin's password is asked for", async (t) => {
  const java = await propose(t, spring('security:\n  jwt:\n    secret-key: abcdefgh'))
  assert.deepEqual(java.web.secrets, { SECURITY_JWT_SECRET_KEY: { generate: true, length: 128 } })

  const code = 'getEnv("SHOP_SESSION_SECRET", "a")\ngetEnv("SUPABASE_JWT_SECRET", "a")\ngetEnv("ADMIN_PASSWORD", "a")'
  const { web, missingVariables } = await propose(t, go(code))
  assert.deepEqual([Object.keys(web.secrets ?? {}), missingVariables], [['SHOP_SESSION_SECRET'], ['ADMIN_PASSWORD']])
})

test('on a terminal, plain answers go into the file, and secret ones never do', async (t) => {
  const user = fakeUser(t)
  await writeFolder(user.folder, {
    ...node('use(process.env.REGION, process.env.OWNER, process.env.FEED, process.env.CITY, process.env.API_KEY)'),
    '.env.example': 'REGION=eu\nOWNER=\nFEED=\nCITY=\nAPI_KEY=',
  })
  user.stderrTerminal = { columns: 80, rows: 24 }
  user.typed = ['\n', 'Ada: #1\n', 'https://ada:hunter2@feed.example\n', '\n']

  const { stderr } = await user.run('init', 'shop', '--from', '.')
  const text = readFileSync(join(user.folder, 'p2p.yaml'), 'utf8')
  assert.deepEqual(parseProjectFile(text, 'p2p.yaml').services['web']?.env, { REGION: 'eu', OWNER: 'Ada: #1' })
  assert.deepEqual(stderr.match(/(?<=--create ).*/g), ['--secret FEED', 'CITY=VALUE', '--secret API_KEY'])
  assert.doesNotMatch(text + stderr, /hunter2/)
})

test('a start script that cannot work is a fatal warning, with the corrected command if that is known', async (t) => {
  const cases: [start: string, command?: string][] = [
    ['PORT=80 node --env-file=.env server.js', 'PORT=$PORT node server.js'],
    ['pm2 start server.js --name shop', 'node server.js'],
    ['pm2 start ecosystem.config.js'],
  ]

  for (const [start, set] of cases) {
    const json = JSON.stringify({ scripts: { start }, dependencies: { express: '5' } })
    const [warning] = (await propose(t, { ...node(''), 'package.json': json })).setup.warnings
    assert.equal(warning?.isFatal, true, start)
    assert.deepEqual(warning.fix?.edits, set && [{ service: 'web', path: ['command'], set }])
  }
})
