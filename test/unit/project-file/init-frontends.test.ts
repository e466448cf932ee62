import assert from 'node:assert/strict'
import { realpathSync } from 'node:fs'
import { test, type TestContext } from 'node:test'
import type { NodeAbilities } from '../../../src/base/cluster/node-abilities.ts'
import { proposeProject } from '../../../src/project-file/init/propose-project.ts'
import { parseProjectFile } from '../../../src/project-file/project/project-file.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

type Files = Record<string, string>

const VITE = {
  'package.json': '{"scripts":{"build":"vite build"},"devDependencies":{"vite":"7"}}',
  'index.html': '<script src="/src/a.js">',
}
const EXPRESS = {
  'package.json': '{"scripts":{"start":"node index.js"},"dependencies":{"express":"5"}}',
  'index.js': 'app.listen(process.env.PORT || 3001)',
}
const FASTAPI = { 'requirements.txt': 'fastapi', 'main.py': 'app = FastAPI()' }

function below(folder: string, files: Files): Files {
  return Object.fromEntries(Object.entries(files).map(([path, content]) => [`${folder}/${path}`, content]))
}

async function propose(t: TestContext, files: Files, nodes?: NodeAbilities) {
  const folder = realpathSync(temporaryDirectory(t))
  await writeFolder(folder, files)

  const { text, summary } = await proposeProject(folder, { name: 'shop', domain: 'test.example', nodes })
  const { services } = parseProjectFile(text, 'p2p.yaml')
  const routesOf = (key: string): string => String(services[key]?.hosts).replaceAll('.test.example', '')
  return { text, summary, services, routesOf }
}

function proposePair(t: TestContext, client: Files, server: Files = {}): ReturnType<typeof propose> {
  return propose(t, { ...below('client', { ...VITE, ...client }), ...below('server', { ...EXPRESS, ...server }) })
}

test("routes the paths of a development proxy to the API, on the frontend's host", async (t) => {
  const target = `target: 'http://localhost:3001'`
  const cases: [file: string, source: string, routes: string, stripped?: string[]][] = [
    ['vite.config.js', `alias: { '/@': src }, proxy: { '/v1': 'http://localhost:3001' }`, 'shop/v1'],
    ['vite.config.ts', `proxy: { '^/(api|auth)/.*': { target: env.API } }`, 'shop/api,shop/auth'],
    [
      'vite.config.ts',
      `proxy: { '/api': { ${target}, rewrite: (p) => p.replace(/^\\/api/, '') }, '/socket.io': { ${target}, ws: true } }`,
      'shop/api,shop/socket.io',
      ['/api'],
    ],
    [
      'vite.config.js',
      `proxy: { '/api': { target: 'http://localhost:1/api', rewrite: (p) => p.replace(/^\\/api/, '') } }`,
      'shop/api',
    ],
    ['vue.config.js', `proxy: { '^/api': { pathRewrite: { '^/api': '/' }, ${target} } }`, 'shop/api', ['/api']],
    [
      'src/proxy.conf.json',
      '{"/api/**":{"target":"http://localhost:1","pathRewrite":{"^/api":""}}}',
      'shop/api',
      ['/api'],
    ],
    ['proxy.conf.js', `[{ context: ['/a', '/b'], ${target} }]`, 'shop/a,shop/b'],
    ['src/setupProxy.js', `app.use('/api', createProxyMiddleware({ ${target} }))`, 'shop/api'],
    ['nginx.conf', 'location /api/ { proxy_pass http://server:3001/; }', 'shop/api', ['/api']],
    ['next.config.js', `rewrites: [{ source: '/api/:p*', destination: 'http://localhost:1/api/:p*' }]`, 'shop/api'],
    ['package.json', VITE['package.json'].replace('{', '{"proxy":"http://localhost:3001",'), 'shop/api'],
  ]
  for (const [file, source, routes, stripped] of cases) {
    const { services, routesOf } = await proposePair(t, { [file]: source })
    assert.deepEqual(
      [routesOf('client'), routesOf('server'), services['server']?.['strip-prefix']],
      ['shop', routes, stripped],
      source,
    )
  }
})

test("gives a frontend its API's address in the form of the example", async (t) => {
  const cases: [example: string, value: string, routes: string][] = [
    ['http://localhost:3001/api/v1/', 'https://{host:client}/api/v1/', 'shop/api'],
    ['/api', '/api', 'shop/api'],
    ['ws://localhost:3001/live', 'wss://{host:client}/live', 'shop/live'],
    ['http://localhost:3001', 'https://{host:server}', 'shop-server'],
  ]
  for (const [example, value, routes] of cases) {
    const { services, routesOf } = await proposePair(t, { '.env.example': `VITE_API_URL=${example}` })
    assert.deepEqual([services['client']?.env, routesOf('server')], [{ VITE_API_URL: value }, routes])
  }
})

test("a frontend with a server keeps its own paths, and never gets its own address as its API's", async (t) => {
  const next = {
    'package.json': '{"scripts":{"build":"next build","start":"next start"},"dependencies":{"next":"15"}}',
    'app/a.js': `process.env.NEXT_PUBLIC_SERVER_URL ?? 'http://localhost:3001'`,
  }

  const files = { ...below('client', next), ...below('server', EXPRESS) }
  const declared = await propose(t, {
    ...files,
    'client/.env.example': 'NEXT_PUBLIC_SERVER_URL=http://localhost:3001/api',
  })
  assert.deepEqual(declared.services['client']?.env, { NEXT_PUBLIC_SERVER_URL: 'https://{host:server}/api' })

  const undeclared = await propose(t, files)
  assert.equal(undeclared.services['client']?.env, undefined)
  assert.match(undeclared.text, /not known how client reaches an API.*NEXT_PUBLIC_SERVER_URL/s)
})

test('connects an API in another language, above or below its frontend, and tells it the origin', async (t) => {
  const client = { ...VITE, 'vite.config.js': `proxy: { '/api': 'http://localhost:8000' }` }
  const server = {
    ...FASTAPI,
    'config.py': 'class Settings(BaseSettings):\n    secret_key: str\n',
    '.env.example': 'CORS_ORIGINS=["http://localhost:5173"]',
  }

  const above = await propose(t, { ...server, ...below('frontend', client) })
  assert.deepEqual([above.routesOf('frontend'), above.routesOf('web')], ['shop', 'shop/api'])
  assert.equal(above.services['web']?.env?.['CORS_ORIGINS'], '["https://{host:frontend}"]')

  const inside = await propose(t, { ...client, ...below('api', server) })
  assert.deepEqual([inside.routesOf('web'), inside.routesOf('api')], ['shop', 'shop/api'])
  assert.equal(inside.services['web']?.secrets, undefined)
})

test('a server that serves its frontend stays one service, whose build gets the address', async (t) => {
  const files = { ...EXPRESS, 'a.js': `express.static('client/dist')`, ...below('client', VITE) }
  const { services } = await propose(t, { ...files, 'client/.env.example': 'VITE_API_URL=http://localhost:3001' })

  assert.deepEqual(Object.keys(services), ['web'])
  assert.equal(services['web']?.env?.['VITE_API_URL'], 'https://{host:web}')
  assert.match((await propose(t, files)).summary.join(), /If client calls its API at localhost/)
})

test('warns where it cannot connect a frontend', async (t) => {
  const cases: [client: Files, warning: RegExp][] = [
    [{ 'src/a.js': `fetch('/api/a')` }, /not known how client reaches an API.*init\.md/],
    [{ '.env.example': 'VITE_API_URL=https://api.other.dev' }, /not known how client reaches an API/],
    [{ '.env.example': 'VITE_API_URL=http://localhost:3001' }, /CORS settings of server/],
    [{ 'vite.config.js': `proxy: { '/a': 'https://api.other.dev' }` }, /forwards \/a to another site/],
    [
      { 'vite.config.js': `proxy: { '/a': { target, rewrite: (p) => p.replace('/a', '/b') } }` },
      /rewrites \/a in a way/,
    ],
  ]
  for (const [client, warning] of cases) assert.match((await proposePair(t, client)).text, warning)
})

test('passes over a Dockerfile only if it is known that no node has an engine', async (t) => {
  const files = { ...EXPRESS, Dockerfile: 'FROM node\nVOLUME /data\nCMD npm start' }
  for (const nodes of [undefined, { hasEngine: true }])
    assert.equal((await propose(t, files, nodes)).services['web']?.build, undefined)

  for (const platform of [{}, { 'fly.toml': '[http_service]\ninternal_port = 3000' }] as Files[]) {
    const { services, text } = await propose(t, { ...files, ...platform }, { hasEngine: false })
    assert.deepEqual([services['web']?.build, services['web']?.port], [{ dockerfile: false }, undefined])
    assert.match(text, /Dockerfile keeps data in \/data/)
  }
})

test('names a service that no node can run', async (t) => {
  const nodes = { hasEngine: false, runtimes: ['node'] }
  assert.match((await propose(t, FASTAPI, nodes)).text, /no node has Python or a container engine/)
  assert.match((await propose(t, { Dockerfile: 'FROM a' }, nodes)).text, /it is a container and no node/)
  assert.doesNotMatch((await propose(t, FASTAPI, { hasEngine: false })).text, /cannot run/)
})

test("gives Astro's build the key that it reads, and warns of a database's address", async (t) => {
  const { services, text } = await propose(t, {
    'package.json': '{"scripts":{"build":"astro build"},"dependencies":{"astro":"5","@astrojs/node":"9","pg":"8"}}',
    'src/pages/a.astro': 'import.meta.env.JWT_SECRET, import.meta.env.DATABASE_URL, process.env.SESSION_SECRET',
  })
  assert.deepEqual(services['web']?.build, { secrets: ['JWT_SECRET'] })
  assert.match(text, /reads DATABASE_URL during its build/)
})

test('proposes a database that is installed, or says that none is', async (t) => {
  const folder = realpathSync(temporaryDirectory(t))
  await writeFolder(folder, { ...FASTAPI, 'requirements.txt': 'fastapi\npymysql\nredis' })

  const nodes = { hasEngine: false, databases: ['mariadb:10.11'] }
  const { text } = await proposeProject(folder, { name: 'shop', nodes, databaseVersions: { mariadb: '10.11' } })
  assert.match(text, /db: \{ database: "mariadb:10.11"/)
  assert.match(text, /redis cannot run yet/)
})

test('a program gets the port and the volume of the Dockerfile that it cannot use', async (t) => {
  const files = {
    'go.mod': 'module wiki',
    'main.go': 'package main\nfunc main() { go http.ListenAndServe("127.0.0.1:6060", nil); serve(address) }',
    Dockerfile: 'FROM golang\nWORKDIR /wiki\nVOLUME /wiki/pages\nEXPOSE 8081\nCMD ["wiki"]',
  }
  const { services, text } = await propose(t, files, { hasEngine: false })
  assert.deepEqual([services['web']?.ports, services['web']?.volumes], [{ http: 8081 }, ['pages:pages']])
  assert.equal(services['web']?.publish, false)
  assert.match(text, /takes port 8081 of its machine/)
  assert.doesNotMatch(text, /6060/)
})
