import assert from 'node:assert/strict'
import { once } from 'node:events'
import { globSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { get, type IncomingMessage } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { stringify } from 'yaml'
import type { ApiResult } from '../../../src/api/types.ts'
import { previewNameOf } from '../../../src/pushes/contract/previews.ts'
import { skip as hasNoEtcd } from '../support/etcd.ts'
import { fc } from '../../support/fast-check.ts'
import { IS_EXPLORING } from '../../support/seed.ts'
import { startCluster } from '../support/cluster.ts'
import { startForEtcd } from '../support/coordinators.ts'
import { gitClient, NO_FORGE, variablesFor } from '../support/git-client.ts'
import { startGitea } from '../support/gitea.ts'
import { getJson, signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

const BRANCHES = ['try-a', 'try-$(id)/"Ünï";<b>', 'try---upload-pack=x']
const FAULTS = ['failover', 'outage'] as const
const CHANGES = ['push', 'force', 'delete', 'abandon'] as const
/** A deleted secret and a removed service keep their last version number, so that no number is used twice. */
const KEPT_FOR_EVER = /^(secrets|deploy\/(removed|former-project))\//

const COMMON = { label: { node: 'app' }, 'healthy-for': '0s' }
const FILE = stringify({
  name: 'shop',
  services: {
    web: { ...COMMON, path: 'site', hosts: ['shop.example'] },
    worker: {
      ...COMMON,
      path: 'worker',
      build: 'touch built',
      command: 'sleep 3600',
      volumes: ['files'],
      secrets: { KEY: { generate: true } },
    },
  },
  environments: {
    preview: { services: { web: { hosts: ['{preview}.shop.example'] } } },
    staging: { services: { web: { hosts: ['staging.example'] } } },
  },
})

const projectOf = (branch: string): string =>
  ({ main: 'shop', next: 'shop-staging' })[branch] ?? `shop-preview-${previewNameOf(branch)}`
const hostOf = (branch: string): string =>
  ({ main: 'shop.example', next: 'staging.example' })[branch] ?? `${previewNameOf(branch)}.shop.example`

/** Each history has every change and every fault, and two more changes. A fault interrupts the change before it. */
const HISTORY = fc.record({
  hasSshPreviews: fc.boolean(),
  kinds: fc
    .array(fc.constantFrom(...CHANGES), { minLength: 2, maxLength: 2 })
    .chain((more) => fc.shuffledSubarray([...CHANGES, ...FAULTS, ...more], { minLength: 8 })),
  branches: fc.array(fc.constantFrom('main', 'next', ...BRANCHES), { minLength: 8 }),
})

const skip = NO_FORGE || hasNoEtcd

function page(port: number, host: string): Promise<string> {
  const response = once(get({ port, agent: false, headers: { host } }), 'response')
  return response.then(([body]) => text(body as IncomingMessage)).catch(String)
}

test('after any history, production and the previews run the heads of their branches', { skip }, async (t) => {
  const [history] = fc.sample(HISTORY, 1) as [typeof HISTORY extends fc.Arbitrary<infer T> ? T : never]
  const forge = await startGitea(t)
  const cluster = await startForEtcd(t, { c2: {}, app: {} }, { env: variablesFor(forge) })
  const { run, cwd } = cluster
  const port = await freePort()
  await run('coordinators', 'add', 'c2', '--voter', 'app')
  await run('gateways', 'add', 'app', '--http-port', String(port), '--https-port', String(await freePort()))
  await run('previews', 'allow', 'shop', '--hosts', '*.shop.example', '--public')
  let leader = 'c1'
  const repositories = async () =>
    (await getJson<ApiResult<'GET /api/repos'>>(cluster.apiOf(leader), '/api/repos').catch(() => undefined))
      ?.repositories ?? []
  const pushes = async () => (await repositories()).flatMap((each) => [each.last_push, ...each.preview_pushes])
  /** Jobs take turns, so the wait goes on for as long as any of them makes progress. */
  const reaches = async (id: string, state: RegExp): Promise<void> => {
    for (let last = await pushes(); !last.some((push) => push?.commit === id && state.test(push.state)); )
      last = await eventually(pushes, (found) => !isDeepStrictEqual(found, last))
  }

  const { git, create, push } = await gitClient(forge, cwd)
  await create('shop')
  const first = await push('shop', 'first', { 'p2p.yaml': FILE, 'worker/README': '' }, 'other')
  const heads = new Map<string, { id: string; body: string }>()
  let count = 0
  const pushTo = async (branch: string): Promise<string> => {
    const body = `page ${++count}`
    const id = await push('shop', `<b>$(id)</b> ${body}`, { 'site/index.html': body }, branch)
    heads.set(branch, { id, body })
    return id
  }
  for (const branch of ['main', 'next', ...BRANCHES]) await pushTo(branch)

  const urls = [forge.url, forge.sshUrl].map((server) => `${server}/team/shop.git`)
  if (history.hasSshPreviews) urls.reverse()
  const secrets = [forge.token]
  for (const flags of ['--branch main --previews try-*', '--branch next --environment staging']) {
    const url = urls.shift() as string
    const args = ['repos', 'add', url, '--project', 'shop', '--token', '--forge-url', forge.url, '-o', 'json']
    const { stdout, stderr } = await p2p([...args, ...flags.split(' ')], { cwd, input: forge.token })
    assert.notEqual(stdout, '', stderr)
    const { repository, webhook_secret: secret } = JSON.parse(stdout) as ApiResult<'POST /api/repos'>
    const { name, deploy_key: key } = repository
    secrets.push(secret)
    if (key) await forge.api('repos/team/shop/keys', { title: name, key, read_only: true })
    for (const nodeId of ['c1', 'c2']) {
      const config = { url: `${cluster.apiOf(nodeId).url}/api/repos/${name}/webhook`, content_type: 'json', secret }
      await forge.api('repos/team/shop/hooks', { type: 'gitea', active: true, events: ['push', 'delete'], config })
    }
    await run('repos', 'deploy', name, '--detach')
  }
  for (const { id } of heads.values()) await reaches(id, /succeeded/)

  const remove = async (branch: string): Promise<unknown> =>
    heads.delete(branch) && git('shop', 'push', 'origin', `:refs/heads/${branch}`)
  const previewed = (branch: string): string => (BRANCHES.includes(branch) ? branch : (BRANCHES[0] as string))
  const steps: Record<(typeof history.kinds)[number], (branch: string) => Promise<unknown>> = {
    push: pushTo,
    force: (branch) => git('shop', 'reset', '--hard', first).then(() => pushTo(branch)),
    delete: (branch) => remove(previewed(branch)),
    async abandon(branch) {
      await reaches(await pushTo(previewed(branch)), /running|succeeded/)
      await remove(previewed(branch))
    },
    async failover(branch) {
      await reaches(await pushTo(branch), /running|succeeded/)
      const lost = leader
      await cluster.kill(lost)
      leader = lost === 'c1' ? 'c2' : 'c1'
      await cluster.until(leader, (view) => view.leader === leader)
      await cluster.restart(lost)
      await cluster.until(leader, (view) => view.failures_tolerated === 1)
    },
    async outage(branch) {
      await pushTo(branch)
      await forge.stop()
      assert.notEqual((await p2p(['repos', 'deploy', 'shop'], { cwd })).code, 0)
      await eventually(repositories, ([shop]) => shop?.state === 'unreachable')
      await forge.start()
    },
  }
  for (const [index, kind] of history.kinds.entries()) {
    t.diagnostic(`${kind} ${history.branches[index]}`)
    await steps[kind](history.branches[index] as string)
  }

  for (const [branch, { id, body }] of heads) {
    await reaches(id, /succeeded/)
    await eventually(
      () => page(port, hostOf(branch)),
      (found) => found === body,
    )
    const statuses = await eventually(
      () => forge.api<{ status: string; target_url: string }[]>(`repos/team/shop/statuses/${id}`),
      (found) => found.some(({ status }) => status === 'success'),
    )
    const link = BRANCHES.includes(branch) ? `^https://${hostOf(branch)}` : `/dashboard/projects/${projectOf(branch)}$`
    assert.match(statuses.find(({ status }) => status === 'success')?.target_url ?? '', new RegExp(link))
  }

  const all = ['main', 'next', ...BRANCHES]
  const wanted = all.filter((branch) => heads.has(branch))
  const inNodes = (pattern: string): string[] => globSync(`data/*/${pattern}`, { cwd })
  const list = async (path: string): Promise<string> => JSON.stringify(await getJson(cluster.apiOf(leader), path))
  const having = (listing: string, mark: (project: string, host: string) => string): string[] =>
    all.filter((branch) => listing.includes(mark(projectOf(branch), hostOf(branch))))
  const ownerOf = (file: string): Promise<string> => readFile(join(cwd, file), 'utf8').catch(() => '')
  /** Returns the branches that still have each kind of thing. */
  const owners = async () => ({
    projects: having(await list('/api/projects'), (project) => `"name":"${project}"`),
    hosts: having(await list('/api/hosts'), (_, host) => `"${host}"`),
    secrets: having(await list('/api/secrets'), (project) => `"${project}/`),
    volumes: having(await list('/api/volumes'), (project) => `"${project}_volumes`),
    directories: having(inNodes('services/*').join(), (project) => `/${project}_volumes`),
    caches: having(
      JSON.stringify(await Promise.all(inNodes('builds/*/project').map(ownerOf))),
      (project) => `"${project}"`,
    ),
  })
  await eventually(owners, (found) => Object.values(found).every((branches) => isDeepStrictEqual(branches, wanted)))
  await eventually(
    async () => [JSON.parse(await list('/api/previews')).previews.length, inNodes('checkouts/*')],
    (left) => isDeepStrictEqual(left, [wanted.length - 2, []]),
  )
  await eventually(
    async () => (JSON.parse(await list('/api/alerts')) as ApiResult<'GET /api/alerts'>).alerts,
    (alerts) => alerts.every(({ id, state }) => state === 'resolved' || !id.includes('shop')),
  )
  for (const nodeId of ['c1', 'c2']) assert.doesNotMatch(cluster.node(nodeId).output(), new RegExp(secrets.join('|')))

  // Only a single coordinator's vault can be listed. It has the certificates, and whatever else may have been forgotten.
  await run('coordinators', 'remove', leader === 'c1' ? 'c2' : 'c1', 'app', '--yes')
  await cluster.until(leader, ({ store }) => store === 'vault')
  const keys = (await run('storage', 'list', '--config', cluster.files[leader] as string)).split('\n')
  for (const branch of all) {
    const names = [projectOf(branch), hostOf(branch)]
    if (heads.has(branch))
      assert.ok(
        keys.some((key) => key.includes(`host/${hostOf(branch)}`)),
        branch,
      )
    else
      assert.deepEqual(
        keys.filter((key) => names.some((name) => key.includes(name)) && !KEPT_FOR_EVER.test(key)),
        [],
      )
  }
})

/** What a commit says about the project in `apps/shop`. */
interface Shop {
  page: string
  job: string
  volume: string
  fault?: 'crash' | 'invalid' | undefined
}

/** Each episode ends with a project that runs its file, so they work in any order. */
const EPISODES = [
  ['crash', 'other app', 'revert'],
  ['invalid', 'revert'],
  ['edit', 'rollback', 'other app', 'revert'],
  ['edit', 'rollback of web', 'retry'],
  ['rename job', 'rollback', 'retry'],
  ['rename volume', 'other app', 'approve'],
  ['rename volume', 'revert'],
  ['skip', 'other app'],
] as const
const MONOREPO_HISTORY = fc
  .tuple(
    fc.shuffledSubarray([...EPISODES], { minLength: EPISODES.length }),
    fc.array(fc.constantFrom(...EPISODES.flat()), { minLength: 8, maxLength: 8 }),
  )
  .map(([episodes, more]) => [...episodes.flat(), ...more])
/** The history of the usual seed has each kind of step. test/unit/pushes/histories.test.ts simulates their combinations. */
const SHORT_HISTORY = [
  ['crash', 'other app', 'revert'],
  ['invalid', 'edit', 'rollback of web'],
  ['rename job', 'rollback', 'retry'],
  ['rename volume', 'revert', 'rename volume', 'approve'],
  ['skip'],
] as const
const REASONS = /failed|needs approval|(has replaced the last push|by hand stays)|was skipped/

function shopFiles({ page, job, volume, fault }: Shop): Record<string, string> {
  const web = {
    path: 'web',
    command: 'node web.js',
    hosts: ['shop.example'],
    volumes: [volume],
    env: { FILES: `{volume:${volume}}` },
    'healthy-for': fault === 'invalid' ? 'soon' : '0s',
  }
  const server = `require('fs').writeFileSync(process.env.FILES + '/upload', '')
require('http').createServer((_, response) => response.end('${page} on ${volume}')).listen(process.env.PORT)`
  const services = { web, [job]: { path: 'job', command: 'echo billed', cron: '0 0 1 1 *' } }
  return {
    'apps/shop/p2p.yaml': stringify({ name: 'shop', services }),
    'apps/shop/job/README': '',
    'apps/shop/web/web.js': fault === 'crash' ? `process.exit(3) // ${page}` : server,
  }
}

test('after any history of a monorepo, a project runs its file, or its status says why not', {
  skip: NO_FORGE,
}, async (t) => {
  const history = IS_EXPLORING ? fc.sample(MONOREPO_HISTORY, 1).flat() : SHORT_HISTORY.flat()
  const forge = await startGitea(t)
  const home = makeHome(t)
  const port = await freePort()
  const cwd = home.directory
  const start = { cwd, env: variablesFor(forge) }
  const cluster = await startCluster(t, home, { workers: {}, config: { rate_limit_enabled: false }, start })
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(port), '--https-port', String(await freePort()))
  const api = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  const operator = {
    P2P_URL: cluster.url,
    P2P_TOKEN: (await run('users', 'add', 'bo', '--program', 'operator')).trim(),
  }
  const { ca_fingerprint: fingerprint } = await getJson<ApiResult<'GET /api/ca'>>(api, '/api/ca')
  const asOperator = (...args: string[]) => p2p(args, { cwd, env: { ...operator, P2P_FINGERPRINT: fingerprint } })

  const { create, push } = await gitClient(forge, cwd)
  const versions: Shop[] = [{ page: 'page 0', job: 'job0', volume: 'files0' }]
  const file = (): Shop => versions.at(-1) as Shop
  let head = ''
  let post = 'post 0'
  const blog = { name: 'blog', services: { web: { path: 'site', hosts: ['blog.example'], 'healthy-for': '0s' } } }
  const commit = async (subject: string): Promise<void> => {
    const files = { ...shopFiles(file()), 'apps/blog/p2p.yaml': stringify(blog), 'apps/blog/site/index.html': post }
    head = await push('mono', subject, files)
  }
  const change = (changes: Partial<Shop>, subject = 'Change the shop'): Promise<void> => {
    versions.push({ ...file(), ...changes })
    return commit(subject)
  }
  await create('mono')
  await commit('first')
  for (const name of ['shop', 'blog']) {
    const flags = ['--project', name, '--branch', 'main', '--path', `apps/${name}`, '--token']
    const { code, stderr } = await p2p(['repos', 'add', `${forge.url}/team/mono.git`, ...flags], {
      cwd,
      input: forge.token,
    })
    assert.equal(code, 0, stderr)
  }
  const ended = async (name: string) => {
    const log = (query = '') => getJson<ApiResult<'GET /api/repos/{name}/log'>>(api, `/api/repos/${name}/log${query}`)
    await log('?poll=true')
    return (await eventually(log, ({ push }) => push.commit === head && /succeeded|failed/.test(push.state))).push
  }
  const observe = async () => {
    const [pushed] = await Promise.all([ended('shop'), ended('blog')])
    const { deployments } = await getJson<ApiResult<'GET /api/deployments'>>(api, '/api/deployments')
    const { attention = [], notices = [] } = await getJson<ApiResult<'GET /api/status'>>(api, '/api/status')
    const problems = [...attention, ...notices].filter(({ id }) => /^repository\/shop\/(push|replaced)/.test(id))
    const [reason, byHand] = REASONS.exec(problems.map(({ title, detail }) => `${title} ${detail}`).join()) ?? []
    const revisionsOf = (name: string) => getJson(api, `/api/projects/${name}/revisions`)
    return {
      pushed,
      page: await page(port, 'shop.example'),
      jobs: deployments.flatMap(({ deployment: each }) => (each.job && !each.is_stopped ? each.service : [])),
      reason: byHand ? 'rolled back' : reason,
      revisions: { shop: await revisionsOf('shop'), blog: await revisionsOf('blog') },
    }
  }

  let before = await observe()
  let isSkipping = false
  let isRolledBack = false
  const reasons = new Set<string | undefined>()
  const rollBack = async (name: string): Promise<void> => {
    if ((await asOperator('rollback', name, '--yes')).code === 0) isRolledBack = true
  }
  const steps: Record<(typeof history)[number], (id: number) => Promise<unknown>> = {
    edit: (id) => change({ page: `page ${id}`, fault: undefined }),
    crash: (id) => change({ page: `page ${id}`, fault: 'crash' }),
    invalid: () => change({ fault: 'invalid' }),
    skip: (id) => change({ page: `page ${id}`, fault: undefined }, 'Change the shop\n\n[skip ci]'),
    'rename job': (id) => change({ job: `job${id}` }),
    'rename volume': (id) => change({ volume: `files${id}` }),
    revert() {
      if (versions.length > 1) versions.pop()
      return commit('Revert')
    },
    'other app'(id) {
      post = `post ${id}`
      return commit('Change the blog')
    },
    rollback: () => rollBack('shop'),
    'rollback of web': () => rollBack('shop-web'),
    approve: () => asOperator('repos', 'approve', 'shop', '--commit', head),
    retry: () => asOperator('repos', 'deploy', 'shop'),
  }
  for (const [index, kind] of history.entries()) {
    const earlierHead = head
    await steps[kind](index + 1)
    const { page: text, volume, job, fault } = file()
    const isEqual = (found: typeof before): boolean =>
      !fault && found.page === `${text} on ${volume}` && found.jobs.join() === `shop-${job}`
    // The list of problems and the gateway follow a moment later.
    const now = await eventually(
      observe,
      (found) =>
        isEqual(found) === (found.reason === undefined) &&
        (found.reason !== 'needs approval' || found.pushed.approval !== undefined),
    )
    const label = `${index + 1}. ${kind}: ${now.page}, ${now.jobs.join()}, ${now.reason ?? 'as in the file'}`
    t.diagnostic(label)
    reasons.add(now.reason)
    if (!kind.startsWith('rollback')) isRolledBack &&= isDeepStrictEqual(now.revisions.shop, before.revisions.shop)
    assert.equal(now.jobs.length, 1, label)
    assert.match(now.page, /^page \d+ on/, label)
    if (now.reason === 'failed') assert.ok(fault, label)
    if (now.reason === 'rolled back') assert.ok(isRolledBack, label)
    if (now.reason) assert.match(await run('why', 'shop'), REASONS, label)
    if (kind !== 'other app') assert.deepEqual(now.revisions.blog, before.revisions.blog, label)
    else if (!isSkipping) assert.deepEqual(now.revisions.shop, before.revisions.shop, label)
    isSkipping = kind === 'skip' || (isSkipping && head === earlierHead && kind !== 'retry')
    const state = now.pushed.approval ? 'pending' : now.pushed.state === 'failed' ? 'failure' : 'success'
    await eventually(
      () => forge.api<{ statuses: { context: string; status: string }[] }>(`repos/team/mono/commits/${head}/status`),
      ({ statuses }) => statuses?.some(({ context, status }) => context === 'p2p/shop' && status === state),
    )
    before = now
  }
  assert.equal(await page(port, 'blog.example'), post)
  assert.deepEqual(reasons, new Set([undefined, 'failed', 'needs approval', 'rolled back', 'was skipped']))
})
