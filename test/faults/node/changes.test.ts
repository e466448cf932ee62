/* Changes of the coordinators. Together, the `interrupted-` scenarios kill a node at each step of a change (support/coordinator-kills.ts). */
import '../../e2e/support/own-network.ts'
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { send } from '../../e2e/support/deployments.ts'
import { ask } from '../../e2e/support/node-api.ts'
import { type Cleanup, eventually, p2p } from '../../e2e/support/node-process.ts'
import { Scope, startExternal } from '../../e2e/support/etcd.ts'
import { SEED } from '../../support/seed.ts'
import { chooseKills, type Command, type Kill } from '../support/coordinator-kills.ts'
import { type Cluster, type ClusterOptions, COORDINATORS, seconds } from '../support/coordinators.ts'
import { watchExternal } from '../support/steps.ts'
import { change, elect, NODES, scenario, startOne, startThree, underWrites } from '../support/scenario.ts'

/** Enough entries for a copy of the state to take several transactions. */
const SECRETS = 150
const POLL_MS = 2
/** A short step can pass between two polls. One that is missed this often no longer exists. */
const MISSES_MAX = 4
const KILLS = chooseKills(SEED, Number(process.env['P2P_TEST_ROUNDS'] ?? 1))

scenario('interrupted-changes', 'adding coordinators and going back to one survive a crash', async (cleanup) => {
  const cluster = await startWithSecrets(cleanup)
  return addAndRemove(cleanup, cluster, ['c2', 'c3'], killsAt('add'), killsAt('back to one'))
})

scenario('interrupted-voter', 'adding and removing a voter survive a crash', async (cleanup) => {
  const cluster = await startWithSecrets(cleanup)
  const nodes = ['c2', '--voter', 'c3']
  return addAndRemove(cleanup, cluster, nodes, killsAt('add a voter'), killsAt('remove the voter'), ['c3'])
})

scenario('interrupted-external', 'changes with an external etcd survive a crash', async (cleanup) => {
  const scope = new Scope()
  cleanup.after(() => scope[Symbol.asyncDispose]())
  const { url, tls, client } = await startExternal(scope)
  const files = { etcd_ca_file: tls.caFile, etcd_cert_file: tls.certFile, etcd_key_file: tls.keyFile }
  const cluster = await startWithSecrets(cleanup, { config: { etcd_endpoints: [url], ...files } })
  watchExternal(cluster, client)
  return addAndRemove(cleanup, cluster, ['c2', 'c3'], killsAt('add with external etcd'), killsAt('leave external etcd'))
})

scenario(
  'back-to-one',
  'every node follows revocations after the cluster has gone back to one coordinator',
  async (cleanup) => {
    const cluster = await startThree(cleanup)
    const { token } = JSON.parse(await cluster.run('users', 'add', 'ci', '--program', 'viewer', '-o', 'json')) as {
      token: string
    }
    const statusAt = async (nodeId: string) =>
      (await ask({ ...cluster.apiOf(nodeId), accessToken: token }, { method: 'GET', path: '/cluster/nodes' })).resume()
        .statusCode
    const responds = (status: number) =>
      eventually(
        () => Promise.all(NODES.map((nodeId) => statusAt(nodeId).catch(String))),
        (all) => all.every((one) => one === status),
      )
    await responds(200)
    await change(cluster, 'remove')
    await cluster.run('users', 'remove', 'ci', '--yes')
    await responds(401)
    return 'every node rejected a service account that was removed afterwards'
  },
)

scenario('interrupted-replacement', 'removing a standby or the leader survives a crash', async (cleanup) => {
  const removals = [
    { leader: 'c1', nodes: ['c3'], kills: killsAt('remove a standby') },
    { leader: 'c3', nodes: ['c3'], kills: killsAt('remove the leader') },
    { leader: 'c1', nodes: ['c1', 'c3'], kills: killsAt('back to another one') },
  ].flatMap(({ kills, ...removal }) => kills.map((kill) => ({ ...removal, kill })))
  const cluster = await startWithSecrets(cleanup)
  const figures = await underWrites(cleanup, cluster, async () => {
    for (const removal of removals) {
      const { leader, nodes, kill } = removal
      await change(cluster, 'add')
      await elect(cluster, leader)
      // A removed coordinator's operator credential is deleted.
      if (nodes.includes('c1')) await cluster.signInAt('c2')
      if (!(await interrupt(cluster, 'remove', nodes, kill)))
        removals.splice(removals.lastIndexOf(removal) + 1, 0, removal)
    }
  })
  return `${removals.length} kills; ${figures}`
})

/** Alternates `add` and `remove` until every kill has been tried. */
async function addAndRemove(
  cleanup: Cleanup,
  cluster: Cluster,
  added: string[],
  additions: Kill[],
  removals: Kill[],
  removed = added,
): Promise<string> {
  const kills = additions.length + removals.length
  const figures = await underWrites(cleanup, cluster, async () => {
    while (additions.length + removals.length > 0) {
      if (await interrupt(cluster, 'add', added, additions[0])) additions.shift()
      await elect(cluster, 'c1')
      if (await interrupt(cluster, 'remove', removed, removals[0])) removals.shift()
    }
  })
  return `${kills} kills; ${figures}`
}

function killsAt(command: Command): Kill[] {
  return KILLS.filter((kill) => kill.command === command)
}

async function startWithSecrets(cleanup: Cleanup, options?: ClusterOptions): Promise<Cluster> {
  const cluster = await startOne(cleanup, options)
  for (let index = 0; index < SECRETS; index++)
    await send(cluster.apiOf('c1'), 'PUT', `/api/secrets/kept-${index}`, { value: 'x' })
  return cluster
}

/**
 * Runs the command, kills and restarts a node at the step, and repeats the command once if it has failed.
 * @returns false if the step was missed, so that the kill must be tried again
 */
async function interrupt(cluster: Cluster, verb: 'add' | 'remove', nodes: string[], kill?: Kill): Promise<boolean> {
  const startedMs = performance.now()
  const command = () => p2p(['coordinators', verb, ...nodes, ...(verb === 'add' ? [] : ['--yes'])], cluster.cli)
  const isReached = kill ? await kill.trigger(cluster) : () => true
  let hasExited = false
  const running = command().finally(() => (hasExited = true))
  let isMissed = false
  while (!isMissed && !(await isReached())) {
    isMissed = hasExited
    await pause(POLL_MS)
  }
  if (kill && isMissed) {
    assert.ok(++kill.misses < MISSES_MAX, `The command did not reach "${kill.name}": ${(await running).stderr}`)
  } else if (kill) {
    await cluster.kill(kill.victim)
    await cluster.restart(kill.victim)
  }
  const first = await running
  if (first.code !== 0) {
    console.log(`  ${first.stderr.trim().replaceAll('\n', ' ')}`)
    await eventually(
      () => cluster.roles('c1').catch(() => ''),
      (roles) => roles.split(' ').length === NODES.length,
    )
    const { code, stderr } = await command()
    assert.equal(code, 0, `${kill?.name}: ${stderr}`)
  }
  await settled(
    cluster,
    COORDINATORS.filter((nodeId) => verb === 'add' || !nodes.includes(nodeId)),
    nodes.includes('--voter') ? nodes.at(-1) : undefined,
  )
  if (kill && !isMissed)
    console.log(
      `  ${kill.name}: ${first.code === 0 ? 'finished' : 'finished when repeated'}, ${seconds(performance.now() - startedMs)} s`,
    )
  return !isMissed
}

/** Waits until exactly these nodes are coordinators, with all the state, and the other nodes have nothing left of that role. */
async function settled(cluster: Cluster, coordinators: string[], voter?: string): Promise<void> {
  const at = coordinators[0] as string
  await cluster.until(
    at,
    (view) =>
      view.leader !== null &&
      (view.store === 'vault') === (coordinators.length === 1) &&
      view.coordinators.length === coordinators.length &&
      view.coordinators.every(({ problems }) => problems.length === 0),
  )
  const expected = NODES.map((id) => `${id}:${coordinators.includes(id) && id !== voter ? 'coordinator' : 'worker'}`)
  await eventually(
    () => cluster.roles(at).catch(String),
    (roles) => roles === expected.join(' '),
  )
  const unwanted = COORDINATORS.flatMap((nodeId) =>
    coordinators.includes(nodeId)
      ? coordinators.length > 1
        ? []
        : `${nodeId}/etcd`
      : [`${nodeId}/etcd`, `${nodeId}/operator.json`],
  )
  await eventually(
    async () => unwanted.filter((path) => existsSync(join(cluster.cwd, 'data', path))),
    ({ length }) => length === 0,
  )
  assert.equal((await cluster.secrets()).filter((name) => name.startsWith('kept-')).length, SECRETS)
}
