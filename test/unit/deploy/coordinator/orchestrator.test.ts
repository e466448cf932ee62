import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, test } from 'node:test'
import { codeOf, messageOf } from '../../../../src/base/errors.ts'
import type { RolloutStatus } from '../../../../src/deploy/contract/deployment.ts'
import type { StubHost } from '../agent/stub-host.ts'
import { Cluster, VERSIONS_KEPT } from './cluster.ts'

const ADA = 'person:ada'
let cluster: Cluster

beforeEach(async () => {
  cluster = new Cluster()
  await cluster.startCoordinator()
  for (const nodeId of ['w1', 'w2', 'w3']) await cluster.startWorker(nodeId)
})

afterEach(() => cluster.stop())

/** The coordinator in these tests runs no services. */
const ONLY_WORKERS = { placement: { labels: { role: 'worker' } } }

/** Waits for real disk I/O, which does not follow simulated time. */
async function until(holds: () => boolean): Promise<void> {
  while (!holds()) await cluster.pass(1_000)
}

async function deployed(service: string, version: string, options: object = {}): Promise<void> {
  const artifact = cluster.upload(service, version)
  const isNew = !cluster.orchestrator.list().some(({ deployment }) => deployment.service === service)
  await cluster.orchestrator.deploy({ service, artifact, ...(isNew && ONLY_WORKERS), ...options }, ADA)
  assert.equal(await cluster.ended(service), 'succeeded')
}

test('warns when two instances of a stateful program would share a data directory', async () => {
  const { orchestrator } = cluster
  const exec = { command: 'redis-server', args: ['--dir', '{data}'], env: {}, files: {} }
  const request = {
    service: 'redis',
    artifact: cluster.upload('redis', '1.0.0', { manifest: { exec } }),
    ...ONLY_WORKERS,
  }
  const warnings = async (count: number): Promise<string> =>
    (await orchestrator.plan({ ...request, count })).warnings.join()
  assert.match(await warnings(3), /^redis has a separate data directory on each of w1, w2, w3/)
  assert.doesNotMatch(await warnings(3), /would share/)
  assert.match(await warnings(4), /2 instances of redis on w\d would share one data directory.*--per-node 1/)
})

describe('the plan size limit of a node', () => {
  const LARGE_MAX = 41
  const large = (kilobytes = 60) => ({ config: { text: 'x'.repeat(kilobytes * 1_024) } })
  const on = (nodeId: string) => ({ placement: { labels: { node: nodeId } } })
  const tooMuch = (nodeId: string) => (error: unknown) => {
    assert.equal(codeOf(error), 'P2P_DEPLOY_REFUSED')
    assert.match(messageOf(error), new RegExp(`${nodeId} (would have|lacks room).* limit is 2.5 MiB`))
    return true
  }

  test('rejects a deployment that would exceed it on any node, without affecting others', async () => {
    for (let i = 1; i <= LARGE_MAX; i++) await deployed(`large${i}`, '1.0.0', { ...large(), ...on('w1'), count: 1 })
    const { orchestrator } = cluster
    const request = { service: 'extra', artifact: cluster.upload('extra', '1.0.0'), ...large(), ...on('w1') }
    assert.match((await orchestrator.plan(request)).refusals[0]?.message ?? '', /limit is 2.5 MiB/)
    await assert.rejects(orchestrator.deploy(request, ADA), tooMuch('w1'))
    await deployed('extra', '1.0.0', { ...large(), ...on('w2') })
    await assert.rejects(orchestrator.deploy({ service: 'extra', ...on('w1') }, ADA), tooMuch('w1'))

    await orchestrator.restart('large1', ADA)
    assert.equal(await cluster.ended('large1'), 'succeeded')
    await deployed('large1', '1.1.0', large(1))
    await orchestrator.deploy({ service: 'extra', ...on('w1') }, ADA)
    assert.equal(await cluster.ended('extra'), 'succeeded')
    await assert.rejects(orchestrator.rollback('large1', ADA), tooMuch('w1'))
    assert.equal(orchestrator.get('large1').rollout?.state, 'succeeded')
  })

  test('also applies to scaling and draining', async () => {
    for (let i = 1; i <= LARGE_MAX; i++) await deployed(`large${i}`, '1.0.0', { ...large(), ...on('w1') })
    await deployed('other', '1.0.0', { ...large(), placement: { labels: { role: 'worker' } }, count: 1 })
    const { orchestrator } = cluster
    const [holder = ''] = Object.keys(cluster.running('other'))
    const idle = holder === 'w2' ? 'w3' : 'w2'
    await assert.rejects(orchestrator.scale('other', 'every', ADA), tooMuch('w1'))
    assert.equal(orchestrator.get('other').deployment.count, 1)
    await orchestrator.drain(idle, ADA)
    await assert.rejects(orchestrator.drain(holder, ADA), tooMuch('w1'))
    assert.deepEqual([...orchestrator.drains().keys()], [idle])
    await orchestrator.undrain(idle, ADA)
    await orchestrator.drain(holder, ADA)
  })
})

describe('a deployment', () => {
  test('runs the desired number of instances across the nodes, and its rollout succeeds', async () => {
    await deployed('web', '1.0.0', { count: 3 })
    assert.deepEqual(cluster.running('web'), { w1: '1 × 1.0.0', w2: '1 × 1.0.0', w3: '1 × 1.0.0' })
    const status = cluster.orchestrator.get('web')
    assert.deepEqual([status.healthy, status.running, status.wanted], [3, 3, 3])
    assert.deepEqual(status.problems, [])
    assert.equal(status.instances[0]?.version, '1.0.0')
  })

  test('scales up and down without restarting instances', async () => {
    await deployed('web', '1.0.0', { count: 1 })
    await cluster.orchestrator.scale('web', 'every', ADA)
    assert.equal(await cluster.ended('web'), 'succeeded')
    assert.equal(Object.keys(cluster.running('web')).length, 3)
    const generations = [...cluster.workers.values()].map(({ host }) => host.specs.get('web')?.generation)
    assert.deepEqual(generations, [1, 1, 1])
    await cluster.orchestrator.scale('web', 2, ADA)
    await cluster.ended('web')
    assert.equal(Object.keys(cluster.running('web')).length, 2)
  })

  test('can be stopped, started and restarted', async () => {
    await deployed('web', '1.0.0', { count: 2 })
    await cluster.orchestrator.stop('web', ADA)
    await cluster.settled()
    assert.deepEqual(cluster.running('web'), {})
    await cluster.orchestrator.start('web', ADA)
    assert.equal(await cluster.ended('web'), 'succeeded')
    assert.equal(Object.keys(cluster.running('web')).length, 2)
    await cluster.orchestrator.restart('web', ADA)
    assert.equal(await cluster.ended('web'), 'succeeded')
    const [host] = [...cluster.workers.values()].map((worker) => worker.host).filter((h) => h.specs.has('web'))
    assert.equal(host?.specs.get('web')?.generation, 4)

    await cluster.orchestrator.stop('web', ADA)
    await cluster.settled()
    await cluster.orchestrator.restart('web', ADA)
    assert.equal(await cluster.ended('web'), 'succeeded')
    assert.notDeepEqual(cluster.running('web'), {}, 'a restart starts a stopped service, as other supervisors do')
  })

  test('is removed with its history, and a redeployment continues its generation numbers', async () => {
    await deployed('web', '1.0.0')
    await cluster.orchestrator.remove('web', ADA)
    assert.deepEqual(cluster.running('web'), {}, 'it has stopped by the time the call returns')
    assert.throws(() => cluster.orchestrator.get('web'), { code: 'P2P_DEPLOY_UNKNOWN_SERVICE' })
    assert.deepEqual([...(cluster.kept ?? [])], [])
    await deployed('web', '1.0.0')
    assert.equal(cluster.orchestrator.get('web').deployment.generation, 2)
    assert.equal((await cluster.orchestrator.history('web')).length, 1)
  })

  test('is removed after a 15 s wait if one of its nodes is unreachable', async () => {
    await deployed('web', '1.0.0', { count: 3 })
    cluster.cut.add('w2')
    let isAnswered = false
    const removed = cluster.orchestrator.remove('web', ADA).then(() => (isAnswered = true))
    await cluster.pass(14_000)
    assert.equal(isAnswered, false)
    await cluster.pass(1_000)
    await removed
    assert.deepEqual(cluster.running('web'), { w2: '1 × 1.0.0' })
  })

  test('reports why a node has not accepted its plan', async () => {
    cluster.cut.add('w2')
    const artifact = cluster.upload('web', '1.0.0')
    // The planner avoids such a node if another can take its instance.
    const placement = { ...ONLY_WORKERS.placement, perNodeMax: 1 }
    await cluster.orchestrator.deploy({ service: 'web', artifact, count: 3, placement }, ADA)
    await cluster.settled()
    const told = cluster.orchestrator.get('web').rollout?.nodes.find(({ nodeId }) => nodeId === 'w2')
    assert.deepEqual([told?.state, told?.reason], ['fetching', 'it did not accept its plan: w2 is not reached'])
    cluster.cut.delete('w2')
    assert.equal(await cluster.ended('web'), 'succeeded')
    assert.deepEqual(
      cluster.orchestrator.get('web').rollout?.nodes.map(({ reason }) => reason),
      [undefined, undefined, undefined],
    )
  })

  test('stays a job until its schedule is explicitly removed', async () => {
    const job = { kind: 'cron', schedule: '0 0 1 1 *', timeZone: 'UTC', retries: 0 } as const
    await deployed('web', '1.0.0', { job })
    assert.deepEqual(cluster.running('web'), {})
    await deployed('web', '1.1.0')
    assert.deepEqual(cluster.orchestrator.get('web').deployment.job, job)
    await cluster.orchestrator.deploy({ service: 'web', job: null }, ADA)
    assert.equal(await cluster.ended('web'), 'succeeded')
    assert.equal(cluster.orchestrator.get('web').deployment.job, undefined)
    assert.equal(Object.values(cluster.running('web')).join(), '1 × 1.1.0')
  })

  test('runs a job on demand, one run at a time, then resumes its schedule', async () => {
    for (const { artifacts } of cluster.workers.values()) artifacts.kind = 'exec'
    const job = { kind: 'cron', schedule: '0 0 1 1 *', timeZone: 'UTC', retries: 0 } as const
    await deployed('backup', '1.0.0', { job })
    const { orchestrator } = cluster
    const nextRunMs = orchestrator.get('backup').job?.nextRunMs
    const states = () => orchestrator.get('backup').job?.runs.map(({ state }) => state)
    assert.deepEqual(states(), [])
    await orchestrator.start('backup', ADA)
    await cluster.settled()
    assert.deepEqual(states(), ['running'])
    await assert.rejects(orchestrator.start('backup', ADA), { code: 'P2P_DEPLOY_BUSY' })
    const [holder = ''] = Object.keys(cluster.running('backup'))
    cluster.host(holder).happens('backup', 'stopped')
    await cluster.settled()
    assert.deepEqual(states(), ['succeeded'])
    await orchestrator.restart('backup', ADA)
    await cluster.settled()
    assert.deepEqual(states(), ['running', 'succeeded'])
    assert.equal(orchestrator.get('backup').job?.nextRunMs, nextRunMs)
  })

  test('starts once a job it depends on has succeeded, and can restart long afterwards', async () => {
    for (const { artifacts } of cluster.workers.values()) artifacts.kind = 'exec'
    const job = { kind: 'once', retries: 0 } as const
    await deployed('schema', '1.0.0', { job })
    await cluster.settled()
    const [holder = ''] = Object.keys(cluster.running('schema'))
    const dependsOn = [{ service: 'schema', healthy: true }]
    await cluster.orchestrator.deploy(
      { service: 'web', artifact: cluster.upload('web', '1.0.0'), ...ONLY_WORKERS, dependsOn },
      ADA,
    )
    await cluster.pass(60_000)
    assert.deepEqual(cluster.running('web'), {})
    assert.match(cluster.orchestrator.get('web').rollout?.reason ?? '', /waiting for job schema, which is running/)
    cluster.host(holder).happens('schema', 'stopped')
    assert.equal(await cluster.ended('web'), 'succeeded')
    await cluster.orchestrator.scale('web', 3, ADA)
    assert.equal(await cluster.ended('web'), 'succeeded')
    assert.equal(Object.keys(cluster.running('web')).length, 3)
  })

  test('does not start after a job it depends on has failed, until the job is rerun', async () => {
    for (const { artifacts } of cluster.workers.values()) artifacts.kind = 'exec'
    const job = { kind: 'once', retries: 0 } as const
    await deployed('schema', '1.0.0', { job })
    await cluster.settled()
    const end = (state: 'failed' | 'stopped'): void => {
      const [holder = ''] = Object.keys(cluster.running('schema'))
      cluster.host(holder).happens('schema', state, state === 'failed' ? 'exit code 1' : undefined)
    }
    end('failed')
    await cluster.settled()
    const dependsOn = [{ service: 'schema', healthy: false }]
    const artifact = cluster.upload('web', '1.0.0')
    await cluster.orchestrator.deploy({ service: 'web', artifact, ...ONLY_WORKERS, dependsOn }, ADA)
    await cluster.pass(1_000)
    assert.match(cluster.orchestrator.get('web').rollout?.reason ?? '', /job schema, which failed/)
    await cluster.orchestrator.start('schema', ADA)
    await cluster.settled()
    end('stopped')
    assert.equal(await cluster.ended('web'), 'succeeded')
  })

  test('can be previewed without side effects', async () => {
    await deployed('web', '1.0.0', { count: 1 })
    const plan = await cluster.orchestrator.plan({ service: 'web', artifact: cluster.upload('web', '1.1.0'), count: 2 })
    assert.deepEqual([plan.fromVersion, plan.toVersion, plan.refusals], ['1.0.0', '1.1.0', []])
    assert.ok(plan.changes.some(({ path, from, to }) => path === 'count' && from === '1' && to === '2'))
    assert.equal(
      plan.nodes.reduce((sum, { to }) => sum + to, 0),
      2,
    )
    assert.equal(cluster.orchestrator.get('web').deployment.version, '1.0.0')
    assert.equal((await cluster.orchestrator.history('web')).length, 1)
  })
})

describe('a deployment is rejected without side effects when', () => {
  const refused = (request: object, code: string, message: RegExp): Promise<void> =>
    assert.rejects(cluster.orchestrator.deploy({ service: 'web', ...request }, ADA), { code, message })

  test('its bundle is unknown or not specified', async () => {
    await refused({ artifact: 'nowhere' }, 'P2P_DEPLOY_ARTIFACT_UNKNOWN', /upload it first/)
    await refused({}, 'P2P_DEPLOY_INVALID', /specify a bundle/)
    await refused({ artifact: cluster.upload('shop', '1.0.0') }, 'P2P_DEPLOY_INVALID', /contains service shop, not web/)
    assert.deepEqual(cluster.orchestrator.list(), [])
  })

  test('its name is reserved for a built-in service', async () => {
    await refused(
      { service: 'system', artifact: cluster.upload('system', '1.0.0') },
      'P2P_DEPLOY_INVALID',
      /reserved for a built-in service/,
    )
  })

  test('its manifest requests permissions that are not granted', async () => {
    const permissions = { net: true, childProcess: false, read: ['/etc/shop'], write: [] }
    const artifact = cluster.upload('web', '1.0.0', { manifest: { permissions } })
    await refused({ artifact }, 'P2P_DEPLOY_REFUSED', /use --grant net,read=\/etc\/shop$/)
    const granted = { net: true, childProcess: false, read: ['/etc'], write: [] }
    await cluster.orchestrator.deploy({ service: 'web', artifact, granted }, ADA)
  })

  test('a required secret is not set', async () => {
    const artifact = cluster.upload('web', '1.0.0', { manifest: { secrets: ['token'] } })
    await refused({ artifact }, 'P2P_DEPLOY_SECRET_UNKNOWN', /p2p secrets set token/)
  })

  test('its version is older, unless forced', async () => {
    await deployed('web', '2.0.0')
    const artifact = cluster.upload('web', '1.9.0')
    await refused({ artifact }, 'P2P_DEPLOY_REFUSED', /older than the running version 2\.0\.0/)
    await cluster.orchestrator.deploy({ service: 'web', artifact, force: true }, ADA)
    assert.equal(await cluster.ended('web'), 'succeeded')
  })

  test('another rollout is in progress, unless forced', async () => {
    await cluster.orchestrator.deploy(
      { service: 'web', artifact: cluster.upload('web', '1.0.0'), ...ONLY_WORKERS },
      ADA,
    )
    const artifact = cluster.upload('web', '1.1.0')
    await refused({ artifact }, 'P2P_DEPLOY_BUSY', /generation 1 of web is still rolling out/)
    await cluster.orchestrator.deploy({ service: 'web', artifact, force: true }, ADA)
    assert.equal(await cluster.ended('web'), 'succeeded')
    const history = await cluster.orchestrator.history('web')
    assert.deepEqual(
      history.map(({ state }) => state),
      ['succeeded', 'superseded'],
    )
  })

  test('it removes a method that has recent callers, unless forced', async () => {
    const methods = ['buy', 'sell'].map((name) => ({ name, isPublic: true }))
    const first = cluster.upload('shop', '1.0.0', { methods })
    await cluster.orchestrator.deploy({ service: 'shop', artifact: first, ...ONLY_WORKERS, count: 'every' }, ADA)
    await cluster.ended('shop')
    await deployed('web', '1.0.0')
    cluster.host('w2').callers.set('shop', { buy: ['web', 'person:ada', 'shop', 'gone'] })
    await cluster.pass(10_000)
    const artifact = cluster.upload('shop', '2.0.0', { methods: [] })
    const refusal = {
      code: 'P2P_DEPLOY_REFUSED',
      message:
        'Service shop was not deployed: buy: the method was removed, but web called it in the last few days. Keep the old method alongside the new one, list buy in the former names of the new one (formerNames), or use --force',
    }
    await assert.rejects(cluster.orchestrator.deploy({ service: 'shop', artifact }, ADA), refusal)
    await cluster.killCoordinator()
    await cluster.startCoordinator()
    const plan = await cluster.orchestrator.plan({ service: 'shop', artifact })
    assert.deepEqual(
      plan.incompatible.map(({ method, callers }) => ({ method, callers })),
      [
        { method: 'buy', callers: ['web', 'person:ada'] },
        { method: 'sell', callers: [] },
      ],
    )
    assert.deepEqual(plan.warnings, ['sell: the method was removed; it has not been called in the last few days'])
    const kept = cluster.upload('shop', '2.1.0', { methods: methods.slice(0, 1) })
    await cluster.orchestrator.deploy({ service: 'shop', artifact: kept }, ADA)
    assert.equal(await cluster.ended('shop'), 'succeeded')
    await cluster.orchestrator.deploy({ service: 'shop', artifact, force: true }, ADA)
    assert.equal(await cluster.ended('shop'), 'succeeded')
  })

  test('its configuration violates its schema, and each invalid key is reported with its location', async () => {
    const artifact = cluster.upload('shop', '1.0.0', {
      manifest: { config: { vat: '19' } },
      contract: ({ currency, vat }) => ({
        methods: [],
        configIssues: [
          ...(currency === 'EUR' ? [] : [{ key: 'config.currency', message: 'expected three letters' }]),
          ...(vat === 0.19 ? [] : [{ key: 'config.vat', message: 'expected number' }]),
        ],
      }),
    })
    const refusals = async (config?: Record<string, unknown>) =>
      (await cluster.orchestrator.plan({ service: 'shop', artifact, ...(config && { config }) })).refusals
    const about = (key: string, message: string) => ({ code: 'P2P_DEPLOY_INVALID', message: `${key}: ${message}`, key })
    assert.deepEqual(await refusals(), [
      about('config.currency', 'expected three letters; set it with --config, or under "config" in manifest.json'),
      about('config.vat', 'expected number; correct it under "config" in manifest.json'),
    ])
    assert.deepEqual(await refusals({ currency: 'Euro', vat: 0.19 }), [
      about('config.currency', 'expected three letters; correct it in the --config file'),
    ])
    const config = { currency: 'EUR', vat: 0.19 }
    await cluster.orchestrator.deploy({ service: 'shop', artifact, config, ...ONLY_WORKERS }, ADA)
    assert.equal(await cluster.ended('shop'), 'succeeded')
    // Only the configuration changes.
    await assert.rejects(cluster.orchestrator.deploy({ service: 'shop', config: { currency: 'EUR' } }, ADA), {
      code: 'P2P_DEPLOY_INVALID',
      message: /config\.vat: expected number/,
    })
  })

  test('its methods cannot be read: not rejected, but a warning is shown', async () => {
    await deployed('web', '1.0.0')
    const artifact = cluster.upload('web', '1.1.0', { unreadable: 'main.ts:3:7: it needs a database' })
    const { refusals, warnings } = await cluster.orchestrator.plan({ service: 'web', artifact })
    assert.deepEqual(refusals, [])
    assert.match(warnings.join(), /cannot determine the methods of version 1\.1\.0: main\.ts:3:7: it needs a database/)
  })

  test('it removes a service that another service depends on', async () => {
    await deployed('shop', '1.0.0')
    await deployed('web', '1.0.0', { dependsOn: [{ service: 'shop', healthy: true }] })
    await assert.rejects(cluster.orchestrator.remove('shop', ADA), {
      code: 'P2P_DEPLOY_REFUSED',
      message: /required by web/,
    })
  })
})

describe('an update', () => {
  const canary = { update: { kind: 'canary', nodes: 1, watchMs: 10_000, batch: 1 } } as const

  test('leaves a failed first version stopped, with the reason and the fix', async () => {
    for (const { host } of cluster.workers.values()) failsFrom(host, '1.0.0')
    await cluster.orchestrator.deploy(
      { service: 'web', artifact: cluster.upload('web', '1.0.0'), ...ONLY_WORKERS },
      ADA,
    )
    assert.equal(await cluster.ended('web'), 'failed')
    assert.deepEqual(cluster.running('web'), {})
    const [problem = ''] = cluster.orchestrator.get('web').problems
    assert.match(
      problem,
      /^1\.0\.0 remains stopped: w\d: .*\. Deploy a fixed version, or run p2p start web to retry this one$/,
    )
  })

  test('proceeds node by node and reports its progress', async () => {
    await deployed('web', '1.0.0', { count: 3 })
    await cluster.orchestrator.deploy({ service: 'web', artifact: cluster.upload('web', '2.0.0') }, ADA)
    await cluster.settled()
    assert.equal(Object.values(cluster.running('web')).filter((text) => text.endsWith('2.0.0')).length, 1, 'one first')
    const seen: RolloutStatus[] = []
    const following = (async () => {
      for await (const status of cluster.orchestrator.follow('web', new AbortController().signal)) seen.push(status)
    })()
    assert.equal(await cluster.ended('web'), 'succeeded')
    await following
    assert.equal(seen.at(-1)?.state, 'succeeded')
    assert.deepEqual([seen.at(-1)?.done, seen.at(-1)?.wanted], [3, 3])
    assert.ok(seen.length > 2)
    assert.deepEqual(Object.values(cluster.running('web')), ['1 × 2.0.0', '1 × 2.0.0', '1 × 2.0.0'])
  })

  test('rolls back automatically if it fails on the first node, leaving other nodes untouched', async () => {
    await deployed('web', '1.0.0', { count: 3 })
    for (const { host } of cluster.workers.values()) failsFrom(host, '2.0.0')
    await cluster.orchestrator.deploy({ service: 'web', artifact: cluster.upload('web', '2.0.0'), ...canary }, ADA)
    assert.equal(await cluster.ended('web'), 'rolled-back')
    assert.deepEqual(Object.values(cluster.running('web')), ['1 × 1.0.0', '1 × 1.0.0', '1 × 1.0.0'])
    const tried = [...cluster.workers.values()].filter(({ host }) => host.calls.includes('deploy web 2.0.0'))
    assert.equal(tried.length, 1)
    const { rollout, deployment } = cluster.orchestrator.get('web')
    assert.match(rollout?.reason ?? '', /2\.0\.0 is broken/)
    assert.equal(deployment.version, '1.0.0')
    assert.equal((await cluster.orchestrator.history('web'))[0]?.state, 'rolled-back')
  })

  test('can be rolled back manually to the previous version, keeping the current count', async () => {
    await deployed('web', '1.0.0', { count: 1, config: { colour: 'red' } })
    await deployed('web', '2.0.0', { config: { colour: 'blue' } })
    await cluster.orchestrator.scale('web', 2, ADA)
    await cluster.ended('web')
    await cluster.orchestrator.rollback('web', ADA)
    assert.equal(await cluster.ended('web'), 'succeeded')
    assert.deepEqual(Object.values(cluster.running('web')), ['1 × 1.0.0', '1 × 1.0.0'])
    const { deployment } = cluster.orchestrator.get('web')
    assert.deepEqual([deployment.generation, deployment.config, deployment.by], [4, { colour: 'red' }, ADA])
    await cluster.orchestrator.rollback('web', ADA, { generation: 2 })
    assert.equal(await cluster.ended('web'), 'succeeded')
    assert.deepEqual(Object.values(cluster.running('web')), ['1 × 2.0.0', '1 × 2.0.0'])
  })

  test('rolls back to a different version, skipping restarts', async () => {
    await deployed('web', '1.0.0')
    await deployed('web', '2.0.0')
    for (let restarts = 0; restarts < 2; restarts++) {
      await cluster.orchestrator.restart('web', ADA)
      assert.equal(await cluster.ended('web'), 'succeeded')
    }
    await cluster.orchestrator.rollback('web', ADA)
    assert.equal(await cluster.ended('web'), 'succeeded')
    assert.deepEqual(Object.values(cluster.running('web')), ['1 × 1.0.0'])
  })

  test('keeps its processes if a rollback changes only settings of the rollout', async () => {
    await deployed('web', '1.0.0')
    await cluster.orchestrator.deploy({ service: 'web', deadlineMs: 900_000 }, ADA)
    await cluster.ended('web')
    await cluster.orchestrator.rollback('web', ADA, { generation: 1 })
    assert.equal(await cluster.ended('web'), 'succeeded')
    assert.partialDeepStrictEqual(cluster.orchestrator.get('web').deployment, { generation: 3, processGeneration: 1 })
  })

  test('cannot be rolled back to a generation that does not exist', async () => {
    await deployed('web', '1.0.0')
    const refused = { code: 'P2P_DEPLOY_NO_EARLIER' }
    await assert.rejects(cluster.orchestrator.rollback('web', ADA), refused)
    await assert.rejects(cluster.orchestrator.rollback('web', ADA, { generation: 7 }), refused)
    await assert.rejects(cluster.orchestrator.rollback('shop', ADA), { code: 'P2P_DEPLOY_UNKNOWN_SERVICE' })
  })

  test('retains the newest versions and the rollback target, however old', async () => {
    await deployed('web', '1.0.0')
    for (const version of ['2.0.0', '2.1.0', '2.2.0']) {
      for (const { host } of cluster.workers.values()) failsFrom(host, version)
      await cluster.orchestrator.deploy({ service: 'web', artifact: cluster.upload('web', version) }, ADA)
      assert.equal(await cluster.ended('web'), 'rolled-back')
    }
    await deployed('web', '3.0.0')
    const kept = [...(cluster.kept ?? [])].sort()
    assert.deepEqual(kept, ['web-1.0.0', 'web-2.1.0', 'web-2.2.0', 'web-3.0.0'], `${VERSIONS_KEPT} and the first`)
    cluster.uploaded.delete('web-2.0.0')
    await assert.rejects(cluster.orchestrator.rollback('web', ADA, { generation: 2 }), {
      code: 'P2P_DEPLOY_NO_EARLIER',
      message: /generation 2 \(2\.0\.0\) of web has been removed/,
    })
    await cluster.orchestrator.rollback('web', ADA)
    assert.equal(await cluster.ended('web'), 'succeeded')
    assert.deepEqual(Object.values(cluster.running('web')), ['1 × 1.0.0'])
  })

  test('can be cancelled while in progress', async () => {
    await deployed('web', '1.0.0', { count: 3 })
    await cluster.orchestrator.deploy({ service: 'web', artifact: cluster.upload('web', '2.0.0') }, ADA)
    await cluster.settled()
    await cluster.orchestrator.rollback('web', ADA)
    assert.equal(await cluster.ended('web'), 'rolled-back')
    assert.deepEqual(Object.values(cluster.running('web')), ['1 × 1.0.0', '1 × 1.0.0', '1 × 1.0.0'])
  })
})

describe('nodes', () => {
  test('hand over their instances when drained and get none until undrained', async () => {
    await deployed('web', '1.0.0', { count: 2 })
    const [drained] = Object.keys(cluster.running('web')) as [string]
    const told: (string | undefined)[] = []
    const unlisten = cluster.orchestrator.onChange(() => told.push(cluster.orchestrator.drains().get(drained)))
    await cluster.orchestrator.drain(drained, ADA)
    assert.equal(told[0], 'draining', 'until its services have stopped')
    await cluster.pass(30_000)
    assert.equal(told.at(-1), 'drained')
    unlisten()
    const after = cluster.running('web')
    assert.equal(after[drained], undefined)
    assert.equal(Object.keys(after).length, 2)
    assert.equal(cluster.agent(drained).plan()?.isDraining, true)
    await assert.rejects(cluster.orchestrator.drain('nobody', ADA), { code: 'P2P_NETWORK_NODE_UNKNOWN' })
    await cluster.orchestrator.undrain(drained, ADA)
    await cluster.settled()
    assert.equal(cluster.agent(drained).plan()?.isDraining, false)
    assert.deepEqual([...cluster.orchestrator.drains()], [])
  })

  test('keep a service that has data, even if it was stopped in between, and report why', async () => {
    await deployed('web', '1.0.0', { count: 1 })
    const [home] = Object.keys(cluster.running('web')) as [string]
    cluster.host(home).data.add('web')
    cluster.host(home).happens('web', 'running')
    await cluster.settled()
    const { orchestrator } = cluster
    await orchestrator.drain(home, ADA)
    await cluster.pass(30_000)
    assert.deepEqual(Object.keys(cluster.running('web')), [home])
    const { data, stays, problems } = orchestrator.get('web')
    assert.deepEqual([data?.nodeIds, data?.problem?.nodeId, stays], [[home], home, [home]])
    assert.match(problems[0] ?? '', /its data is there: run p2p move web /)
    await orchestrator.undrain(home, ADA)
    await orchestrator.stop('web', ADA)
    await cluster.pass(10_000)
    await cluster.killCoordinator()
    await cluster.startCoordinator()
    await cluster.orchestrator.start('web', ADA)
    await cluster.pass(10_000)
    assert.deepEqual(Object.keys(cluster.running('web')), [home])
    assert.equal(cluster.orchestrator.get('web').stays, undefined)
  })

  test("retain a removed service's data, and deploying it elsewhere is refused", async () => {
    await deployed('web', '1.0.0', { count: 1 })
    const [home] = Object.keys(cluster.running('web')) as [string]
    cluster.host(home).data.add('web')
    cluster.host(home).happens('web', 'running')
    await cluster.settled()
    await Promise.all([cluster.orchestrator.remove('web', ADA), cluster.pass(1_000)])
    await cluster.killCoordinator()
    await cluster.startCoordinator()
    const refusalsOn = async (node: string): Promise<string> => {
      const placement = { labels: { node } }
      const request = { service: 'web', artifact: cluster.upload('web', '1.0.0'), count: 1, placement }
      return (await cluster.orchestrator.plan(request)).refusals.map(({ message }) => message).join()
    }
    assert.match(
      await refusalsOn(home === 'w1' ? 'w2' : 'w1'),
      new RegExp(`the data it left on ${home} .*node=${home}`),
    )
    assert.doesNotMatch(await refusalsOn(home), /the data it left/)
  })

  test('do not start a service after a reinstall lost its data, until a user intervenes', async () => {
    await deployed('web', '1.0.0', { count: 1 })
    const [home] = Object.keys(cluster.running('web')) as [string]
    const problem = (): string => cluster.orchestrator.get('web').problems.join()
    const isWell = (): boolean => cluster.running('web')[home] === '1 × 1.0.0' && problem() === ''
    const write = async (): Promise<void> => {
      mkdirSync(cluster.dataOf(home, 'web'), { recursive: true })
      writeFileSync(join(cluster.dataOf(home, 'web'), 'ledger'), 'paid')
      cluster.host(home).data.add('web')
      cluster.host(home).happens('web', 'running')
      await cluster.settled()
    }
    const lose = async (): Promise<void> => {
      await cluster.reinstall(home)
      await until(() => problem() !== '')
      await cluster.pass(60_000)
      assert.deepEqual(cluster.running('web'), {})
    }
    await write()
    await cluster.killWorker(home)
    await cluster.pass(60_000)
    await cluster.startWorker(home)
    await until(isWell)
    await write()

    await lose()
    await cluster.killCoordinator()
    await cluster.startCoordinator()
    await until(() => problem() !== '')
    assert.match(
      problem(),
      /^web cannot start: its data is missing on .*: copy .* and run p2p start web, or .* --without-data/,
    )
    assert.deepEqual(cluster.orchestrator.get('web').data?.lostOn, [home])
    const elsewhere = cluster.orchestrator.move('web', { to: home === 'w1' ? 'w2' : 'w1' }, ADA)
    await assert.rejects(elsewhere, /its data is missing on/)

    await write()
    await cluster.orchestrator.start('web', ADA)
    await until(isWell)
    await write()

    await lose()
    await cluster.orchestrator.move('web', { to: home, withoutData: true }, ADA)
    await until(isWell)
  })

  test('move a service with its data, and restore it if the move is cancelled', async () => {
    await deployed('web', '1.0.0', { count: 1 })
    const { orchestrator } = cluster
    const [home] = Object.keys(cluster.running('web')) as [string]
    const other = home === 'w1' ? 'w2' : 'w1'
    const entry = (nodeId: string): string => join(cluster.dataOf(nodeId, 'web'), 'entry')
    mkdirSync(cluster.dataOf(home, 'web'), { recursive: true })
    writeFileSync(entry(home), 'kept')
    cluster.host(home).data.add('web')
    cluster.host(other).data.add('web')
    cluster.host(home).happens('web', 'running')

    assert.equal((await orchestrator.move('web', { to: other }, ADA)).move?.from, home)
    await assert.rejects(orchestrator.remove('web', ADA), { code: 'P2P_DEPLOY_BUSY' })
    await orchestrator.move('web', { to: home }, ADA)
    await until(() => orchestrator.get('web').move === undefined && orchestrator.get('web').healthy === 1)
    assert.deepEqual([Object.keys(cluster.running('web')), existsSync(entry(home))], [[home], true])

    await orchestrator.move('web', { to: other }, ADA)
    await until(() => orchestrator.get('web').healthy === 1)
    assert.equal(
      orchestrator.get('web').move?.state,
      'copying',
      'the old copy is retained until the service has stayed healthy',
    )
    await until(() => orchestrator.get('web').move === undefined)
    assert.deepEqual(Object.keys(cluster.running('web')), [other])
    assert.deepEqual([readFileSync(entry(other), 'utf8'), existsSync(entry(home))], ['kept', false])
    assert.deepEqual(orchestrator.get('web').data?.nodeIds, [other])
    for (const [request, said] of [
      [{ to: other }, /already runs on /],
      [{ to: 'w9' }, /unknown node w9/],
      [{ to: home, from: 'w3' }, /is not on w3/],
    ] as const) {
      await assert.rejects(orchestrator.move('web', request, ADA), { code: 'P2P_DEPLOY_REFUSED', message: said })
    }

    await cluster.killWorker(other)
    await assert.rejects(orchestrator.move('web', { to: home }, ADA), /is not responding.*--without-data/)
    await orchestrator.move('web', { to: home, withoutData: true }, ADA)
    await until(() => orchestrator.get('web').healthy === 1)
    assert.deepEqual(Object.keys(cluster.running('web')), [home])
  })

  test('keep a moving service running until the target has fetched its artifact', async () => {
    await deployed('web', '1.0.0', { count: 1 })
    const [home] = Object.keys(cluster.running('web')) as [string]
    const other = home === 'w1' ? 'w2' : 'w1'
    const { promise, resolve } = Promise.withResolvers<void>()
    const { artifacts } = cluster.workers.get(other) ?? assert.fail()
    artifacts.gate = promise

    await cluster.orchestrator.move('web', { to: other }, ADA)
    await cluster.pass(60_000)
    assert.deepEqual(Object.keys(cluster.running('web')), [home])
    resolve()
    await until(() => cluster.orchestrator.get('web').move === undefined)
    assert.deepEqual(Object.keys(cluster.running('web')), [other])
  })

  test('may take any time to fetch an artifact, but fail the rollout if the download stalls', async () => {
    const { promise, resolve } = Promise.withResolvers<void>()
    const { artifacts } = cluster.workers.get('w1') ?? assert.fail()
    artifacts.gate = promise
    const placement = { labels: { node: 'w1' } }
    await cluster.orchestrator.deploy({ service: 'web', artifact: cluster.upload('web', '1.0.0'), placement }, ADA)
    const states: (string | undefined)[] = []
    for (const bytes of [1, 2, 3, 4, 4, 4]) {
      await cluster.pass(10 * 60_000)
      states.push(cluster.orchestrator.get('web').rollout?.state)
      artifacts.onProgress?.({ bytes })
      if (bytes > 1) continue
      await cluster.pass(60_000)
      artifacts.onProgress?.({ bytes })
    }
    resolve()
    assert.deepEqual(states, ['running', 'running', 'running', 'running', 'running', 'failed'])
  })

  test('are replaced if they stay dead, but keep their instances if they return in time', async () => {
    await deployed('web', '1.0.0', { count: 2 })
    const before = cluster.running('web')
    const [victim] = Object.keys(before) as [string]
    await cluster.killWorker(victim)
    await cluster.pass(5_000)
    await cluster.startWorker(victim)
    await cluster.pass(5_000)
    assert.deepEqual(cluster.running('web'), before)
    await cluster.killWorker(victim)
    await cluster.pass(60_000)
    assert.equal(Object.keys(cluster.running('web')).length, 2)
    await cluster.startWorker(victim)
    await cluster.pass(10_000)
    assert.equal(Object.keys(cluster.running('web')).length, 2, 'no instance is duplicated')
  })

  test("are replaced 30 s after dying, even if the coordinator's clock changes", async () => {
    await deployed('web', '1.0.0', { count: 1 })
    for (const byMs of [-600_000, 40 * 86_400_000]) {
      const [victim] = Object.keys(cluster.running('web')) as [string]
      await cluster.killWorker(victim)
      await cluster.pass(1_000)
      cluster.machine.jumpWall(byMs)
      await cluster.pass(20_000)
      assert.equal(Object.keys(cluster.running('web')).length, 0)
      await cluster.pass(20_000)
      assert.equal(Object.keys(cluster.running('web')).length, 1)
      await cluster.startWorker(victim)
      await cluster.pass(10_000)
    }
  })

  test('drop their rescheduled instances after being wrongly declared dead', async () => {
    await deployed('web', '1.0.0', { count: 2 })
    const [away = '', other = ''] = Object.keys(cluster.running('web'))
    cluster.cut.add(away)
    cluster.members.set(away, 'worker', { status: 'dead' })
    await cluster.pass(15 * 60_000)
    assert.equal(Object.keys(cluster.running('web')).length, 3)
    cluster.cut.delete(away)
    cluster.members.set(away, 'worker')
    await cluster.pass(60_000)
    const running = Object.keys(cluster.running('web'))
    assert.equal(running.length, 2)
    assert.ok(running.includes(other))
  })

  test('do not start their old services after being renamed', async () => {
    await deployed('web', '1.0.0', { count: 2 })
    const [former = ''] = Object.keys(cluster.running('web'))
    await cluster.renameWorker(former, 'renamed')
    assert.equal(Object.keys(cluster.running('web')).length, 1)
    await cluster.pass(60_000)
    assert.equal(Object.keys(cluster.running('web')).length, 2)
    await cluster.orchestrator.scale('web', 3, ADA)
    assert.equal(await cluster.ended('web'), 'succeeded')
    assert.equal(cluster.running('web')['renamed'], '1 × 1.0.0')
    assert.equal(cluster.agent('renamed').rejected().older, 0)
  })

  test('restart their services without a coordinator', async () => {
    await deployed('web', '1.0.0', { count: 3 })
    await cluster.killCoordinator()
    await cluster.killWorker('w2')
    await cluster.startWorker('w2')
    assert.equal(cluster.running('web')['w2'], '1 × 1.0.0')
  })

  test('receive their plan once they are reachable again', async () => {
    cluster.cut.add('w1')
    await deployed('web', '1.0.0', { count: 1, placement: { labels: { node: 'w2' } } })
    await cluster.orchestrator.deploy(
      { service: 'edge', artifact: cluster.upload('edge', '1.0.0'), placement: { labels: { node: 'w1' } } },
      ADA,
    )
    await cluster.settled()
    assert.deepEqual(cluster.running('edge'), {})
    cluster.cut.delete('w1')
    await cluster.pass(60_000)
    assert.deepEqual(cluster.running('edge'), { w1: '1 × 1.0.0' })
  })
})

describe('a coordinator that is killed', () => {
  test('retains every acknowledged change and resumes the rollout', async () => {
    await deployed('web', '1.0.0', { count: 3 })
    await cluster.orchestrator.drain('w3', ADA)
    await cluster.orchestrator.deploy({ service: 'web', artifact: cluster.upload('web', '2.0.0') }, ADA)
    await cluster.killCoordinator()
    await cluster.startCoordinator()
    assert.equal(await cluster.ended('web'), 'succeeded')
    assert.deepEqual(
      new Set(Object.values(cluster.running('web')).map((text) => text.split(' ')[2])),
      new Set(['2.0.0']),
    )
    assert.equal(cluster.running('web')['w3'], undefined)
    assert.equal((await cluster.orchestrator.history('web')).length, 2)
  })

  test('loses no acknowledged change and leaves no partial state, whichever disk operation is interrupted', async () => {
    await deployed('web', '1.0.0', { count: 2 })
    let version = 1
    for (let operations = 1; operations <= 16; operations++) {
      const before = cluster.orchestrator.get('web').deployment.version
      const artifact = cluster.upload('web', `1.${version++}.0`)
      let answered = before
      cluster.world.disk.cutPowerAfter(operations)
      const deploying = cluster.orchestrator
        .deploy({ service: 'web', artifact, force: true }, ADA)
        .then(({ toVersion }) => (answered = toVersion))
        .catch(() => {})
      await cluster.pass(2_000)
      await cluster.loseCoordinatorsPower()
      await deploying
      assert.equal(await cluster.ended('web'), 'succeeded', `interrupted in operation ${operations}`)
      const now = cluster.orchestrator.get('web').deployment.version
      assert.ok(now === answered || now === `1.${version - 1}.0`, `${answered} was acknowledged, but found ${now}`)
      await cluster.pass(5_000)
      assert.deepEqual(Object.values(cluster.running('web')), [`1 × ${now}`, `1 × ${now}`])
    }
  })
})

function failsFrom(host: StubHost, version: string): void {
  const real = host.deploy.bind(host)
  host.deploy = async (spec, options) => {
    if (spec.version !== version) return real(spec, options)
    host.calls.push(`deploy ${spec.name} ${spec.version}`)
    throw new Error(`${version} is broken`)
  }
}
