import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { ControlGroups } from '../../../../src/runtime/processes/control-groups.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

/** Simulates a systemd-delegated hierarchy with plain files. */
function hierarchy(
  t: { after(fn: () => void): void },
  changes: { controllers?: string; own?: string; isDelegated?: boolean } = {},
) {
  const root = temporaryDirectory(t, 'p2p-cgroup-')
  const group = join(root, 'system.slice/p2p.service')
  mkdirSync(group, { recursive: true })
  writeFileSync(join(group, 'cgroup.controllers'), `${changes.controllers ?? 'cpu io memory pids'}\n`)
  writeFileSync(join(group, 'cgroup.subtree_control'), '')
  writeFileSync(join(group, 'cgroup.procs'), '4711\n')
  writeFileSync(join(root, 'own'), changes.own ?? '1:name=systemd:/x\n0::/system.slice/p2p.service\n')
  const asked: string[] = []
  const isDelegated = async (unit: string): Promise<boolean> => asked.push(unit) > 0 && (changes.isDelegated ?? false)
  return { group, asked, places: { hierarchy: root, own: join(root, 'own'), isDelegated } }
}

test('moves the node into its own group, and creates a limited group for each instance', async (t) => {
  const { group, places } = hierarchy(t)
  const groups = await ControlGroups.open(1_000, places)
  assert.equal(readFileSync(join(group, 'node/cgroup.procs'), 'utf8'), '4711')
  assert.equal(readFileSync(join(group, 'cgroup.subtree_control'), 'utf8'), '+cpu +memory +pids')
  const made = await groups?.create('shop#2', { memoryMb: 64, cpus: 0.5, processes: 7 })
  const own = join(group, `service-shop-2-${process.pid}-1`)
  assert.ok(made)
  const [shell = '', ...args] = made.entry
  assert.equal(execFileSync(shell, [...args, 'printf', '%s|', 'a b', '$c'], { encoding: 'utf8' }), 'a b|$c|')
  const written = ['memory.max', 'cpu.max', 'pids.max', 'cgroup.procs'].map((name) =>
    readFileSync(join(own, name), 'utf8'),
  )
  assert.deepEqual(written, ['67108864', '50000 100000', '7', '0\n'])
  assert.equal(await made?.ranOutOfMemory(), false)
  writeFileSync(join(own, 'memory.events'), 'low 0\nhigh 0\nmax 31\noom 2\noom_kill 1\noom_group_kill 0\n')
  assert.equal(await made?.ranOutOfMemory(), true)
  await made?.remove()
  assert.equal(readFileSync(join(own, 'cgroup.kill'), 'utf8'), '1')
})

test('uses a systemd-delegated group as root, including after an upgrade', async (t) => {
  for (const own of ['0::/system.slice/p2p.service\n', '0::/system.slice/p2p.service/node\n']) {
    const { places, asked } = hierarchy(t, { isDelegated: true, own })
    assert.ok(await ControlGroups.open(0, places))
    assert.deepEqual(asked, ['p2p.service'])
  }
})

test('does not touch a group that was not delegated to this node', async (t) => {
  const { group, asked, places } = hierarchy(t)
  assert.equal(await ControlGroups.open(0, places), undefined)
  assert.deepEqual(asked, ['p2p.service'])
  assert.equal(await ControlGroups.open(undefined, places), undefined)
  assert.equal(existsSync(join(group, 'node')), false)
  const without = hierarchy(t, { controllers: 'pids' })
  assert.equal(await ControlGroups.open(1_000, without.places), undefined)
  const old = hierarchy(t, { own: '4:memory:/x\n' })
  assert.equal(await ControlGroups.open(1_000, old.places), undefined)
  assert.equal(await ControlGroups.open(1_000, { ...places, own: '/nowhere' }), undefined)
})
