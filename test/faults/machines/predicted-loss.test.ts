/* The trial of test/unit/machines/machine-loss.test.ts on real nodes, for one seed. */
import '../../e2e/support/own-network.ts'
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { stringify } from 'yaml'
import { RESTIC } from '../../../scripts/parts.ts'
import type { ApiDeploymentStatus } from '../../../src/api/types.ts'
import type { Problem } from '../../../src/telemetry/contract/problem.ts'
import type { ServiceBackupStatus } from '../../../src/backups/contract/service-backups.ts'
import type { NodeLoss } from '../../../src/machines/contract/node-check.ts'
import { AWAY_GRACE_MS } from '../../../src/deploy/plan/index.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { startForEtcd } from '../../e2e/support/coordinators.ts'
import { getJson } from '../../e2e/support/node-api.ts'
import { eventually, p2pRunner } from '../../e2e/support/node-process.ts'
import { advisedCommands, type GeneratedProject, generateProject, pick } from '../../support/generated-projects.ts'
import { SEED } from '../../support/seed.ts'
import { scenario } from '../support/define-scenario.ts'
import { NODES, separateMachines } from '../support/scenario.ts'

const ROUNDS_MAX = 40
/** These commands ask for confirmation. */
const CONFIRMED = /^(backups restore|nodes remove|coordinators remove|move)/

function fileOf({ name, services }: GeneratedProject): string {
  const entries = services.map(({ key, count, isDatabase, hasVolume, isJob, isSingleton, needsDatabase }) => {
    const app = {
      path: '.',
      ...(isJob ? { command: 'sleep 0', cron: '*/10 * * * * *' } : { command: 'sleep 3600', count }),
      ...(isSingleton && { singleton: true }),
      ...(hasVolume && { volumes: ['uploads'] }),
      ...(needsDatabase === 'depends-on' && { after: ['db'] }),
      env: { ...(hasVolume && { FILES: '{volume:uploads}' }), ...(needsDatabase === 'uses' && { DB: '{url:db}' }) },
    }
    return [key, isDatabase ? { database: 'redis:7', copies: 1 } : app]
  })
  return stringify({
    name,
    services: Object.fromEntries(entries),
    environments: { preview: { services: { web: { count: 1 } } } },
  })
}

scenario(
  'predicted-loss',
  'a cut-off machine takes down what was predicted, and the advice repairs it',
  async (cleanup) => {
    const random = new SimulatedRandom(SEED)
    const machines = separateMachines(cleanup)
    const workers = Object.fromEntries(NODES.slice(1).map((id) => [id, { state_directory: `data/${id}` }]))
    const cluster = await startForEtcd(
      cleanup,
      workers,
      { env: { PATH: `${RESTIC.oldest}:${process.env['PATH']}` } },
      {},
      machines,
    )
    const run = (...words: string[]): Promise<string> => {
      console.log(`p2p ${words.join(' ')}`)
      return p2pRunner({ ...cluster.cli, includesStderr: true })(
        ...words,
        ...(CONFIRMED.test(words.join(' ')) ? ['--yes'] : []),
      )
    }
    let survivors = NODES
    const get = async <Body>(path: string): Promise<Body> =>
      (await eventually(
        () => Promise.any(survivors.map((nodeId) => getJson<Body>(cluster.apiOf(nodeId), path))).catch(() => undefined),
        (body) => body !== undefined,
      )) as Body
    const check = async () => (await get<{ nodes: NodeLoss[] }>('/api/node-check')).nodes
    const backups = async () =>
      (await get<{ directories: ServiceBackupStatus[] }>('/api/backups')).directories.filter(
        ({ project, has_data: hasData }) => project === 'shop' && hasData,
      )
    /** A job is down if it has not run lately. */
    const down = async (): Promise<string[]> =>
      (await get<{ deployments: ApiDeploymentStatus[] }>('/api/deployments')).deployments
        .filter(({ job, instances }) =>
          job
            ? !job.runs.some(({ state, at_ms: atMs }) => state === 'succeeded' && Date.now() - atMs < AWAY_GRACE_MS)
            : !instances.some(({ node_id: nodeId, state }) => survivors.includes(nodeId) && state === 'running'),
        )
        .map(({ deployment }) => deployment.service)
        .sort()

    await run('coordinators', 'add', 'c2', 'c3')
    await run('backups', 'default', '--to', `node:${pick(random, NODES)}`)
    const project = Array.from({ length: 100 }, () => generateProject(random, 'shop')).find(
      ({ services }) => services[0]?.key === 'db' && services.some(({ hasVolume }) => hasVolume),
    ) as GeneratedProject
    mkdirSync(join(cluster.cwd, 'shop'))
    writeFileSync(join(cluster.cwd, 'shop/app.txt'), '')
    writeFileSync(join(cluster.cwd, 'shop/p2p.yaml'), fileOf(project))
    assert.equal((await run('deploy', 'shop', '--healthy-for', '1s')).match(/See: p2p nodes check/g)?.length, 1)
    await run('previews', 'allow', 'shop', '--hosts', '*.shop.example', '--without-sandbox')
    if (project.hasPreview) await run('deploy', 'shop', '--preview', 'cart', '--healthy-for', '1s')
    await run('exec', 'shop-web', '--', 'sh', '-c', 'echo kept >"$FILES/upload"')
    await run('db', 'shell', 'shop-db', '--', 'SET', 'order', 'kept')
    await run('backups', 'run', 'shop')
    const homes = async () => [...new Set((await backups()).map(({ node_id: nodeId = '' }) => nodeId))]
    // The data starts on the only worker, so this takes it to a coordinator.
    assert.deepEqual(await homes(), ['w1'])
    await run('drain', 'w1')
    await run('undrain', 'w1')
    assert.equal((await homes()).length, 1)
    if (pick(random, [true, false])) await run('move', 'shop-db', 'w1')
    await eventually(down, (names) => names.length === 0)

    const lost = pick(random, await homes())
    const predicted = (await check()).find(({ node_id: nodeId }) => nodeId === lost) as NodeLoss
    console.log(await run('nodes', 'check'))
    survivors = NODES.filter((nodeId) => nodeId !== lost)
    for (const [name, machine] of Object.entries(machines))
      machine.filter(name === lost ? 'drop' : `ip saddr ${machines[lost]?.address} drop`)
    await pause(AWAY_GRACE_MS + 20_000)
    await eventually(down, (names) => names.join() === predicted.stays_down.join())

    const followed: string[] = []
    for (let round = 0; ; round++) {
      const { leader } = await cluster.until(survivors[0] as string, (view) => survivors.includes(view.leader ?? ''))
      const status = await getJson<{ cluster_status?: string; attention?: Problem[] }>(
        cluster.apiOf(leader as string),
        '/api/status',
      )
      const advice = [
        ...(status.attention ?? []).map(({ remedy }) => remedy),
        ...(await check()).flatMap(({ fixes }) => fixes),
      ]
      // These machines have no SSH, which setup needs.
      const [command] = advice.flatMap(advisedCommands).filter(([name]) => name !== 'setup')
      if (!command && status.cluster_status === 'healthy') break
      assert.ok(round < ROUNDS_MAX, JSON.stringify([status, advice]))
      if (command) followed.push(command.join(' '))
      if (command) await run(...command)
      await pause(5_000)
    }
    await eventually(down, (names) => names.length === 0)
    assert.match(await run('exec', 'shop-web', '--', 'sh', '-c', 'cat "$FILES/upload"'), /^kept$/m)
    assert.match(await run('db', 'shell', 'shop-db', '--', 'GET', 'order'), /kept/)
    await run('backups', 'run', 'shop')
    assert.deepEqual(
      (await backups()).filter(({ cover }) => cover?.state !== 'elsewhere'),
      [],
    )
    assert.deepEqual(
      (await check()).filter((row) => row.loses_control || row.is_offline),
      [],
    )
    return `seed ${SEED}: ${lost} took ${predicted.stays_down.join(', ')} down. Repaired with: ${followed.join('; ')}`
  },
)
