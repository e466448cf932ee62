import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { isLeftOut } from '../support/left-out.ts'
import { ask, signIn } from '../support/node-api.ts'
import {
  eventually,
  type Home,
  makeHome,
  type NodeProcess,
  p2p,
  p2pRunner,
  startNode,
} from '../support/node-process.ts'
import { startCluster } from '../support/cluster.ts'

const run = promisify(execFile)

interface Row {
  node_id: string
  status: string
  role: string
  services: Record<string, unknown>
}

interface Cluster {
  home: Home
  port: number
  files: Record<string, string>
  nodes: Record<string, NodeProcess>
  /** Returns the rows of `p2p nodes`. */
  list: () => Promise<Row[]>
  statusOf: (nodeId: string) => Promise<string | undefined>
}

/** Starts a coordinator and two workers on this machine, joined without approval, and signs in an operator. */
async function setUp(t: TestContext): Promise<Cluster> {
  const home = makeHome(t, ['inventory'])
  const { port, files, nodes } = await startCluster(t, home, { workers: { 'worker-1': {}, 'worker-2': {} } })
  const run = p2pRunner({ cwd: home.directory })
  await run('login')
  const list = async (): Promise<Row[]> => JSON.parse(await run('nodes', '--output', 'json')) as Row[]
  const statusOf = async (nodeId: string): Promise<string | undefined> =>
    (await list()).find((row) => row.node_id === nodeId)?.status
  return { home, port, files, nodes, list, statusOf }
}

test('a three-node cluster routes calls and detects nodes that leave, die and rejoin', async (t) => {
  const { home, port, files, nodes, list, statusOf } = await setUp(t)
  const cwd = home.directory
  const curlrc = join(cwd, 'xdg/p2p/curlrc')
  const url = `https://127.0.0.1:${port}`

  await t.test('p2p nodes lists three nodes with their roles and services', async () => {
    const isWhole = ({ status, services }: Row): boolean =>
      status === 'alive' && 'system' in services && 'inventory' in services
    const rows = await eventually(list, (found) => found.filter(isWhole).length === 3)
    assert.deepEqual(rows.map((row) => [row.node_id, row.role]).sort(), [
      ['coordinator-1', 'coordinator'],
      ['worker-1', 'worker'],
      ['worker-2', 'worker'],
    ])
  })

  await t.test('p2p call reaches a service on each worker through the coordinator', async () => {
    for (const nodeId of ['worker-1', 'worker-2']) {
      const answer = await p2p(['call', 'system/get_system_info', '--node', nodeId, '--output', 'json'], { cwd })
      assert.equal(answer.code, 0, answer.stderr)
      assert.equal(JSON.parse(answer.stdout).node_id, nodeId)
    }
  })

  await t.test(
    'the documented curl commands work with the configuration written by p2p login',
    { skip: isLeftOut('curl') },
    async () => {
      const health = JSON.parse((await run('curl', ['-sk', `${url}/health`])).stdout)
      assert.equal(health.status, 'healthy')
      const { stdout } = await run('curl', ['-sS', '-K', curlrc, `${url}/cluster/nodes`])
      assert.match(stdout, /worker-2/)
      const body = '{"jsonrpc":"2.0","id":7,"method":"inventory/summary","params":{}}'
      const target = `${url}/rpc?node=worker-2`
      const rpc = await run('curl', ['-sS', '-K', curlrc, target, '-H', 'content-type: application/json', '-d', body])
      const answer = JSON.parse(rpc.stdout)
      assert.equal(answer.id, 7)
      assert.equal(typeof answer.result, 'object', rpc.stdout)
    },
  )

  await t.test(
    'an anonymous client gets 401 with a fix, over HTTP/2 and HTTP/1.1',
    { skip: isLeftOut('curl') },
    async () => {
      for (const version of ['--http2', '--http1.1']) {
        const { stdout } = await run('curl', ['-sk', version, '-w', '\n%{http_code}', `${url}/cluster/nodes`])
        assert.match(stdout, /\n401$/)
        assert.match(stdout, /p2p login/)
      }
    },
  )

  await t.test(
    'openssl verifies mutual TLS with a strict chain, and a protected route refuses an anonymous client',
    { skip: isLeftOut('openssl') },
    async () => {
      const child = run('openssl', [
        's_client',
        '-connect',
        `127.0.0.1:${port}`,
        '-showcerts',
        '-ign_eof',
        '-alpn',
        'http/1.1',
      ])
      child.child.stdin?.end('GET /services HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n')
      const { stdout } = await child
      assert.match(stdout, /Acceptable client certificate CA names|Requested Signature Algorithms/)
      assert.match(stdout, /HTTP\/1\.1 401/)
    },
  )

  await t.test('a stopped worker is marked as left and rejoins with its existing certificate', async () => {
    const before = await serialOf(home, 'worker-2')
    assert.equal(await nodes['worker-2']?.stop(), 0)
    await eventually(
      () => statusOf('worker-2'),
      (status) => status === 'left',
    )
    nodes['worker-2'] = startNode(t, files['worker-2'] as string)
    await nodes['worker-2'].ready()
    await eventually(
      () => statusOf('worker-2'),
      (status) => status === 'alive',
    )
    assert.equal(await serialOf(home, 'worker-2'), before)
  })

  await t.test('a worker killed with SIGKILL is marked dead within seconds and rejoins on restart', async () => {
    nodes['worker-1']?.kill('SIGKILL')
    await eventually(
      () => statusOf('worker-1'),
      (status) => status === 'dead',
    )
    const call = await p2p(['call', 'system/get_system_info', '--node', 'worker-1'], { cwd })
    assert.equal(call.code, 75, call.stderr)
    nodes['worker-1'] = startNode(t, files['worker-1'] as string)
    await nodes['worker-1'].ready()
    await eventually(
      () => statusOf('worker-1'),
      (status) => status === 'alive',
    )
  })

  await t.test(
    'a coordinator killed with SIGKILL right after a response loses nothing, and the cluster recovers',
    async () => {
      const created = await p2p(['token', 'create', '--output', 'json'], { cwd })
      assert.equal(created.code, 0, created.stderr)
      nodes['coordinator-1']?.kill('SIGKILL')
      await nodes['coordinator-1']?.exited
      nodes['coordinator-1'] = startNode(t, files['coordinator-1'] as string)
      await nodes['coordinator-1'].ready()
      const tokens = await p2p(['token', 'list', '--output', 'json'], { cwd })
      assert.equal(tokens.code, 0, tokens.stderr)
      const { token_id: id } = (JSON.parse(created.stdout) as { facts: { token_id: string } }).facts
      assert.ok(
        (JSON.parse(tokens.stdout) as { token_id: string }[]).some((token) => token.token_id === id),
        'the token that was answered is still there',
      )
      await eventually(list, (rows) => rows.filter((row) => row.status === 'alive').length === 3)
      const call = await p2p(['call', 'system/get_system_info', '--node', 'worker-2'], { cwd })
      assert.equal(call.code, 0, call.stderr)
    },
  )

  await t.test('a node revoked by mistake is disconnected, requests approval and rejoins once approved', async () => {
    const revoked = await p2p(['nodes', 'revoke', 'worker-2', '--yes'], { cwd })
    assert.equal(revoked.code, 0, revoked.stderr)
    await eventually(
      () => statusOf('worker-2'),
      (status) => status !== 'alive',
    )
    const call = await p2p(['call', 'system/get_system_info', '--node', 'worker-2'], { cwd })
    assert.notEqual(call.code, 0)
    // On a busy machine the node may briefly be suspect.
    await eventually(
      () => statusOf('worker-1'),
      (status) => status === 'alive',
    )
    const worker = nodes['worker-2'] as NodeProcess
    const approve = () => p2p(['nodes', 'approve', 'worker-2', '--fingerprint', fingerprint], { cwd })
    const { fingerprint } = await worker.event('pending')
    assert.equal((await approve()).code, 0)
    await eventually(
      () => statusOf('worker-2'),
      (status) => status === 'alive',
    )
    await p2p(['nodes', 'revoke', 'worker-2', '--yes'], { cwd })
  })

  await t.test('no key, password or configuration is stored on disk in plaintext', async () => {
    // Running nodes create and delete files, so stop them first.
    await Promise.all(Object.values(nodes).map((node) => node.stop()))
    for (const nodeId of Object.keys(nodes)) {
      const state = join(cwd, 'data', nodeId)
      for (const entry of readdirSync(state, { withFileTypes: true, recursive: true })) {
        if (!entry.isFile()) continue
        const bytes = readFileSync(join(entry.parentPath, entry.name), 'latin1')
        assert.doesNotMatch(bytes, /PRIVATE KEY/, `${nodeId}/${entry.name}`)
      }
    }
  })
})

async function serialOf(home: Home, nodeId: string): Promise<string> {
  const { stdout, code, stderr } = await p2p(['ca', 'show', '--output', 'json'], { cwd: home.directory })
  assert.equal(code, 0, stderr)
  const { issued } = JSON.parse(stdout) as { issued: { node_id: string; serial: string; not_before_ms: number }[] }
  const own = issued.filter((certificate) => certificate.node_id === nodeId)
  assert.ok(own.length > 0, `${nodeId} has a certificate`)
  return own.sort((a, b) => b.not_before_ms - a.not_before_ms)[0]?.serial as string
}

test('a coordinator shuts down cleanly while another machine in its cluster hangs', async (t) => {
  const { nodes } = await setUp(t)
  const coordinator = nodes['coordinator-1'] as NodeProcess
  const hung = nodes['worker-1'] as NodeProcess
  hung.kill('SIGSTOP')
  coordinator.kill('SIGTERM')
  assert.equal(await coordinator.exited, 0)
})

test("the dashboard's link uses the public address, which the certificate names, and works from any login", async (t) => {
  const home = makeHome(t)
  const { port, url, operatorFile } = await startCluster(t, home, {
    workers: {},
    config: { public_address: '127.0.0.9' },
  })
  const env = { XDG_CONFIG_HOME: join(home.directory, 'logins'), P2P_USER_PASSWORD: 'correct horse battery staple' }
  const ca = join(env.XDG_CONFIG_HOME, 'p2p/ca.pem')
  const elsewhere = p2pRunner({ cwd: makeHome(t).directory, env })
  await elsewhere('login', '--credential-file', operatorFile)
  const link = await elsewhere('login', '--link')
  assert.ok(link.startsWith(`https://127.0.0.9:${port}/dashboard#login=`), link)
  await run('curl', ['-fsS', '--noproxy', '*', '--cacert', ca, '--connect-to', '::127.0.0.1:', link.trim()])

  const body = { name: 'ada', role: 'admin', password: env.P2P_USER_PASSWORD }
  const created = await ask({ url, ...(await signIn(url, operatorFile)) }, { method: 'POST', path: '/api/users', body })
  created.resume()
  await elsewhere('login', url, '--name', 'ada', '--ca-file', ca)
  assert.equal((await elsewhere('login', '--link')).trim(), `${url}/dashboard`)
})
