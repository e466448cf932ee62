import { busyboxImage, NO_ENGINE, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { createServer, request } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { stringify } from 'yaml'
import type { ApiResult } from '../../../src/api/types.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { gitClient, NO_FORGE, variablesFor } from '../support/git-client.ts'
import { startGitea } from '../support/gitea.ts'
import { ask, getJson, signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { pushImage, startRegistry } from '../support/registry.ts'

type Connected = ApiResult<'POST /api/repos'>

const skip = NO_ENGINE || NO_FORGE
const PASSWORD = 'value-of-the-password'
const WORKER = {
  path: '.',
  command: 'sleep 3600',
  volumes: ['files'],
  secrets: { KEY: { generate: true } },
  'healthy-for': '0s',
}

function projectFile(name: string, web: object = {}): string {
  return stringify({
    name,
    services: { web: { path: 'site', hosts: [`${name}.example`], 'healthy-for': '0s', ...web } },
    environments: {
      staging: { services: { web: { hosts: ['staging.example'] }, worker: { ...WORKER, release: 'sh site/release' } } },
    },
  })
}

test('pushes to a real Gitea are deployed', { skip, concurrency: true }, async (t) => {
  const engine = await startEngine('docker')
  const forge = await startGitea(t)
  const home = makeHome(t)
  const cwd = home.directory
  const start = { cwd, env: variablesFor(forge) }
  const settings = { rate_limit_enabled: false, container_engine: `unix://${engine.socketPath}` }
  const cluster = await startCluster(t, home, { workers: {}, config: settings, start })
  const run = p2pRunner({ cwd, includesStderr: true })
  const port = await freePort()
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(port), '--https-port', String(await freePort()))
  const api = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }

  const { git, create, push } = await gitClient(forge, cwd)
  const page = async (host: string, path = '/'): Promise<string> => {
    const [response] = await once(get({ port, path, agent: false, headers: { host } }), 'response')
    return text(response as IncomingMessage)
  }
  const shows = (host: string, body: string, path?: string) =>
    eventually(
      () => page(host, path).catch(String),
      (found) => found === body,
    )
  const repositories = async () => (await getJson<ApiResult<'GET /api/repos'>>(api, '/api/repos')).repositories
  const ended = async (id: string) => {
    const find = async () =>
      (await repositories())
        .flatMap((each) => [each.last_push, ...each.preview_pushes])
        .find((each) => each?.commit === id)
    return (await eventually(find, (found) => /succeeded|failed/.test(found?.state ?? '')))!
  }
  const add = (url: string, project: string, flags: string[], input?: string) =>
    p2p(['repos', 'add', url, '--project', project, '--branch', 'main', ...flags], { cwd, ...(input && { input }) })
  const refuses = async (pattern: RegExp, ...args: Parameters<typeof add>): Promise<void> => {
    const { code, stderr } = await add(...args)
    assert.notEqual(code, 0)
    assert.match(stderr, pattern)
    assert.doesNotMatch(stderr, new RegExp(forge.token))
  }
  const connect = async (url: string, project: string, flags: string[], input?: string): Promise<Connected> => {
    const { code, stdout, stderr } = await add(url, project, [...flags, '-o', 'json'], input)
    assert.equal(code, 0, stderr)
    return JSON.parse(stdout) as Connected
  }
  const alerts = async (): Promise<string> => {
    const { alerts } = await getJson<ApiResult<'GET /api/alerts'>>(api, '/api/alerts')
    return JSON.stringify(alerts.filter(({ state }) => state !== 'resolved'))
  }
  const statuses = (name: string, id: string, state: string) =>
    eventually(
      () => forge.api<{ status: string; target_url: string }[]>(`repos/team/${name}/statuses/${id}?sort=leastindex`),
      (found) => found.some(({ status }) => status === state),
    )

  await create('shop')
  const first = await push('shop', 'first', { 'p2p.yaml': projectFile('shop'), 'site/index.html': 'one' })
  const shopUrl = `${forge.url}/team/shop.git`
  const blogUrl = `${forge.sshUrl}/team/blog.git`

  await t.test('bad input is refused with its fix, and changes nothing', async () => {
    await refuses(/--token and a token that can read/, shopUrl, 'shop', ['--token'], 'not-the-token')
    await refuses(/no branch trunk\. Push it/, shopUrl, 'shop', ['--token', '--branch', 'trunk'], forge.token)
    await refuses(/contains credentials/, shopUrl.replace('//', `//${forge.token}@`), 'shop', [])
    await refuses(/does not have the host key SHA256:x, but SHA256:/, blogUrl, 'blog', ['--host-key', 'SHA256:x'])
    await refuses(/relative path inside the repository/, shopUrl, 'shop', ['--path', 'a/../..'])
    assert.deepEqual(await repositories(), [])
  })

  // It shares nothing with the other projects, and waits for each rollout's usual watch.
  const compose = t.test('a Compose project gets a build, hosts, variables, a preview and an environment', async () => {
    mkdirSync(join(cwd, 'registry'))
    const base = `${await startRegistry(t, join(cwd, 'registry'))}/base`
    const { config, layers } = await busyboxImage()
    await pushImage(base, '1', { config: JSON.parse(config), layers })
    await create('store')
    const web = {
      build: '.',
      ports: [`${await freePort()}:8000`],
      init: true,
      environment: { KEY: '${PASSWORD}' },
      env_file: '.env',
      command: [
        'sh',
        '-c',
        'printf %s "$$KEY $$MOTTO $$COLOUR$$DOCKER_AUTH_CONFIG" >/www/env && exec httpd -f -p 8000 -h /www',
      ],
      'x-p2p-hosts': ['${SITE:-store.example}'],
      'x-p2p-preview-hosts': '{preview}.store.example',
    }
    const id = await push('store', 'first', {
      'compose.yaml': stringify({ name: 'store', services: { web } }),
      Dockerfile: `FROM ${base}:1\nCOPY index.html /www/\n`,
      '.env': 'COLOUR=green\nMOTTO=default',
      'index.html': 'open',
    })
    await run('previews', 'allow', 'store', '--hosts', '*.store.example', '--public')
    await connect(`${forge.url}/team/store.git`, 'store', ['--token', '--previews', 'try-*'], forge.token)
    assert.match((await ended(id)).message ?? '', /not set: PASSWORD\. .*"p2p secrets import store \.env --compose"/)
    const motto = `it's "$HOME" # \\\n\${X}`
    await p2p(['secrets', 'set', 'store/MOTTO'], { cwd, input: motto })
    const files = {
      store: 'START=value-of\nPASSWORD=${START}-the-password',
      'store-preview': `PASSWORD=for$$previews\nDOCKER_AUTH_CONFIG='{"auths":{}}'`,
      'store-copy': 'PASSWORD=for-the-copy\nSITE=copy.example',
    }
    await writeFolder(join(cwd, 'variables'), files)
    for (const name of Object.keys(files)) await run('secrets', 'import', name, `variables/${name}`, '--compose')
    assert.doesNotMatch(await run('repos', 'deploy', 'store'), new RegExp(PASSWORD))
    await shows('store.example', `${PASSWORD} ${motto} green`, '/env')
    assert.doesNotMatch(await run('history', 'store'), /modified/)

    await push('store', 'notes', {})
    assert.match(await run('repos', 'log', 'store', '--follow'), /skipped: The project is unchanged/)
    await push('store', 'capability', {
      'compose.yaml': stringify({ name: 'store', services: { web: { ...web, cap_add: ['NET_ADMIN'] } } }),
    })
    assert.match(
      (await p2p(['repos', 'log', 'store', '--follow'], { cwd })).stderr,
      /needs approval: .*NET_ADMIN.* an admin runs/,
    )
    await run('repos', 'approve', 'store')
    await git('store', 'reset', '--hard', 'HEAD~')

    const invalid = stringify({ services: { web: { build: '.', stop_signal: 'SIGKILL' } } })
    const bad = await push('store', 'bad', { 'compose.yaml': invalid })
    assert.match((await p2p(['repos', 'log', 'store', '--follow'], { cwd })).stderr, /failed: .*web\.stop_signal/)
    await statuses('store', bad, 'failure')
    await git('store', 'reset', '--hard', 'HEAD~')
    await git('store', 'rm', '.env')
    await push('store', 'second', { 'index.html': 'sale' }, 'try-sale')
    await run('repos', 'log', 'store', '--branch', 'try-sale', '--follow')
    await shows('try-sale.store.example', 'sale')
    assert.deepEqual(
      [await page('try-sale.store.example', '/env'), await page('store.example')],
      ['for$previews  ', 'open'],
    )
    await push(
      'store',
      'copy',
      { 'compose.yaml': stringify({ name: 'store', services: { web: { ...web, ports: ['8000'] } } }) },
      'copy',
    )
    await connect(
      `${forge.url}/team/store.git`,
      'store',
      ['--token', '--branch', 'copy', '--environment', 'copy'],
      forge.token,
    )
    await run('repos', 'log', 'store-copy', '--follow')
    await shows('copy.example', 'for-the-copy  ', '/env')

    const inheriting = { ...web, ports: ['8000'], environment: { KEY: 'postgres://db.example/live' } }
    await push(
      'store',
      'outside',
      { 'compose.yaml': stringify({ name: 'store', services: { web: inheriting } }) },
      'copy',
    )
    assert.match(
      (await p2p(['repos', 'log', 'store-copy', '--follow'], { cwd })).stderr,
      /failed: .*copy would inherit KEY of web.*x-p2p-shared: \{ copy: \[KEY\] \}/,
    )
    assert.equal(await page('copy.example', '/env'), 'for-the-copy  ')
    for (const name of ['store', 'store-copy']) await run('repos', 'remove', name)
    for (const result of [/Removed/, /has no preview/])
      assert.match(await run('previews', 'remove', 'store', 'try-sale', '--if-exists'), result)
  })

  await t.test('over SSH: a deploy key, a subfolder, a submodule and LFS', async () => {
    await create('theme')
    await push('theme', 'theme', { 'style.css': 'body {}' })
    await create('blog')
    await git('blog', 'lfs', 'install', '--local')
    await git('blog', 'lfs', 'track', '*.bin')
    await git('blog', 'submodule', 'add', '../theme.git', 'apps/blog/site/theme')
    const files = { 'p2p.yaml': projectFile('blog'), 'site/index.html': 'blog', 'site/large.bin': 'from LFS' }
    await writeFolder(join(cwd, 'blog/apps/blog'), files)
    const id = await push('blog', 'first post', {})
    const flags = ['--path', 'apps/blog', '--token', '--forge-url', forge.url]
    const { repository } = await connect(blogUrl, 'blog', flags, forge.token)
    assert.match(repository.error ?? '', /Permission denied .* Add the deploy key/)
    assert.match(repository.host_keys.join(), /^ssh-\S+ SHA256:/)
    for (const name of ['blog', 'theme'])
      await forge.api(`repos/team/${name}/keys`, { title: 'p2p', key: repository.deploy_key, read_only: true })
    await run('repos', 'deploy', 'blog')
    await shows('blog.example', 'body {}', '/theme/style.css')
    await shows('blog.example', 'from LFS', '/large.bin')
    await statuses('blog', id, 'success')
    assert.doesNotMatch(await run('history', 'blog'), /modified/)
    await run('repos', 'remove', 'blog')
    assert.equal(await page('blog.example'), 'blog')
  })

  // The laptop knows the repository by another name than the cluster does.
  await git('shop', 'remote', 'set-url', 'origin', 'git@alias.example:team/shop.git')
  await run('deploy', 'shop')
  await git('shop', 'remote', 'set-url', 'origin', shopUrl)
  const { repository, webhook_secret: secret, notes } = await connect(shopUrl, 'shop', ['--token'], forge.token)
  const config = { url: repository.webhook_url, content_type: 'json', secret }
  await forge.api('repos/team/shop/hooks', { type: 'gitea', active: true, events: ['push', 'delete'], config })
  const notify = async (headers: Record<string, string>, body = '{}'): Promise<number | undefined> => {
    const options = {
      method: 'POST',
      ca: api.caCertificate,
      agent: false,
      headers: { 'content-type': 'application/json', ...headers },
    }
    const [response] = await once(
      request(repository.webhook_url, options)
        .on('error', () => {})
        .end(body),
      'response',
    )
    return (response as IncomingMessage).resume().statusCode
  }

  await t.test('over HTTPS: a push goes live, and the forge and the history show it', async () => {
    assert.doesNotMatch(notes.join('\n'), /warning/)
    assert.equal((await ended(first)).state, 'succeeded')
    await shows('shop.example', 'one')
    const id = await push('shop', 'Raise the price', { 'site/index.html': 'two' })
    await shows('shop.example', 'two')
    const shown = await statuses('shop', id, 'success')
    assert.deepEqual(shown.map(({ status }) => status).sort(), ['pending', 'success'])
    assert.match(await run('history', 'shop'), new RegExp(`${id.slice(0, 7)}.*Raise the price`))
    assert.match(await run('repos'), /shop .* connected .* succeeded/)
    assert.match(await run('audit'), /POST \/api\/repos/)
    await eventually(
      async () => text(await ask(api, { method: 'GET', path: '/metrics' })),
      (metrics) => /webhook.*204/.test(metrics),
    )
  })

  await t.test('a branch deploys an environment, and a failed release names its cause', async () => {
    const good = await push('shop', 'staging', { 'site/index.html': 'staged', 'site/release': '' }, 'next')
    await connect(shopUrl, 'shop', ['--token', '--branch', 'next', '--environment', 'staging'], forge.token)
    assert.equal((await ended(good)).message, undefined)
    await shows('staging.example', 'staged')
    const bad = await push('shop', 'bad release', { 'site/release': 'exit 3' }, 'next')
    assert.equal((await p2p(['repos', 'log', 'shop-staging', '--follow'], { cwd })).code, 1)
    assert.match((await ended(bad)).message ?? '', /release.* 3/)
    assert.equal(await page('shop.example'), 'two')
    await git('shop', 'reset', '--hard', 'HEAD~2')
    await run('repos', 'remove', 'shop-staging')
  })

  await t.test('a forged or oversized webhook is refused', async () => {
    assert.equal(await notify({ 'x-gitea-signature': '0'.repeat(64) }), 401)
    assert.equal(await notify({ 'x-gitlab-token': secret }, ' '.repeat(5 * 2 ** 20 + 1)), 413)
    assert.equal(await notify({ 'x-gitlab-token': secret }, ' '.repeat(2 ** 20)), 204)
  })

  await t.test('a commit reaches no other project, no file of the node, and gives the token to nobody', async () => {
    const fails = async (pattern: RegExp, files: Record<string, string>): Promise<string> => {
      const id = await push('shop', 'bad', files)
      const { state, message } = await ended(id)
      assert.equal(state, 'failed')
      assert.match(message ?? '', pattern)
      await git('shop', 'reset', '--hard', 'HEAD~')
      return id
    }
    const id = await fails(/is for the project blog, but/, { 'p2p.yaml': projectFile('blog') })
    await statuses('shop', id, 'failure')
    await eventually(alerts, (found) => found.includes(`The push of ${id.slice(0, 7)} to shop failed`))
    assert.match(await run('repos', 'log', 'shop'), /Checked out \w+ bad\n.*for the project blog/)
    await fails(/cannot take requests from blog.example/, {
      'p2p.yaml': projectFile('shop', { hosts: ['blog.example'] }),
    })
    await fails(/cannot grant read/, { 'p2p.yaml': projectFile('shop', { grant: ['read=/srv'] }) })
    symlinkSync(cluster.operatorFile, join(cwd, 'shop/link'))
    await fails(/link.*(not found|no such file|does not exist)/i, {
      'p2p.yaml': projectFile('shop', { 'env-file': 'link' }),
    })

    const credentials: unknown[] = []
    const keys = { cert: readFileSync(forge.certificateFile), key: readFileSync(forge.keyFile) }
    const other = createServer(keys, (incoming, response) => {
      credentials.push(incoming.headers.authorization)
      response.writeHead(401, { 'www-authenticate': 'Basic realm="other"' }).end()
    })
    t.after(() => other.close())
    await once(other.listen(0, '127.0.0.1'), 'listening')
    const otherUrl = `https://127.0.0.1:${(other.address() as AddressInfo).port}/other.git`
    await fails(/The checkout failed/, {
      '.lfsconfig': `[lfs]\nurl = ${otherUrl}/info/lfs\n`,
      '.gitattributes': '*.bin filter=lfs -text\n',
      'large.bin': `version https://git-lfs.github.com/spec/v1\noid sha256:${'a'.repeat(64)}\nsize 9\n`,
    })
    const ofLfs = credentials.length
    for (const [url, pattern] of [
      [otherUrl, /the submodule \S+ cannot be read: .*could not read Username.* a public HTTPS URL/],
      [`file://${cwd}/theme`, /transport 'file' not allowed/],
    ] as const) {
      mkdirSync(join(cwd, 'shop/module'), { recursive: true })
      await git('shop', 'update-index', '--add', '--cacheinfo', `160000,${first},module`)
      await fails(pattern, { '.gitmodules': `[submodule "module"]\npath = module\nurl = ${url}\n` })
    }
    mkdirSync(join(cwd, 'shop/module'), { recursive: true })
    await git('shop', 'update-index', '--add', '--cacheinfo', `160000,${first},module`)
    await fails(/No url found .* List it in \.gitmodules/, {})
    rmSync(join(cwd, 'shop/module'), { recursive: true, force: true })
    assert.ok(ofLfs > 0 && credentials.length > ofLfs)
    assert.deepEqual(credentials.filter(Boolean), [])
    assert.equal(await page('shop.example'), 'two')
  })

  await compose
  await t.test('a rollback stays, and both it and a removal say what the next push does', async () => {
    await push('shop', 'third', { 'site/index.html': 'three' })
    await run('repos', 'log', 'shop', '--follow')
    await eventually(alerts, (found) => !found.includes('"repository/shop'))
    await run('rollback', 'shop', '--yes')
    await shows('shop.example', 'two')
    assert.match(await run('repos'), /shop: Revision \d+, a rollback to revision \d+, has replaced the last push/)
    assert.match(await run('remove', 'shop', '--yes'), /next push deploys it again.*p2p repos remove shop/)
    assert.match(await run('repos'), /shop: The project stays removed until the next push/)
    await push('shop', 'renamed', { 'site/index.html': 'trunk' }, 'trunk')
    await refuses(/follows the branch main.* --switch-branch/, shopUrl, 'shop', ['--branch', 'trunk'])
    assert.equal((await connect(shopUrl, 'shop', ['--branch', 'trunk', '--switch-branch'])).webhook_secret, secret)
    await shows('shop.example', 'trunk')
    const tokens = `${forge.token}|${secret}|${PASSWORD}`
    assert.doesNotMatch(await run('logs', '--node', 'coordinator-1'), new RegExp(tokens))
  })

  await cluster.nodes['coordinator-1']?.stop()
  await engine.stop()
})
