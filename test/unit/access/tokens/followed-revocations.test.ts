import assert from 'node:assert/strict'
import { test } from 'node:test'
import { FollowedRevocations } from '../../../../src/access/tokens/followed-revocations.ts'
import { TokenIssuer } from '../../../../src/access/tokens/token-issuer.ts'
import { TokenVerifier } from '../../../../src/access/tokens/token-verifier.ts'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import type { Member, MemberEvent, Membership } from '../../../../src/base/cluster/member.ts'
import { systemRandom } from '../../../../src/platform/index.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryStore } from '../../../support/memory-store.ts'
import { until } from '../../../support/until.ts'

const { signal } = new AbortController()
const clock = new ManualClock()
const WORKING_DAY_S = 12 * 3_600

/** A cluster with one coordinator, whose record reaches the worker when `tell` is called. */
async function cluster() {
  const issuer = new TokenIssuer(
    { store: new MemoryStore(), clock, random: systemRandom, log: silentLogger },
    { cluster: 'blue' },
  )
  await issuer.start(signal)
  const listeners = new Set<(event: MemberEvent) => void>()
  const memberOf = (nodeId: string, record: object): Member =>
    ({ record: { nodeId, ...record }, status: 'alive' }) as Member
  let coordinator = memberOf('c', { role: 'coordinator', tokenKeys: issuer.publicKeys() })
  const self = memberOf('w', { role: 'worker' })
  const membership: Membership = {
    self: () => self,
    members: () => [coordinator, self],
    get: (nodeId) => [coordinator, self].find(({ record }) => record.nodeId === nodeId),
    onChange(listener) {
      listeners.add(listener)
      return () => listeners.delete(listener)
    },
  }
  function tell(): void {
    coordinator = memberOf('c', { role: 'coordinator', tokenKeys: issuer.publicKeys() })
    for (const listener of listeners) listener({ member: coordinator, previous: 'alive' })
  }
  return { issuer, membership, tell, tokenKeys: () => [coordinator.record.tokenKeys as string] }
}

type Cluster = Awaited<ReturnType<typeof cluster>>

/** The part of a worker that verifies access tokens. `asked` counts its requests to the coordinator. */
async function startWorker({ issuer, membership, tokenKeys }: Cluster, store = new MemoryStore(), failures = 0) {
  const worker = { asked: 0 }
  const followed = new FollowedRevocations({
    store,
    clock,
    log: silentLogger,
    membership,
    async fetchAll() {
      worker.asked++
      if (worker.asked <= failures) throw new Error('the coordinator is busy')
      return issuer.revokedIds()
    },
  })
  await followed.start(signal)
  const isRevoked = (id: string): boolean => followed.isRevoked(id)
  const verifier = new TokenVerifier({ clock, tokenKeys, isRevoked }, { cluster: () => 'blue' })
  return Object.assign(worker, { store, verifier, stop: () => followed.stop() })
}

async function tokenOf(issuer: TokenIssuer): Promise<string> {
  return (await issuer.sign({ name: 'ada', role: 'admin' }, WORKING_DAY_S)).access_token
}

async function revokeOthers({ issuer, tell }: Cluster, count: number, isTold: boolean): Promise<void> {
  for (let i = 0; i < count; i++) {
    await issuer.revoke(await tokenOf(issuer))
    if (isTold) tell()
  }
}

async function isRefused(worker: Awaited<ReturnType<typeof startWorker>>, token: string): Promise<boolean> {
  return worker.verifier.verify(token).then(
    () => false,
    (error) => error.code === 'P2P_AUTH_TOKEN_REVOKED',
  )
}

test('still rejects a revoked token after hundreds of later revocations and a restart', async () => {
  const blue = await cluster()
  const leaked = await tokenOf(blue.issuer)
  const good = await tokenOf(blue.issuer)
  const worker = await startWorker(blue)
  assert.equal(await isRefused(worker, leaked), false)
  await blue.issuer.revoke(leaked)
  blue.tell()
  await revokeOthers(blue, 320, true)
  assert.ok(await isRefused(worker, leaked))
  assert.equal(await isRefused(worker, good), false)
  await worker.stop()
  const again = await startWorker(blue, worker.store, Number.POSITIVE_INFINITY)
  assert.ok(await isRefused(again, leaked), 'rejected without contacting the coordinator')
  assert.equal(await isRefused(again, good), false)
  await again.stop()
})

test('fetches the full list after missing more revocations than fit in a node record', async () => {
  const blue = await cluster()
  const leaked = await tokenOf(blue.issuer)
  await blue.issuer.revoke(leaked)
  await revokeOthers(blue, 200, false)
  blue.tell()
  const worker = await startWorker(blue)
  await until(() => isRefused(worker, leaked))
  await worker.stop()
})

test('retries fetching revocations that outpaced the node record until the coordinator responds', async () => {
  const blue = await cluster()
  const leaked = await tokenOf(blue.issuer)
  const worker = await startWorker(blue, new MemoryStore(), 2)
  await blue.issuer.revoke(leaked)
  await revokeOthers(blue, 200, false)
  blue.tell()
  await until(async () => {
    clock.advance(1_000)
    return isRefused(worker, leaked)
  })
  assert.equal(worker.asked, 3)
  await revokeOthers(blue, 10, true)
  assert.equal(worker.asked, 3, 'nothing was missed, so nothing is fetched')
  await worker.stop()
})

test('rejects a revoked token even when the disk is full', async () => {
  const blue = await cluster()
  const first = await tokenOf(blue.issuer)
  const second = await tokenOf(blue.issuer)
  const worker = await startWorker(blue)
  worker.store.failure = new Error('no space left')
  await blue.issuer.revoke(first)
  blue.tell()
  assert.ok(await isRefused(worker, first))
  worker.store.failure = undefined
  await blue.issuer.revoke(second)
  blue.tell()
  await worker.stop()
  const again = await startWorker(blue, worker.store)
  assert.ok((await isRefused(again, first)) && (await isRefused(again, second)), 'both were eventually stored')
  await again.stop()
})

test('stores a revoked token once the disk has room, without waiting for another revocation', async () => {
  const blue = await cluster()
  const token = await tokenOf(blue.issuer)
  const worker = await startWorker(blue)
  worker.store.failure = new Error('no space left')
  await blue.issuer.revoke(token)
  blue.tell()
  assert.ok(await isRefused(worker, token))
  worker.store.failure = undefined
  clock.advance(5_000)
  await worker.stop()
  assert.equal((await worker.store.range('auth/revoked-elsewhere/')).length, 1)
})
