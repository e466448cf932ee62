import { busyboxImage, NO_ENGINE, startEngine } from './support/engine.ts'
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { createServer, request } from 'node:https'
import type { AddressInfo } from 'node:net'
import { delimiter, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { stringify } from 'yaml'
import { GIT_LFS, GITEA, SANDBOX } from '../../scripts/parts.ts'
import type { ApiResult } from '../../src/api/types.ts'
import { previewNameOf } from '../../src/deploy/contract/previews.ts'
import { fc } from '../support/fast-check.ts'
import { writeFolder } from '../unit/bundles/archive/support.ts'
import { startCluster } from './support/cluster.ts'
import { startGitea } from './support/gitea.ts'
import { ask, getJson, signIn } from './support/node-api.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from './support/node-process.ts'
import { pushImage, startRegistry } from './support/registry.ts'

type Connected = ApiResult<'POST /api/repos'>

const skip =
  NO_ENGINE || (![join(GITEA, 'gitea'), join(GIT_LFS, 'git-lfs')].every(existsSync) && 'needs gitea and git-lfs')
const BRANCHES = ['try-a', 'try-$(id)/"Ünï";<b>', 'try---upload-pack=x']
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
      preview: { services: { web: { hosts: ['{preview}.shop.example'] }, worker: WORKER } },
      staging: { services: { web: { hosts: ['staging.example'] }, worker: { ...WORKER, release: 'sh site/release' } } },
    },
  })
}

test('pushes to a real Gitea are deployed', { skip }, async (t) => {
  const engine = await startEngine('docker')
  const forge = await startGitea(t)
  const home = makeHome(t)
  const cwd = home.directory
  const trust = { SSL_CERT_FILE: forge.certificateFile, NODE_EXTRA_CA_CERTS: forge.certificateFile }
  const PATH = [process.env['PATH'], GIT_LFS, SANDBOX].join(delimiter)
  const start = { cwd, env: { ...trust, PATH } }
  const settings = { rate_limit_enabled: false, container_engine: `unix://${engine.socketPath}` }
  const cluster = await startCluster(t, home, { workers: {}, config: settings, start })
  const run = p2pRunner({ cwd, includesStderr: true })
  const port = await freePort()
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(port), '--https-port', String(await freePort()))
  const api = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }

  const gitEnvironment = { PATH, HOME: cwd, GIT_SSL_CAINFO: forge.certificateFile, GIT_CONFIG_NOSYSTEM: '1' }
  const git = async (repository: string, ...args: string[]): Promise<string> =>
    (await promisify(execFile)('git', args, { cwd: join(cwd, repository), env: gitEnvironment })).stdout.trim()
  await writeFolder(cwd, {
    '.gitconfig': '[user]\nname = Ada\nemail = ada@example.com\n[credential]\nhelper = store\n',
    '.git-credentials': forge.url.replace('//', `//team:${forge.token}@`),
  })
  const create = async (name: string, isPrivate = true): Promise<void> => {
    await forge.api('user/repos', { name, private: isPrivate })
    mkdirSync(join(cwd, name))
    await git(name, 'init', '--initial-branch', 'main')
    await git(name, 'remote', 'add', 'origin', `${forge.url}/team/${name}.git`)
  }
  const commit = async (name: string, subject: string, files: Record<string, string>): Promise<string> => {
    await writeFolder(join(cwd, name), files)
    await git(name, 'add', '--all')
    await git(name, 'commit', '--allow-empty', '--message', subject)
    return git(name, 'rev-parse', 'HEAD')
  }
  const push = async (name: string, subject: string, files: Record<string, string>, branch = 'main') => {
    const id = await commit(name, subject, files)
    await git(name, 'push', '--force', 'origin', `HEAD:refs/heads/${branch}`)
    return id
  }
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

  await t.test('a Compose project is built and deployed', async () => {
    mkdirSync(join(cwd, 'registry'))
    const base = `${await startRegistry(t, join(cwd, 'registry'))}/base`
    const { config, layers } = await busyboxImage()
    await pushImage(base, '1', { config: JSON.parse(config), layers })
    await create('store')
    const id = await push('store', 'first', {
      'compose.yaml': stringify({ services: { web: { build: '.', expose: [8000], init: true } } }),
      Dockerfile: `FROM ${base}:1\nCOPY index.html /www/\nEXPOSE 8000\nCMD ["httpd", "-f", "-p", "8000", "-h", "/www"]\n`,
      'index.html': 'open',
    })
    await connect(`${forge.url}/team/store.git`, 'store', ['--token'], forge.token)
    assert.equal((await ended(id)).message, undefined)
    await run('hosts', 'set', 'store.example', '--service', 'store-web')
    await shows('store.example', 'open')
    const invalid = stringify({ services: { web: { build: '.', stop_signal: 'SIGKILL' } } })
    const bad = await push('store', 'bad', { 'compose.yaml': invalid })
    assert.match((await p2p(['repos', 'log', 'store', '--follow'], { cwd })).stderr, /failed: .*web\.stop_signal/)
    await statuses('store', bad, 'failure')
    await git('store', 'reset', '--hard', 'HEAD~')
    await push('store', 'second', { 'index.html': 'sale' })
    await run('repos', 'log', 'store', '--follow')
    await shows('store.example', 'sale')
    await run('repos', 'remove', 'store')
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
      [otherUrl, /could not read Username/],
      [`file://${cwd}/theme`, /transport 'file' not allowed/],
    ] as const) {
      mkdirSync(join(cwd, 'shop/module'), { recursive: true })
      await git('shop', 'update-index', '--add', '--cacheinfo', `160000,${first},module`)
      await fails(pattern, { '.gitmodules': `[submodule "module"]\npath = module\nurl = ${url}\n` })
    }
    rmSync(join(cwd, 'shop/module'), { recursive: true, force: true })
    assert.ok(ofLfs > 0 && credentials.length > ofLfs)
    assert.deepEqual(credentials.filter(Boolean), [])
    assert.equal(await page('shop.example'), 'two')
  })

  await t.test('after any history, production and the previews run the heads of their branches', async () => {
    await run('previews', 'allow', 'shop', '--hosts', '*.shop.example', '--public')
    await connect(shopUrl, 'shop', ['--previews', 'try-*'])
    const heads = new Map<string, { id: string; body: string }>()
    let count = 0
    const pushTo = async (branch: string): Promise<void> => {
      const body = `page ${++count}`
      heads.set(branch, { body, id: await push('shop', `<b>$(id)</b> ${body}`, { 'site/index.html': body }, branch) })
    }
    const steps: Record<string, (branch: string) => Promise<unknown>> = {
      push: () => pushTo('main'),
      branch: pushTo,
      force: () => git('shop', 'reset', '--hard', first).then(() => pushTo('main')),
      delete: async (branch) => heads.delete(branch) && git('shop', 'push', 'origin', `:refs/heads/${branch}`),
      async crash() {
        await pushTo('main')
        await eventually(
          repositories,
          ([shop]) => shop?.last_push?.commit === heads.get('main')?.id && shop?.last_push?.state !== 'waiting',
        )
        cluster.nodes['coordinator-1']?.kill('SIGKILL')
        await cluster.nodes['coordinator-1']?.exited
        await cluster.launch('coordinator-1').ready()
      },
      async outage() {
        await forge.stop()
        await notify({ 'x-gitlab-token': secret })
        await eventually(repositories, ([shop]) => shop?.state === 'unreachable')
        await forge.start()
      },
    }
    const names = Object.keys(steps)
    const order = fc.shuffledSubarray(names, { minLength: names.length })
    const branches = fc.array(fc.constantFrom(...BRANCHES), { minLength: names.length })
    const [[chosen, targets]] = fc.sample(fc.tuple(order, branches), 1) as [[string[], string[]]]
    for (const branch of BRANCHES) await pushTo(branch)
    await push('shop', 'no preview', {}, 'other')
    for (const { id } of heads.values()) assert.equal((await ended(id)).message, undefined)
    for (const [index, name] of chosen.entries()) await steps[name]?.(targets[index] as string)
    // The forge may have lost a webhook.
    await notify({ 'x-gitlab-token': secret })

    for (const [branch, { id, body }] of heads) {
      const host = branch === 'main' ? 'shop.example' : `${previewNameOf(branch)}.shop.example`
      await shows(host, body)
      const link = (await statuses('shop', id, 'success')).find(({ status }) => status === 'success')?.target_url
      assert.match(link ?? '', new RegExp(branch === 'main' ? '/dashboard/projects/shop$' : `^https://${host}`))
    }
    const previews = [...heads.keys()].filter((branch) => branch !== 'main').map(previewNameOf)
    const projects = ['blog', 'shop', 'shop-staging', 'store', ...previews.map((name) => `shop-preview-${name}`)].sort()
    await eventually(
      () => getJson<ApiResult<'GET /api/projects'>>(api, '/api/projects'),
      (found) => String(found.projects.map(({ name }) => name).sort()) === String(projects),
    )
    const { hosts } = await getJson<ApiResult<'GET /api/hosts'>>(api, '/api/hosts')
    assert.equal(hosts.length, projects.length)
    const withData = projects.filter((name) => name.startsWith('shop-'))
    for (const path of ['/api/secrets', '/api/volumes']) {
      const owners = (found: unknown) => new Set(JSON.stringify(found).match(/(?<=")shop-[a-z\d-]+(?=\/|_volumes)/g))
      await eventually(
        async () => [...owners(await getJson(api, path))].sort(),
        (found) => String(found) === String(withData),
      )
    }
    const checkouts = join(cluster.operatorFile, '../checkouts')
    await eventually(
      async () => (existsSync(checkouts) ? readdirSync(checkouts) : []),
      (left) => left.length === 0,
    )
    await eventually(alerts, (found) => !found.includes('"repository/shop'))
    assert.doesNotMatch(await run('logs', '--node', 'coordinator-1'), new RegExp(`${forge.token}|${secret}`))
  })

  await cluster.nodes['coordinator-1']?.stop()
  await engine.stop()
})
