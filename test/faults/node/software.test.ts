/* etcd is unusable, or the nodes run another release. */
import '../../e2e/support/own-network.ts'
import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { appendFileSync, existsSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { OLD_ETCD } from '../../../scripts/parts.ts'
import { previousRelease } from '../../../scripts/previous-release.ts'
import type { ApiRecovery } from '../../../src/api/types.ts'
import { encode } from '../../../src/storage/etcd/wire.ts'
import { succeeded } from '../../e2e/support/deployments.ts'
import { type Cleanup, eventually, p2p, type StartOptions } from '../../e2e/support/node-process.ts'
import { Scope, startExternal } from '../../e2e/support/etcd.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { COORDINATORS } from '../support/coordinators.ts'
import {
  change,
  deploy,
  elect,
  failOver,
  NODES,
  scenario,
  startOne,
  startThree,
  timed,
  underWrites,
  whole,
} from '../support/scenario.ts'

/** Long enough for a lease to expire, and for the leader to check the members twice. */
const ROUNDS_MS = 7_000
/** Longer than a node waits for its etcd member to respond. */
const UNRESPONSIVE_MS = 80_000

scenario('emptied-etcd', 'an emptied etcd is not mistaken for a new cluster', async (cleanup) => {
  const { cluster, client } = await startOnExternal(cleanup)
  await client.call('kv/deleterange', { key: encode('\0'), range_end: encode('\0') })
  const view = await cluster.until('c2', (one) => one.leader === null && one.coordinators[0]?.problems.length === 1)
  await cluster.kill('c1')
  await cluster.restart('c1')
  const { code, stderr } = await p2p(['secrets', 'set', 'a'], { cwd: cluster.cwd, input: 'x' })
  assert.equal(code, 75, stderr)
  assert.match(stderr, /p2p storage restore/)
  assert.ok(!cluster.node('c1').events.some(({ type }) => type === 'ca-created'))
  assert.equal(await cluster.hasShopRestarted(), false)
  return `no leader and no new CA; "${view.coordinators[0]?.problems[0]}"`
})

scenario('etcd-snapshot', 'only a restored etcd needs confirmation', async (cleanup) => {
  const { cluster, snapshot } = await startOnExternal(cleanup)
  const isPending = async (): Promise<boolean | undefined> => {
    const { code, stdout } = await p2p(['recovery', '-o', 'json'], cluster.cli)
    return code === 0 ? (JSON.parse(stdout) as ApiRecovery).pending_since !== null : undefined
  }
  const signIn = () =>
    eventually(
      () => cluster.signInAt('c2').catch(String),
      (error) => error === undefined,
    )
  const expectNoAlarm = async (): Promise<void> => {
    await pause(ROUNDS_MS)
    await signIn()
    await whole(cluster)
    assert.equal(await isPending(), false)
  }
  const restartAll = async (whileDown?: () => Promise<void>): Promise<void> => {
    await Promise.all(COORDINATORS.map((nodeId) => cluster.node(nodeId).stop()))
    await whileDown?.()
    await Promise.all(COORDINATORS.map((nodeId) => cluster.restart(nodeId)))
  }
  const restores: Record<string, (restore: Awaited<ReturnType<typeof snapshot>>) => Promise<void>> = {
    'after an outage': (restore) => restore(() => pause(ROUNDS_MS)),
    'within the lease': (restore) => restore(),
    'while all coordinators were stopped': (restore) => restartAll(restore),
  }
  for (const [when, perform] of Object.entries(restores)) {
    const restore = await snapshot()
    await cluster.setSecret('lost')
    // A change is counted shortly after its commit (docs/internals/etcd.md).
    await pause(ROUNDS_MS / 2)
    await perform(restore)
    await eventually(
      () => signIn().then(async () => ({ when, isPending: await isPending() })),
      (recovery) => recovery.isPending === true,
    )
    assert.deepEqual(await cluster.secrets(), [], when)
    await eventually(
      () => p2p(['recovery', 'confirm', '--yes'], cluster.cli),
      ({ code }) => code === 0,
    )
    await expectNoAlarm()
  }
  await elect(cluster, 'c1')
  await failOver(cluster)
  await expectNoAlarm()
  await restartAll()
  await expectNoAlarm()
  await change(cluster, 'remove')
  await change(cluster, 'add')
  await expectNoAlarm()
  assert.equal(await cluster.hasShopRestarted(), false)
  return 'three restores needed confirmation; a failover, a restart and going back to one coordinator needed none'
})

scenario('frozen-etcd', 'a frozen etcd member is restarted, unless the quorum is lost', async (cleanup) => {
  const cluster = await startThree(cleanup)
  const etcdOf = (nodeId: string): number =>
    Number(
      spawnSync('pgrep', ['-f', '-P', String(cluster.node(nodeId).pid), 'etcd --data-dir'], { encoding: 'utf8' })
        .stdout,
    ) || Number.NaN
  const freeze = (pid: number): void => {
    process.kill(pid, 'SIGSTOP')
    // A frozen etcd would outlive a failed test.
    cleanup.after(() => existsSync(`/proc/${pid}`) && process.kill(pid, 'SIGCONT'))
  }
  let repair = ''
  const figures = await underWrites(cleanup, cluster, async () => {
    freeze(etcdOf('c1'))
    await cluster.until('c2', (view) => view.failures_tolerated === 0)
    repair = await timed(whole(cluster))
  })

  // One member is frozen with its node, one loses the quorum, and later one starts without a quorum.
  const before = COORDINATORS.map(etcdOf)
  const frozen = [cluster.node('c1').pid, etcdOf('c1')]
  frozen.forEach(freeze)
  await cluster.kill('c3')
  await pause(UNRESPONSIVE_MS)
  assert.equal(etcdOf('c2'), before[1])
  await cluster.kill('c2')
  void cluster.restart('c2').catch(() => {})
  const alone = await eventually(async () => etcdOf('c2'), Number.isInteger)
  await pause(UNRESPONSIVE_MS)
  for (const pid of frozen) process.kill(pid, 'SIGCONT')
  await cluster.restart('c3')
  await whole(cluster)
  assert.deepEqual([etcdOf('c1'), etcdOf('c2')], [before[0], alone])
  return `a failure was tolerated again after ${repair} s; ${figures}; no member without a quorum was restarted`
})

scenario('old-etcd', 'an etcd that is too old is refused and reported', async (cleanup) => {
  const link = join(temporaryDirectory(cleanup), 'etcd')
  const install = (program: string): void => {
    rmSync(link, { force: true })
    symlinkSync(program, link)
  }
  const current = execFileSync('which', ['etcd'], { encoding: 'utf8' }).trim()
  const cluster = await startOne(cleanup)
  appendFileSync(cluster.files.c3 as string, `etcd_path: ${link}\n`)
  const restartWith = async (program: string): Promise<void> => {
    await cluster.kill('c3')
    install(program)
    await cluster.restart('c3')
  }
  const sentence = /c3: etcd \S+ is too old\. Install 3\.4\.23 or later/
  await restartWith(OLD_ETCD)
  let refusal = ''
  const figures = await underWrites(cleanup, cluster, async () => {
    await eventually(
      async () => (refusal = (await p2p(['coordinators', 'add', 'c2', 'c3'], cluster.cli)).stderr),
      (stderr) => sentence.test(stderr),
    )
    await cluster.until('c1', ({ store }) => store === 'vault')
    install(current)
    await change(cluster, 'add')
    await restartWith(OLD_ETCD)
    await eventually(
      () => cluster.run('coordinators').catch(String),
      (text) => sentence.test(text),
    )
    install(current)
    await whole(cluster)
  })
  return `"${sentence.exec(refusal)?.[0]}", both from "add" and for a member; ${figures}`
})

scenario('earlier-release', 'a cluster goes from the previous release to three coordinators and back', (cleanup) =>
  thereAndBack(cleanup, 'c1'),
)

scenario('earlier-release-elsewhere', 'a cluster goes back to the previous release on another coordinator', (cleanup) =>
  thereAndBack(cleanup, 'c2'),
)

/** Takes a cluster of the previous release to three coordinators, back to one, and back to that release. @param last the remaining coordinator */
async function thereAndBack(cleanup: Cleanup, last: string): Promise<string> {
  const earlier = { command: previousRelease() }
  const cluster = await startOne(cleanup, { start: earlier })
  const { caFingerprint } = await cluster.coordinator.ready()
  const secrets: string[] = []
  const store = (name: string): Promise<void> => (secrets.push(name), cluster.setSecret(name))
  const restartAll = async (start: StartOptions, coordinator: string): Promise<void> => {
    await Promise.all(NODES.map((nodeId) => cluster.node(nodeId).stop()))
    await Promise.all(NODES.map((nodeId) => cluster.restart(nodeId, start)))
    const expected = NODES.map((nodeId) => `${nodeId}:${nodeId === coordinator ? 'coordinator' : 'worker'}`)
    await eventually(
      () => cluster.roles(coordinator).catch(String),
      (roles) => roles === expected.join(' '),
    )
    for (const nodeId of NODES) assert.equal((await cluster.node(nodeId).ready()).caFingerprint, caFingerprint)
    assert.deepEqual(await cluster.secrets(), secrets)
    await eventually(
      () => p2p(['call', 'shop/started'], cluster.cli),
      ({ code }) => code === 0,
    )
  }

  await store('1-earlier')
  await restartAll({}, 'c1')
  await change(cluster, 'add')
  await store('2-in-etcd')
  await cluster.signInAt(last)
  await change(
    cluster,
    'remove',
    COORDINATORS.filter((nodeId) => nodeId !== last),
  )
  await store('3-in-vault')
  for (const nodeId of NODES) {
    const file = cluster.files[nodeId] as string
    const role =
      nodeId === last ? 'coordinator_mode: true' : `coordinator_addresses: ["127.0.0.1:${cluster.ports[last]}"]`
    writeFileSync(file, readFileSync(file, 'utf8').replace(/^coordinator_(mode|addresses): .*/m, role))
  }
  if (last !== 'c1') await restartAll({}, last)
  await restartAll(earlier, last)
  await deploy(cluster, 'later', 'setInterval(() => {}, 1000)', {}, {}, last)
  await succeeded(cluster.apiOf(last), 'later')
  return `the CA, the secrets, the login and the service were kept in both directions; ${last} deployed with the earlier release`
}

async function startOnExternal(cleanup: Cleanup) {
  const scope = new Scope()
  cleanup.after(() => scope[Symbol.asyncDispose]())
  const { url, tls, ...etcd } = await startExternal(scope)
  const files = { etcd_ca_file: tls.caFile, etcd_cert_file: tls.certFile, etcd_key_file: tls.keyFile }
  return { ...etcd, cluster: await startThree(cleanup, { config: { etcd_endpoints: [url], ...files } }) }
}
