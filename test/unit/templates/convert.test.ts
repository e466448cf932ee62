import assert from 'node:assert/strict'
import { createHmac } from 'node:crypto'
import { test } from 'node:test'
import { parse } from 'yaml'
import { convertTemplate } from '../../../src/templates/tool/convert.ts'

const WEB = { image: 'web:1' }

function convert(toml: string, compose: object, existing?: Record<string, string>) {
  const request = { template: 'catalogue/app', project: 'app', domain: 'apps.example' }
  const result = convertTemplate({ toml, compose: JSON.stringify(compose), origin: 'a test' }, request, existing)
  return { ...result, file: parse(result.files[0]?.text ?? ''), warned: result.warnings?.join('\n') ?? '' }
}

test('generates new secrets, reuses existing ones, and signs tokens with them', () => {
  const toml = `[variables]
    password = "\${password:20}"
    claims = '{"role":"anon"}'
    token = "\${jwt:password:claims}"
    [config]
    env = ["URL=db://u:\${password}@db", "TOKEN=\${token}"]`
  const compose = { services: { web: { ...WEB, env_file: ['.env'] } } }
  const { secrets, file } = convert(toml, compose)
  assert.equal(file.services.web.environment.URL, 'db://u:${GENERATED_PASSWORD:?}@db')
  assert.match(secrets['GENERATED_PASSWORD'] ?? '', /^[a-z\d]{20}$/)
  assert.notEqual(convert(toml, compose).secrets['GENERATED_PASSWORD'], secrets['GENERATED_PASSWORD'])
  const [header, claims = '', signature] =
    convert(toml, compose, { GENERATED_PASSWORD: 'old' }).secrets['GENERATED_TOKEN']?.split('.') ?? []
  assert.equal(signature, createHmac('sha256', 'old').update(`${header}.${claims}`).digest('base64url'))
  assert.equal(JSON.parse(Buffer.from(claims, 'base64url').toString()).role, 'anon')
})

test("replaces a database's fixed password only if all its users are evident", () => {
  const db = { image: 'postgres:17', environment: { POSTGRES_USER: 'shop', POSTGRES_PASSWORD: 'shop' } }
  const web = { ...WEB, environment: ['URL=postgres://shop:shop@db/shop'] }
  const { file, warned } = convert('', { services: { db, web } })
  assert.deepEqual(file.services.db.environment, {
    POSTGRES_USER: 'shop',
    POSTGRES_PASSWORD: '${GENERATED_DB_PASSWORD:?}',
  })
  assert.equal(file.services.web.environment.URL, 'postgres://shop:${GENERATED_DB_PASSWORD:?}@db/shop')
  assert.doesNotMatch(warned, /fixed/)
  for (const other of [
    WEB,
    { ...web, command: 'migrate -pshop' },
    { ...WEB, environment: [...web.environment, 'DSN=host=db password=shop'] },
  ]) {
    const kept = convert('', { services: { db, web: other } })
    assert.equal(kept.file.services.db.environment.POSTGRES_PASSWORD, 'shop')
    assert.match(kept.warned, /fixed password.*Replace it.*POSTGRES_PASSWORD of db/)
  }
})

test('a template chooses neither its name, its hosts nor its backups', () => {
  const domain = (host: string, port = 80) =>
    `[[config.domains]]\nserviceName = "web"\nport = ${port}\nhost = "${host}"\n`
  const extensions = { 'x-p2p-backup': { to: '/mnt/other' }, 'x-p2p-hosts': ['other.example'], 'x-p2p-login': 'none' }
  const { file, files, warned } = convert(domain('other.example') + domain('${domain}', 81), {
    name: 'other',
    ...extensions,
    services: { web: WEB, worker: { ...WEB, ...extensions } },
  })
  assert.doesNotMatch(files[0]?.text ?? '', /other|none/)
  assert.deepEqual(file.services.web['x-p2p-hosts'], ['app.apps.example'])
  assert.match(warned, /p2p hosts set app-web\.apps\.example --service app-web --port tcp81 --login operator/)
})

test("refuses a template that would read or write the user's other files, and names the place", () => {
  const keys = [
    { env_file: '../other/.env' },
    { extends: { file: '../other.yaml', service: 'web' } },
    { label_file: '../labels' },
    { build: '..' },
    { build: { context: '.', ssh: ['default'] } },
    { build: { dockerfile: '../Dockerfile' } },
  ]
  for (const key of keys)
    assert.throws(
      () => convert('', { services: { web: { ...WEB, ...key } } }),
      new RegExp(`docker-compose.yml: services.web.${Object.keys(key)[0]}`),
    )
  const services = { web: WEB }
  assert.throws(() => convert('', { services, include: ['../other.yaml'] }), /include: a template may not/)
  for (const source of [{ file: '../other.txt' }, { environment: 'HOME' }])
    for (const section of ['secrets', 'configs'])
      assert.throws(
        () => convert('', { services, [section]: { key: source } }),
        /key reads .* which the template lacks/,
      )
  for (const path of ['../p2p.yaml', '.git/config'])
    assert.throws(() => convert(`[[config.mounts]]\nfilePath = "${path}"`, { services }), /folder/)
})

test('variables that refer to each other neither loop nor grow without limit', () => {
  const services = { web: { ...WEB, environment: ['A'] } }
  const env = '\n[config.env]\nA = "${v0}"'
  assert.equal(
    convert(`[variables]\nv0 = "x\${v1}"\nv1 = "\${v0}"${env}`, { services }).file.services.web.environment.A,
    'x',
  )
  const doubling = Array.from({ length: 40 }, (_, at) => `v${at} = "${`\${v${at + 1}}`.repeat(2)}"`)
  assert.throws(() => convert(`[variables]\n${doubling.join('\n')}${env}`, { services }), /more than 1 MB/)
})

function route(service: string, path = '/', port = 80): string {
  return `[[config.domains]]\nserviceName = "${service}"\nport = ${port}\nhost = "\${main_domain}"\npath = "${path}"\n`
}

function convertRoutes(...routes: string[]): ReturnType<typeof convert> {
  return convert(`[variables]\nmain_domain = "\${domain}"\n${routes.join('')}`, { services: { web: WEB, api: WEB } })
}

test('the root of a hostname gets the login, which covers its paths', () => {
  const { file, notes } = convertRoutes(route('api', '/api'), route('web'))
  assert.equal(file.services.web['x-p2p-login'], 'operator')
  assert.deepEqual(file.services.api['x-p2p-hosts'], ['app.apps.example/api'])
  assert.equal(file.services.api['x-p2p-login'], undefined)
  assert.match(notes?.join() ?? '', /x-p2p-login: none/)
})

test('a template that routes only a path gets the whole hostname', () => {
  const { file, warned } = convertRoutes(route('web', '/ui'))
  assert.partialDeepStrictEqual(file.services.web, { 'x-p2p-hosts': ['app.apps.example'], 'x-p2p-login': 'operator' })
  assert.match(warned, /routes only app\.apps\.example\/ui/)
})

test('a path stays out of the file if its login cannot be in it', () => {
  const { file, warned } = convertRoutes(route('web', '/api'), route('web', '/', 81))
  assert.equal(file.services.web['x-p2p-hosts'], undefined)
  assert.match(warned, /tcp81 --login operator.*\n.*has its login, run: p2p hosts set app\.apps\.example\/api/)
})

test('no published port bypasses the login', () => {
  const ports = ['0.0.0.0:80:80', '[::]:53:53/udp', '0.0.0.0::81', '82:82', { host_ip: '::', target: 83 }]
  const { file, warned } = convert('', { services: { web: { ...WEB, ports }, vpn: { ...WEB, network_mode: 'host' } } })
  assert.deepEqual(file.services.web.ports, [
    '127.0.0.1:80:80',
    '127.0.0.1:53:53/udp',
    '127.0.0.1::81',
    '82:82',
    { host_ip: '127.0.0.1', target: 83 },
  ])
  assert.match(warned, /ports of web are published on 127\.0\.0\.1 only.*\nvpn uses the node's network/)
})

test("accepts the invalid TOML that a catalogue's own parser accepts", () => {
  const toml = String.raw`[config]
mounts = [] # It's "empty
[[config.mounts]]
filePath = "basic"
content = """
mounts = []
echo "\$1\t\\$2" """
[[config.mounts]]
filePath = "literal"
content = '"\$1"'
`
  const compose = { services: { web: WEB } }
  assert.deepEqual(convert(toml, compose).files.slice(1), [
    { path: 'files/basic', text: 'mounts = []\necho "\\$1\t\\$2" ' },
    { path: 'files/literal', text: '"\\$1"' },
  ])
  assert.throws(() => convert(`${toml}port =`, compose), /template\.toml:11:/)
})
