/* Real S3 clients and a browser use a bucket through a gateway. The bucket's host is a loopback address, which needs no DNS. */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { dirname, join } from 'node:path'
import { json } from 'node:stream/consumers'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { chromium } from 'playwright-core'
import { parse, stringify } from 'yaml'
import { GARAGE, S3_CLIENTS } from '../../../scripts/parts.ts'
import type { ApiDeploymentStatus } from '../../../src/api/types.ts'
import { fc } from '../../support/fast-check.ts'
import { BROWSER_FLAGS, chromiumPath, openTab } from '../support/browser.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { getJson, signIn } from '../support/node-api.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { formWith, RAW_PATH, sendRaw, unknownSignature } from './support/raw-requests.ts'

type Variables = Record<string, string>

const ENDPOINT = 'http://127.0.0.1:8080'
const AWKWARD_KEYS = ['a b+c', 'a%2Fb', 'd//x', 'q?x=1&y#z', 'späť/日本語.txt', '<b>"\'', 'assets/index-B3xk9Qz1.js']
const PAGE = '<title>uploaded</title><script>fetch("/ran")</script>'
/** It shows its variables, so that the test's clients can use them. */
const APP = `const variables = Object.fromEntries(Object.entries(process.env).filter(([name]) => name.startsWith('AWS_')))
if (process.argv[2]) console.log(JSON.stringify(variables))
else require('http').createServer((_, response) => response.end(JSON.stringify(variables))).listen(process.env.PORT)`
const WEB = { path: 'app', command: 'node server.cjs', s3: 'files', 'healthy-for': '0s' }
const FILES = { bucket: 'private', copies: 'auto', quota: '30MB', hosts: ['127.0.0.1'], 'healthy-for': '0s' }

const skip = isLeftOut('s3 clients') || isLeftOut('garage') || isLeftOut('chromium') || isLeftOut('network namespaces')

async function runClient(program: string, script: string, variables: Variables, args: string[]): Promise<string> {
  const env = {
    ...variables,
    AWS_EC2_METADATA_DISABLED: 'true',
    NODE_PATH: join(S3_CLIENTS, 'node_modules'),
    PYTHONPATH: join(S3_CLIENTS, 'python'),
  }
  const { stdout } = await promisify(execFile)(program, [join(import.meta.dirname, 'support', script), ...args], {
    env,
  })
  return stdout
}

async function sdk<Result = unknown>(variables: Variables, ...args: string[]): Promise<Result> {
  return JSON.parse(await runClient(process.execPath, 'client.cjs', variables, args)) as Result
}

function visit(host: string): Promise<IncomingMessage> {
  return new Promise((resolve, reject) =>
    get(ENDPOINT, { headers: { host }, agent: false }, resolve).on('error', reject),
  )
}

async function statusOf(path: string, init?: RequestInit): Promise<number> {
  const response = await fetch(ENDPOINT + path, { redirect: 'manual', ...init })
  await response.arrayBuffer()
  return response.status
}

test('apps and their visitors use a bucket', { skip }, async (t) => {
  const home = makeHome(t)
  const cwd = join(home.directory, 'shop')
  mkdirSync(join(cwd, 'app'), { recursive: true })
  writeFileSync(join(cwd, 'app/server.cjs'), APP)

  const env = { PATH: `${dirname(GARAGE)}:${process.env['PATH']}` }
  const cluster = await startCluster(t, home, { workers: {}, start: { env } })
  const run = p2pRunner({ cwd, includesStderr: true })
  const output = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile)
  await run('gateways', 'add', 'coordinator-1', '--http-port', '8080', '--https-port', '8443')

  const web = { ...WEB, hosts: ['shop.localhost'] }
  const write = (services: object, more: object = {}): void =>
    writeFileSync(join(cwd, 'p2p.yaml'), stringify({ name: 'shop', services, ...more }))
  const variablesOf = async (service: string): Promise<Variables> =>
    JSON.parse(await output('exec', service, '--', 'node', 'server.cjs', 'print'))

  write({ files: FILES, web })
  const deployed = await run('deploy')
  assert.match(deployed, /private bucket, up to 30 MB/)
  assert.doesNotMatch(deployed, /warning|Address: http:..127/)
  const shop = (await json(await visit('shop.localhost'))) as Variables
  const call = <Result>(method: string, input: object) => sdk<Result>(shop, 'call', method, JSON.stringify(input))

  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  t.after(() => browser.close())
  const page = await browser.newPage({ ignoreHTTPSErrors: true })
  page.setDefaultTimeout(90_000)

  await t.test('the AWS SDK, boto3 and django-storages need only the variables, and stop at the quota', async () => {
    assert.equal(shop['AWS_ENDPOINT_URL_S3'], ENDPOINT)
    await sdk(shop, 'put', ...AWKWARD_KEYS)
    assert.deepEqual(await sdk(shop, 'list'), AWKWARD_KEYS.toSorted())
    await sdk(shop, 'multipart', 'large', '11')

    const { url, fields } = JSON.parse(await runClient('/usr/bin/python3', 'client.py', shop, AWKWARD_KEYS))
    const form = new FormData()
    for (const [name, value] of Object.entries<string>(fields)) form.set(name, value)
    form.set('file', new Blob([PAGE]))
    const { status, headers } = await fetch(url, { method: 'POST', body: form })
    assert.deepEqual([status, headers.get('location')], [204, '/s3.app/python/form'])

    await assert.rejects(sdk(shop, 'multipart', 'too-large', '31'), /quota/)
  })

  await t.test("only the project's own pages can upload through a presigned link, which is not logged", async () => {
    const link = await sdk<string>(shop, 'link', 'Put', 'page.html')
    const upload = async (site: string): Promise<string | null> => {
      await page.goto(`http://${site}:8080/`)
      const init = { method: 'PUT', body: PAGE, headers: { 'content-type': 'text/html' } }
      return page.evaluate(async ([url, options]) => (await fetch(url, options)).headers.get('etag'), [
        link,
        init,
      ] as const)
    }
    assert.match((await upload('shop.localhost')) ?? '', /^"\w{32}"$/)

    const foreign = await fetch(link, {
      method: 'OPTIONS',
      headers: { origin: 'http://blog.localhost:8080', 'access-control-request-method': 'PUT' },
    })
    assert.equal(foreign.headers.get('access-control-allow-origin'), null)
    const logs = await eventually(
      () => output('logs', '--host', '127.0.0.1'),
      (text) => text.includes('PUT /s3.app/page.html'),
    )
    assert.doesNotMatch(logs, /X-Amz-Signature/i)
  })

  await t.test(
    'a browser downloads an uploaded page instead of running it, and an S3 client gets it unchanged',
    async () => {
      const link = await sdk<string>(shop, 'link', 'Get', 'page.html')
      await Promise.all([page.waitForEvent('download'), assert.rejects(page.goto(link))])
      assert.equal((await fetch(link)).headers.get('content-security-policy'), 'sandbox')
      const stored = await call<Variables>('headObject', { Key: 'page.html' })
      assert.deepEqual([stored['ContentType'], stored['ContentDisposition']], ['text/html', undefined])
    },
  )

  await t.test('no CDN may keep a signed response, whatever the uploader has asked for', async () => {
    const cachingOf = async (key: string): Promise<(string | null)[]> => {
      const { headers } = await fetch(await sdk<string>(shop, 'link', 'Get', key))
      return [headers.get('cache-control'), headers.get('cdn-cache-control')]
    }
    const CacheControl = 'Public, max-age=60, s-maxage=86400'
    await call('putObject', { Key: 'photo.jpg', Body: 'photo', CacheControl })
    await call('putObject', { Key: 'avatar.jpg', Body: 'avatar', CacheControl: 'max-age=60' })

    assert.deepEqual(await cachingOf('avatar.jpg'), ['max-age=60', 'no-store'])
    assert.deepEqual(await cachingOf('photo.jpg'), ['private, max-age=60', 'no-store'])
    for (const key of ['page.html', 'absent.jpg'])
      assert.deepEqual(await cachingOf(key), ['private, no-store', 'no-store'])
    assert.equal((await call<Variables>('headObject', { Key: 'photo.jpg' }))['CacheControl'], CacheControl)
  })

  await t.test('a private bucket refuses unsigned requests, and keeps its other ports to itself', async () => {
    assert.deepEqual([await statusOf('/s3.app/page.html'), await statusOf('/page.html')], [403, 403])
    await assert.rejects(run('hosts', 'set', '127.0.0.1', '--port', 'admin'), /--port cannot be used with a bucket/)
    await assert.rejects(run('hosts', 'set', 'shop.localhost/files', '--service', 'shop-files'), /hostname of its own/)
    write({ files: FILES, web: { ...web, uses: { admin: 'files:admin' } } })
    await assert.rejects(run('deploy'), /other ports of a bucket are private/)
  })

  await t.test('an export has the keys of the file, and a rename keeps the objects or is refused', async () => {
    const { services } = parse(await output('export', 'shop'))
    assert.deepEqual(services, { files: FILES, web: { ...web, grant: ['net'] } })

    write({ media: FILES, web: { ...web, s3: 'media' } })
    await assert.rejects(run('deploy', '--prune', '--yes'), /new and empty.*"name: shop-files"/s)
    write({ media: { ...FILES, name: 'shop-files' }, web: { ...web, s3: 'media' } })
    assert.match(await run('deploy', '--yes'), /shop-files: nothing to change/)
    assert.deepEqual(Object.keys(parse(await output('export', 'shop')).services), ['media', 'web'])
  })

  await t.test('a preview gets an empty bucket without a login, whose key does not open production', async () => {
    await run('previews', 'allow', 'shop', '--hosts', '*.preview.localhost', '--without-sandbox')
    const services = {
      files: { hosts: ['{preview}-files.preview.localhost'] },
      web: { hosts: ['{preview}.preview.localhost'], s3: 'files.local' },
    }
    write({ files: { ...FILES, copies: 3 }, web }, { environments: { preview: { services } } })
    await run('deploy', '--preview', 'pr-1')

    const preview = await variablesOf('shop-preview-pr-1-web')
    assert.deepEqual(await sdk(preview, 'list'), [])
    await assert.rejects(sdk({ ...preview, AWS_ENDPOINT_URL_S3: ENDPOINT }, 'list'), /AccessDenied/)
    const responses = [await visit('pr-1.preview.localhost'), await visit('pr-1-files.preview.localhost')]
    assert.deepEqual(
      responses.map((response) => response.resume().statusCode),
      [308, 403],
    )
  })

  await t.test('going public needs consent, and opens single objects for reading only', async () => {
    write({ files: { ...FILES, bucket: 'public' }, web })
    await assert.rejects(run('deploy'), /anyone can read its objects.*--yes/s)
    await run('deploy', '--yes')
    for (const key of AWKWARD_KEYS) {
      const path = key.split('/').map(encodeURIComponent).join('/')
      for (const prefix of ['/s3.app/', '/']) assert.equal(await (await fetch(ENDPOINT + prefix + path)).text(), key)
    }

    const { headers } = await fetch(`${ENDPOINT}/page.html`, { method: 'HEAD' })
    const names = [
      'content-security-policy',
      'x-content-type-options',
      'content-disposition',
      'access-control-allow-origin',
    ]
    assert.deepEqual(
      names.map((name) => headers.get(name)),
      ['sandbox', 'nosniff', 'attachment', '*'],
    )
    assert.equal(await statusOf('/large', { headers: { range: 'bytes=5-9' } }), 206)
    for (const path of ['/', '/s3.app', '/s3.app/?list-type=2']) assert.equal(await statusOf(path), 403, path)
    for (const method of ['PUT', 'DELETE']) assert.equal(await statusOf('/s3.app/large', { method }), 403)

    await call('putObject', { Key: 'moved', Body: '', WebsiteRedirectLocation: 'http://blog.localhost/' })
    await call('deleteObject', { Key: 'assets/index-B3xk9Qz1.js' })
    assert.deepEqual([await statusOf('/moved'), await statusOf('/assets/index-B3xk9Qz1.js')], [404, 404])
    await run('hosts', 'check', '127.0.0.1')
  })

  await t.test('the gateway refuses the paths that Garage cannot decode, and the requests that abort it', async () => {
    const url = `https://127.0.0.1:${cluster.port}`
    const api = { ...(await signIn(url, cluster.operatorFile)), url }
    const { instances } = await getJson<ApiDeploymentStatus>(api, '/api/deployments/shop-files')
    const garagePort = instances[0]?.ports?.['s3'] ?? assert.fail('the bucket has no port')
    const isRefused = async (path: string, options: object = {}, body?: string): Promise<boolean> => {
      const response = await sendRaw({ port: 8080, path, ...options }, body)
      assert.ok(response.status < 500, `${path}: ${response.body}`)
      return response.status === 400 && response.body.includes('<h1>Bad request')
    }

    const decodable = new Map<string, string>()
    const paths = new Set(fc.sample(RAW_PATH, 200))
    for (const path of paths) {
      const { status } = await sendRaw({ port: garagePort, path: path + unknownSignature() })
      for (const target of [path + unknownSignature(), `/s3.app${path}${unknownSignature()}`, path])
        assert.equal(await isRefused(target), status === 400, target)

      const key = new URLSearchParams(`key=${path.slice(1).replaceAll('+', '%2B')}`).get('key') ?? ''
      // A public bucket serves no folders.
      if (status !== 400 && !key.endsWith('/')) decodable.set(path, key)
    }
    assert.ok(decodable.size > 20 && decodable.size < paths.size - 20, `${decodable.size} of ${paths.size}`)

    await sdk(shop, 'put', ...decodable.values())
    for (const [path, key] of decodable) {
      const { status, body } = await sendRaw({ port: 8080, path })
      assert.deepEqual([status, body], [200, key], path)
    }

    for (const lifetime of ['X-Amz-Expires=-9223372036854775807', 'x-amz-%65xpires=%2D9223372036854775807'])
      assert.ok(await isRefused(`/s3.app/a${unknownSignature(lifetime)}`))
    assert.ok(await isRefused(`/s3.app/a?${'a&'.repeat(1_001)}`))
    for (const parameters of ['boundary=b', 'BOUNDARY="b"; a=c', 'a="; boundary=c"; boundary=b']) {
      const post = { method: 'POST', headers: { 'content-type': `multipart/form-data; ${parameters}` } }
      assert.equal(await isRefused('/s3.app', post, formWith(50)), false)
      assert.equal(await isRefused('/s3.app', post, formWith(30_000)), true)
    }
    assert.equal((await sendRaw({ port: garagePort, path: '/s3.app/a' })).status, 403)
  })

  await t.test('the dashboard shows the bucket and its copy', async () => {
    await page.goto((await output('login', '--link')).trim())
    await page
      .getByRole('link', { name: /^Projects/ })
      .first()
      .waitFor()
    await page.goto(new URL('/dashboard/projects/shop', page.url()).href)
    await page.getByText('public bucket').first().waitFor()
    await openTab(page, 'Data')
    await page.getByRole('group', { name: 'Copies of shop-files' }).getByText('serving').waitFor()
  })

  await t.test(
    'one secret rotates the key, and a rollback closes the bucket without reviving the old key',
    async () => {
      const setKey = (input: string) => p2pRunner({ cwd, input })('secrets', 'set', 'shop/files.password')
      await assert.rejects(setKey('short'), /64 hexadecimal digits/)
      await setKey(`${'c3'.repeat(32)}\n`)
      const { stderr, code } = await eventually(
        () => p2p(['rollback', 'shop', '1', '--yes'], { cwd }),
        (result) => !result.stderr.includes('P2P_DEPLOY_BUSY'),
      )
      assert.equal(code, 0, stderr)

      await sdk(await variablesOf('shop-web'), 'put', 'rotated')
      await assert.rejects(sdk(shop, 'list'), /AccessDenied/)
      assert.equal(await statusOf('/s3.app/page.html'), 403)
      await assert.rejects(run('rollback', 'shop-files'), /anyone can read its objects.*--yes/s)
    },
  )
})
