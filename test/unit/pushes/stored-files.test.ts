import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DeployError } from '../../../src/base/errors.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { delay, MINUTE_MS } from '../../../src/base/time.ts'
import type { OperationStatus } from '../../../src/deploy/contract/operation.ts'
import type { ProjectRequest, ProjectStatus, RevisionStatus } from '../../../src/deploy/contract/project.ts'
import { NEW_FILE, STORED_BYTES_MAX } from '../../../src/pushes/contract/stored-file.ts'
import { REMARK_CHARACTERS_MAX, REMARKS_MAX } from '../../../src/pushes/contract/setup.ts'
import { ClusterRepositories } from '../../../src/pushes/coordinator/repositories/cluster-repositories.ts'
import { VALUE_BYTES_MAX } from '../../../src/storage/vault/limits.ts'
import { SimulatedClock, SimulatedRandom } from '../../../src/testing/index.ts'
import { fc } from '../../support/fast-check.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { invalid, NO_SUMMARY, packed, planned } from './support/stub-jobs.ts'

const SETTINGS = { url: 'https://forge.example/shop', project: 'shop', branch: 'main' }
const SETTLED_MS = 4 * MINUTE_MS

const filesOf = (text: string) => [{ path: 'p2p.yaml', text }]
const textOf = ({ services }: ProjectRequest): string => services[0]?.request.env?.['text'] ?? ''

/** A file's text is the name of its only variable. The commit `7:X` has its own file X, and `8@7` has the code of `7`. */
function simulate() {
  const clock = new SimulatedClock()
  const store = new MemoryStore()
  const deploys: { commit: string; text: string }[] = []
  const revisions: RevisionStatus[] = []
  const operations: OperationStatus[] = []
  const passed = new Set<string>()

  function deploy(text: string, facts: Partial<RevisionStatus>): OperationStatus {
    const commit = facts.source?.commit ?? ''
    const fails = text === 'CRASHING' || (commit === 'needs-repair' && text !== 'REPAIRED')
    const state = fails ? 'failed' : 'succeeded'
    if (!fails) deploys.push({ commit, text })

    const number = revisions.length + 1
    const operation = { id: number, revision: number, state, steps: [] } as unknown as OperationStatus
    revisions.unshift({ number, state, atMs: clock.wallMs(), ...facts } as RevisionStatus)
    operations.push(operation)
    return operation
  }

  function status(): ProjectStatus | undefined {
    const running = revisions.find(({ state }) => state === 'succeeded')
    return running && ({ revision: { ...running, differingServices: [] } } as unknown as ProjectStatus)
  }

  const create = (): ClusterRepositories =>
    new ClusterRepositories({
      clock,
      store,
      log: silentLogger,
      random: new SimulatedRandom(1),
      sourceOrigin: (_project, source) => source,
      recovery: { pendingSinceMs: undefined },
      projects: {
        rehearsalStart: () => ({}),
        get: status,
        revisions: () => revisions,
        servicesOf: () => (deploys.length > 0 ? ['web'] : []),
      },
      operations: { list: () => [], get: (id) => operations[id - 1] },
      previews: { settings: () => [], list: () => [], reserve: () => assert.fail(), remove: () => assert.fail() },
      listBranches: async () => new Map([['main', world.head]]),
      external: {} as never,
      findForge: async () => ({ kind: 'gitea', api: '' }),
      sendCommitStatus: async () => undefined,
      checks: {
        probe: async (forge) => forge,
        read: async (_forge, commit) => [{ name: 'test', state: passed.has(commit) ? 'passed' : 'pending' }],
        readMessage: async () => '',
      },
      openAccount: (project) => ({
        token: 'the-token',
        openRehearser: () => assert.fail('no commit has rehearse: true'),
        requestOf: (body) => ({ ...body, project, rights: 'operator' }),
        async plan(request) {
          const old = deploys.at(-1)?.text
          const isSame = old === undefined || old === textOf(request)
          return planned(request, { changes: isSame ? [] : [{ path: `env.${old}`, from: '1' }] })
        },
        async deploy({ request }) {
          const { kind, source, afterRevision = revisions.length } = request
          if (afterRevision !== revisions.length) throw new DeployError('P2P_DEPLOY_STALE_PROPOSAL', 'changed')
          return deploy(textOf(request), { kind, source, by: 'person:push:shop' })
        },
        close() {},
      }),
      summary: NO_SUMMARY,
      async runJob({ commit, input: { files }, signal }) {
        await delay(clock, 4_000, signal)
        if (commit === 'laptop') return { result: { kind: 'failure', message: 'not our ref', isTemporary: false } }

        const [, own] = commit.split(':')
        const text = own ?? files?.[0]?.text ?? `PROPOSED_${commit}`
        const file = own ? 'own' : files ? 'stored' : { files: filesOf(text) }
        if (text.startsWith('INVALID')) return invalid(file)
        return packed(commit, { artifact: btoa(commit.replace(/^.*@/, '')), env: { text } }, file)
      },
      pushVariables: (prefix) => ({ prefix, values: {} }),
      proposalDefaults: () => ({}),
      publicUrl: () => '',
      hostUrl: () => '',
      nodes: () => [],
    })
  const world = { clock, store, deploys, revisions, passed, deploy, create, head: '#0', leader: create() }
  return world
}

test('in any history, only approved files run, no edit is lost, and a draft delays no commit', async () => {
  const often = ['push', 'edit', 'approve', 'approve', 'read'] as const
  const rare = ['invalid', 'discard', 'failover', 'retry', 'reconnect', 'own'] as const
  const step = fc.record({
    kind: fc.constantFrom(...often, ...often, ...rare),
    readsFirst: fc.boolean(),
    pauseMs: fc.constantFrom(0, 1_000, 3_000, 5_000, 35_000, SETTLED_MS),
  })
  const seen = new Set<string>()
  const property = fc.asyncProperty(
    fc.boolean(),
    fc.array(step, { maxLength: 30, size: 'max' }),
    async (hasRepository, steps) => {
      const world = simulate()
      const { clock, deploys } = world
      await (hasRepository
        ? world.leader.add(SETTINGS, 'ada')
        : world.leader.createFromFile('shop', { files: filesOf('TEMPLATE') }, 'ada'))
      const read = () => {
        const [{ lastPush: push, storedFile } = {}] = world.leader.list()
        const file = storedFile && world.leader.file('shop')
        return { push, file, draft: file?.draft?.files[0]?.text, approved: file?.approved?.files[0]?.text }
      }
      const approved = new Set<string | undefined>()
      let view = read()
      let failovers = 0
      let edited: string | undefined
      for (const [index, { kind, readsFirst, pauseMs }] of steps.entries()) {
        if (readsFirst || kind === 'read') view = read()
        const { leader } = world
        const { push, file, draft } = view
        const now = read()
        const hasOwn = world.head.includes(':')
        const succeeds = async (request: Promise<unknown>): Promise<boolean> => {
          const isAccepted = await request.then(
            () => true,
            (error: unknown) => (error instanceof DeployError ? false : Promise.reject(error)),
          )
          seen.add(`${kind} ${isAccepted ? 'accepted' : 'refused'}`)
          return isAccepted
        }
        if (kind === 'push' || kind === 'own') {
          const own = hasOwn || (kind === 'own' && hasRepository && deploys.length > 0)
          world.head = `#${index + 1}${own ? ':OWN' : ''}`
        }
        if ((kind === 'edit' || kind === 'invalid') && file) {
          const text = `${kind.toUpperCase()}_${index}`
          if (await succeeds(leader.editFile('shop', { version: file.version, files: filesOf(text) }, 'bo'))) {
            assert.equal(draft ?? view.approved, now.draft ?? now.approved, 'it replaces only what its author has read')
            edited = text
          }
        }
        if (kind === 'discard' && file && (await succeeds(leader.discardDraft('shop', file.version))))
          edited = undefined
        if (
          kind === 'approve' &&
          push?.approval &&
          (await succeeds(leader.approve('shop', push, { by: 'ada', rank: 'member' })))
        ) {
          if (!push.isDraft) assert.match(push.approval.reasons.join(), /web loses the variable/)
          approved.add(push.isDraft ? draft : 'OWN')
          edited = undefined
        }
        if (kind === 'retry') await succeeds(leader.deploy('shop', undefined))
        if (kind === 'reconnect' && hasRepository && deploys.length > 0) {
          await leader.remove('shop')
          await leader.add(SETTINGS, 'ada')
        }
        if (kind === 'failover' && failovers++ < 3) {
          await leader.stop()
          await (world.leader = world.create()).start()
        }
        await clock.run(pauseMs)
        if (edited && !hasOwn) assert.equal(read().draft, edited)
      }
      await clock.run(SETTLED_MS)
      for (const { text } of deploys) assert.ok(approved.has(text), `${text} ran without approval`)
      const end = read()
      const live = deploys.at(-1)
      assert.match(end.push?.state ?? '', /succeeded|failed/)
      assert.ok(!world.leader.list()[0]?.storedFile?.isPending)
      if (world.head.includes(':')) {
        assert.equal(end.file === undefined, live?.text === 'OWN')
        seen.add(end.file ? 'takeover held' : 'taken over')
      } else if (end.approved) {
        assert.equal(live?.text, end.approved)
        if (hasRepository) assert.equal(live?.commit, world.head)
        assert.equal(world.leader.conditions()[0]?.push?.state, 'succeeded')
        if (end.draft && !end.push?.isDraft) seen.add('draft overtaken')
      }
      deploys.length = 0
      await world.leader.remove('shop')
      assert.deepEqual(await world.store.range(''), [])
    },
  )
  await fc.assert(property, { numRuns: 400 })
  const requests = ['edit', 'approve', 'discard'].flatMap((kind) => [`${kind} accepted`, `${kind} refused`])
  assert.deepEqual(
    [...requests, 'takeover held', 'taken over', 'draft overtaken'].filter((each) => !seen.has(each)),
    [],
  )
})

test('a retry deploys the approved file before it plans a draft that arrived meanwhile', async () => {
  const world = simulate()
  await world.leader.createFromFile('shop', { files: filesOf('FIRST') }, 'ada')
  await world.clock.run(SETTLED_MS)
  await world.leader.approve('shop', world.leader.list()[0]?.lastPush ?? assert.fail(), { by: 'ada', rank: 'member' })
  await world.leader.editFile('shop', { version: 1, files: filesOf('SECOND') }, 'bo')
  await world.clock.run(1_000)
  await world.leader.stop()
  await (world.leader = world.create()).start()
  await world.clock.run(1_000)
  await world.leader.deploy('shop', undefined)
  await world.clock.run(SETTLED_MS)
  assert.deepEqual([world.deploys.at(-1)?.text, world.leader.list()[0]?.lastPush?.isDraft], ['FIRST', true])
})

test('stored files stay inside the project, and within one value of the store', () => {
  const accepts = (path: string, text = ''): boolean =>
    NEW_FILE.safeParse({ files: [...filesOf(''), { path, text }] }).success
  for (const path of ['.node-version', 'conf/a b.ini', '.gitignore']) assert.ok(accepts(path), path)
  for (const path of [
    '',
    '/a',
    '../a',
    'a/../../b',
    'a//b',
    'a/',
    './a',
    '.git/config',
    'a\\b',
    'a\n/../b',
    'p2p.yaml',
    'p2p.yaml/a',
  ])
    assert.ok(!accepts(path), path)
  // JSON needs six bytes for each of these characters.
  assert.ok(!accepts('a', '\0'.repeat(STORED_BYTES_MAX / 6)))

  const remarks = Array.from({ length: REMARKS_MAX }, () => '\0'.repeat(REMARK_CHARACTERS_MAX))
  const largest = { files: 'a'.repeat(STORED_BYTES_MAX), notes: remarks, warnings: remarks, by: 'ada' }
  assert.ok(JSON.stringify({ version: 1, approved: largest, draft: largest }).length <= VALUE_BYTES_MAX)
})

/** Returns a project that runs the commit `good` with the stored file FIRST. Each action waits for its result. */
async function runningProject() {
  const world = simulate()
  const { clock, deploys } = world
  const lastPush = () => world.leader.list()[0]?.lastPush ?? assert.fail('no push')
  const settle = async (action: unknown): Promise<void> => {
    await action
    await clock.run(SETTLED_MS)
  }

  const project = {
    world,
    lastPush,
    settle,
    live: () => `${deploys.at(-1)?.commit} ${deploys.at(-1)?.text}`,
    push: (commit: string) => settle((world.head = commit)),
    approve: () => settle(world.leader.approve('shop', lastPush(), { by: 'ada', rank: 'member' })),
    rollBack: () => settle(world.deploy('FIRST', { rollbackTo: 1, source: { commit: 'good' } })),
    edit: (text: string, withHead?: boolean) => {
      const { version } = world.leader.file('shop')
      return settle(world.leader.editFile('shop', { version, files: filesOf(text), withHead }, 'ada'))
    },
  }
  world.head = 'good'
  await settle(world.leader.add(SETTINGS, 'ada'))
  await project.edit('FIRST')
  await project.approve()
  return project
}

test('a rollback outlasts edits of the file, and then a push to another app', async () => {
  const { world, push, rollBack, edit, approve, live, settle } = await runningProject()
  await push('bad')
  await rollBack()

  for (const text of ['SECOND', 'THIRD']) {
    await edit(text)
    await approve()
    assert.deepEqual([live(), world.revisions[0]?.kind], [`good ${text}`, 'file'])
    assert.match(world.leader.list()[0]?.replacedBy ?? '', /a rollback to revision 1/)
  }

  await push('blog@bad')
  assert.equal(live(), 'good THIRD')
  await settle(world.leader.deploy('shop', undefined))
  assert.deepEqual([live(), world.revisions[0]?.kind], ['blog@bad THIRD', undefined])
})

test('an edit keeps a rollback that happens during its checkout', async () => {
  const { world, push, rollBack, edit, live, lastPush } = await runningProject()
  await push('bad')
  await edit('SECOND')
  await world.leader.approve('shop', lastPush(), { by: 'ada', rank: 'member' })
  await world.clock.run(1_000)
  await rollBack()
  assert.equal(live(), 'good SECOND')
})

test('an edit uses a head that has the running code, because it may need a new folder', async () => {
  const { push, edit, approve, live } = await runningProject()
  await push('worker@good')
  await edit('SECOND')
  await approve()
  assert.equal(live(), 'worker@good SECOND')
})

test('an edit deploys a failed head only on request, and its problem stays until then', async () => {
  const { world, push, edit, approve, live } = await runningProject()
  await push('needs-repair')
  await edit('SECOND')
  await approve()
  assert.deepEqual([live(), world.leader.conditions()[0]?.push?.state], ['good SECOND', 'failed'])

  await edit('REPAIRED', true)
  await approve()
  assert.deepEqual([live(), world.leader.conditions()[0]?.push?.state], ['needs-repair REPAIRED', 'succeeded'])
})

test('an edit replaces code that the repository lacks only on request', async () => {
  for (const source of [undefined, { commit: 'laptop' }, { commit: 'good', isModified: true }, { commit: 'old:OWN' }]) {
    const { world, edit, approve, live, lastPush } = await runningProject()
    world.deploy('FIRST', { source })
    await edit('SECOND')
    assert.match(lastPush().message ?? '', /cannot be deployed with the code that shop runs.*--head/)
    assert.deepEqual([lastPush().approval, lastPush().omitsHead], [undefined, true])

    await edit('SECOND', true)
    await approve()
    assert.equal(live(), 'good SECOND')
  }
})

test('a file whose deploy fails is a draft again, even under a new leader', async () => {
  const { world, push, edit, live, lastPush, settle } = await runningProject()
  await edit('CRASHING')
  await world.leader.approve('shop', lastPush(), { by: 'ada', rank: 'member' })
  await world.leader.stop()
  await settle((world.leader = world.create()).start())
  assert.deepEqual([lastPush().state, world.leader.file('shop').draft?.files], ['failed', filesOf('CRASHING')])

  await push('next')
  assert.equal(live(), 'next FIRST')
})

test('after a rollback across an edit, a push asks once before it applies that edit again', async () => {
  const { push, rollBack, edit, approve, live, lastPush } = await runningProject()
  await edit('SECOND')
  await approve()
  await rollBack()

  await push('next')
  assert.match(lastPush().approval?.reasons.join() ?? '', /rolled back to before revision 2/)
  assert.equal(live(), 'good FIRST')

  await approve()
  await push('last')
  assert.equal(live(), 'last SECOND')
})

test('an edit neither waits for the checks of the head, nor deploys that head before they pass', async () => {
  const world = simulate()
  const { clock, leader, passed } = world
  const last = () => leader.list()[0]?.lastPush
  const approve = async (): Promise<void> => {
    await leader.approve('shop', { commit: last()?.commit ?? '' }, { by: 'ada', rank: 'member' })
    await clock.run(SETTLED_MS)
  }
  const edit = async (text: string, withHead: boolean): Promise<void> => {
    await leader.editFile('shop', { version: leader.file('shop').version, files: filesOf(text), withHead }, 'bo')
    await clock.run(SETTLED_MS)
  }

  await leader.add({ ...SETTINGS, token: 'the-token', checks: ['test'] }, 'ada')
  await clock.run(SETTLED_MS)
  assert.equal(last()?.checks, 'pending')
  passed.add('#0')
  await clock.run(SETTLED_MS)
  await approve()

  world.head = '#1'
  await clock.run(SETTLED_MS)
  await edit('WITH_HEAD', true)
  assert.match(last()?.message ?? '', /cannot be deployed with #1, which has not passed its checks/)

  await edit('EDITED', false)
  await approve()
  assert.deepEqual(world.deploys.slice(1), [{ commit: '#0', text: 'EDITED' }])

  passed.add('#1')
  await clock.run(SETTLED_MS)
  assert.deepEqual(world.deploys.slice(2), [{ commit: '#1', text: 'EDITED' }])
})
