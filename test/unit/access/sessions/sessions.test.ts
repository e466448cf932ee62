import assert from 'node:assert/strict'
import { test } from 'node:test'
import { jsonValue } from '../../../../src/base/store/control-store.ts'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { systemRandom } from '../../../../src/platform/index.ts'
import { Sessions } from '../../../../src/access/sessions/sessions.ts'
import { TokenIssuer } from '../../../../src/access/tokens/token-issuer.ts'
import { killedAfter } from '../../killed-after.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryStore } from '../../../support/memory-store.ts'
import { UNRECORDED } from '../support/unrecorded.ts'

const DAY_MS = 86_400_000
const WAY = { from: '192.0.2.7', kind: 'browser', ...UNRECORDED } as const

async function start(store: MemoryStore, { clock = new ManualClock(), commits = Infinity } = {}) {
  const needs = { store: killedAfter(commits, store), clock, random: systemRandom, log: silentLogger }
  const tokens = new TokenIssuer(needs, { cluster: 'blue' })
  await tokens.start(AbortSignal.timeout(5_000))
  const sessions = new Sessions({ ...needs, tokens })
  await sessions.load()
  return { sessions, tokens, clock }
}

const openAll = async (sessions: Sessions, people: number): Promise<void> => {
  for (let i = 0; i < people * 50; i++) await sessions.open({ name: `user-${i % people}`, role: 'viewer' }, WAY)
}

test('deletes any number of expired sessions at the next sign-in', async () => {
  const store = new MemoryStore()
  const { sessions, clock } = await start(store)
  await openAll(sessions, 6)
  assert.equal(store.keys('auth/sessions/').length, 300)
  clock.advance(DAY_MS)
  await sessions.open({ name: 'ada', role: 'admin' }, WAY)
  assert.equal(store.keys('auth/sessions/').length, 1)
})

test('revokes all sessions before applying the related change, even if the coordinator is killed midway', async () => {
  for (const commits of [0, 1, 2, 3, 4, 5]) {
    const store = new MemoryStore()
    const { sessions, clock } = await start(store)
    await openAll(sessions, 6)
    const ids = Array.from({ length: 6 }, (_, i) => sessions.of(`user-${i}`)).flat()
    const killed = await start(store, { clock, commits })
    const also = [{ type: 'put' as const, key: 'also', value: jsonValue(1) }]
    await killed.sessions.end(ids, also).then(
      () => assert.equal(commits, 5),
      () => assert.ok(commits < 5),
    )
    const { sessions: after, tokens } = await start(store, { clock })
    const ended = ids.filter((id) => tokens.isRevoked(id))
    assert.equal(ended.length, Math.min(commits * 128, 300))
    assert.equal((await store.get('also')) !== undefined, ended.length === 300)
    const left = Array.from({ length: 6 }, (_, i) => after.of(`user-${i}`)).flat()
    assert.equal(left.length, 300 - ended.length)
    await after.end(left, also)
    assert.ok(await store.get('also'))
  }
})
