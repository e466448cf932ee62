/*
 * Measures deploys beside Docker Compose and Docker Swarm, with default options. Three machines are network namespaces with a Docker each,
 * and the user has a fourth Docker. Needs root. Exits with 1 if a request failed during an update.
 *   node --conditions=source bench/orchestrators.ts [--rounds 3] [pull] [start] [kill] [update] [loss]
 */
import './support/prepare.ts'
import { eventually, makeHome, p2pRunner } from '../test/e2e/support/node-process.ts'
import { makeNetwork, type TestMachine } from '../test/e2e/support/namespaces.ts'
import { busyboxImage, startEngine, startEngineOn, type TestEngine } from '../test/e2e/support/engine.ts'
import { spawn } from 'node:child_process'
import { EventEmitter, once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { Agent, get } from 'node:https'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { startCluster } from '../test/e2e/support/cluster.ts'
import { pushImage, startRegistry } from '../test/e2e/support/registry.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { composeFile, DATABASE_BYTES, docker, IMAGE, PAGE, SERVER } from './support/compose-project.ts'
import { spread } from './support/spread.ts'

const SCENARIOS = ['pull', 'start', 'kill', 'update', 'loss']
const { values: flags, positionals } = parseArgs({
  options: { rounds: { type: 'string', default: '3' } },
  allowPositionals: true,
})
const unknown = positionals.filter((name) => !SCENARIOS.includes(name))
if (unknown.length > 0) throw new Error(`Unknown scenario: ${unknown.join(', ')}. Available: ${SCENARIOS.join(', ')}`)
const chosen = positionals.length > 0 ? positionals : SCENARIOS

const REGISTRY_PORT = 5_000
const WAIT_MS_MAX = 300_000

/** One service on the three machines. */
interface Orchestrator {
  name: string
  /** Resolves when the command returns. So does `update`. */
  create(count: number, hasClients?: boolean): Promise<unknown>
  update(edition: number): Promise<unknown>
  remove(): Promise<unknown>
  /** Whether it considers all three machines available. */
  isComplete: () => Promise<boolean>
}

const results = new Map<string, Map<string, number[]>>()

/** Records the seconds from now until each of the promises resolves, by the name of its row. */
async function measure(tool: string, rows: Record<string, Promise<unknown>>): Promise<void> {
  const startedMs = performance.now()
  await Promise.all(
    Object.entries(rows).map(async ([row, done]) => {
      await done
      const seconds = (performance.now() - startedMs) / 1_000
      const tools = results.get(row) ?? new Map<string, number[]>()
      results.set(row, tools.set(tool, [...(tools.get(tool) ?? []), seconds]))
      console.error(`${row}, ${tool}: ${seconds.toFixed(2)} s`)
    }),
  )
}

await withCleanup(async (t) => {
  const user = await startEngine('docker')
  t.after(() => user.stop())
  const home = makeHome(t)
  const cwd = home.directory
  const plans = [2, 3, 4].map((host) => ({ eth0: `10.77.1.${host}/24` }))
  const machines = makeNetwork(t, plans, { hasRouter: true }) as [TestMachine, TestMachine, TestMachine]
  const engines = (await Promise.all(machines.map(({ name }) => startEngineOn(name, join(cwd, name))))) as [
    TestEngine,
    TestEngine,
    TestEngine,
  ]
  t.after(() => Promise.all(engines.map((engine) => engine.stop())))
  const [manager] = engines
  await user.load(await busyboxImage(SERVER, [PAGE]), IMAGE)
  console.log((await user.client.version()).name)

  // The engines' events show what runs, whatever an orchestrator believes, and cost far less than polling.
  const running = new Map<string, TestEngine>()
  const changes = new EventEmitter()
  for (const engine of engines) {
    const filters = ['--filter=event=start', '--filter=event=die', '--format={{.Action}} {{.Actor.ID}}']
    const events = spawn('/usr/bin/docker', ['--host', `unix://${engine.socketPath}`, 'events', ...filters])
    t.after(() => void events.kill())
    createInterface(events.stdout).on('line', (line) => {
      const [action, id = ''] = line.split(' ')
      if (action === 'start') running.set(id, engine)
      else running.delete(id)
      changes.emit('change')
    })
  }
  const until = async (isReached: () => boolean): Promise<void> => {
    const signal = AbortSignal.timeout(WAIT_MS_MAX)
    while (!isReached()) await once(changes, 'change', { signal })
  }

  const [first, second, third] = machines
  const engineOf = (index: number) => ({ container_engine: `unix://${engines[index]?.socketPath}` })
  const cluster = await startCluster(t, home, {
    config: engineOf(0),
    workers: { w1: engineOf(1), w2: engineOf(2) },
    machines: { 'coordinator-1': first, w1: second, w2: third },
  })
  // As with Swarm, the commands run on the manager's machine.
  const env = { DOCKER_HOST: `unix://${user.socketPath}`, XDG_CACHE_HOME: join(cwd, 'cache') }
  const p2p = p2pRunner({ cwd, env, prefix: first.prefix })
  await p2p('login', '--credential-file', cluster.operatorFile)
  const deploy = (edition: number, ...more: string[]) =>
    p2p('deploy', '--image', IMAGE, '--name', 'web', '--grant', 'net', '--env', `EDITION=${edition}`, ...more)
  const ours: Orchestrator = {
    name: 'P2P Core',
    create: (count, hasClients) =>
      deploy(0, '--count', String(count), ...(hasClients ? ['--port', '80', '--host', 'web.example'] : [])),
    update: (edition) => deploy(edition),
    remove: () => p2p('remove', 'web', '--yes'),
    isComplete: async () => (await p2p('nodes', '-o', 'json')).match(/"status": *"alive"/g)?.length === 3,
  }
  const service = (...args: string[]) => docker(manager, 'service', ...args)
  const swarm: Orchestrator = {
    name: 'Swarm',
    create: (count) => service('create', '--name=web', `--replicas=${count}`, '--no-resolve-image', IMAGE),
    update: (edition) => service('update', `--env-add=EDITION=${edition}`, '--no-resolve-image', 'web'),
    remove: () => service('rm', 'web'),
    isComplete: async () => (await docker(manager, 'node', 'ls')).match(/\bReady\b/g)?.length === 3,
  }
  // Each of our services has a network of its own, in which Docker sets up a DNS server for every container. Its default bridge has none.
  const swarmWithNetwork: Orchestrator = {
    ...swarm,
    name: 'Swarm with a network',
    create: (count) =>
      service('create', '--name=web', `--replicas=${count}`, '--network=own', '--no-resolve-image', IMAGE),
  }
  if (chosen.some((name) => name !== 'pull')) {
    for (const engine of engines)
      await engine.load(await busyboxImage({ ...SERVER, Labels: { for: 'swarm' } }, [PAGE]), IMAGE)
    await docker(manager, 'swarm', 'init', `--advertise-addr=${first.address}`)
    const token = await docker(manager, 'swarm', 'join-token', '--quiet', 'worker')
    for (const engine of engines.slice(1)) await docker(engine, 'swarm', 'join', `--token=${token}`, first.address)
    await docker(manager, 'network', 'create', '--scope=swarm', '--driver=bridge', 'own')
  }

  async function clear(orchestrator: Orchestrator): Promise<void> {
    await orchestrator.remove()
    await until(() => running.size === 0)
    for (const engine of engines)
      await eventually(
        () => docker(engine, 'ps', '--all', '--quiet'),
        (ids) => ids === '',
      )
  }

  /** Both sides pull images of which no engine and no node has a layer. Ours goes first, while the user's engine still lacks them. */
  async function pull(round: number): Promise<void> {
    const push = async (name: string, files: Parameters<typeof busyboxImage>[1]): Promise<string> => {
      const { config, layers } = await busyboxImage(SERVER, files)
      // Padding after the end of an archive changes only its digest.
      const padded = layers.map((layer) => Buffer.concat([layer, Buffer.alloc(512 * round)]))
      const repository = `127.0.0.1:${REGISTRY_PORT}/${name}`
      await pushImage(repository, String(round), { config: JSON.parse(config), layers: padded })
      return `${repository}:${round}`
    }
    const content = readFileSync(process.execPath).subarray(0, DATABASE_BYTES)
    const database = await push('database', [PAGE, { name: 'etc/database', content }])
    const web = await push('web', [PAGE])
    const project = `pulled${round}`
    const file = join(cwd, `pulled${round}`, 'compose.yaml')
    mkdirSync(join(cwd, project))
    writeFileSync(file, composeFile(database, 1, web))
    const healthy = 'From a registry: eight containers are healthy'
    const returns = 'From a registry: the command returns'
    await until(() => running.size === 0)
    // The six containers without a health check start only when the other two are healthy. The rest of the command is our watch.
    await measure('P2P Core', {
      [healthy]: until(() => running.size === 8),
      [returns]: p2p('deploy', file, '--grant', 'net', '--label', 'node=w1'),
    })
    await p2p('remove', project, '--yes')
    await until(() => running.size === 0)
    const up = docker(user, 'compose', '--file', file, 'up', '--detach', '--wait')
    await measure('Compose', { [healthy]: up, [returns]: up })
    await docker(user, 'compose', '--file', file, 'down', '--rmi', 'all')
  }

  async function start(orchestrator: Orchestrator): Promise<void> {
    await measure(orchestrator.name, {
      '50 containers run': until(() => running.size === 50),
      '50 containers: the command returns': orchestrator.create(50),
    })
  }

  async function kill(orchestrator: Orchestrator): Promise<void> {
    await orchestrator.create(3)
    const [id, engine] = [...running].at(-1) as [string, TestEngine]
    process.kill(Number(await docker(engine, 'inspect', '--format={{.State.Pid}}', id)), 'SIGKILL')
    await measure(orchestrator.name, {
      'A killed container is replaced': until(() => !running.has(id) && running.size === 3),
    })
  }

  /** Only our update is under load, because Swarm's load balancer needs IPVS, which a kernel may lack. */
  async function update(orchestrator: Orchestrator): Promise<void> {
    await orchestrator.create(12, true)
    const stopClient = orchestrator === ours ? await startClient(first.controlAddress) : undefined
    const old = [...running.keys()]
    await measure(orchestrator.name, {
      '12 instances are updated': until(() => running.size === 12 && !old.some((id) => running.has(id))),
      '12 instances: the command returns': orchestrator.update(1),
    })
    await stopClient?.()
  }

  /** The machine falls silent, as after a power failure: it closes no connection. */
  async function loss(orchestrator: Orchestrator): Promise<void> {
    await orchestrator.create(6)
    third.setLink('eth0', 'down')
    const survivors = (): number => [...running.values()].filter((engine) => engine !== engines[2]).length
    await measure(orchestrator.name, { "A lost machine's containers run elsewhere": until(() => survivors() === 6) })
    // Otherwise the slower one would notice the loss only in the next measurement, and place nothing on that machine.
    for (const each of [ours, swarm]) await eventually(each.isComplete, (isComplete) => !isComplete)
    third.setLink('eth0', 'up')
    for (const each of [ours, swarm]) await eventually(each.isComplete, Boolean)
  }

  if (chosen.includes('update')) await p2p('gateways', 'add', 'coordinator-1')
  if (chosen.includes('pull')) {
    // Only a registry on loopback needs no TLS, so the user's engine and the command each get a server for the same files.
    mkdirSync(join(cwd, 'registry'))
    for (const prefix of [[], first.prefix])
      await startRegistry(t, join(cwd, 'registry'), { port: REGISTRY_PORT, prefix })
  }
  const scenarios = Object.entries({ start, kill, update, loss }).filter(([name]) => chosen.includes(name))
  for (let round = 1; round <= Number(flags.rounds); round++) {
    if (chosen.includes('pull')) await pull(round)
    await until(() => running.size === 0)
    for (const [name, scenario] of scenarios) {
      const all = name === 'start' ? [ours, swarm, swarmWithNetwork] : [ours, swarm]
      for (const orchestrator of round % 2 === 1 ? all : all.toReversed()) {
        await scenario(orchestrator)
        await clear(orchestrator)
      }
    }
  }
})

for (const [row, tools] of results)
  console.log(`${row}: ${[...tools].map(([tool, seconds]) => `${tool} ${spread(seconds, 1)} s`).join(', ')}`)

/** Sends about 20 requests a second through the gateway. @returns a function that stops it and reports the failures */
async function startClient(host: string): Promise<() => Promise<void>> {
  const agent = new Agent({ keepAlive: true, servername: 'web.example', rejectUnauthorized: false })
  const ask = (): Promise<string> =>
    new Promise<string>((resolve, reject) => {
      const options = { agent, host, headers: { host: 'web.example' } }
      get(options, (response) => resolve(text(response).then(() => String(response.statusCode)))).on('error', reject)
    }).catch(String)
  await eventually(ask, (status) => status === '200')
  const statuses: string[] = []
  const stopped = new AbortController()
  const asking = (async () => {
    for (; !stopped.signal.aborted; await pause(50)) statuses.push(await ask())
  })()
  return async () => {
    stopped.abort()
    await asking
    agent.destroy()
    const failures = statuses.filter((status) => status !== '200')
    console.log(`${failures.length} of ${statuses.length} requests failed ${[...new Set(failures)].join(', ')}`)
    if (failures.length > 0) process.exitCode = 1
  }
}
