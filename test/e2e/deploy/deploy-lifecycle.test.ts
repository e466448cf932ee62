import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { globSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { platform } from 'node:process'
import { type TestContext, test } from 'node:test'
import { ACCESS } from '../../../src/access/rights/access-table.ts'
import { ended, healthyByNode, send, statusOf, succeeded, upload } from '../support/deployments.ts'
import { ask, callMethod, type NodeApi, signIn } from '../support/node-api.ts'
import { eventually, type Home, makeHome, type NodeProcess, p2p, startNode } from '../support/node-process.ts'
import { startCluster } from '../support/cluster.ts'

const CANARY = 'canary-4f1d-in-memory-only'

interface Cluster {
  home: Home
  /** The API of each node, signed in as the operator. */
  apis: Record<string, NodeApi>
  nodes: Record<string, NodeProcess>
  coordinator: NodeApi
  operatorFile: string
  start(nodeId: string): Promise<void>
}

async function setUp(t: TestContext): Promise<Cluster> {
  const home = makeHome(t)
  const { url, operatorFile, files, nodes } = await startCluster(t, home, {
    coordinatorId: 'c1',
    workers: { w1: { labels: { rack: 'a' } }, w2: { labels: { rack: 'b' } } },
    config: { rate_limit_enabled: false },
  })
  const login = await signIn(url, operatorFile)
  const apis: Record<string, NodeApi> = {}
  for (const [nodeId, node] of Object.entries(nodes)) apis[nodeId] = { ...login, url: (await node.ready()).url }
  const start = async (nodeId: string): Promise<void> => {
    const node = startNode(t, files[nodeId] as string)
    nodes[nodeId] = node
    apis[nodeId] = { ...login, url: (await node.ready()).url }
  }
  return { home, apis, nodes, coordinator: { ...login, url }, operatorFile, start }
}

/** Returns a service that reports its version and a hash of its secret. */
function service(version: string, options: { isIll?: boolean } = {}): Record<string, string | object> {
  return {
    'manifest.json': { name: 'web', version, secrets: ['token'] },
    'main.ts': `
      import { createHash } from 'node:crypto'
      import { defineService, method, ServiceError } from 'p2p-core/service'
      export default defineService({
        name: 'web',
        version: '${version}',
        description: 'Tells what runs',
        initialize(service: { reportHealth(health: string, reason: string): void }) {
          ${options.isIll ? "service.reportHealth('failing', 'the database is not the one I know')" : ''}
        },
        methods: {
          leak: method({
            description: 'Logs its secret and fails with it',
            public: true,
            requiredRole: 'viewer',
            handler(_params, { service }) {
              const { token } = service.secrets
              service.logger.info('sdk ' + token, { nested: [token] })
              console.log('console ' + token)
              throw new ServiceError('refused', 'method ' + token)
            },
          }),
          tell: method({
            description: 'Tells version, secret and configuration',
            public: true,
            requiredRole: 'viewer',
            handler: (_params, { service }) => ({
              version: '${version}',
              secret: createHash('sha256').update(service.secrets.token).digest('hex'),
              colour: service.config.colour,
            }),
          }),
        },
      })
    `,
  }
}

function tell(api: NodeApi, node: string): Promise<{ version: string; secret: string; colour: string }> {
  return callMethod(api, { method: 'web/tell', node, timeoutMs: 10_000 }) as ReturnType<typeof tell>
}

test('a service is deployed, updated, rolled back and moved, and survives coordinator and node failures', async (t) => {
  const cluster = await setUp(t)
  const { coordinator: api, home, nodes } = cluster
  const folder = join(home.directory, 'web')
  const put = (body: object): Promise<unknown> => send(api, 'PUT', '/api/deployments/web', body)

  await t.test('deploys to both workers with a secret', async () => {
    await send(api, 'PUT', '/api/secrets/token', { value: CANARY })
    const artifact = await upload(api, folder, service('1.0.0'))
    await put({
      artifact,
      count: 2,
      placement: { labels: { role: 'worker' } },
      healthy_ms: 200,
      config: { colour: 'red' },
    })
    await succeeded(api, 'web')
    assert.deepEqual(healthyByNode(await statusOf(api, 'web')), { w1: 1, w2: 1 })
    const secret = createHash('sha256').update(CANARY).digest('hex')
    for (const node of ['w1', 'w2'])
      assert.deepEqual(await tell(api, node), { version: '1.0.0', secret, colour: 'red' })
  })

  await t.test(
    'keeps the secret out of arguments, environments, logs and files',
    { skip: platform !== 'linux' },
    () => {
      const processes = Object.values(nodes).flatMap(({ pid }) => [pid, ...childrenOf(pid)])
      assert.ok(processes.length >= 5, 'three nodes and two services')
      for (const pid of processes) {
        for (const name of ['cmdline', 'environ']) {
          assert.ok(!textOf(`/proc/${pid}/${name}`).includes(CANARY), `${name} of ${pid}`)
        }
      }
      for (const node of Object.values(nodes)) assert.ok(!node.output().includes(CANARY))
      for (const path of filesBelow(home.directory)) assert.ok(!textOf(path).includes(CANARY), path)
    },
  )

  await t.test(
    'pipes a dump through a command run in the service context on a given node',
    { skip: platform === 'win32' },
    async () => {
      const cwd = home.directory
      assert.equal((await p2p(['login', '--credential-file', cluster.operatorFile], { cwd })).code, 0)
      const input = 'insert into books values (1);\n'.repeat(40_000)
      const words = ['exec', 'web', '--node', 'w2', '--', 'sh', '-c', 'cat; echo "done" >&2; exit 3']
      const { code, stdout, stderr } = await p2p(words, { cwd, input })
      assert.deepEqual([code, stderr], [3, 'done\n'])
      assert.ok(stdout === input, `${stdout.length} of ${input.length} characters were returned`)
    },
  )

  await t.test('scaled', async () => {
    await send(api, 'POST', '/api/deployments/web/scale', { count: 3 })
    await succeeded(api, 'web')
    const byNode = healthyByNode(await statusOf(api, 'web'))
    assert.deepEqual(Object.values(byNode).sort(), [1, 2])
    await send(api, 'POST', '/api/deployments/web/scale', { count: 2 })
    await succeeded(api, 'web')
  })

  await t.test('rolls back automatically when the canary is unhealthy', async () => {
    const artifact = await upload(api, folder, service('1.1.0', { isIll: true }))
    await put({ artifact, update: { kind: 'canary', nodes: 1, watch_ms: 500, batch: 1 }, deadline_ms: 4_000 })
    const { state, reason } = await ended(api, 'web')
    assert.equal(state, 'rolled-back')
    assert.match(reason ?? '', /the database is not the one I know/)
    await eventually(
      () => Promise.all(['w1', 'w2'].map((node) => tell(api, node))),
      (told) => told.every(({ version }) => version === '1.0.0'),
    )
  })

  await t.test('updates and rolls back manually', async () => {
    await put({ artifact: await upload(api, folder, service('1.2.0')), config: { colour: 'blue' } })
    await succeeded(api, 'web')
    assert.equal((await tell(api, 'w1')).version, '1.2.0')
    await send(api, 'POST', '/api/deployments/web/rollback')
    await succeeded(api, 'web')
    const { version, colour } = await tell(api, 'w2')
    assert.deepEqual([version, colour], ['1.0.0', 'red'])
  })

  await t.test('moves off a drained node', async () => {
    await send(api, 'POST', '/api/nodes/w1/drain')
    await eventually(
      async () => healthyByNode(await statusOf(api, 'web')),
      (byNode) => byNode['w1'] === undefined && byNode['w2'] === 2,
    )
    await send(api, 'POST', '/api/nodes/w1/undrain')
  })

  await t.test('runs a one-off job whose program exits', async () => {
    const artifact = await upload(api, join(home.directory, 'report'), {
      'manifest.json': {
        name: 'report',
        version: '1.0.0',
        kind: 'exec',
        exec: {
          command: process.execPath,
          args: ['-e', 'process.exit(Number(process.env.CODE))'],
          env: { CODE: '{config:code}' },
        },
        config: { code: 3 },
      },
    })
    const job = { kind: 'once', retries: 0 }
    const placement = { labels: { rack: 'a' } }
    const run = async (body: object, state: string): Promise<void> => {
      await send(api, 'PUT', '/api/deployments/report', { artifact, job, placement, ...body })
      await eventually(
        () => statusOf(api, 'report'),
        (status) => status.job?.runs[0]?.state === state,
      )
    }
    await run({}, 'failed')
    await run({ config: { code: 0 } }, 'succeeded')
    await send(api, 'DELETE', '/api/deployments/report')
  })

  await t.test('masks a secret in every stored file and API response', { skip: platform !== 'linux' }, async () => {
    const read = async (path: string): Promise<string> => {
      const answer = await ask(api, { method: 'GET', path })
      // Event streams never end, and repeat what the other routes return.
      if (!answer.headers['content-type']?.startsWith('text/event-stream')) return (await answer.toArray()).join('')
      answer.on('error', () => {}).destroy()
      return ''
    }
    const shows = (path: string, ...texts: string[]): Promise<string> =>
      eventually(
        () => read(path),
        (body) => texts.every((text) => body.includes(text)),
      )

    await assert.rejects(callMethod(api, { method: 'web/leak', node: 'w2', timeoutMs: 10_000 }), /method \[redacted]/)
    await shows('/api/logs?service=web', 'sdk [redacted]', 'console [redacted]')
    await send(api, 'PUT', '/api/secrets/binary', { value: `${CANARY}\0` })
    const script = 'echo "encoded $(printf %s "$KEY" | base64)"; echo "error: refused $KEY" >&2; exit 1'
    for (const [name, secret, reason] of [
      ['crashing', 'token', 'error: refused [redacted]'],
      ['unstartable', 'binary', 'The value of KEY contains a null character'],
    ] as const) {
      const artifact = await upload(api, join(home.directory, name), {
        'manifest.json': {
          name,
          version: '1.0.0',
          secrets: [secret],
          exec: { command: 'sh', args: ['-c', script], env: { KEY: `{secret:${secret}}` } },
        },
      })
      await send(api, 'PUT', `/api/deployments/${name}`, {
        artifact,
        placement: { labels: { rack: 'a' } },
        ...(name === 'crashing' && { release: 'echo "released $KEY"' }),
      })
      await shows(`/api/deployments/${name}`, reason)
    }
    await shows('/api/logs?service=crashing', 'released [redacted]', 'encoded [redacted]')
    const run = await p2p(['exec', 'web', '--node', 'w2', '--', 'echo', CANARY], { cwd: home.directory })
    assert.equal(run.stdout, `${CANARY}\n`)
    await shows('/api/audit', 'on w2: echo [redacted]')

    const revealing = [CANARY, Buffer.from(CANARY).toString('base64').slice(0, 24)]
    const assertMasked = (text: string, place: string): void =>
      assert.ok(!revealing.some((form) => text.includes(form)), place)
    const paths = Object.keys(ACCESS)
      .filter((key) => /^GET \/(api|cluster|services|metrics)/.test(key))
      .flatMap((key) =>
        ['web', 'crashing', 'unstartable'].map((name) =>
          key
            .slice('GET '.length)
            .replace('{kind}', 'service')
            .replace('{node}', 'w1')
            .replace(/\{(service|name)\}/, name),
        ),
      )
      .filter((path) => !path.includes('{'))
    assert.ok(paths.includes('/api/why/service/crashing'))
    for (const path of new Set(paths)) assertMasked(await read(path), path)
    for (const [nodeId, node] of Object.entries(nodes)) assertMasked(node.output(), nodeId)
    for (const path of filesBelow(home.directory)) assertMasked(textOf(path), path)
    for (const name of ['crashing', 'unstartable']) await send(api, 'DELETE', `/api/deployments/${name}`)
  })

  await t.test('is stopped and started on one node by a user', async () => {
    const control = (action: string): Promise<unknown> =>
      send(api, 'POST', '/api/dashboard/control-service', { worker_id: 'w2', service_name: 'web', action })
    await control('stop')
    await eventually(
      async () => healthyByNode(await statusOf(api, 'web')),
      (byNode) => byNode['w2'] === undefined,
    )
    await control('start')
    await eventually(
      async () => healthyByNode(await statusOf(api, 'web')),
      (byNode) => byNode['w2'] === 2,
    )
  })

  await t.test('restores exactly its instances after its node is killed, without a coordinator', async () => {
    await nodes['c1']?.stop()
    nodes['w2']?.kill('SIGKILL')
    await nodes['w2']?.exited
    await cluster.start('w2')
    const status = await eventually(
      () =>
        callMethod(cluster.apis['w1'] as NodeApi, { method: 'deploy_agent/get_agent_status', node: 'w2' }).catch(
          () => undefined,
        ) as Promise<{ report: { assignments: { instances: { state: string; health: string }[] }[] } } | undefined>,
      (answer) => answer?.report.assignments[0]?.instances.filter(({ state }) => state === 'running').length === 2,
    )
    assert.equal(status?.report.assignments[0]?.instances.length, 2)
    assert.equal((await tell(cluster.apis['w1'] as NodeApi, 'w2')).version, '1.0.0')
  })

  await t.test('is reported to the coordinator when the coordinator restarts', async () => {
    await cluster.start('c1')
    await eventually(
      async () => healthyByNode(await statusOf(cluster.apis['c1'] as NodeApi, 'web')),
      (byNode) => byNode['w2'] === 2 && byNode['w1'] === undefined,
    )
  })
})

function childrenOf(pid: number): number[] {
  // Unlike readdirSync, this finds nothing if the process has just exited.
  const own = globSync(`/proc/${pid}/task/*`).flatMap((task) =>
    textOf(`${task}/children`).split(' ').filter(Boolean).map(Number),
  )
  return own.flatMap((child) => [child, ...childrenOf(child)])
}

/** Returns a file's contents, or nothing if it is gone: files and processes come and go while nodes run. */
function textOf(path: string): string {
  try {
    return readFileSync(path, 'latin1')
  } catch (error) {
    if (['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) return ''
    throw error
  }
}

function filesBelow(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true, recursive: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
}
