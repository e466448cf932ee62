/* The cluster goes on with one coordinator after it has lost its quorum. */
import '../../e2e/support/own-network.ts'
import assert from 'node:assert/strict'
import { appendFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { succeeded } from '../../e2e/support/deployments.ts'
import type { TestMachine } from '../../e2e/support/namespaces.ts'
import { type Cleanup, eventually, p2p, p2pRunner } from '../../e2e/support/node-process.ts'
import { type Cluster, COORDINATORS, seconds } from '../support/coordinators.ts'
import { deploy, failOver, scenario, separateMachines, startThree } from '../support/scenario.ts'

scenario('restore', "the new leader's backup is restored at its address", (cleanup) =>
  restoreAfterFailover(cleanup, (leader) => leader),
)

scenario('restore-elsewhere', "the new leader's backup is restored at another address", (cleanup) =>
  restoreAfterFailover(cleanup, () => 'c1'),
)

scenario('recover', 'the last coordinator recovers at a new address', (cleanup) => recoverAtNewAddress(cleanup, ['c3']))

scenario('recover-all-moved', 'the last coordinator recovers when the worker has a new address too', (cleanup) =>
  recoverAtNewAddress(cleanup, ['c3', 'w1']),
)

/** @param choose returns the node whose config file and address the restored coordinator takes */
async function restoreAfterFailover(cleanup: Cleanup, choose: (leader: string) => string): Promise<string> {
  const cluster = await startThree(cleanup)
  const { cwd, files } = cluster
  const { recoveryKey } = await cluster.coordinator.event('vault-created')
  const leader = await failOver(cluster)
  await cluster.setSecret('kept')
  await cluster.run('storage', 'backup', 'backup.vault', '--config', files[leader] as string)
  await lose(cluster, COORDINATORS)

  const nodeId = choose(leader)
  const config = files[nodeId] as string
  // The plot is lost too, so only the recovery key can open the backup.
  appendFileSync(config, 'plot_file: new-plot\n')
  const withKey = p2pRunner({ cwd, env: { P2P_RECOVERY_KEY: recoveryKey } })
  await withKey('storage', 'restore', 'backup.vault', '--config', config)
  await withKey('storage', 'rekey', '--new-plot', 'new-plot', '--config', config)
  await cluster.restart(nodeId)
  await cluster.signInAt(nodeId)
  await confirmAndDeploy(cluster, nodeId)
  assert.equal(await cluster.hasShopRestarted(), false)
  return `the first recovery key restored the backup of ${leader} on ${nodeId}; the worker followed, and its service kept running`
}

/** @param moved the surviving nodes whose machines get a new address */
async function recoverAtNewAddress(cleanup: Cleanup, moved: string[]): Promise<string> {
  const machines = separateMachines(cleanup)
  const cluster = await startThree(cleanup, { machines })
  const { files } = cluster
  await cluster.setSecret('kept')
  await lose(cluster, ['c1', 'c2'])
  const newAddress = (nodeId: string): string => (machines[nodeId] as TestMachine).address.replace(/\d+$/, '77')
  for (const nodeId of moved) {
    const machine = machines[nodeId] as TestMachine
    machine.replaceAddress('eth0', `${machine.address}/24`, `${newAddress(nodeId)}/24`)
    // The default route was deleted with the address.
    machine.setLink('eth0', 'up')
  }

  const startedMs = performance.now()
  await cluster.node('c3').stop()
  const stoppedMs = performance.now()
  await cluster.run('coordinators', 'recover', '--config', files.c3 as string, '--yes')
  const commandMs = performance.now() - stoppedMs
  await cluster.restart('c3')
  await cluster.signInAt('c3', newAddress('c3'))
  if (moved.includes('w1')) {
    // Neither node knows where the other is.
    const config = readFileSync(files.w1 as string, 'utf8')
    const seed = `coordinator_addresses: ["${newAddress('c3')}:${cluster.ports.c3}"]`
    writeFileSync(files.w1 as string, config.replace(/^coordinator_addresses: .*/m, seed))
    await cluster.node('w1').stop()
    await cluster.restart('w1')
  }
  await isFollowed(cluster, 'c3')
  const tookMs = performance.now() - startedMs
  await confirmAndDeploy(cluster, 'c3')
  assert.equal(await cluster.hasShopRestarted(), moved.includes('w1'))
  return `the command took ${seconds(commandMs)} s; the worker was back ${seconds(tookMs)} s after the survivor was told to stop, without joining again`
}

/** Kills the nodes and deletes their state. */
async function lose(cluster: Cluster, nodes: string[]): Promise<void> {
  await Promise.all(nodes.map((nodeId) => cluster.kill(nodeId)))
  for (const nodeId of nodes) rmSync(join(cluster.cwd, 'data', nodeId), { recursive: true, maxRetries: 10 })
}

function isFollowed(cluster: Cluster, nodeId: string): Promise<string> {
  return eventually(
    () => cluster.roles(nodeId).catch(String),
    (roles) => roles === `${nodeId}:coordinator w1:worker`,
  )
}

/** Checks that `nodeId` is the only coordinator and has the state, and that `w1` follows it without having joined again. */
async function confirmAndDeploy(cluster: Cluster, nodeId: string): Promise<void> {
  await isFollowed(cluster, nodeId)
  await eventually(
    () => p2p(['recovery', 'confirm', '--yes'], cluster.cli),
    ({ code }) => code === 0,
  )
  await cluster.until(
    nodeId,
    ({ store, leader, coordinators }) => store === 'vault' && leader === nodeId && coordinators.length === 1,
  )
  assert.deepEqual(await cluster.secrets(), ['kept'])
  await deploy(cluster, 'later', 'setInterval(() => {}, 1000)', {}, {}, nodeId)
  await succeeded(cluster.apiOf(nodeId), 'later')
  assert.doesNotMatch(cluster.node('w1').output(), /rejoin|joining as a new node|manual approval/)
}
