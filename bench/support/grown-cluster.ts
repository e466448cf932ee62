/*
 * A cluster with many projects, all deployed through the API. Each has a site with a host, a worker, two yearly cron
 * jobs, 40 secrets and a deploy token. The site and the worker are real processes, but only sleep. There are no
 * visitors, databases, backups, builds or repositories.
 */
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { startForEtcd } from '../../test/e2e/support/coordinators.ts'
import { send, upload } from '../../test/e2e/support/deployments.ts'
import { type Cleanup, eventually, freePort, type StartOptions } from '../../test/e2e/support/node-process.ts'
import { cpuMs, peakResidentBytes, residentBytes } from '../real-cluster/process-usage.ts'
import { spread } from './spread.ts'

const STANDBYS = ['c2', 'c3']
const WORKERS = ['w1', 'w2', 'w3', 'w4', 'w5', 'w6', 'w7']
const KEYS = ['web', 'worker', 'report', 'cleanup']
const JOB = { kind: 'cron', schedule: '0 3 1 7 *', time_zone: 'UTC', retries: 0 }
const SECRETS_PER_SERVICE = 10
const CONCURRENT_DEPLOYS = 6
const IDLE_MS = 20_000
const MB = 1_000_000

/** The project that is measured. Its site answers requests, and passes the page check. */
const SHOP = 'shop'
const SERVER = "require('node:http').createServer((_, response) => response.end('ok')).listen(process.env.PORT)"

type Nodes = Awaited<ReturnType<typeof startForEtcd>>

export class GrownCluster {
  readonly nodes: Nodes
  #projects = 1
  #lastToken = ''

  private constructor(nodes: Nodes) {
    this.nodes = nodes
  }

  static async start(cleanup: Cleanup, start?: StartOptions): Promise<GrownCluster> {
    const others = Object.fromEntries([...STANDBYS, ...WORKERS].map((nodeId) => [nodeId, {}]))
    const cluster = new GrownCluster(await startForEtcd(cleanup, others, start))
    await cluster.nodes.run('coordinators', 'add', ...STANDBYS)
    await cluster.nodes.until('c1', (view) => view.leader === 'c1' && view.failures_tolerated === 1)

    const ports = ['--http-port', String(await freePort()), '--https-port', String(await freePort())]
    await cluster.nodes.run('gateways', 'add', 'c1', ...ports)
    await cluster.#addSecrets(SHOP)
    await cluster.deployShop()
    return cluster
  }

  async growTo(projects: number): Promise<void> {
    const first = { projects: this.#projects, atMs: performance.now(), cpuMs: this.#cpuMs() }
    const addProjects = async (): Promise<void> => {
      while (this.#projects < projects) {
        const number = ++this.#projects
        // An access token expires after ten minutes.
        if (number % 20 === 0) await this.nodes.signInAt('c1')
        await this.#addProject(`client${number}`)
      }
    }
    await Promise.all(Array.from({ length: CONCURRENT_DEPLOYS }, addProjects))

    const eachMs = (this.#cpuMs() - first.cpuMs) / (projects - first.projects)
    console.log(
      `${projects} projects after ${secondsSince(first.atMs)} s; ${eachMs.toFixed(0)} ms of CPU for each new one`,
    )
    // The newest token is not in the leader's gossip record, so a worker has to fetch it.
    await send({ ...this.nodes.apiOf('w1'), accessToken: this.#lastToken }, 'GET', '/auth/session')
  }

  async measure(deploys: number): Promise<{ deployMs: number; peakMb: number }> {
    // The first deploy warms up the code.
    await this.deployShop()
    const beforeIdleMs = this.#cpuMs()
    await pause(IDLE_MS)
    const idlePercent = (100 * (this.#cpuMs() - beforeIdleMs)) / IDLE_MS

    const timesMs: number[] = []
    for (let i = 0; i < deploys; i++) {
      const beforeMs = this.#cpuMs()
      await this.deployShop()
      timesMs.push(this.#cpuMs() - beforeMs)
    }

    const { pid } = this.nodes.node('c1')
    const peakMb = Math.round(peakResidentBytes(pid) / MB)
    console.log(`  CPU per deploy: ${spread(timesMs, 0)} ms; idle: ${idlePercent.toFixed(1)}%`)
    console.log(`  Memory: ${Math.round(residentBytes(pid) / MB)} MB, peak ${peakMb} MB; load ${loadavg()[0]}`)
    return { deployMs: timesMs.toSorted((a, b) => a - b)[deploys >> 1] ?? 0, peakMb }
  }

  /** @returns the time until another coordinator has stored a change and listed every project */
  async replaceLeader(): Promise<number> {
    const serves = async (nodeId: string): Promise<boolean> => {
      const api = this.nodes.apiOf(nodeId)
      await send(api, 'PUT', '/api/secrets', { secrets: [{ name: 'client2/WEB_0', value: 'changed' }] })
      const { projects } = await send<{ projects: unknown[] }>(api, 'GET', '/api/projects')
      return projects.length === this.#projects
    }

    const killedMs = performance.now()
    this.nodes.node('c1').kill('SIGKILL')
    await eventually(() => Promise.any(STANDBYS.map(serves)).catch(() => false), Boolean)
    const takeoverMs = performance.now() - killedMs
    console.log(`A new leader served after ${secondsSince(killedMs)} s`)

    await this.deployShop()
    console.log(`It completed a deploy after ${secondsSince(killedMs)} s`)
    return takeoverMs
  }

  /** Deploys new code to all four services. */
  async deployShop(): Promise<void> {
    const folder = join(this.nodes.cwd, SHOP)
    const own = {
      web: { command: 'node server.js', hosts: ['shop.example'], 'healthy-for': '1s' },
      worker: { command: 'sleep 86400', 'healthy-for': '1s' },
      report: { command: 'true', cron: JOB.schedule },
      cleanup: { command: 'true', cron: JOB.schedule },
    }
    const services = Object.entries(own).map(([key, keys]) => [
      key,
      { path: 'app', label: { role: 'worker' }, secrets: secretsOf(SHOP, key), ...keys },
    ])

    mkdirSync(join(folder, 'app'), { recursive: true })
    writeFileSync(join(folder, 'app/server.js'), `${SERVER} // ${performance.now()}`)
    writeFileSync(join(folder, 'p2p.yaml'), JSON.stringify({ name: SHOP, services: Object.fromEntries(services) }))
    await this.nodes.run('deploy', SHOP)
  }

  async #addProject(project: string): Promise<void> {
    const api = this.nodes.apiOf('c1')
    const account = { name: `${project}-ci`, program: 'deploy', projects: [project] }
    const { token } = await send<{ token: string }>(api, 'POST', '/api/users', account)
    await this.#addSecrets(project)

    const services = []
    for (const key of KEYS) services.push(await this.#uploadService(project, key))
    const { operation } = await send<{ operation: { id: number } }>(api, 'PUT', `/api/projects/${project}`, {
      services,
    })

    let status = { state: 'running' }
    while (status.state === 'running') {
      await pause(1_000)
      status = await send(api, 'GET', `/api/operations/${operation.id}`)
    }
    assert.equal(status.state, 'succeeded', JSON.stringify(status))
    this.#lastToken = token
  }

  async #uploadService(project: string, key: string): Promise<object> {
    const service = `${project}-${key}`
    const manifest = { name: service, version: '1.0.0', exec: { command: 'sleep', args: ['86400'] } }
    const request = {
      artifact: await upload(this.nodes.apiOf('c1'), join(this.nodes.cwd, service), { 'manifest.json': manifest }),
      count: 1,
      placement: { labels: { role: 'worker' } },
      secrets: secretsOf(project, key),
      healthy_ms: 0,
    }
    if (key === 'web')
      return { service, request: { ...request, check: false }, hosts: [{ host: `${project}.example` }] }
    return { service, request: key === 'worker' ? request : { ...request, job: JOB } }
  }

  async #addSecrets(project: string): Promise<void> {
    const names = KEYS.flatMap((key) => Object.values(secretsOf(project, key)))
    const secrets = names.map((name) => ({ name, value: crypto.randomUUID() }))
    await send(this.nodes.apiOf('c1'), 'PUT', '/api/secrets', { secrets })
  }

  #cpuMs(): number {
    return cpuMs(this.nodes.node('c1').pid)
  }
}

function secretsOf(project: string, key: string): Record<string, string> {
  const names = Array.from({ length: SECRETS_PER_SERVICE }, (_, index) => `${key.toUpperCase()}_${index}`)
  return Object.fromEntries(names.map((name) => [name, `${project}/${name}`]))
}

function secondsSince(momentMs: number): string {
  return ((performance.now() - momentMs) / 1_000).toFixed(1)
}
