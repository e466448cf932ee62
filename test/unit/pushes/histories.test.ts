import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DeployError } from '../../../src/base/errors.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { delay, MINUTE_MS } from '../../../src/base/time.ts'
import type { OperationStatus } from '../../../src/deploy/contract/operation.ts'
import { previewNameOf, previewProjectOf, type PreviewStatus } from '../../../src/pushes/contract/previews.ts'
import { repositoryIdOf } from '../../../src/pushes/contract/repository-id.ts'
import type { ProjectRequest, ProjectStatus, RevisionStatus } from '../../../src/deploy/contract/project.ts'
import { ClusterRepositories } from '../../../src/pushes/coordinator/repositories/cluster-repositories.ts'
import { ForgeRefusal } from '../../../src/pushes/coordinator/repositories/forge.ts'
import type { Check } from '../../../src/pushes/plan/commit-checks.ts'
import { SimulatedClock, SimulatedRandom } from '../../../src/testing/index.ts'
import { fc } from '../../support/fast-check.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { invalid, NO_SUMMARY, packed, planned } from './support/stub-jobs.ts'

const SETTINGS = { url: 'https://forge.example/shop', project: 'shop', branch: 'main', previews: 'try*' }
const PREVIEWED = ['try-a', 'try/a', 'try_A', 'try-$(id)', 'try-\u202e<b>']
const SETTLED_MS = 8 * MINUTE_MS

const projectOf = (branch: string): string => previewProjectOf('shop', previewNameOf(branch))
/** `good-1@2` is a later commit in which the project's files are those of `good-1`. */
const filesOf = (commit: string): string => commit.replace(/@.*/, '')

/** A forge, and a cluster in which a checkout takes 2 s and a rollout 10 s. A commit's name says how it fails. */
async function simulate(previewsMax = 100) {
  const clock = new SimulatedClock()
  const store = new MemoryStore()
  const forge = {
    isUp: true,
    mayReport: true,
    branches: new Map([['main', 'good-0']]),
    statuses: new Map<string, string>(),
    descriptions: [] as string[],
    /** The state of each commit's only check. */
    checks: new Map<string, Check['state']>(),
    checkReads: 0,
    isRateLimited: false,
  }
  const siteFailures = new Map<string, string>()
  const live = new Map<string, string>()
  const previews = new Map<string, PreviewStatus>()
  const revisions = new Map<string, RevisionStatus[]>()
  const operations: OperationStatus[] = []
  const jobs = [] as string[]
  const tokens = new Set<string>()
  const isBusy = (project: string) =>
    operations.some(({ subject, state }) => subject === project && state === 'running')
  const requireForge = (): void => {
    if (!forge.isUp) throw new DeployError('P2P_DEPLOY_REFUSED', 'Connection refused')
  }
  const deploy = (project: string, commit: string, by: string): OperationStatus => {
    const earlier = revisions.get(project) ?? []
    const revision = { number: earlier.length + 1, by, state: 'running', atMs: clock.wallMs() } as RevisionStatus
    const facts = { id: operations.length, scope: 'project', subject: project, revision: revision.number }
    const operation = { ...facts, kind: 'deploy', state: 'running', steps: [] } as unknown as OperationStatus
    revisions.set(project, [revision, ...earlier])
    operations.unshift(operation)
    clock.after(10_000, () => {
      revision.state = operation.state = commit.startsWith('crashing') ? 'failed' : 'succeeded'
      if (revision.state === 'succeeded') live.set(project, filesOf(commit))
    })
    return operation
  }
  const plan = async (request: ProjectRequest) => {
    const { project, push, source } = request
    if (isBusy(project)) return planned(request, { refusals: [{ code: 'P2P_DEPLOY_BUSY', message: 'busy' }] })
    if (push?.approved.length || !source?.commit?.startsWith('privileged')) return planned(request, {})
    return planned(request, { refusals: [{ code: 'P2P_RPC_ACCESS_DENIED', message: 'privileged', approver: 'admin' }] })
  }
  const create = () =>
    new ClusterRepositories({
      clock,
      store,
      log: silentLogger,
      random: new SimulatedRandom(1),
      recovery: { pendingSinceMs: undefined },
      projects: {
        rehearsalStart: () => ({}),
        get: (project) =>
          live.has(project)
            ? ({
                revision: { differingServices: [], source: { commit: live.get(project) } },
              } as unknown as ProjectStatus)
            : undefined,
        revisions: (project) => revisions.get(project) ?? [],
        servicesOf: (project) => (live.has(project) ? ['web'] : []),
      },
      operations: { list: () => operations, get: (id) => operations.find((each) => each.id === id) },
      previews: {
        settings: () => [],
        list: () =>
          [...previews.values()].map((each) => ({ ...each, state: revisions.has(each.runsAs) ? 'ready' : 'waiting' })),
        async reserve(project, branch, _by, url) {
          const runsAs = projectOf(branch)
          if (!previews.has(runsAs) && previews.size >= previewsMax)
            throw new DeployError('P2P_DEPLOY_REFUSED', 'Too many')
          const preview = {
            project,
            branch,
            runsAs,
            name: previewNameOf(branch),
            hosts: [],
            repository: repositoryIdOf(url),
            ...previews.get(runsAs),
          } as unknown as PreviewStatus
          previews.set(runsAs, preview)
          return preview
        },
        async remove(project, name) {
          const runsAs = previewProjectOf(project, name)
          const preview = previews.get(runsAs) as PreviewStatus
          assert.ok(forge.isUp || !forge.branches.has(preview.branch as string), 'an outage removes nothing')
          for (const table of [previews, live, revisions]) table.delete(runsAs)
          return preview
        },
      },
      async listBranches() {
        requireForge()
        return new Map(forge.branches)
      },
      external: {} as never,
      findForge: async () => ({ kind: 'gitea', api: 'https://forge.example/api/v1/repos/shop' }),
      async sendCommitStatus(_forge, _token, { commit, name, state, description }) {
        requireForge()
        if (!forge.mayReport) return 'the forge responded with 403'
        forge.statuses.set(`${name} ${commit}`, state)
        forge.descriptions.push(description)
        return undefined
      },
      checks: {
        probe: async (found) => found,
        readMessage: async (_forge, commit) => (commit.includes('skipped') ? '[skip ci]' : ''),
        async read(_forge, commit, { signal }) {
          forge.checkReads++
          await delay(clock, 700, signal)
          requireForge()
          if (forge.isRateLimited) throw new ForgeRefusal('limited', { cause: 'rate limit' })
          const state = forge.checks.get(commit)
          return state ? [{ name: 'test', state }] : []
        },
      },
      sourceOrigin: (_project, source) => source,
      siteFailure: (project) => siteFailures.get(project),
      openAccount(project, original) {
        assert.equal(original, project.includes('preview') ? 'shop' : undefined)
        const token = `push:${project}`
        assert.ok(!tokens.has(token))
        tokens.add(token)
        return {
          token,
          plan,
          requestOf: (body) => ({ ...body, project, rights: 'operator' }),
          deploy: async ({ request }) => deploy(project, request.source?.commit ?? '', `person:${token}`),
          openRehearser: () => assert.fail('no commit has rehearse: true'),
          close: () => tokens.delete(token),
        }
      },
      summary: NO_SUMMARY,
      async runJob({ commit, maySkip, signal }) {
        jobs.push(commit)
        await delay(clock, 2_000, signal)
        if (!forge.isUp || commit.startsWith('unfetchable'))
          return { result: { kind: 'failure', message: 'early EOF', isTemporary: true } }
        if (commit.includes('skipped') && maySkip) return { result: { kind: 'skipped' } }
        if (commit.startsWith('invalid')) return invalid('own')
        // The digest ignores the commit's own name.
        return packed(commit, { artifact: filesOf(commit).toUpperCase() }, 'own')
      },
      pushVariables: (prefix) => ({ prefix, values: {} }),
      publicUrl: () => 'https://cluster.example',
      hostUrl: (host) => `https://${host}`,
      proposalDefaults: () => ({}),
      nodes: () => [],
    })
  let leader = create()
  await leader.start()
  const { webhookSecret } = await leader.add({ ...SETTINGS, token: 'the-token' }, 'ada')
  const body = { async *[Symbol.asyncIterator]() {} }
  return {
    clock,
    store,
    forge,
    live,
    siteFailures,
    previews,
    jobs,
    tokens,
    isBusy,
    revisions,
    hasRevision: (project: string) => revisions.has(project),
    deploy,
    leader: () => leader,
    notify: () => leader.notify('shop', { headers: { 'x-gitlab-token': webhookSecret }, body }),
    async failOver() {
      await leader.stop()
      leader = create()
      await leader.start()
    },
    async push(branch: string, commit: string, forMs = SETTLED_MS) {
      forge.branches.set(branch, commit)
      await clock.run(forMs)
    },
  }
}

test('after any history, production and the previews run the heads of their branches', async () => {
  const step = fc.record({
    kind: fc.constantFrom('push', 'push', 'push', 'bad', 'revert', 'delete', 'failover', 'outage', 'webhook', 'switch'),
    branch: fc.constantFrom('main', 'main', 'other', ...PREVIEWED),
    pauseMs: fc.constantFrom(0, 1_000, 5_000, 12_200, 31_000),
  })
  const property = fc.asyncProperty(fc.array(step, { maxLength: 25, size: 'max' }), async (steps) => {
    const world = await simulate()
    const { clock, forge, live, previews } = world
    let failovers = 0
    let main = 'main'
    for (const [index, { kind, branch, pauseMs }] of steps.entries()) {
      if (kind === 'push') forge.branches.set(branch, `good-${index + 1}`)
      if (kind === 'bad') forge.branches.set(branch, `${index % 2 ? 'invalid' : 'crashing'}-${index}`)
      if (kind === 'revert') forge.branches.set(branch, 'good-0')
      if (kind === 'delete' && branch !== main) forge.branches.delete(branch)
      if (kind === 'failover' && failovers++ < 3) await world.failOver()
      if (kind === 'outage') forge.isUp = !forge.isUp
      if (kind === 'webhook') await world.notify()
      if (kind === 'switch' && forge.isUp && forge.branches.has(branch)) {
        await world.leader().add({ ...SETTINGS, branch, switchBranch: true }, 'ada')
        main = branch
      }
      await clock.run(pauseMs)
    }
    forge.isUp = true
    await clock.run(SETTLED_MS)
    const wanted = PREVIEWED.filter((branch) => forge.branches.has(branch) && branch !== main)
    // A branch whose every push was refused has no preview.
    const deployed = wanted.filter(
      (branch) => !forge.branches.get(branch)?.startsWith('invalid') || world.hasRevision(projectOf(branch)),
    )
    assert.deepEqual([...previews.keys()].sort(), deployed.map(projectOf).sort())
    for (const branch of [main, ...wanted]) {
      const project = branch === main ? 'shop' : projectOf(branch)
      const head = forge.branches.get(branch) ?? ''
      if (head.startsWith('good')) assert.equal(live.get(project), head)
      assert.equal(forge.statuses.get(`p2p/${project} ${head}`), head.startsWith('good') ? 'success' : 'failure')
    }
    const [{ failure, push } = {}] = world.leader().conditions()
    assert.deepEqual([failure, push?.state !== 'failed'], [undefined, forge.branches.get(main)?.startsWith('good')])
    const count = world.jobs.length
    await clock.run(2 * MINUTE_MS)
    assert.deepEqual([world.jobs.length, world.tokens.size], [count, 0])
    await world.leader().remove('shop')
    assert.deepEqual(await world.store.range(''), [])
  })
  await fc.assert(property, { numRuns: 100 })
})

test('after any history of a monorepo, the project runs its files, or its status says why not', async () => {
  const commits = ['good', 'crashing', 'invalid', 'privileged'] as const
  const others = ['other app', 'revert', 'skip', 'rollback', 'approve', 'retry', 'failover', 'webhook'] as const
  const step = fc.record({
    kind: fc.constantFrom(...commits, ...others, 'good', 'other app', 'rollback', 'webhook'),
    pauseMs: fc.constantFrom(0, 1_000, 12_200, 31_000, SETTLED_MS, SETTLED_MS),
  })
  const outcomes = new Set<string>()
  const property = fc.asyncProperty(fc.array(step, { maxLength: 20, size: 'max' }), async (steps) => {
    const world = await simulate()
    const { clock, forge, live } = world
    const history = ['good-0']
    let failovers = 0
    let isSettled = true
    await clock.run(SETTLED_MS)
    for (const [index, { kind, pauseMs }] of [...steps, { kind: 'webhook', pauseMs: SETTLED_MS }].entries()) {
      const before = history.at(-1) as string
      const earlier = history.at(-2) ?? before
      const ran = live.get('shop')
      const alertedBefore = world.leader().conditions()[0]?.push?.state === 'failed'
      const id = index + 1
      if (commits.some((each) => each === kind)) history.push(`${kind}-${id}`)
      if (kind === 'other app') history.push(`${filesOf(before)}@${id}`)
      if (kind === 'revert') history.push(`${filesOf(earlier)}@${id}`)
      if (kind === 'skip') history.push(`good-${id}@skipped`)
      const head = history.at(-1) as string
      forge.branches.set('main', head)
      if (kind === 'rollback' && !world.isBusy('shop')) world.deploy('shop', 'older', 'person:ada')
      if (kind === 'approve' && world.leader().conditions()[0]?.push?.approval)
        await world
          .leader()
          .approve('shop', { commit: head }, { by: 'ada', rank: 'admin' })
          .catch((error: unknown) => assert.match(String(error), /Nothing was approved/))
      if (kind === 'retry') await world.leader().deploy('shop', undefined)
      if (kind === 'failover' && failovers++ < 3) await world.failOver()
      if (kind === 'webhook') await world.notify()
      await clock.run(pauseMs)
      const wasSettled = isSettled
      isSettled = pauseMs === SETTLED_MS
      if (!isSettled) continue

      const [{ push, replacedBy } = {}] = world.leader().conditions()
      const hasFailed = push?.state === 'failed'
      const reason = hasFailed ? (push.approval ? 'held' : 'failed') : /skipped|replaced/.exec(replacedBy ?? '')?.[0]
      if (live.get('shop') !== filesOf(head)) assert.ok(reason, `${live.get('shop')} runs in place of ${head}`)
      else if (head.startsWith('good')) assert.equal(reason, undefined)
      if (wasSettled && /^(good|retry)$/.test(kind) && head.startsWith('good'))
        assert.equal(live.get('shop'), filesOf(head))
      if (hasFailed) assert.match(forge.statuses.get(`p2p/shop ${head}`) ?? '', /failure|held/)
      outcomes.add(reason ?? 'equal')
      if (!wasSettled || kind !== 'other app' || before.includes('skipped')) continue
      assert.equal(live.get('shop'), ran, 'a push to another app changes nothing')
      if (before.startsWith('crashing')) assert.equal(hasFailed, alertedBefore, 'nor does it raise the alert again')
      if (ran === 'older') outcomes.add('rollback kept')
    }
  })
  await fc.assert(property, { numRuns: 200 })
  assert.deepEqual([...outcomes].sort(), ['equal', 'failed', 'held', 'replaced', 'rollback kept', 'skipped'])
})

test('a webhook starts the job at once, and commits that were overtaken are skipped', async () => {
  const world = await simulate()
  await world.clock.run(15_000)
  for (const commit of ['good-1', 'good-2', 'good-3']) {
    world.forge.branches.set('main', commit)
    await world.notify()
    await world.clock.run(1)
    assert.deepEqual(world.jobs, ['good-0', 'good-1'])
  }
  await world.clock.run(SETTLED_MS)
  assert.deepEqual(world.jobs, ['good-0', 'good-1', 'good-3'])
})

test('a rollback stays until the next push, even if the leader was lost during the deploy', async () => {
  const world = await simulate()
  await world.clock.run(5_000)
  await world.leader().stop()
  await world.clock.run(10_000)
  world.deploy('shop', 'older', 'person:ada')
  await world.failOver()
  await world.clock.run(SETTLED_MS)
  assert.deepEqual([world.live.get('shop'), world.jobs], ['older', ['good-0']])
  assert.match(world.leader().conditions()[0]?.replacedBy ?? '', /has replaced the last push/)
  await world.leader().deploy('shop', undefined)
  await world.clock.run(SETTLED_MS)
  assert.equal(world.live.get('shop'), 'good-0')
})

test('a push waits for an operation of someone else, also one that begins during its checkout', async () => {
  const world = await simulate()
  await world.clock.run(1_000)
  world.deploy('shop', 'manual', 'person:ada')
  await world.clock.run(SETTLED_MS)
  assert.deepEqual([world.live.get('shop'), world.jobs.length], ['good-0', 2])
})

test('a failed commit is tried once, one that cannot be fetched five times, and a later deploy ends the problem', async () => {
  const world = await simulate()
  for (const commit of ['invalid', 'crashing', 'unfetchable']) await world.push('main', commit)
  assert.deepEqual(world.jobs, ['good-0', 'invalid', 'crashing', ...Array(5).fill('unfetchable')])
  assert.equal(world.leader().conditions()[0]?.push?.message, 'early EOF')
  world.deploy('shop', 'manual', 'person:ada')
  await world.clock.run(MINUTE_MS)
  assert.equal(world.leader().conditions()[0]?.push, undefined)
})

test('a removed preview returns only with a push, and one too many waits for a free place', async () => {
  const world = await simulate(1)
  await world.push('try-a', 'good-1')
  await world.push('try-b', 'good-2')
  assert.equal(world.leader().list()[0]?.previewPushes[1]?.message, 'Too many')
  assert.equal(world.forge.statuses.get('p2p/shop-preview-try-b good-2'), 'failure')
  world.previews.clear()
  await world.clock.run(SETTLED_MS)
  assert.deepEqual([...world.previews.keys()], ['shop-preview-try-b'])
  world.forge.branches.delete('try-b')
  await world.push('try-a', 'good-3')
  assert.deepEqual([...world.previews.keys()], ['shop-preview-try-a'])
})

test('a refused preview takes no place, and the branch of an environment gets no preview', async () => {
  const world = await simulate(1)
  await world.push('try-a', 'invalid-1')
  await world.push('try-b', 'good-2')
  assert.deepEqual([...world.previews.keys()], ['shop-preview-try-b'])
  const { previews: _previews, ...request } = SETTINGS
  await world.leader().add({ ...request, branch: 'try-b', environment: 'staging' }, 'ada')
  await world.clock.run(MINUTE_MS)
  assert.equal(world.previews.size, 0)
})

test('connecting a repository again removes the previews of branches that were deleted meanwhile', async () => {
  const world = await simulate()
  await world.push('try-a', 'good-1')
  await world.push('try-b', 'good-2')
  await world.leader().remove('shop')
  world.forge.branches.delete('try-a')
  await world.leader().add(SETTINGS, 'ada')
  assert.deepEqual([...world.previews.keys()], ['shop-preview-try-b'])
})

test('disconnecting a repository frees the place of a preview that it was still checking out', async () => {
  const world = await simulate()
  await world.push('try-a', 'good-1')
  await world.push('try-b', 'good-2', 0)
  await world.notify()
  await world.clock.run(1_000)
  assert.equal(world.previews.size, 2)

  await world.leader().remove('shop')
  assert.deepEqual([...world.previews.keys()], ['shop-preview-try-a'])
})

test('an environment replaces the preview of its branch only in the same repository, however its URL is written', async () => {
  const world = await simulate()
  await world.push('try-a', 'good-1')
  const connect = async (environment: string, url: string): Promise<void> => {
    await world.leader().add({ project: 'shop', branch: 'try-a', environment, url }, 'ada')
    await world.clock.run(MINUTE_MS)
  }
  await connect('eu', 'https://forge.example/other')
  assert.equal(world.previews.size, 1)
  await connect('staging', 'https://forge.example/Shop.git/')
  assert.equal(world.previews.size, 0)
})

test('another repository removes no preview of the one that it replaces', async () => {
  const world = await simulate()
  await world.push('try-a', 'good-1')
  await world.push('try-b', 'good-2')
  await world.leader().remove('shop')
  world.forge.branches.delete('try-a')
  await world.leader().add({ ...SETTINGS, url: 'https://forge.example/other' }, 'ada')
  await world.clock.run(SETTLED_MS)
  world.forge.branches.delete('try-b')
  await world.clock.run(SETTLED_MS)
  assert.equal(world.previews.size, 2)
})

test("deleting a branch removes the preview that 3.14 created for it, but not a user's", async () => {
  const world = await simulate()
  for (const [branch, repository] of Object.entries({ 'try-old': undefined, 'try-manual': null })) {
    await world.push(branch, 'good-1')
    Object.assign(world.previews.get(projectOf(branch)) ?? {}, { repository })
    world.forge.branches.delete(branch)
  }
  await world.clock.run(SETTLED_MS)
  assert.deepEqual([...world.previews.keys()], ['shop-preview-try-manual'])
})

test('a new token sends the statuses that the forge has refused', async () => {
  const world = await simulate()
  world.forge.mayReport = false
  await world.push('main', 'good-1')
  assert.match(world.leader().list()[0]?.statusError ?? '', /403/)
  world.forge.mayReport = true
  await world.leader().add({ ...SETTINGS, token: 'another-token' }, 'ada')
  await world.clock.run(1)
  assert.equal(world.leader().list()[0]?.statusError, undefined)
  assert.equal(world.forge.statuses.get('p2p/shop good-1'), 'success')
})

test('the log can wait for a commit that no webhook has announced', async () => {
  const world = await simulate()
  await world.clock.run(20_000)
  world.forge.branches.set('main', 'good-1')
  const commitOf = async (pollsFirst: boolean) => (await world.leader().log('shop', undefined, pollsFirst)).push.commit
  assert.deepEqual([await commitOf(false), await commitOf(true)], ['good-0', 'good-1'])
})

test('adding a repository again keeps what the request omits, and changes its branch only if asked to', async () => {
  const world = await simulate()
  const { previews: _previews, ...request } = SETTINGS
  const { repository } = await world.leader().add(request, 'ada')
  assert.deepEqual([repository.previews, repository.forge], ['try*', 'gitea'])
  await assert.rejects(world.leader().add({ ...request, branch: 'other' }, 'ada'), /add --switch-branch/)
  await assert.rejects(world.leader().add({ ...request, url: `${request.url}2` }, 'ada'), /first run: p2p repos remove/)
  const staging = { ...request, environment: 'staging', previews: '*' }
  await assert.rejects(world.leader().add(staging, 'ada'), /shop already has the previews/)
  await world.push('try-a', 'good-1')
  const { notes } = await world.leader().add({ ...request, previews: null }, 'ada')
  assert.match(notes.join('\n'), /deleted with their data.*: try-a$/m)
  await world.clock.run(1)
  assert.equal(world.previews.size, 0)
})

test('an approval needs the rank and the newest commit, and outlasts the leader', async () => {
  const world = await simulate()
  const approve = (commit: string, rank: 'operator' | 'admin', atMs?: number) =>
    world.leader().approve('shop', { commit, atMs }, { by: 'ada', rank })
  await world.push('main', 'privileged-1')
  assert.equal(world.forge.statuses.get('p2p/shop privileged-1'), 'held')
  await assert.rejects(approve('privileged-1', 'operator'), /Only an admin/)
  await assert.rejects(approve('privileged-1', 'admin', 1), /planned again/)
  world.forge.branches.set('main', 'privileged-2')
  await assert.rejects(approve('privileged-1', 'admin'), /the newest commit/)
  await world.clock.run(SETTLED_MS)
  assert.equal(world.live.get('shop'), 'good-0')
  await world.failOver()
  await approve('privileged-2', 'admin')
  await world.failOver()
  await world.clock.run(SETTLED_MS)
  assert.equal(world.live.get('shop'), 'privileged-2')
})

test('a skipped commit gets no preview, and is deployed on request, even if that request discovers it', async () => {
  const world = await simulate()
  for (const branch of ['main', 'try-a']) await world.push(branch, 'skipped-1')
  assert.deepEqual([world.live.get('shop'), world.previews.size], ['good-0', 0])
  world.forge.branches.set('main', 'skipped-2')
  await world.leader().deploy('shop', undefined)
  await world.clock.run(SETTLED_MS)
  assert.equal(world.live.get('shop'), 'skipped-2')
})

test("a deployed commit's status fails while its site does, and stays failed after a rollback", async () => {
  const world = await simulate()
  const { clock, forge, siteFailures } = world
  const failure = 'shop.example/ responds with 500, and the app logged: TypeError: no price list | at cart.js:3'
  const failed = ['failure', 'Deployed, but not working: TypeError: no price list']
  /** @returns the commit's state, and the descriptions that were sent meanwhile */
  const after = async (change: () => unknown): Promise<unknown[]> => {
    forge.descriptions.length = 0
    await change()
    await clock.run(SETTLED_MS)
    return [forge.statuses.get('p2p/shop good-0'), ...forge.descriptions]
  }
  await clock.run(SETTLED_MS)
  assert.deepEqual(await after(() => siteFailures.set('other', failure)), ['success'])
  assert.deepEqual(await after(() => siteFailures.set('shop', failure)), failed)
  assert.deepEqual(await after(() => siteFailures.set('shop', `${failure}1`)), ['failure'])
  assert.deepEqual(await after(() => world.failOver()), ['failure'])
  assert.deepEqual(await after(() => siteFailures.clear()), ['success', 'Deployed shop'])
  assert.deepEqual(await after(() => siteFailures.set('shop', failure)), failed)
  await after(() => world.deploy('shop', 'older', 'person:ada'))
  assert.deepEqual(await after(() => siteFailures.clear()), ['failure'])

  // The trial of its revision may fail, and be undone, between two reports.
  const failedTrial = { title: 'shop-worker keeps crashing', detail: 'private', remedy: 'Fix it', undoneBy: 2 }
  assert.deepEqual(await after(() => Object.assign(world.revisions.get('shop')?.at(-1) ?? {}, { failedTrial })), [
    'failure',
    'Deployed, but not working: shop-worker keeps crashing. The deploy was undone',
  ])
  assert.equal(world.leader().list()[0]?.lastPush?.hasFailedTrial, true)
})

test("a push waits for no other project's deploy, and says what it does wait for", async () => {
  const world = await simulate()
  const pushOf = (project: string) =>
    world
      .leader()
      .list()
      .find(({ name }) => name === project)?.lastPush

  for (const project of ['two', 'three', 'four'])
    await world.leader().add({ url: SETTINGS.url, branch: 'main', project }, 'ada')
  await world.clock.run(1_000)
  assert.match(pushOf('four')?.message ?? '', /checked out and packed other pushes/)

  await world.clock.run(4_000)
  assert.ok(['shop', 'two', 'three', 'four'].every(world.isBusy))

  await world.clock.run(SETTLED_MS)
  const { id } = world.deploy('shop', 'manual', 'person:ada')
  await world.leader().deploy('shop', undefined)
  await world.clock.run(1_000)
  assert.equal(pushOf('shop')?.message, `Waiting for operation ${id} (deploy) of shop to end`)
})

/** A cluster that runs `good-0`, and waits for the checks of later commits. */
async function simulateChecks() {
  const world = await simulate()
  await world.clock.run(SETTLED_MS)
  await world.leader().add({ ...SETTINGS, checks: ['*'] }, 'ada')

  const last = () => world.leader().list()[0]?.lastPush
  return { ...world, last, states: () => [last()?.state, last()?.checks, world.live.get('shop')] }
}

test('after any history, only commits that have passed or were forced get a job, and every such head runs', async () => {
  const often = ['push', 'passed', 'failed', 'pending'] as const
  const step = fc.record({
    kind: fc.constantFrom(...often, ...often, 'failover', 'outage', 'webhook', 'retry', 'force', 'settings'),
    branch: fc.constantFrom('main', 'main', 'try-a'),
    pauseMs: fc.constantFrom(0, 500, 5_000, 31_000, 70_000, 70 * MINUTE_MS),
  })
  const seen = new Set<string | undefined>()
  const property = fc.asyncProperty(fc.array(step, { maxLength: 20, size: 'max' }), async (steps) => {
    const world = await simulateChecks()
    const { clock, forge } = world
    const allowed = new Set(['good-0'])
    const forced = new Set<string>()
    let failovers = 0

    for (const [index, { kind, branch, pauseMs }] of steps.entries()) {
      const head = forge.branches.get(branch) ?? ''
      if (kind === 'push') forge.branches.set(branch, `good-${index + 1}`)
      if (kind === 'passed' || kind === 'failed' || kind === 'pending') forge.checks.set(head, kind)
      if (kind === 'passed') allowed.add(head)
      if (kind === 'failover' && failovers++ < 3) await world.failOver()
      if (kind === 'outage') forge.isUp = !forge.isUp
      if (kind === 'webhook') await world.notify()
      if (kind === 'settings' && forge.isUp) await world.leader().add(SETTINGS, 'ada')
      if ((kind === 'retry' || kind === 'force') && forge.isUp && head !== '') {
        if (kind === 'force') allowed.add(head)
        await world.leader().deploy('shop', branch, kind === 'force')
        if (kind === 'force' && pauseMs > MINUTE_MS) forced.add(head)
      }
      await clock.run(pauseMs)

      seen.add(world.last()?.checks)
      assert.deepEqual(
        world.jobs.filter((commit) => !allowed.has(commit)),
        [],
      )
    }

    forge.isUp = true
    await clock.run(2 * SETTLED_MS)
    for (const [branch, head] of forge.branches)
      if (forge.checks.get(head) === 'passed' || forced.has(head))
        assert.equal(world.live.get(branch === 'main' ? 'shop' : projectOf(branch)), head)

    await world.leader().remove('shop')
    assert.deepEqual(await world.store.range(''), [])
  })
  await fc.assert(property, { numRuns: 100 })
  assert.deepEqual(seen, new Set([undefined, 'pending', 'failed', 'timeout', 'passed', 'bypassed']))
})

test('a push without checks times out under any leader, and is still deployed when they pass', async () => {
  const world = await simulateChecks()
  await world.push('main', 'good-1', 50 * MINUTE_MS)
  assert.deepEqual(world.states(), ['waiting', 'pending', 'good-0'])
  assert.deepEqual([world.tokens.size, world.forge.statuses.has('p2p/shop good-1')], [0, false])

  await world.failOver()
  await world.clock.run(20 * MINUTE_MS)
  assert.deepEqual(world.states(), ['failed', 'timeout', 'good-0'])
  assert.equal(world.last()?.message, 'The checks did not pass within 60 minutes. The commit has no checks yet')
  assert.equal(world.forge.statuses.get('p2p/shop good-1'), 'failure')

  world.forge.checks.set('good-1', 'passed')
  await world.clock.run(SETTLED_MS)
  assert.deepEqual(world.states(), ['succeeded', 'passed', 'good-1'])
  assert.equal(world.forge.statuses.get('p2p/shop good-1'), 'success')
})

test('failed checks are read ever more rarely for a day, and not while the rate limit is exhausted', async () => {
  const { forge, clock, ...world } = await simulateChecks()
  forge.isRateLimited = true
  await world.push('main', 'good-1', 4 * MINUTE_MS)
  assert.deepEqual([forge.checkReads, world.last()?.message], [1, 'Cannot read the checks: limited'])

  forge.isRateLimited = false
  forge.checks.set('good-1', 'failed')
  await clock.run(25 * 60 * MINUTE_MS)
  const reads = forge.checkReads
  assert.ok(reads < 200, String(reads))

  forge.checks.set('good-1', 'passed')
  await clock.run(60 * MINUTE_MS)
  assert.deepEqual([forge.checkReads, ...world.states()], [reads, 'failed', 'failed', 'good-0'])

  await world.leader().deploy('shop', undefined)
  await clock.run(SETTLED_MS)
  assert.deepEqual(world.states(), ['succeeded', 'passed', 'good-1'])
})

test('a commit that CI skips is skipped without waiting, and turning the setting off releases a push', async () => {
  const world = await simulateChecks()
  await world.push('main', 'good-skipped', MINUTE_MS)
  assert.deepEqual([...world.states(), world.last()?.isSkipped], ['succeeded', undefined, 'good-0', true])

  await world.push('main', 'good-1')

  await world.leader().add({ ...SETTINGS, checks: null }, 'ada')
  await world.clock.run(SETTLED_MS)
  assert.deepEqual(world.states(), ['succeeded', undefined, 'good-1'])

  await world.failOver()
  assert.equal(world.leader().list()[0]?.checks, undefined)
})
