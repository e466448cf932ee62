import '../test/e2e/support/own-network.ts'
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { globSync, mkdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { pipeline } from 'node:stream'
import { setTimeout as pause } from 'node:timers/promises'
import { connect as connectTls } from 'node:tls'
import { parseArgs } from 'node:util'
import { encode } from '../src/storage/etcd/wire.ts'
import { send, statusOf, succeeded, upload } from '../test/e2e/support/deployments.ts'
import { getJson } from '../test/e2e/support/node-api.ts'
import { type Cleanup, eventually, freePort, p2p } from '../test/e2e/support/node-process.ts'
import { startPebble } from '../test/e2e/support/pebble.ts'
import { packReleaseAs } from '../test/e2e/support/release-tarball.ts'
import { Scope, startExternal } from '../test/etcd/support/etcd.ts'
import { temporaryDirectory } from '../test/support/temporary-directory.ts'
import { withCleanup } from './services/cleanup.ts'
import {
  type Cluster,
  type ClusterOptions,
  COORDINATORS,
  keepWriting,
  seconds,
  startWithShop,
} from './support/coordinators.ts'

/*
 * Puts three coordinators and a worker, all real processes, through one fault per scenario, and fails if the cluster does not behave as
 * docs/guides/coordinators.md says. Each scenario takes one to two minutes. Needs Linux, root, etcd, Pebble and libfaketime.
 *   node --conditions=source bench/coordinator-faults.ts [--only NAME]… [--logs]
 */

const NODES = [...COORDINATORS, 'w1']
const DISK_BYTES = 400 * 2 ** 20
const LINES_PER_SECOND = 10_000
const LINES = 60_000

/** Each scenario returns its figures. */
const SCENARIOS: Record<string, (cleanup: Cleanup) => Promise<string>> = {
  async 'full-disk'(cleanup) {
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
  },

  async 'stalled-disk'(cleanup) {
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
  },

  async 'emptied-etcd'(cleanup) {
    const scope = new Scope()
    cleanup.after(() => scope[Symbol.asyncDispose]())
    const { url, tls, client } = await startExternal(scope)
    const files = { etcd_ca_file: tls.caFile, etcd_cert_file: tls.certFile, etcd_key_file: tls.keyFile }
    const cluster = await startThree(cleanup, { config: { etcd_endpoints: [url], ...files } })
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
  },

  async 'frozen-leader'(cleanup) {
    const cluster = await startThree(cleanup)
    const job = { kind: 'cron', schedule: '* * * * *', time_zone: 'UTC', retries: 0 }
    await deploy(cluster, 'tick', 'console.log(`ran in minute ${Math.floor(Date.now() / 60_000)}`)', { job })
    // The job is due after the leader has frozen and before it has been replaced.
    const minute = Math.ceil((Date.now() + 5_000) / 60_000)
    const figures = await underWrites(cleanup, cluster, async () => {
      await pause(minute * 60_000 - 2_000 - Date.now())
      cluster.node('c1').kill('SIGSTOP')
      await pause(30_000)
      cluster.node('c1').kill('SIGCONT')
      await whole(cluster)
      await pause(10_000)
    })
    assert.equal(cluster.node('w1').output().split(`ran in minute ${minute}`).length - 1, 1)
    return `the job ran once; ${figures}`
  },

  async 'acme-order'(cleanup) {
    // The leader checks port 80 of the name before it orders.
    const [httpPort, httpsPort] = [80, await freePort()]
    const hosts = join(temporaryDirectory(cleanup), 'hosts')
    writeFileSync(hosts, '127.0.0.1 localhost shop.example\n')
    const prefix = ['unshare', '--mount', 'sh', '-c', 'mount --bind "$0" /etc/hosts && exec "$@"', hosts]
    // The leader is killed while the CA's first challenge is on its way to the gateway.
    const challenged = Promise.withResolvers<void>()
    const killed = Promise.withResolvers<void>()
    const proxy = createServer((socket) => {
      challenged.resolve()
      void killed.promise.then(() => pipeline(socket, connect(httpPort, '127.0.0.1'), socket, () => {}))
    })
    await once(proxy.listen(0, '127.0.0.1').unref(), 'listening')
    const pebble = await startPebble(cleanup, { httpPort: (proxy.address() as AddressInfo).port, refused: [] })
    const caFile = join(temporaryDirectory(cleanup), 'ca.pem')
    writeFileSync(caFile, pebble.ca)
    const cluster = await startThree(cleanup, {
      config: { acme: { directory: pebble.directory, ca_file: caFile } },
      start: { prefix },
    })
    await cluster.run('gateways', 'add', 'w1', '--http-port', String(httpPort), '--https-port', String(httpsPort))
    await cluster.run('hosts', 'set', 'shop.example', '--redirect', 'https://www.example')
    await challenged.promise
    await cluster.kill('c1')
    killed.resolve()
    const issuer = async (): Promise<string> => {
      const socket = connectTls({
        port: httpsPort,
        host: '127.0.0.1',
        servername: 'shop.example',
        rejectUnauthorized: false,
      })
      await once(socket, 'secureConnect')
      const name = socket.getPeerX509Certificate()?.issuer ?? ''
      socket.destroy()
      return name
    }
    return `the gateway had the certificate ${await timed(eventually(issuer, (name) => name.includes('Pebble')))} s after the kill`
  },

  async 'log-flood'(cleanup) {
    const cluster = await startThree(cleanup)
    const code = `
      let n = 0
      const since = performance.now()
      setInterval(() => {
        const due = Math.min(${LINES}, (performance.now() - since) * ${LINES_PER_SECOND / 1_000})
        let lines = ''
        while (n < due) lines += 'count ' + ++n + '\\n'
        process.stdout.write(lines)
      }, 10)`
    await deploy(cluster, 'counter', code)
    await eventually(
      async () =>
        cluster
          .node('w1')
          .output()
          .includes(`count ${LINES / 3}`),
      (isWritten) => isWritten,
    )
    await cluster.kill('c1')
    rmSync(join(cluster.cwd, 'data/c1'), { recursive: true, maxRetries: 10 })
    for (const nodeId of ['c2', 'c3']) {
      type Page = { logs: { message: string }[]; next_cursor?: number | null }
      // A coordinator refuses requests for a moment when its term ends.
      const page = (query: string) =>
        eventually(
          () => getJson<Page>(cluster.apiOf(nodeId), `/api/logs?service=counter&${query}`).catch(() => undefined),
          (one) => one !== undefined,
        ) as Promise<Page>
      await eventually(
        () => page('limit=1'),
        ({ logs }) => logs[0]?.message === `count ${LINES}`,
      )
      let expected = LINES
      for (let cursor: Page['next_cursor']; cursor !== null; ) {
        const { logs, next_cursor: next = null } = await page(`limit=1000${cursor ? `&cursor=${cursor}` : ''}`)
        for (const { message } of logs) if (message.startsWith('count')) assert.equal(message, `count ${expected--}`)
        cursor = next
      }
      assert.equal(expected, 0)
    }
    return `${LINES} lines, once and in order on both remaining coordinators`
  },

  async singleton(cleanup) {
    const cluster = await startWithShop(cleanup)
    started.push(cluster)
    const code = 'console.log("singleton started"); setInterval(() => {}, 1000)'
    await deploy(cluster, 'mailer', code, { placement: { labels: { role: 'coordinator' } } }, { singleton: true })
    await succeeded(cluster.apiOf('c1'), 'mailer')
    await change(cluster, 'add')
    await cluster.kill('c1')
    const copies = async () => ['c2', 'c3'].filter((id) => cluster.node(id).output().includes('singleton started'))
    return `killed immediately after the addition, it ran elsewhere ${await timed(eventually(copies, ({ length }) => length === 1))} s later`
  },

  async 'expired-certificates'(cleanup) {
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
    await until(['call', 'shop/pid'], /\d/)
    return figures
  },

  async 'wrong-clock'(cleanup) {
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
    })
  },

  async rollout(cleanup) {
    const cluster = await startThree(cleanup)
    const deployAll = (version: string) =>
      deploy(
        cluster,
        'web',
        'setInterval(() => {}, 1000)',
        { placement: { labels: {} }, count: 4, healthy_ms: 3_000 },
        { version },
      )
    await deployAll('1.0.0')
    await succeeded(cluster.apiOf('c1'), 'web')
    await deployAll('2.0.0')
    assert.equal((await statusOf(cluster.apiOf('c1'), 'web')).rollout?.state, 'running')
    const leader = await failOver(cluster)
    await succeeded(leader, 'web')
    const { instances } = await statusOf(leader, 'web')
    assert.deepEqual(new Set(instances.map(({ version }) => version)), new Set(['2.0.0']))
    return 'the next leader finished it'
  },

  async 'ca-rotation'(cleanup) {
    const cluster = await startThree(cleanup)
    await cluster.run('ca', 'rotate', '--root', '--yes')
    await cluster.kill('c1')
    await cluster.restart('c1')
    const status = () => p2p(['ca', 'rotate', 'status', '-o', 'json'], { cwd: cluster.cwd })
    const took = await timed(eventually(status, ({ stdout }) => /"phase": "done"/.test(stdout)))
    await cluster.setSecret('after')
    return `finished ${took} s after the killed leader had returned`
  },

  async upgrade(cleanup) {
    const cluster = await startThree(cleanup, { start: { isReplaceable: true } })
    const { cwd } = cluster
    const earlier = packReleaseAs('2.9.0', join(cwd, 'earlier'), (folder) => {
      execFileSync('npm', ['pkg', 'delete', 'p2p'], { cwd: folder })
    })
    const refused = await p2p(['upgrade', earlier, '--force', '--yes'], { cwd })
    assert.match(refused.stdout + refused.stderr, /Go back to one coordinator/)
    const upgrading = p2p(['upgrade', packReleaseAs('9.0.0', join(cwd, 'next')), '--yes'], { cwd })
    await new Promise<void>((resolve) => cluster.node('w1').whenWritten(/Starting .*version=9\.0\.0/, resolve))
    await failOver(cluster)
    const { code, stdout, stderr } = await upgrading
    assert.equal(code, 0, stdout + stderr)
    assert.equal((await cluster.run('nodes')).match(/9\.0\.0/g)?.length, NODES.length)
    return 'a downgrade was refused; an upgrade whose leader was killed reached all nodes'
  },

  async 'interrupted-changes'(cleanup) {
    const cluster = await startWithShop(cleanup)
    started.push(cluster)
    const steps = [
      ['add', /Cluster state moved to etcd/],
      ['add', /Coordinator added/],
      ['remove', /Cluster state moved to the vault/],
    ] as const
    return underWrites(
      cleanup,
      cluster,
      async () => {
        for (const [verb, step] of steps) {
          await change(cluster, verb === 'add' ? 'remove' : 'add')
          // The output of a fresh process does not contain the step yet.
          await cluster.node('c1').stop()
          await cluster.restart('c1')
          const changing = change(cluster, verb)
          await new Promise<void>((resolve) => cluster.node('c1').whenWritten(step, resolve))
          await cluster.kill('c1')
          await cluster.restart('c1')
          await changing
          await cluster.until('c1', (view) => view.failures_tolerated === (verb === 'add' ? 1 : 0))
        }
      },
      ['c2', 'c3', 'w1'],
    )
  },
}

/** The clusters of the current scenario, whose logs `--logs` prints. */
const started: Cluster[] = []

async function startThree(cleanup: Cleanup, options?: ClusterOptions): Promise<Cluster> {
  const cluster = await startWithShop(cleanup, options)
  started.push(cluster)
  await change(cluster, 'add')
  // On an overloaded machine, the lease may already have changed hands.
  for (let { leader } = await whole(cluster); leader !== 'c1'; { leader } = await whole(cluster)) {
    await cluster.node(leader as string).stop()
    await cluster.restart(leader as string)
  }
  return cluster
}

/** Adds or removes `c2` and `c3`, and repeats the command until it succeeds. */
function change({ cwd }: Cluster, verb: 'add' | 'remove') {
  return eventually(
    () => p2p(['coordinators', verb, 'c2', 'c3', ...(verb === 'add' ? [] : ['--yes'])], { cwd }),
    ({ code }) => code === 0,
  )
}

function whole(cluster: Cluster) {
  return cluster.until('c2', (view) => view.leader !== null && view.failures_tolerated >= 1)
}

/** Kills `c1`, and starts it again once it has been replaced. @returns the API of the new leader */
async function failOver(cluster: Cluster) {
  await cluster.kill('c1')
  const { leader } = await cluster.until('c2', (view) => view.leader !== null && view.leader !== 'c1')
  await cluster.restart('c1')
  return cluster.apiOf(leader as string)
}

/** Runs a fault while a client writes. No write may be lost, none of the nodes may exit, and the service on `w1` must keep its process. */
async function underWrites(
  cleanup: Cleanup,
  cluster: Cluster,
  fault: (nextWrite: () => Promise<unknown>) => Promise<void>,
  nodes = NODES,
): Promise<string> {
  const exited: string[] = []
  for (const nodeId of nodes) void cluster.node(nodeId).exited.then((how) => how !== 'SIGKILL' && exited.push(nodeId))
  const writes = keepWriting(cleanup, cluster)
  const nextWrite = (sinceMs = performance.now()) =>
    eventually(
      async () => writes.lastSentMs,
      (sentMs) => sentMs > sinceMs,
    )
  await nextWrite()
  await fault(nextWrite)
  await nextWrite()
  await writes.stop()
  assert.deepEqual([writes.lost, exited, await cluster.hasShopRestarted()], [0, [], false])
  return `0 of ${writes.acknowledged} writes lost; longest pause ${seconds(writes.gapMsMax)} s`
}

/** Deploys a Node.js program through `c1`, by default to `w1`. */
async function deploy(cluster: Cluster, name: string, code: string, request = {}, manifest = {}): Promise<void> {
  const api = cluster.apiOf('c1')
  const artifact = await upload(api, join(cluster.cwd, name), {
    'manifest.json': { name, version: '1.0.0', exec: { command: 'node', args: ['main.mjs'] }, ...manifest },
    'main.mjs': code,
  })
  const defaults = { artifact, placement: { labels: { node: 'w1' } }, healthy_ms: 200 }
  await send(api, 'PUT', `/api/deployments/${name}`, { ...defaults, ...request })
}

function mount(cleanup: Cleanup, ...source: string[]): string {
  const disk = join(temporaryDirectory(cleanup), 'disk')
  mkdirSync(disk)
  execFileSync('mount', [...source, disk])
  cleanup.after(() => execFileSync('umount', ['--lazy', disk]))
  return disk
}

/** Returns the environment that shifts a process's wall clock. */
function clockOffset(offset: string): Record<string, string> {
  const [library] = globSync('/usr/lib/*/faketime/libfaketimeMT.so.1')
  assert.ok(library, 'libfaketime is missing. Run: apt install faketime')
  return { LD_PRELOAD: library, FAKETIME: offset, FAKETIME_DONT_FAKE_MONOTONIC: '1' }
}

async function timed(work: Promise<unknown>): Promise<string> {
  const startedMs = performance.now()
  await work
  return seconds(performance.now() - startedMs)
}

const { values } = parseArgs({ options: { only: { type: 'string', multiple: true }, logs: { type: 'boolean' } } })
for (const name of values.only ?? Object.keys(SCENARIOS)) {
  const scenario = SCENARIOS[name]
  assert.ok(scenario, `Unknown scenario "${name}". Available: ${Object.keys(SCENARIOS).join(', ')}`)
  try {
    console.log(`${name}: ${await withCleanup(scenario)}`)
  } catch (error) {
    console.log(`${name}: FAILED`, error)
    process.exitCode = 1
  }
  for (const cluster of started.splice(0)) {
    for (const nodeId of values.logs ? NODES : [])
      console.log(`# ${nodeId}\n${cluster.node(nodeId).output().slice(-20_000)}`)
  }
}
