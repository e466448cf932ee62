/* After each step of a generated history, compares a real app's environment with the list of variables and with a model. */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { test } from 'node:test'
import { stringify } from 'yaml'
import type { ApiResult } from '../../../src/api/types.ts'
import { childEnvironment } from '../../../src/runtime/processes/child-environment.ts'
import { fc } from '../../support/fast-check.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { gitClient, NO_FORGE, variablesFor } from '../support/git-client.ts'
import { startGitea } from '../support/gitea.ts'
import { ask, getJson, signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

type Values = Record<string, string>

const APP = {
  'package.json': '{ "name": "shop", "scripts": { "build": "node build.js", "start": "node server.js" } }',
  'build.js': `require('fs').writeFileSync('built.json', JSON.stringify({ env: process.env, id: Math.random() }))`,
  'server.js': `const fs = require('fs'), { env } = process
require('http').createServer((request, response) => {
  if (env.APP_BROKEN) return response.writeHead(500).end()
  fs.appendFileSync(env.APP_NOTES, request.url === '/note' ? 'x' : '')
  const [notes, version] = [env.APP_NOTES, 'version'].map((path) => fs.readFileSync(path, 'utf8'))
  response.end(JSON.stringify({ env, notes, version, built: require('./built.json') }))
}).listen(process.env.PORT)`,
}
/** The list leaves out what every program gets from its machine. */
const OF_SYSTEM = /^(USER|LOGNAME|PWD|TMPDIR|PYTHONUNBUFFERED|(\w+_)?HOME|P2P_\w+)$/
const KINDS = ['push', 'laptop', 'edit', 'edit', 'compile', 'unset', 'break', 'rollback', 'own file'] as const
const HISTORY = fc.tuple(
  fc.shuffledSubarray([...KINDS], { minLength: KINDS.length }),
  fc.infiniteStream(fc.constantFrom('APP_A', 'APP_B', 'APP_KEY')),
  fc.infiniteStream(fc.constantFrom('two\nlines', ' "größer" ', '$HOME {port} {uses:x}', '<b>#=\\')),
)

/** The variables that a history changes and a build gets. APP_KEY is a secret. */
const buildVariables = (env: Values): string => JSON.stringify([env['VITE_TITLE'], env['APP_A'], env['APP_B']])

function projectFile(env: Values): string {
  const web = { path: '.', build: true, command: 'node server.js', hosts: ['shop.example'], 'healthy-for': '0s' }
  return stringify({
    name: 'shop',
    services: { web: { ...web, env: { ...env, APP_NOTES: '{data}/notes' }, release: 'test -n "$APP_FIRST"' } },
    environments: { preview: { services: { web: { hosts: ['{preview}.shop.example'] } } } },
  })
}

test('after any history, the app sees what the list shows, and has lost nothing', { skip: NO_FORGE }, async (t) => {
  const [kinds, names, texts] = fc.sample(HISTORY, 1)[0]!
  t.diagnostic(kinds.join(', '))
  const forge = await startGitea(t)
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, {
    workers: {},
    config: { rate_limit_enabled: false },
    start: { cwd, env: variablesFor(forge) },
  })
  const run = p2pRunner({ cwd, includesStderr: true })
  const port = await freePort()
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(port), '--https-port', String(await freePort()))
  const api = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  const path = '/api/projects/shop/variables'
  const visit = async (page: string, host = 'shop.example') => {
    const read = async () => {
      const [response] = await once(get({ port, path: page, agent: false, headers: { host } }), 'response')
      return json(response as IncomingMessage).catch(() => undefined)
    }
    return (await eventually(read, Boolean)) as {
      env: Values
      notes: string
      version: string
      built: { env: Values }
    }
  }
  const repository = async () => (await getJson<ApiResult<'GET /api/repos'>>(api, '/api/repos')).repositories[0]
  /** Sends the dashboard's request. @returns its warnings */
  const edit = async (values: Record<string, string | null>, result = 'succeeded'): Promise<string> => {
    const variables = Object.entries(values).map(([name, value]) => ({ name, value, is_secret: name === 'APP_KEY' }))
    const response = await ask(api, { method: 'POST', path, body: { variables } })
    const body = (await json(response)) as ApiResult<'POST /api/projects/{project}/variables'>
    assert.equal(response.statusCode, 200, JSON.stringify(body))
    const read = () => getJson<ApiResult<'GET /api/operations/{id}'>>(api, `/api/operations/${body.operation?.id}`)
    const ended = body.operation && (await eventually(read, ({ state }) => state !== 'running'))
    assert.equal(ended?.state ?? 'succeeded', result, ended?.message ?? '')
    return body.warnings.join('\n')
  }
  const fromLaptop = async (version: string, env: Values, ...flags: string[]): Promise<string> => {
    await writeFolder(join(cwd, 'laptop'), { ...APP, version, 'p2p.yaml': projectFile(env) })
    return run('deploy', 'laptop', '--yes', ...flags)
  }

  const { create, push } = await gitClient(forge, cwd)
  await create('shop')
  await push('shop', 'first', { ...APP, version: 'first' })
  const added = await p2p(['repos', 'add', `${forge.url}/team/shop.git`, '--token'], { cwd, input: forge.token })
  assert.equal(added.code, 0, added.stderr)
  await eventually(repository, (found) => found?.last_push?.approval !== undefined)
  const stored: Values = { APP_FIRST: '1', APP_A: 'a', APP_B: 'b', APP_KEY: 'the first key' }
  await edit(stored)
  let pushed: Values = { APP_STORED: 'from the stored file' }
  await writeFolder(cwd, { 'stored.yaml': projectFile(pushed) })
  await run('repos', 'file', 'shop', '--set', 'stored.yaml', '--yes')
  await fromLaptop('second', pushed)
  const versions = ['first', 'second'].map((version) => ({ version, file: pushed }))

  const ofMachine = childEnvironment({ ...process.env, ...variablesFor(forge) })
  let before = await visit('/note')
  for (const [index, kind] of kinds.entries()) {
    const name = names.next().value as string
    const version = `step ${index}`
    const value = `${texts.next().value}${index}`
    let said = ''
    if (kind === 'push' || kind === 'own file') {
      if (kind === 'own file') pushed = { [name]: 'from the repository' }
      await push('shop', version, { version, ...(kind === 'own file' && { 'p2p.yaml': projectFile(pushed) }) })
      const { stdout, stderr } = await p2p(['repos', 'log', 'shop', '--follow'], { cwd })
      said = stdout + stderr
      if ((await repository())?.last_push?.approval) await run('repos', 'approve', 'shop')
      versions.push({ version, file: pushed })
    } else if (kind === 'laptop') {
      const file = { [name]: 'from the laptop' }
      said = await fromLaptop(version, file)
      versions.push({ version, file })
    } else if (kind === 'rollback') {
      said = await run('rollback', 'shop', '--yes')
      versions.pop()
    } else if (kind === 'break') await edit({ APP_BROKEN: '1', APP_KEY: value, [name]: value }, 'failed')
    else if (kind === 'unset') {
      said = await run('env', 'unset', 'shop', name)
      delete stored[name]
    } else {
      const values = { [kind === 'compile' ? 'VITE_TITLE' : name]: value }
      said = await edit(values)
      Object.assign(stored, values)
    }

    const now = await visit('/note')
    const { file, version: running } = versions.at(-1)!
    await t.test(`${index}: ${kind}`, async () => {
      assert.deepEqual([now.version, now.notes], [running, `${before.notes}x`], said)
      const seen = Object.entries(now.env).filter(([each]) => !OF_SYSTEM.test(each) && !(each in ofMachine))
      const own = seen.filter(([each]) => /^(APP_(?!NOTES)|VITE_)/.test(each))
      assert.deepEqual(Object.fromEntries(own), { ...stored, ...file })
      const { variables } = await getJson<ApiResult<'GET /api/projects/{project}/variables'>>(api, path)
      const expanded: Values = { '{port}': now.env['PORT']!, '{data}/notes': before.env['APP_NOTES']! }
      const listed = variables
        .filter(({ services }) => services.includes('shop-web'))
        .map((row) => [row.name, row.is_secret ? stored[row.name] : (expanded[row.value!] ?? row.value)])
      assert.deepEqual(Object.fromEntries(listed), Object.fromEntries(seen))
      const namesFrom = (source: string) => variables.flatMap((row) => (row.source === source ? row.name : []))
      assert.deepEqual(namesFrom('project'), Object.keys(stored).sort())
      assert.deepEqual(namesFrom('file'), [...Object.keys(file), 'APP_NOTES'].sort())

      for (const lost of Object.keys(before.env).filter((each) => !(each in now.env)))
        assert.match(said, new RegExp(lost))
      const isDeploy = now.version !== before.version
      for (const hidden of Object.keys(file).filter((each) => each in stored))
        if (isDeploy || (kind === 'edit' && hidden === name))
          assert.match(said, new RegExp(`project variable ${hidden}`))

      const wanted = buildVariables(now.env)
      const isBuilt = buildVariables(now.built.env) === wanted
      if (kind === 'rollback' && !isBuilt) assert.match(said, /build may contain earlier values/)
      else if (isDeploy || buildVariables(before.env) !== wanted) assert.ok(isBuilt)
      else if (buildVariables(before.built.env) === wanted) assert.deepEqual(now.built, before.built)
    })
    before = now
  }

  await t.test("a preview has its own variables and the shared ones, but not production's", async () => {
    await run('previews', 'allow', 'shop', '--hosts', '*.shop.example', '--public')
    await run('env', 'set', 'shop', '--previews', '--secret', 'APP_FIRST=for previews')
    await fromLaptop('preview', {}, '--preview', 'try')
    await run('env', 'set', 'shop-preview-try', 'VITE_TITLE=own')
    const { env, built } = await visit('/', 'try.shop.example')
    assert.deepEqual(
      Object.keys(env)
        .filter((name) => name.startsWith('APP_'))
        .sort(),
      ['APP_FIRST', 'APP_NOTES'],
    )
    assert.deepEqual([env['APP_FIRST'], built.env['VITE_TITLE']], ['for previews', 'own'])
    assert.deepEqual((await visit('/')).env, before.env)
  })
})
