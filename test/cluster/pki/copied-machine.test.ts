import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Machine } from '../support/machine.ts'
import { TrustedCluster } from '../support/trusted-cluster.ts'

/** Starts a coordinator and three workers, and clones `w1` with its disk. */
async function startCopied(cluster: TrustedCluster): Promise<{ first: Machine; copy: Machine }> {
  await cluster.boot(cluster.coordinator)
  const token = await cluster.createToken(3)
  for (const nodeId of ['w1', 'w2', 'w3']) {
    const machine = cluster.add(nodeId)
    machine.token = token
    await cluster.boot(machine)
  }
  await live(cluster, 20_000)
  const first = cluster.machine('w1')
  return { first, copy: await cluster.clone(first, 'copy') }
}

async function live(cluster: TrustedCluster, ms: number): Promise<void> {
  for (let lived = 0; lived < ms; lived += 5_000) {
    await cluster.clock.run(5_000)
    await cluster.decide()
  }
}

/** Returns the address at which each of the other nodes sees this node. */
function seenAt(cluster: TrustedCluster, nodeId: string): (string | undefined)[] {
  return ['c', 'w2', 'w3'].map((name) => {
    const member = cluster.machine(name).gossip?.get(nodeId)
    return member?.status === 'alive' ? member.record.addresses[0] : undefined
  })
}

test('rejects a clone of a running machine while the original keeps working', async () => {
  using cluster = new TrustedCluster(7)
  const { first, copy } = await startCopied(cluster)
  await cluster.boot(copy)
  await live(cluster, 60_000)
  assert.deepEqual(seenAt(cluster, 'w1'), Array(3).fill(first.address))
  assert.ok(first.gossip && !copy.gossip)
  assert.match(cluster.ends.join(), /^copy: .*rejected w1/)
})

test('evicts a clone that connected first once a user approves the other machine', async () => {
  using cluster = new TrustedCluster(7)
  const { first, copy } = await startCopied(cluster)
  cluster.cutPower(first)
  await live(cluster, 60_000)
  await cluster.boot(copy)
  await live(cluster, 20_000)
  assert.deepEqual(seenAt(cluster, 'w1'), Array(3).fill(copy.address))
  await cluster.boot(first)
  await live(cluster, 60_000)
  assert.deepEqual(seenAt(cluster, 'w1'), Array(3).fill(first.address))
  assert.ok(first.identity && !first.identity.credentials.refusal())
  assert.match(copy.identity?.credentials.refusal()?.reason ?? '', /Another machine replaced w1/)
})
