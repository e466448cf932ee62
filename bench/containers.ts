/*
 * Deploys containers with the real `p2p` command to a coordinator and a worker. The user builds with Docker, and P2P_TEST_ENGINE selects
 * the worker's engine. Needs root. Exits with 1 if a request failed, a row was lost, or a container
 * or image was left. A size of 0 skips that step.
 *   node --conditions=source bench/containers.ts [--megabytes 1024] [--updates 50] [--kills 50] [--deploys 200] [--rows 100]
 */
import './support/prepare.ts'
import { eventually, freePort, makeHome, p2pRunner, startNode } from '../test/e2e/support/node-process.ts'
import { busyboxImage, startBuilder, startEngine } from '../test/e2e/support/engine.ts'
import { execFile, execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { Agent, get } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs, promisify } from 'node:util'
import { startCluster } from '../test/e2e/support/cluster.ts'
import { withCleanup } from '../test/support/cleanup.ts'

const { values: flags } = parseArgs({
  options: {
    megabytes: { type: 'string', default: '1024' },
    updates: { type: 'string', default: '50' },
    kills: { type: 'string', default: '50' },
    deploys: { type: 'string', default: '200' },
    rows: { type: 'string', default: '100' },
  },
})
const BASE = 'localhost/base:1'
const SERVER = 'EXPOSE 80\nCMD httpd -h /www; trap exit TERM; sleep 100000 & wait\n'
/** Appends its container's ID to the volume, and keeps doing so for a second after its stop signal. */
const WRITER =
  'VOLUME /data\nCMD left=-1; trap left=20 TERM; while [ $left != 0 ]; do echo $HOSTNAME >>/data/log; left=$((left - 1)); usleep 50000; done\n'
const CLIENTS = 4
const POSTGRES = '/usr/lib/postgresql/15/bin'
/** PostgreSQL from this machine's files, with the user, volume and stop signal of the official image. */
const DATABASE = `ADD postgres.tar /
USER 999
ENV PATH=${POSTGRES}:/bin PGDATA=/db
VOLUME /db
STOPSIGNAL SIGINT
EXPOSE 5432
CMD [ -e /db/PG_VERSION ] || { initdb && echo host all all all trust >>/db/pg_hba.conf; }; exec postgres -h '*' -k /tmp
`
const PACK_POSTGRES = `mkdir -p db root/etc root/db; echo postgres:x:999:999::/:/bin/sh >root/etc/passwd; chown 999 root/db; chmod 700 root/db
programs="${POSTGRES}/postgres ${POSTGRES}/initdb ${POSTGRES}/../lib/plpgsql.so ${POSTGRES}/../lib/dict_snowball.so"
files=$(realpath -s $programs $(ldd $programs | grep -o '/[^ ]* (' | tr -d '(') | sort -u)
tar -chf db/postgres.tar $files /usr/share/postgresql/15 /usr/share/zoneinfo/UTC -C root etc db 2>/dev/null`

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
  const home = makeHome(t)
  const cwd = home.directory
  const builder = await startBuilder(engine, join(cwd, 'builder'))
  t.after(() => builder.stop())
  for (const each of [engine, builder]) await each.load(await busyboxImage(), BASE)
  const cluster = await startCluster(t, home, {
    workers: { w1: { container_engine: host } },
    config: { rate_limit_enabled: false },
  })
  const p2p = p2pRunner({ cwd, env: { DOCKER_HOST: `unix://${builder.socketPath}` }, includesStderr: true })
  await p2p('login', '--credential-file', cluster.operatorFile)
  let worker = cluster.nodes['w1']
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
      const before = loopbackBytes()
      const startedMs = performance.now()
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

  /** Several services are deployed at once, so that the removal of old images races with the loading of new ones. */
  async function deploys(count: number): Promise<void> {
    const tags = (): string[] => engine.docker('images', '--format', '{{.Repository}}:{{.Tag}}').split('\n')
    const own = (): number => tags().filter((tag) => tag !== BASE && !tag.endsWith(':empty')).length
    let most = 0
    let editions = 0
    const deployMany = async (name: string): Promise<void> => {
      while (editions < count) {
        await deploy(name, SERVER, ++editions, '--healthy-for', '0s')
        most = Math.max(most, own())
      }
    }
    const names = ['blog', 'docs', 'news', 'wiki'].slice(0, count)
    await Promise.all(names.map(deployMany))
    for (const name of names) await p2p('remove', name, '--yes')
    const left = await eventually(
      async () => own(),
      (size) => size === 0,
    ).catch(own)
    const isIntact = tags().includes(BASE)
    report(
      `${count} deploys of ${names.length} services: at most ${most} images on the node, ${left} after removal; the other image is ${isIntact ? 'intact' : 'gone'}`,
      left + Number(!isIntact),
    )
  }

  /** A client inserts rows throughout. The reboot kills the node and the database, and restarts the engine. */
  async function database(rowsPerPhase: number): Promise<void> {
    execFileSync('sh', ['-c', PACK_POSTGRES], { cwd })
    const manifest = { ports: { sql: 5432 }, permissions: { net: true }, container: {} }
    writeFileSync(join(cwd, 'db/manifest.json'), JSON.stringify(manifest))
    await deploy('db', DATABASE, 1)
    const place = {
      port: await freePort(),
      bind_address: '127.0.0.1',
      coordinator_addresses: [`127.0.0.1:${cluster.port}`],
    }
    await startNode(t, home.config('w2', { ...place, container_engine: host })).event('joined')
    const sql = async (statement: string): Promise<string> =>
      (await promisify(execFile)(`${POSTGRES}/psql`, ['-h', '127.0.0.1', '-U', 'postgres', '-Atc', statement])).stdout
    await eventually(() => sql('create table if not exists rows (id int)').catch(() => ''), Boolean)
    const acknowledged: number[] = []
    const client = { isDone: false }
    const writing = (async () => {
      for (let id = 0; !client.isDone; id++)
        await sql(`insert into rows values (${id})`).then(
          () => acknowledged.push(id),
          () => pause(200),
        )
    })()
    const reboot = async (): Promise<void> => {
      worker?.kill('SIGSTOP')
      engine.docker('kill', ...containers())
      worker?.kill('SIGKILL')
      await engine.stop()
      worker = startNode(t, cluster.files['w1'] as string)
      await engine.start()
    }
    const phases = [async () => {}, () => deploy('db', DATABASE, 2), reboot, () => p2p('move', 'db', 'w2')]
    try {
      for (const phase of phases) {
        await phase()
        const wanted = acknowledged.length + rowsPerPhase
        await eventually(
          async () => acknowledged.length,
          (count) => count >= wanted,
        )
      }
    } finally {
      client.isDone = true
      await writing
    }
    const stored = new Set((await sql('select id from rows')).split('\n'))
    const lost = acknowledged.filter((id) => !stored.has(String(id))).length
    report(
      `PostgreSQL: ${lost} of ${acknowledged.length} acknowledged rows lost in an update, a reboot and a move`,
      lost,
    )
    await remove('db')
  }

  const steps = [
    [transfer, flags.megabytes],
    [updates, flags.updates],
    [kills, flags.kills],
    [deploys, flags.deploys],
    [database, flags.rows],
  ] as const
  for (const [step, size] of steps) if (Number(size) > 0) await step(Number(size))
})
