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
import type { ApiResult } from '../../src/api/types.ts'
import { previewNameOf } from '../../src/deploy/contract/previews.ts'
import { skip as hasNoEtcd } from '../etcd/support/etcd.ts'
import { fc } from '../support/fast-check.ts'
import { startForEtcd } from './support/coordinators.ts'
import { gitClient, NO_FORGE, variablesFor } from './support/git-client.ts'
import { startGitea } from './support/gitea.ts'
import { getJson } from './support/node-api.ts'
import { eventually, freePort, p2p } from './support/node-process.ts'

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

  const page = async (host: string): Promise<string> => {
    const [response] = await once(get({ port, agent: false, headers: { host } }), 'response')
    return text(response as IncomingMessage)
  }
  for (const [branch, { id, body }] of heads) {
    await reaches(id, /succeeded/)
    await eventually(
      () => page(hostOf(branch)).catch(String),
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
