/* Faults of a machine's disk or clock. */
import '../../e2e/support/own-network.ts'
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { fakeTimeLibrary } from '../../../scripts/parts.ts'
import { eventually, p2p } from '../../e2e/support/node-process.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { mount, NODES, scenario, startThree, timed, underWrites, whole } from '../support/scenario.ts'

const DISK_BYTES = 400 * 2 ** 20

scenario('full-disk', "writes continue while the leader's disk is full", async (cleanup) => {
  const disk = mount(cleanup, '-t', 'tmpfs', '-o', `size=${DISK_BYTES}`, 'tmpfs')
  const cluster = await startThree(cleanup, { disk })
  return underWrites(cleanup, cluster, async (nextWrite) => {
    const filler = join(disk, 'filler')
    assert.throws(() => writeFileSync(filler, Buffer.alloc(DISK_BYTES)), { code: 'ENOSPC' })
    await pause(30_000)
    await nextWrite()
    rmSync(filler)
    await whole(cluster)
  })
})

scenario('stalled-disk', "no write is lost when the leader's disk stalls", async (cleanup) => {
  const image = join(temporaryDirectory(cleanup), 'disk.img')
  writeFileSync(image, '')
  truncateSync(image, DISK_BYTES)
  execFileSync('mkfs.ext4', ['-q', image])
  const disk = mount(cleanup, '-o', 'loop', image)
  const cluster = await startThree(cleanup, { disk })
  return underWrites(cleanup, cluster, async () => {
    execFileSync('fsfreeze', ['--freeze', disk])
    await pause(10_000)
    execFileSync('fsfreeze', ['--unfreeze', disk])
    await whole(cluster)
  })
})

scenario('expired-certificates', 'the cluster starts again after every certificate has expired', async (cleanup) => {
  const cluster = await startThree(cleanup, { config: { certificate_lifetime: '2d' } })
  await cluster.setSecret('before')
  await Promise.all(NODES.map((nodeId) => cluster.kill(nodeId)))
  const env = clockOffset('+7d')
  const { cwd } = cluster
  const until = (args: string[], pattern: RegExp) =>
    eventually(
      () => p2p(args, { cwd, env, input: 'x' }),
      ({ code, stdout }) => code === 0 && pattern.test(stdout),
    )
  const restarted = Promise.all(['c1', 'c2', 'w1'].map((nodeId) => cluster.restart(nodeId, { env })))
  const two = await timed(restarted.then(() => until(['secrets', 'set', 'after'], /^/)))
  const third = cluster.restart('c3', { env }).then(() => until(['coordinators'], /Failures tolerated +1/))
  const figures = `a week later, two coordinators accepted a write after ${two} s, and the third rejoined in ${await timed(third)} s`
  await until(['secrets', 'list'], /after[^]*before/)
  await until(['call', 'shop/started'], /\d/)
  return figures
})

scenario('wrong-clock', 'a coordinator with a wrong clock is reported, and harms no write', async (cleanup) => {
  const cluster = await startThree(cleanup)
  return underWrites(cleanup, cluster, async () => {
    await cluster.kill('c3')
    await cluster.restart('c3', { env: clockOffset('+1h') })
    await cluster.until('c1', (view) => /clock is 60 min ahead/.test(String(view.coordinators[2]?.problems)))
    await cluster.kill('c3')
    // The cluster's certificates are less than an hour old, so this node rejects them and never becomes ready.
    void cluster.restart('c3', { env: clockOffset('-1h') }).catch(() => {})
    await eventually(
      async () => cluster.node('c3').output(),
      (output) => output.includes('P2P_PKI_CLOCK_SKEW'),
    )
    await eventually(
      () => cluster.run('coordinators').catch(String),
      (text) => /^c3: .*wrong clock.*enable time synchronisation/m.test(text),
    )
  })
})

/** Returns the environment that shifts a process's wall clock. */
function clockOffset(offset: string): Record<string, string> {
  const library = fakeTimeLibrary()
  assert.ok(library, 'libfaketime is missing. Run: apt install libfaketime')
  return { LD_PRELOAD: library, FAKETIME: offset, FAKETIME_DONT_FAKE_MONOTONIC: '1' }
}
