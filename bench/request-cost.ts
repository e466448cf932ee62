/*
 * Compares a page of five queries behind our gateway and `uses` with the same app behind Traefik and a direct connection. The database is on
 * the app's machine, or on a second one, where the direct connection uses TLS. A second baseline has HAProxy on the app's machine before
 * PostgreSQL, as Patroni's users do. Machines are network namespaces. It also reports the CPU time that each process spends on a page under load.
 *   node --conditions=source bench/request-cost.ts [--rounds 5] [--seconds 3] [--only near|far] [--size 4000]
 */
import './support/prepare.ts'
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { chmodSync, globSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { build } from 'esbuild'
import { HAPROXY, TRAEFIK } from '../scripts/parts.ts'
import { makeNetwork, type TestMachine } from '../test/e2e/support/namespaces.ts'
import { type Cleanup, eventually, makeHome, p2pRunner, startNode } from '../test/e2e/support/node-process.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { spread } from './support/spread.ts'
import { execute } from './support/timed-builds.ts'

const { values: flags } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '3' },
    only: { type: 'string' },
    size: { type: 'string', multiple: true, default: ['4000', '1000000'] },
  },
})
const POSTGRES = '/usr/lib/postgresql/15/bin'
const AS_POSTGRES = ['setpriv', '--reuid=postgres', '--regid=postgres', '--init-groups']
const PORTS = { ours: 443, traefik: 9443, postgres: 5433, haproxy: 5440 }
const CONNECTIONS = 32
const WARM_UP_SECONDS = '6'
const SERVER = `const pool = new (require('pg').Pool)({ connectionString: process.env.DATABASE_URL })
const padding = Buffer.alloc(1e6, ' ')
require('http').createServer(async (request, response) => {
  const rows = []
  for (let n = 0; n < 5; n++) rows.push((await pool.query('SELECT $1::int, now()', [n])).rows)
  response.write(JSON.stringify(rows))
  response.end(padding.subarray(0, Number(request.url.split('?')[1] ?? 0)))
}).listen(process.env.PORT)`
/** Names a process by its command line. The first match counts. */
const ROLES = Object.entries({
  gateway: /gateway\.js/,
  Traefik: /traefik/,
  HAProxy: /haproxy/,
  shims: /shim\.js/,
  nodes: /p2p\.cjs/,
  app: /server\.js/,
  PostgreSQL: /postgres/,
})

const runOn = async ({ prefix: [program = '', ...args] }: TestMachine, ...command: string[]): Promise<string> =>
  (await execute(program, [...args, ...command], { cwd: '/' })).stdout

function startOn(
  cleanup: Cleanup,
  machine: TestMachine,
  command: string[],
  env: object = {},
  stop: NodeJS.Signals = 'SIGQUIT',
): void {
  const [program = '', ...args] = [...machine.prefix, ...command]
  const child = spawn(program, args, { cwd: '/', env: { ...process.env, ...env }, stdio: 'ignore' })
  cleanup.after(() => child.kill(stop))
}

/** Returns the CPU time in milliseconds of each role among this process's descendants. */
function cpuMsByRole(): Map<string, number> {
  const processes = readdirSync('/proc').flatMap((pid) => {
    try {
      const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ') ?? []
      const line = readFileSync(`/proc/${pid}/cmdline`, 'utf8')
      return {
        pid,
        parent: fields[1],
        line,
        ms: 10 * fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks), 0),
      }
    } catch {
      return []
    }
  })
  const times = new Map<string, number>()
  const own = new Set([String(process.pid)])
  for (const parent of own) {
    for (const { pid, line, ms } of processes.filter((each) => each.parent === parent)) {
      own.add(pid)
      const [role] = ROLES.find(([, pattern]) => pattern.test(line)) ?? []
      if (role) times.set(role, (times.get(role) ?? 0) + ms)
    }
  }
  return times
}

async function load(machine: TestMachine, url: string, connections: number, seconds = flags.seconds) {
  const before = cpuMsByRole()
  const output = await runOn(machine, 'wrk', '-t1', `-c${connections}`, `-d${seconds}s`, '--latency', url)
  assert.doesNotMatch(output, /Non-2xx|Socket errors/, output)
  const [, median, unit = ''] = /50%\s+([\d.]+)(\w+)/.exec(output) ?? []
  const count = Number(/(\d+) requests in/.exec(output)?.[1])
  return {
    medianMs: Number(median) * ({ us: 0.001, ms: 1 }[unit] ?? 1_000),
    rate: Number(/Requests\/sec:\s+([\d.]+)/.exec(output)?.[1]),
    micros: new Map([...cpuMsByRole()].map(([role, ms]) => [role, (1_000 * (ms - (before.get(role) ?? 0))) / count])),
  }
}

async function compare(machine: TestMachine, path: string): Promise<void> {
  const ours = `https://localhost:${PORTS.ours}${path}`
  const theirs = `https://localhost:${PORTS.traefik}${path}`
  const proxied = `https://localhost:${PORTS.traefik}/haproxy${path}`
  for (const url of [ours, theirs, proxied]) {
    await eventually(
      () =>
        runOn(machine, 'curl', '-fsko/dev/null', url).then(
          () => true,
          () => false,
        ),
      Boolean,
    )
    await load(machine, url, CONNECTIONS, WARM_UP_SECONDS)
  }
  const round = async () => ({
    single: await load(machine, ours, 1),
    singleBase: await load(machine, theirs, 1),
    singleProxied: await load(machine, proxied, 1),
    loaded: await load(machine, ours, CONNECTIONS),
    loadedBase: await load(machine, theirs, CONNECTIONS),
    loadedProxied: await load(machine, proxied, CONNECTIONS),
  })
  type Round = Awaited<ReturnType<typeof round>>
  const rounds: Round[] = []
  while (rounds.length < Number(flags.rounds)) rounds.push(await round())
  const of = (value: (one: Round) => number, digits = 2): string => spread(rounds.map(value), digits)
  const cpu = (side: 'loaded' | 'loadedBase'): string =>
    ROLES.filter(([role]) => rounds.some((one) => (one[side].micros.get(role) ?? 0) >= 10))
      .map(([role]) => `${role} ${of((one) => one[side].micros.get(role) ?? 0, 0)}`)
      .join(', ')
  console.log(`${path}, load average ${loadavg()[0]?.toFixed(1)}
  median page: ${of(({ single }) => single.medianMs)} ms, baseline ${of(({ singleBase }) => singleBase.medianMs)} ms, ratio ${of(({ single, singleBase }) => single.medianMs / singleBase.medianMs)}
  pages a second: ${of(({ loaded }) => loaded.rate, 0)}, baseline ${of(({ loadedBase }) => loadedBase.rate, 0)}, ratio ${of(({ loaded, loadedBase }) => loaded.rate / loadedBase.rate)}
  with HAProxy: ${of(({ singleProxied }) => singleProxied.medianMs)} ms, ratio to the baseline ${of(({ singleProxied, singleBase }) => singleProxied.medianMs / singleBase.medianMs)}; ${of(({ loadedProxied }) => loadedProxied.rate, 0)} pages a second, ratio ${of(({ loadedProxied, loadedBase }) => loadedProxied.rate / loadedBase.rate)}
  µs of CPU per page: ${cpu('loaded')}
  for the baseline: ${cpu('loadedBase')}`)
}

await withCleanup(async (cleanup) => {
  const plans = [{ eth0: '10.77.1.2/24' }, { eth0: '10.77.1.3/24' }]
  const [near, far] = makeNetwork(cleanup, plans, { hasRouter: false }) as [TestMachine, TestMachine]
  const home = makeHome(cleanup)
  const cwd = home.directory
  // PostgreSQL runs as its own user.
  const shared = mkdtempSync(join(tmpdir(), 'p2p-bench-'))
  cleanup.after(() => rmSync(shared, { recursive: true, force: true, maxRetries: 5 }))
  chmodSync(shared, 0o777)
  const cert = join(shared, 'cert.pem')
  const key = join(shared, 'key.pem')
  const server = join(cwd, 'app/server.js')
  const selfSigned = 'openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost'.split(
    ' ',
  )
  await runOn(
    near,
    ...AS_POSTGRES,
    ...selfSigned,
    '-addext',
    'subjectAltName=DNS:localhost',
    '-keyout',
    key,
    '-out',
    cert,
  )
  mkdirSync(join(cwd, 'app'))
  const stdin = { contents: SERVER, resolveDir: import.meta.dirname }
  await build({ stdin, bundle: true, platform: 'node', external: ['pg-native'], outfile: server, logLevel: 'error' })
  writeFileSync(join(cwd, 'app/package.json'), '{ "scripts": { "start": "node server.js" } }')

  const machines = { near, far }
  const roles = { near: { coordinator_mode: true }, far: { coordinator_addresses: [`${near.address}:8001`] } }
  for (const name of ['near', 'far'] as const) {
    // Only a node that is started as on a server has a shim.
    const node = startNode(cleanup, home.config(name, { port: 8001, ...roles[name] }), {
      prefix: machines[name].prefix,
      isAlone: true,
    })
    await eventually(
      async () => node.output(),
      (output) => /^Ready/m.test(output),
    )
  }
  const run = p2pRunner({ cwd, prefix: near.prefix })
  await run('login')
  await run('gateways', 'add', 'near')
  const layouts = Object.entries(machines).filter(([name]) => (flags.only ?? name) === name)
  const traefik = { routers: {} as Record<string, object>, services: {} as Record<string, object> }
  for (const [at, [name, machine]] of layouts.entries()) {
    const db = { database: 'postgres:15', label: { node: name } }
    const web = { path: '.', hosts: [`localhost/${name}`], env: { DATABASE_URL: '{url:db}' }, label: { node: 'near' } }
    writeFileSync(join(cwd, 'app/p2p.yaml'), JSON.stringify({ name, services: { db, web } }))
    await run('deploy', 'app')

    const data = join(shared, name)
    await runOn(machine, ...AS_POSTGRES, `${POSTGRES}/initdb`, '-D', data, '-A', 'trust', '--no-sync')
    writeFileSync(join(data, 'pg_hba.conf'), 'host all all all trust\n')
    const settings = { port: PORTS.postgres, listen_addresses: '*', ssl: 'on', ssl_cert_file: cert, ssl_key_file: key }
    const options = Object.entries(settings).map(([setting, value]) => `--${setting}=${value}`)
    startOn(cleanup, machine, [...AS_POSTGRES, `${POSTGRES}/postgres`, '-D', data, '-k', data, ...options])
    await eventually(
      () => runOn(machine, `${POSTGRES}/pg_isready`, '-h', data, '-p', `${PORTS.postgres}`).catch(() => ''),
      Boolean,
    )
    const [host, mode] = machine === near ? ['127.0.0.1', 'disable'] : [machine.address, 'no-verify']
    const direct = `${host}:${PORTS.postgres}`
    const proxy = `127.0.0.1:${PORTS.haproxy + at}`
    const proxyFile = join(cwd, `${name}.cfg`)
    const libraries = { LD_LIBRARY_PATH: globSync(join(HAPROXY, 'usr/lib/*-linux-gnu')).join(':') }
    const timeouts = ['connect', 'client', 'server'].map((side) => `timeout ${side} 30m`)
    writeFileSync(
      proxyFile,
      ['listen db', 'mode tcp', ...timeouts, `bind ${proxy}`, `server db ${direct}`, ''].join('\n'),
    )
    startOn(cleanup, near, [join(HAPROXY, 'usr/sbin/haproxy'), '-db', '-f', proxyFile], libraries, 'SIGTERM')

    for (const [path, address] of Object.entries({ [name]: direct, [`haproxy/${name}`]: proxy })) {
      const port = String(3_000 + Object.keys(traefik.services).length)
      const env = { PORT: port, DATABASE_URL: `postgres://postgres@${address}/?sslmode=${mode}` }
      startOn(cleanup, near, [process.execPath, server], env)
      traefik.routers[port] = { rule: `PathPrefix(\`/${path}\`)`, service: port, tls: {} }
      traefik.services[port] = { loadBalancer: { servers: [{ url: `http://127.0.0.1:${port}` }] } }
    }
  }
  await run('certs', 'add', '--cert', cert, '--key', key)
  const routes = join(cwd, 'routes.yaml')
  writeFileSync(routes, JSON.stringify({ http: traefik, tls: { certificates: [{ certFile: cert, keyFile: key }] } }))
  const offline = ['--global.checkNewVersion=false', '--global.sendAnonymousUsage=false']
  const entry = `--entryPoints.web.address=:${PORTS.traefik}`
  startOn(cleanup, near, [TRAEFIK, ...offline, entry, `--providers.file.filename=${routes}`])
  for (const [name] of layouts) for (const size of flags.size) await compare(near, `/${name}/?${size}`)
})
