/*
 * Deploys containers with the real `p2p` command to a coordinator and a worker. The user and the worker share one engine; P2P_TEST_ENGINE
 * selects it. Needs root and the programs that `npm test` fetches. Exits with 1 if a request failed, or a container or image was left.
 *   node --conditions=source bench/containers.ts [--megabytes 1024] [--updates 50] [--kills 50] [--deploys 200]
 */
import { eventually, makeHome, p2pRunner, startNode } from '../test/e2e/support/node-process.ts'
import { busyboxImage, startEngine } from '../test/e2e/support/engine.ts'
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { Agent, get } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { startCluster } from '../test/e2e/support/cluster.ts'
import { withCleanup } from './services/cleanup.ts'

const { values: flags } = parseArgs({
  options: {
    megabytes: { type: 'string', default: '1024' },
    updates: { type: 'string', default: '50' },
    kills: { type: 'string', default: '50' },
    deploys: { type: 'string', default: '200' },
  },
})
const BASE = 'localhost/base:1'
const SERVER = 'EXPOSE 80\nCMD httpd -h /www; trap exit TERM; sleep 100000 & wait\n'
/** Appends its container's ID to the volume, and keeps doing so for a second after its stop signal. */
const WRITER =
  'VOLUME /data\nCMD left=-1; trap left=20 TERM; while [ $left != 0 ]; do echo $HOSTNAME >>/data/log; left=$((left - 1)); usleep 50000; done\n'
const CLIENTS = 4

const megabytes = (bytes: number): string => `${(bytes / 1e6).toFixed(1)} MB`
const loopbackBytes = (): number => Number(/lo:\s*(\d+)/.exec(readFileSync('/proc/net/dev', 'utf8'))?.[1])
const residentBytes = (pid: number): number =>
  1_024 * Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1])

function report(line: string, faults = 0): void {
  console.log(line)
  if (faults > 0) process.exitCode = 1
}

await withCleanup(async (t) => {
  const engine = await startEngine()
  t.after(() => engine.stop())
  const host = `unix://${engine.socketPath}`
  await engine.load(await busyboxImage(), BASE)
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, {
    workers: { w1: { container_engine: host } },
    config: { rate_limit_enabled: false },
  })
  const p2p = p2pRunner({ cwd, env: { DOCKER_HOST: host }, includesStderr: true })
  await p2p('login', '--credential-file', cluster.operatorFile)
  console.log((await engine.client.version()).name)
  const deploy = (name: string, lines: string, edition: number, ...more: string[]): Promise<string> => {
    mkdirSync(join(cwd, name), { recursive: true })
    writeFileSync(join(cwd, name, 'Dockerfile'), `FROM ${BASE}\n${lines}COPY index.html /www/\n`)
    writeFileSync(join(cwd, name, 'index.html'), `${edition}\n`)
    return p2p('deploy', name, '--grant', 'net', '--healthy-for', '1s', '--deadline', '20m', ...more)
  }
  const containers = (): string[] =>
    engine.docker('ps', '--all', '--quiet', '--filter', 'label=p2p.installation').split('\n').filter(Boolean)
  const remove = (name: string) =>
    p2p('remove', name, '--yes').then(() =>
      eventually(
        async () => containers(),
        (all) => all.length === 0,
      ),
    )

  async function transfer(size: number): Promise<void> {
    execFileSync('sh', ['-c', `mkdir large; head -c ${size}M /dev/urandom >large/libraries`], { cwd })
    const nodes = Object.entries(cluster.nodes).map(([name, { pid }]) => ({
      name,
      pid,
      before: residentBytes(pid),
      peak: 0,
    }))
    const sampling = setInterval(
      () => nodes.forEach((node) => (node.peak = Math.max(node.peak, residentBytes(node.pid)))),
      50,
    )
    for (const edition of [1, 2]) {
      const [before, startedMs] = [loopbackBytes(), performance.now()]
      await deploy('large', `${SERVER}COPY libraries /\n`, edition)
      const what = edition === 1 ? `Image of ${size} MiB` : 'One changed line'
      report(
        `${what}: ${megabytes(loopbackBytes() - before)} crossed the network in ${Math.round((performance.now() - startedMs) / 1_000)} s`,
      )
    }
    clearInterval(sampling)
    for (const { name, before, peak } of nodes) report(`Memory of ${name} grew by at most ${megabytes(peak - before)}`)
    await remove('large')
  }

  async function updates(count: number): Promise<void> {
    await p2p('gateways', 'add', 'coordinator-1')
    await deploy('shop', SERVER, 0, '--host', 'shop.example')
    const agent = new Agent({ keepAlive: true, servername: 'shop.example', rejectUnauthorized: false })
    const ask = (): Promise<string> =>
      new Promise<string>((resolve, reject) => {
        const options = { agent, host: '127.0.0.1', headers: { host: 'shop.example' } }
        get(options, (response) => resolve(text(response).then(() => String(response.statusCode)))).on('error', reject)
      }).catch(String)
    await eventually(ask, (status) => status === '200')
    const load = { isDone: false, requests: 0, failures: [] as string[] }
    const clients = Array.from({ length: CLIENTS }, async () => {
      for (; !load.isDone; load.requests++) {
        const status = await ask()
        if (status !== '200') load.failures.push(status)
        await pause(50)
      }
    })
    for (let edition = 1; edition <= count; edition++) await deploy('shop', SERVER, edition)
    load.isDone = true
    await Promise.all(clients)
    agent.destroy()
    const { requests, failures } = load
    report(
      `${count} updates: ${failures.length} of ${requests} requests failed ${[...new Set(failures)].join(', ')}`,
      failures.length,
    )
    await remove('shop')
  }

  /** After every other kill, the node restarts at once and races with its guard. Otherwise the guard alone must remove the container. */
  async function kills(count: number): Promise<void> {
    await deploy('ledger', WRITER, 0)
    const file = join(cwd, 'data/w1/services/ledger/data')
    const writers = (): string[] =>
      execFileSync('sh', ['-c', 'uniq "$0"/*/log', file], { encoding: 'utf8' }).trim().split('\n')
    let worker = cluster.nodes['w1']
    let orphans = 0
    for (let kill = 0; kill < count; kill++) {
      const before = new Set(writers()).size
      worker?.kill('SIGKILL')
      await worker?.exited
      if (kill % 2 === 0)
        await eventually(
          async () => containers(),
          (all) => all.length === 0,
        ).catch(() => orphans++)
      worker = startNode(t, cluster.files['w1'] as string)
      await eventually(
        async () => new Set(writers()).size,
        (size) => size > before,
      )
      orphans += containers().length - 1
    }
    const overlaps = writers().length - new Set(writers()).size
    report(`${count} kills: ${orphans} orphans, ${overlaps} overlapping writes`, orphans + overlaps)
    await remove('ledger')
  }

  async function deploys(count: number): Promise<void> {
    const tags = (): string[] => engine.docker('images', '--format', '{{.Repository}}:{{.Tag}}').split('\n')
    const own = (): number => tags().filter((tag) => tag.startsWith('p2p.local/')).length
    let most = 0
    for (let edition = 1; edition <= count; edition++) {
      await deploy('blog', SERVER, edition)
      most = Math.max(most, own())
    }
    await remove('blog')
    const left = await eventually(
      async () => own(),
      (size) => size === 0,
    ).catch(own)
    const isIntact = tags().includes(BASE)
    report(
      `${count} deploys: at most ${most} images on the node, ${left} after removal; the other image is ${isIntact ? 'intact' : 'gone'}`,
      left + Number(!isIntact),
    )
  }

  const steps = [
    [transfer, flags.megabytes],
    [updates, flags.updates],
    [kills, flags.kills],
    [deploys, flags.deploys],
  ] as const
  for (const [step, size] of steps) if (Number(size) > 0) await step(Number(size))
})
