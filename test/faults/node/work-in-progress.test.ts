/* The leader is killed while the cluster is busy. */
import '../../e2e/support/own-network.ts'
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { pipeline } from 'node:stream'
import { connect as connectTls } from 'node:tls'
import { statusOf, succeeded } from '../../e2e/support/deployments.ts'
import { getJson } from '../../e2e/support/node-api.ts'
import { eventually, freePort, p2p } from '../../e2e/support/node-process.ts'
import { startPebble } from '../../e2e/support/pebble.ts'
import { packReleaseAs } from '../../e2e/support/release-tarball.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { type Cluster, COORDINATORS } from '../support/coordinators.ts'
import {
  change,
  deploy,
  failOver,
  NODES,
  scenario,
  startOne,
  startThree,
  timed,
  underWrites,
  whole,
} from '../support/scenario.ts'

/** Two services share the flood, because one would be at the limit of its log budget and have lines dropped. */
const COUNTERS = ['counter-1', 'counter-2']
/** For each of the two services. */
const LINES_PER_SECOND = 5_000
const LINES = 75_000

type Page = { logs: { message: string }[]; next_cursor?: number | null }

scenario('repeated-kills', 'no write is lost when leaders and a standby are killed in turn', async (cleanup) => {
  const cluster = await startThree(cleanup)
  return underWrites(cleanup, cluster, async (nextWrite) => {
    for (const killsLeader of [true, true, false]) {
      const { leader } = await whole(cluster)
      const victim = COORDINATORS.find((nodeId) => (nodeId === leader) === killsLeader) as string
      await cluster.kill(victim)
      await nextWrite()
      await cluster.restart(victim)
    }
  })
})

scenario('acme-order', "the next leader finishes a certificate's order", async (cleanup) => {
  // The leader checks port 80 of the name before it orders.
  const httpPort = 80
  const httpsPort = await freePort()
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
  return `the gateway had the certificate ${await timed(
    eventually(
      () => issuer().catch(String),
      (name) => name.includes('Pebble'),
    ),
  )} s after the kill`
})

scenario('log-flood', 'every log line is stored once although the leader is lost', async (cleanup) => {
  // A node writes its log synchronously, so it would stall whenever this process is slow to read the flood.
  const cluster = await startThree(cleanup, { start: { prefix: ['sh', '-c', 'exec "$@" >/dev/null', 'sh'] } })
  const code = `
      import { existsSync, readFileSync } from 'node:fs'
      let n = 0
      setInterval(() => {
        const allowed = existsSync(process.argv[2]) ? Number(readFileSync(process.argv[2], 'utf8')) : 0
        const due = Math.min(allowed, ${LINES}, n + ${LINES_PER_SECOND / 100})
        let lines = ''
        while (n < due) lines += 'count ' + ++n + '\\n'
        process.stdout.write(lines)
      }, 10)`
  const exec = { command: 'node', args: ['main.mjs', '{data}/allowed'] }
  for (const service of COUNTERS) await deploy(cluster, service, code, {}, { exec })
  for (const service of COUNTERS) await succeeded(cluster.apiOf('c1'), service)
  // The services stay at most a second's lines ahead of the store. On a slow machine, a larger backlog would exceed their log budget.
  const floodUpTo = async (service: string, target: number): Promise<void> => {
    const newest = async (): Promise<number> => {
      const page = await getJson<Page>(cluster.apiOf('c2'), `/api/logs?service=${service}&limit=1`).catch(
        () => undefined,
      )
      return Number(/^count (\d+)/.exec(page?.logs[0]?.message ?? '')?.[1] ?? 0)
    }
    for (let stored = 0; stored < target; ) {
      writeFileSync(join(cluster.cwd, 'data/w1/services', service, 'data/allowed'), String(stored + LINES_PER_SECOND))
      stored = await eventually(newest, (count) => count > stored)
    }
  }
  await Promise.all(COUNTERS.map((service) => floodUpTo(service, LINES / 5)))
  const rest = Promise.all(COUNTERS.map((service) => floodUpTo(service, LINES)))
  await cluster.kill('c1')
  await rm(join(cluster.cwd, 'data/c1'), { recursive: true, maxRetries: 10 })
  await rest
  for (const nodeId of ['c2', 'c3']) {
    for (const service of COUNTERS) await checkCount(cluster, nodeId, service)
  }
  return `${LINES * COUNTERS.length} lines, once and in order on both remaining coordinators`
})

scenario('singleton', 'a singleton moves when its coordinator is killed', async (cleanup) => {
  const cluster = await startOne(cleanup)
  const code = 'console.log("singleton started"); setInterval(() => {}, 1000)'
  await deploy(cluster, 'mailer', code, { placement: { labels: { role: 'coordinator' } } }, { singleton: true })
  await succeeded(cluster.apiOf('c1'), 'mailer')
  await change(cluster, 'add')
  await cluster.kill('c1')
  const copies = async () => ['c2', 'c3'].filter((id) => cluster.node(id).output().includes('singleton started'))
  return `killed immediately after the addition, it ran elsewhere ${await timed(eventually(copies, ({ length }) => length === 1))} s later`
})

scenario('rollout', 'the next leader finishes a rollout', async (cleanup) => {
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
  await failOver(cluster)
  const status = async () => statusOf(cluster.apiOf((await whole(cluster)).leader as string), 'web')
  await eventually(
    () => status().catch(() => undefined),
    (web) =>
      web?.rollout?.state === 'succeeded' &&
      web.healthy === 4 &&
      web.instances.every(({ version }) => version === '2.0.0'),
  )
  return 'the next leader finished it'
})

scenario('ca-rotation', "a rotation of the root CA survives the leader's crash", async (cleanup) => {
  const cluster = await startThree(cleanup)
  await cluster.run('ca', 'rotate', '--root', '--yes')
  await cluster.kill('c1')
  await cluster.restart('c1')
  const status = () => p2p(['ca', 'rotate', 'status', '-o', 'json'], { cwd: cluster.cwd })
  const took = await timed(eventually(status, ({ stdout }) => /"phase": "done"/.test(stdout)))
  await cluster.setSecret('after')
  return `finished ${took} s after the killed leader had returned`
})

scenario('upgrade', 'the next leader finishes an upgrade', async (cleanup) => {
  const cluster = await startThree(cleanup, { start: { isReplaceable: true } })
  const { cwd } = cluster
  const upgrading = p2p(['upgrade', packReleaseAs('9.0.0', join(cwd, 'next')), '--yes'], { cwd })
  await new Promise<void>((resolve) => cluster.node('w1').whenWritten(/Starting .*version=9\.0\.0/, resolve))
  await failOver(cluster)
  const { code, stdout, stderr } = await upgrading
  assert.equal(code, 0, stdout + stderr)
  await eventually(
    () => cluster.run('nodes').catch(String),
    (text) => text.match(/9\.0\.0/g)?.length === NODES.length,
  )
  return 'an upgrade whose leader was killed reached all nodes'
})

/** Checks that a coordinator has stored each of a counter's lines once and in order. */
async function checkCount(cluster: Cluster, nodeId: string, service: string): Promise<void> {
  // A coordinator refuses requests for a moment when its term ends.
  const page = (query: string) =>
    eventually(
      () => getJson<Page>(cluster.apiOf(nodeId), `/api/logs?service=${service}&${query}`).catch(() => undefined),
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
