import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { type Browser, type BrowserContext, chromium, type Page } from 'playwright-core'
import { callApi } from '../../../src/client/session/api-client.ts'
import { BROWSER_FLAGS, chromiumPath } from '../support/browser.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, freePort, makeHome, p2pRunner } from '../support/node-process.ts'
import { startCluster } from '../support/cluster.ts'

const PASSWORD = 'correct horse battery staple'

/** A web server that reports the request it received and greets WebSocket clients. */
const TOOL = `import { createHash } from 'node:crypto'
import { createServer } from 'node:http'
const server = createServer((request, response) => {
  response.setHeader('content-type', 'text/html')
  const seen = JSON.stringify({ url: request.url, headers: request.headers })
  response.end('<title>Tool</title><pre>' + seen.replaceAll('&', '&amp;').replaceAll('<', '&lt;') + '</pre>')
})
server.on('upgrade', (request, socket) => {
  const accept = createHash('sha1').update(request.headers['sec-websocket-key'] + '258EAFA5-E914-47DA-95CA-C5AB0DC85B11')
  socket.write('HTTP/1.1 101 Switching Protocols\\r\\nupgrade: websocket\\r\\nconnection: Upgrade\\r\\n')
  socket.write('sec-websocket-accept: ' + accept.digest('base64') + '\\r\\n\\r\\n')
  const name = request.headers['x-p2p-user']
  socket.write(Buffer.concat([Buffer.from([0x81, name.length]), Buffer.from(name)]))
  socket.on('error', () => {})
})
server.listen(process.env.PORT, process.env.HOST)
process.on('SIGTERM', () => process.exit(0))
`

/** Starts a coordinator with users, and a gateway on another node in front of a tool that requires a login. */
async function setUp(t: TestContext) {
  const home = makeHome(t)
  const cwd = home.directory
  const httpPort = await freePort()
  const httpsPort = await freePort()
  const { coordinator, url } = await startCluster(t, home, { workers: { 'edge-1': {} }, start: { cwd } })
  const run = p2pRunner({ cwd, includesStderr: true })
  await run('login')
  const { ca_certificate: caCertificate } = JSON.parse(await run('ca', 'show', '--output', 'json'))
  const addUser = async (name: string, role: string): Promise<void> => {
    const [, secret] = /#invitation=([\w-]{43})/.exec(await run('users', 'add', name, '--role', role)) ?? []
    const body = { secret, password: PASSWORD }
    await callApi({ url, caCertificate, accessToken: undefined }, { method: 'POST', path: '/auth/invitation', body })
  }
  await addUser('ada', 'viewer')
  await addUser('grace', 'operator')

  mkdirSync(join(cwd, 'tool'))
  writeFileSync(join(cwd, 'tool/server.mjs'), TOOL)
  const manifest = {
    name: 'tool',
    version: '1.0.0',
    exec: { command: process.execPath, args: ['server.mjs'] },
    ports: { http: 0 },
    permissions: { net: true },
    web: { port: 'http' },
  }
  writeFileSync(join(cwd, 'tool/manifest.json'), JSON.stringify(manifest))
  await run('gateways', 'add', 'edge-1', '--http-port', String(httpPort), '--https-port', String(httpsPort))
  const deploy = ['deploy', './tool', '--grant', 'net', '--healthy-for', '1s']
  await run(...deploy, '--host', 'tool.example', '--login', 'viewer')
  return { coordinator, run, url, httpPort, httpsPort, origin: `https://tool.example:${httpsPort}` }
}

async function newPage(t: TestContext, browser: Browser): Promise<{ context: BrowserContext; page: Page }> {
  const context = await browser.newContext({ ignoreHTTPSErrors: true })
  t.after(() => context.close())
  const page = await context.newPage()
  page.setDefaultTimeout(60_000)
  return { context, page }
}

async function logIn(page: Page, name: string): Promise<void> {
  await page.getByLabel('Name').fill(name)
  await page.getByLabel('Password', { exact: true }).fill(PASSWORD)
  await page.keyboard.press('Enter')
}

async function seenByTool(page: Page): Promise<{ url: string; headers: Record<string, string> }> {
  await page.waitForURL(({ hostname, pathname }) => hostname === 'tool.example' && !pathname.startsWith('/.well-known'))
  return JSON.parse((await page.locator('pre').textContent()) as string)
}

const isChromiumMissing = isLeftOut('chromium')

test('users sign in at the dashboard before they can open a tool', { skip: isChromiumMissing }, async (t) => {
  const { coordinator, run, httpPort, origin } = await setUp(t)
  const args = [...BROWSER_FLAGS, '--host-resolver-rules=MAP *.example 127.0.0.1']
  const browser = await chromium.launch({ executablePath: chromiumPath(), args })
  t.after(() => browser.close())
  const { page } = await newPage(t, browser)

  await eventually(
    () =>
      page.goto(`http://tool.example:${httpPort}/a?b=1&c=%2F`).then(
        () => page.url(),
        () => '',
      ),
    (url) => url.includes('/dashboard'),
  )
  await page.getByText('Sign in to tool.example').waitFor()
  await logIn(page, 'ada')
  const { url, headers } = await seenByTool(page)
  assert.equal(url, '/a?b=1&c=%2F')
  assert.equal(page.url(), `${origin}/a?b=1&c=%2F`)
  assert.deepEqual([headers['x-p2p-user'], headers['x-p2p-role'], headers.cookie], ['ada', 'viewer', undefined])
  assert.ok(headers['x-p2p-assertion'])

  // WebSockets require a session too.
  const openSocket = `new Promise((resolve, reject) => {
    window.socket = new WebSocket('wss://' + location.host)
    window.socketEnd = new Promise((ended) => window.socket.addEventListener('close', () => ended(true)))
    window.socket.onmessage = ({ data }) => resolve(data)
    window.socket.onerror = reject
  })`
  assert.equal(await page.evaluate(openSocket), 'ada')

  // Revoking a session closes its open connections, and the next page asks for a login again.
  await run('users', 'set-role', 'ada', 'operator')
  assert.equal(await page.evaluate('window.socketEnd'), true)
  assert.equal(await page.evaluate("fetch('/').then(({ status }) => status)"), 401)
  await page.goto(`${origin}/`)
  await page.getByText('Sign in to tool.example').waitFor()

  // The callback URL of the first browser does not work in another browser, nor in the first one afterwards.
  const thief = await newPage(t, browser)
  await thief.page.goto(`${origin}/`)
  let wayBack = ''
  await page.route('**/signed-in?code=*', (route) => {
    wayBack = route.request().url()
    return route.abort()
  })
  await logIn(page, 'ada')
  await eventually(
    async () => wayBack,
    (address) => address !== '',
  )
  await page.unroute('**/signed-in?code=*')
  for (const each of [thief.page, page]) {
    await each.goto(wayBack)
    await each.getByRole('heading', { name: 'Please sign in again' }).waitFor()
  }
  await page.getByRole('link', { name: 'Sign in' }).click()
  assert.equal((await seenByTool(page)).headers['x-p2p-role'], 'operator')

  // Give the dashboard its own hostname. Users now sign in there, and live updates work as at the old address.
  assert.match(await run('hosts', 'set', 'p2p.example', '--service', 'dashboard'), /Passkeys are tied to the address/)
  const named = await newPage(t, browser)
  await eventually(
    () =>
      named.page.goto(`${origin}/b`).then(
        () => named.page.url(),
        () => '',
      ),
    (address) => address.startsWith(origin.replace('tool', 'p2p')),
  )
  await named.page.getByText('Sign in to tool.example').waitFor()
  await logIn(named.page, 'grace')
  assert.equal((await seenByTool(named.page)).headers['x-p2p-user'], 'grace')
  const socket = named.page.waitForEvent('websocket')
  await named.page.goto(origin.replace('tool', 'p2p'))
  await (await socket).waitForEvent('framereceived')
  await named.page.getByRole('heading', { level: 1 }).waitFor()
  assert.equal(new URL(named.page.url()).pathname, '/dashboard')
  const forMachines = await named.page.evaluate("fetch('/internal/ca-cert').then(({ status }) => status)")
  assert.equal(forMachines, 404)
  const audit = await run('audit')
  assert.match(audit, /tool\.example/)

  // Raising a host's required role locks out signed-in users, and the dashboard shows why.
  await run('hosts', 'set', 'tool.example', '--login', 'admin')
  await eventually(
    () => named.page.goto(`${origin}/`).then((answer) => answer?.status()),
    (status) => status === 403,
  )
  await thief.page.goto(`${origin}/`)
  await logIn(thief.page, 'ada')
  await thief.page
    .getByRole('alert')
    .filter({ hasText: 'requires the admin role, but ada has the operator role' })
    .waitFor()
  await run('hosts', 'set', 'tool.example', '--login', 'operator')
  await eventually(
    () => named.page.goto(`${origin}/`).then((answer) => answer?.status()),
    (status) => status === 200,
  )

  // Sessions stay valid while the coordinator is down, until the gateway learns otherwise.
  await coordinator.stop()
  await named.page.goto(`${origin}/c`)
  assert.equal((await seenByTool(named.page)).url, '/c')
})
