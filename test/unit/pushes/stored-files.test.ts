import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DeployError } from '../../../src/base/errors.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { delay, MINUTE_MS } from '../../../src/base/time.ts'
import type { ProjectPlan } from '../../../src/deploy/contract/project.ts'
import {
  NEW_FILE,
  REMARK_CHARACTERS_MAX,
  REMARKS_MAX,
  STORED_BYTES_MAX,
} from '../../../src/pushes/contract/stored-file.ts'
import { ClusterRepositories } from '../../../src/pushes/coordinator/repositories/cluster-repositories.ts'
import { VALUE_BYTES_MAX } from '../../../src/storage/vault/limits.ts'
import { SimulatedClock, SimulatedRandom } from '../../../src/testing/index.ts'
import { fc } from '../../support/fast-check.ts'
import { MemoryStore } from '../../support/memory-store.ts'

const SETTINGS = { url: 'https://forge.example/shop', project: 'shop', branch: 'main' }
const SETTLED_MS = 4 * MINUTE_MS

const filesOf = (text: string) => [{ path: 'p2p.yaml', text }]

/** A file's text is the name of its only variable. The commit `7:X` has its own file X. */
function simulate() {
  const clock = new SimulatedClock()
  const store = new MemoryStore()
  const deploys: { commit: string; text: string }[] = []
  const create = (): ClusterRepositories =>
    new ClusterRepositories({
      clock,
      store,
      log: silentLogger,
      random: new SimulatedRandom(1),
      recovery: { pendingSinceMs: undefined },
      projects: { get: () => undefined, revisions: () => [], servicesOf: () => (deploys.length > 0 ? ['web'] : []) },
      operations: { list: () => [] },
      previews: { settings: () => [], list: () => [], reserve: () => assert.fail(), remove: () => assert.fail() },
      listBranches: async () => new Map([['main', world.head]]),
      external: {} as never,
      findForge: () => assert.fail(),
      sendCommitStatus: () => assert.fail(),
      lendToken: (token) => ({ token, revoke() {} }),
      async runJob({ commit, input: { files, token }, onFile, signal }) {
        await delay(clock, 2_000, signal)
        const [, own] = commit.split(':')
        const text = own ?? files?.[0]?.text ?? `PROPOSED_${commit}`
        await onFile(own ? 'own' : files ? 'stored' : { files: filesOf(text) })
        await delay(clock, 2_000, signal)
        if (text.startsWith('INVALID')) return { state: 'failed', message: 'invalid' }
        const old = deploys.at(-1)?.text
        const changes = old === undefined || old === text ? [] : [{ path: `env.${old}`, from: '1' }]
        const web = { service: 'web', toVersion: '', changes, nodes: [], incompatible: [], warnings: [], refusals: [] }
        const plan: ProjectPlan = { project: 'shop', services: [web], unlisted: [], warnings: [], refusals: [] }
        const services = [{ service: 'web', request: { artifact: btoa(commit + text) } }]
        const planner = world.leader.plannerOf(`person:${token}`)
        const result = await planner?.plan({ project: 'shop', services, rights: 'operator' }, async () => ({ plan }))
        if (result?.plan.refusals.length !== 0) return { state: 'failed' }
        if (!result.plan.isSkipped) deploys.push({ commit, text })
        return { state: 'succeeded' }
      },
      pushVariables: (prefix) => ({ prefix, values: {} }),
      proposalDefaults: () => ({}),
      publicUrl: () => '',
      hostUrl: () => '',
      hasSandbox: async () => true,
    })
  const world = { clock, store, deploys, create, head: '#0', leader: create() }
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
