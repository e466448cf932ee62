import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { eventually, p2p } from '../support/node-process.ts'
import { startVisitedNode } from '../support/visited-node.ts'

/** `STATUSES` maps paths to statuses, with `*` for the rest. A file named `damage` in the volume breaks every page. */
const SERVER = `const { STATUSES = '{}', DB, API, PORT } = process.env
const statuses = JSON.parse(STATUSES)
require('http').createServer(({ url }, response) => {
  if (API) return fetch('http://' + API).catch(() => ({ status: 502 })).then(({ status }) => response.writeHead(status).end('page'))
  const status = require('fs').existsSync(DB + '/damage') ? 500 : (statuses[url] ?? statuses['*'] ?? 200)
  response.writeHead(status, { location: '/auth/login' }).end('page')
}).listen(PORT)`
const DATA = { volumes: ['db'], env: { DB: '{volume:db}' } }
const answering = (statuses: object) => ({ env: { STATUSES: JSON.stringify(statuses) } })
const BROKEN = answering({ '*': 500 })

test('a host that works is protected, whichever service answers it', { concurrency: 4 }, async (t) => {
  const { cwd, run, visit, visitDuring } = await startVisitedNode(t)
  const command = async (exitCode: number, ...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await p2p(args, { cwd })
    assert.equal(code, exitCode, stdout + stderr)
    return stdout + stderr
  }
  const writeApp = (path: string): void => {
    const folder = join(cwd, path)
    mkdirSync(folder, { recursive: true })
    writeFileSync(join(folder, 'package.json'), JSON.stringify({ scripts: { start: 'node server.js' } }))
    writeFileSync(join(folder, 'server.js'), SERVER)
    writeFileSync(join(folder, 'migrate.js'), "require('fs').writeFileSync(process.env.DB + '/damage', '')")
  }
  const deploy = (name: string, keys: Record<string, object>, exitCode = 0): Promise<string> => {
    writeApp(`${name}/app`)
    const common = { path: 'app', grant: ['net'], deadline: '2m', 'healthy-for': '0s' }
    const services = Object.fromEntries(Object.entries(keys).map(([key, own]) => [key, { ...common, ...own }]))
    writeFileSync(join(cwd, name, 'p2p.yaml'), JSON.stringify({ name, services }))
    return command(exitCode, 'deploy', name, '--prune', '--yes')
  }
  const untilStatus = (expected: number, host: string, path?: string): Promise<number> =>
    eventually(
      () => visit(host, path),
      (status) => status === expected,
    )

  const rename = t.test('a renamed service with a volume is refused, and its predecessor returns', async () => {
    const web = { ...DATA, hosts: ['a.example'] }
    await deploy('aa', { web })
    assert.match(await deploy('aa', { app: { ...web, ...BROKEN } }, 1), /a\.example\/ responds with 500.*check: false/)
    await untilStatus(200, 'a.example')
    assert.match(await deploy('aa', { app: web }), /Checked: a\.example\/ responds with 200/)
  })

  const move = t.test('a host or path moves to a broken service only by force', async () => {
    const hosts = ['b.example']
    await deploy('bb', { web: { hosts }, other: BROKEN })
    assert.match(await deploy('bb', { web: {}, other: { ...BROKEN, hosts } }, 1), /b\.example stays with bb-web/)
    assert.match(await command(1, 'hosts', 'set', 'b.example', '--service', 'bb-other'), /responds with 500.*--force/s)

    writeApp('lone')
    const flags = ['--env', 'STATUSES={"*":500}', '--host', 'b.example/lone', '--healthy-for', '0s', '--yes']
    assert.match(await command(1, 'deploy', 'lone', '--grant', 'net', ...flags), /stays with bb-web/)
    assert.deepEqual([await visit('b.example'), await visit('b.example', '/lone')], [200, 200])

    await run('hosts', 'set', 'b.example', '--service', 'bb-other', '--force')
    await untilStatus(500, 'b.example')
  })

  const split = t.test('a path is split off only to a service that works, which then must keep its pages', async () => {
    const web = { hosts: ['c.example'], ...answering({ '/': 302, '*': 404 }) }
    const auth = (status: number) => ({ hosts: ['c.example/auth'], ...answering({ '/auth/login': status, '*': 404 }) })
    await deploy('cc', { web: { ...web, ...answering({ '/': 302 }) } })
    await untilStatus(200, 'c.example', '/auth/login')
    const failed = deploy('cc', { web, auth: { ...auth(500), ...BROKEN } }, 1)
    assert.deepEqual(await visitDuring(failed, 'c.example', '/auth/login'), [200])

    await deploy('cc', { web, auth: auth(200) })
    await untilStatus(200, 'c.example', '/auth/login')
    const refused = deploy('cc', { web, auth: auth(500) }, 1)
    assert.deepEqual(await visitDuring(refused, 'c.example', '/auth/login'), [200])
    assert.match(await refused, /c\.example\/ responds with 500 after a redirect to \/auth\/login/)
  })

  const migrators = {
    release: [{ release: 'node migrate.js' }, /before the release command of release-other \(node migrate\.js\) ran/],
    job: [{ once: true, command: 'node migrate.js' }, /before the job job-other ran/],
  } as const
  const migrations = Object.entries(migrators).map(([name, [keys, expected]]) =>
    t.test(`a deploy fails if another service's ${name} takes the site down`, async () => {
      const web = { ...DATA, hosts: [`${name}.example`] }
      await deploy(name, { web })
      const output = await deploy(name, { web, other: { ...DATA, ...keys } }, 1)
      assert.match(output, expected)
      assert.match(output, /restore the data to \d{4}-/)
    }),
  )

  const single = t.test('a service without a project is checked afresh, and its migration is judged too', async () => {
    writeApp('solo')
    const exec = { command: 'node', args: ['server.js'], env: { DB: '{data}', PORT: '{port:http}' } }
    const manifest = { exec, ports: { http: 0 }, permissions: { net: true } }
    writeFileSync(join(cwd, 'solo/manifest.json'), JSON.stringify(manifest))
    const args = ['deploy', 'solo', '--grant', 'net', '--host', 'solo.example', '--healthy-for', '0s', '--yes']
    await run(...args)
    await run('exec', 'solo', '--', 'node', 'migrate.js')
    assert.doesNotMatch(await run(...args), /responds with 200/)

    await run('exec', 'solo', '--', 'sh', '-c', 'rm "$DB/damage"')
    const output = await command(1, ...args, '--env', 'EDITION=2', '--release', 'node migrate.js')
    assert.match(output, /before the release command of solo/)
  })

  const backend = t.test("a service without hosts goes back if it breaks another's page", async () => {
    const web = { hosts: ['d.example'], uses: { api: 'api:http' }, env: { API: '{uses:api}' } }
    await deploy('dd', { web, api: {} })
    await untilStatus(200, 'd.example')
    assert.match(await deploy('dd', { web, api: BROKEN }, 1), /worked before dd-api changed/)
    await untilStatus(200, 'd.example')

    assert.match(await command(1, 'env', 'set', 'dd-api', 'STATUSES={"*":500}'), /worked before dd-api changed/)
    await untilStatus(200, 'd.example')
  })

  await Promise.all([backend, rename, move, split, single, ...migrations])
})
