/* One project with a site, a worker and a database, as its leader sees it. Only the nodes and the deploys are simulated. */
import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import type { ServerResponse } from 'node:http'
import { setImmediate } from 'node:timers/promises'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import type { ControlStore } from '../../../../src/base/store/control-store.ts'
import type { FailedTrial } from '../../../../src/deploy/contract/trial.ts'
import { ProjectStore, type Revision } from '../../../../src/deploy/coordinator/projects/project-store.ts'
import { projectTrials, trialStatus, trialSummary } from '../../../../src/deploy/coordinator/trials/revision-trials.ts'
import type { Host } from '../../../../src/gateway/contract/gateway-admin.ts'
import { collectFailingRoutes, collectMisses } from '../../../../src/gateway/coordinator/collect-routes.ts'
import { addFailedClient, clientNetwork } from '../../../../src/gateway/failed-clients.ts'
import type { GatewayRequest } from '../../../../src/gateway/process/host-headers.ts'
import { RequestLog } from '../../../../src/gateway/process/request-log.ts'
import { routeOf } from '../../../../src/gateway/process/route-counter.ts'
import { Traffic } from '../../../../src/gateway/process/traffic.ts'
import { RouteHistory } from '../../../../src/gateway/route-history.ts'
import type { LogFilter, LogLine } from '../../../../src/telemetry/contract/log-line.ts'
import type { Finding } from '../../../../src/telemetry/contract/problem.ts'
import { SlotHistory } from '../../../../src/telemetry/metrics/slot-history.ts'
import { ClusterProblems, type ClusterProblemsNeeds } from '../../../../src/telemetry/problems/cluster-problems.ts'
import { SiteWatch, type SiteWatchNeeds } from '../../../../src/telemetry/problems/site-watch.ts'
import type { SlowEvidence } from '../../../../src/telemetry/problems/slow-causes.ts'
import { Trials } from '../../../../src/telemetry/problems/trials.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const HOST = 'shop.example'
export const SHOP = { name: HOST, path: '/', service: 'web' } as Host
const ROLLOUT_MS = 4_000
const STORE = { transact: async () => {}, get: async () => undefined } as unknown as ControlStore

export class SimulatedResponse extends EventEmitter {
  statusCode = 200
  headers: readonly string[] = []
  location: string | undefined
  write(): void {}
  end(): void {}
  flushHeaders(): void {}

  getHeader(name: string): string | undefined {
    return name === 'location' ? this.location : undefined
  }

  hasHeader(name: string): boolean {
    return this.headers.includes(name)
  }
}

export class TrialWorld {
  readonly clock = new ManualClock()
  readonly traffic = new Traffic({ clock: this.clock, log: new RequestLog({ clock: this.clock, log: silentLogger }) })
  /** The revisions that the cluster has undone. */
  readonly undone: number[] = []
  undoError: Error | undefined
  isDatabaseDown = false
  hasHost = true
  /** Whether the site and the worker are TypeScript services. */
  usesSdk = false
  /** Whether the site is a program that uses `api`, which is a TypeScript service like the worker. */
  usesApi = false
  /** What the leader finds out when it asks why the site is slow. */
  evidence: SlowEvidence = { databases: [], client: undefined, cpu: [] }
  sites!: SiteWatch
  trials!: Trials
  #problems!: ClusterProblems
  readonly #records = new ProjectStore(STORE)
  readonly #routes = new RouteHistory(this.clock)
  readonly #log: LogLine[] = []
  readonly #calls = new SlotHistory()
  /** What the worker has printed. */
  readonly #output: Pick<LogLine, 'level' | 'timeMs'>[] = []
  #failedMs = -Infinity

  /** Starts with a first revision that has run for an hour. */
  /** @param ageMs how long ago the first revision was deployed */
  static async open(ageMs = 3_600_000): Promise<TrialWorld> {
    const world = new TrialWorld()
    world.#routes.setHosts(new Set([HOST]))
    await world.change()
    world.clock.advance(ageMs)
    await world.electLeader()
    return world
  }

  get history(): readonly Revision[] {
    return this.#records.revisions('shop')
  }

  get blamed(): number[] {
    return this.history.flatMap(({ number, trialFailure }) => (trialFailure ? number : []))
  }

  /** The revisions that users see as failed, whether or not they are blamed. */
  get failed(): number[] {
    return [...(trialSummary(this.history).failedTrials ?? [])]
  }

  get findings(): Finding[] {
    return [...this.sites.findings(), ...this.trials.findings()]
  }

  failureOf(number: number): FailedTrial {
    const revision = this.history.find((each) => each.number === number) as Revision
    return trialStatus('shop', revision, this.history, 0).failedTrial ?? assert.fail(`${number} has not failed`)
  }

  /** Replaces everything that a leader has only in memory. */
  async electLeader(): Promise<void> {
    await this.sites?.stop()
    const { clock } = this
    const log = {
      ...silentLogger,
      warning: (message: string, fields: object) => assert.fail(`${message}: ${JSON.stringify(fields)}`),
    }
    const trials = projectTrials(this.#records)
    const logs = {
      query: async (filter: LogFilter) => ({
        lines: this.#log.filter(({ timeMs }) => timeMs <= (filter.untilMs ?? Infinity)),
        total: this.#countOutput(filter),
        latest: 0,
      }),
    }
    const services = (): string[] => ['web', 'worker', 'db', ...(this.usesApi ? ['api'] : [])]
    const deployments = { list: () => services().map((service) => this.#statusOf(service)) }
    this.#problems = new ClusterProblems({ clock, logs, deployments, store: STORE } as unknown as ClusterProblemsNeeds)
    await this.#problems.load()

    const askGateway = async () => ({ routes: this.#routes.failing(HOST) })
    const askForMisses = async () => ({ misses: this.#routes.misses(HOST) })
    this.sites = new SiteWatch({
      clock,
      log,
      logs,
      hosts: () => (this.hasHost ? [{ host: HOST, service: 'web' }] : []),
      hasFailures: () => clock.nowMs() - this.#failedMs < 70_000,
      failingRoutes: () => collectFailingRoutes(['g'], askGateway, () => clock.wallMs()),
      misses: () => collectMisses(['g'], askForMisses, () => clock.wallMs()),
      slowRoutes: () => new Map(this.#routes.slow()),
      dominantClient: async () => this.evidence.client,
      cpuUse: (service: string) => this.evidence.cpu.filter((use) => use.service === service),
      activity: {
        supports: (service: string) => this.evidence.databases.some((each) => each.service === service),
        read: async () => this.evidence.databases[0]?.activity ?? new Promise(() => {}),
      },
      deployments,
      projects: { trials, get: () => undefined },
      makesCalls: ({ service }: { service: string }) =>
        service !== 'db' && (this.usesSdk || (this.usesApi && service !== 'web')),
    } as unknown as SiteWatchNeeds)
    this.trials = new Trials({
      clock,
      trials,
      log: silentLogger,
      sites: this.sites,
      logs,
      methodCalls: (service) => this.#calls.of(service),
      errorIntervals: () => this.#problems.errorIntervals,
      crashesOf: (service) => this.#problems.crashesOf(service),
      undo: async (_project, number) => {
        if (this.undoError) throw this.undoError
        this.undone.push(number)
        await this.change({ undoes: number })
      },
    })
    this.sites.onRound = (statuses) => this.trials.review(statuses)
    await this.sites.start()
  }

  /** Adds a revision that has just succeeded. */
  change(fields: Partial<Revision> = {}): Promise<void> {
    const endedAtMs = this.clock.wallMs()
    return this.#records.saveRevision('shop', {
      number: (this.history[0]?.number ?? 0) + 1,
      kind: 'deploy',
      state: 'succeeded',
      undo: 'auto',
      by: 'ada',
      atMs: endedAtMs - ROLLOUT_MS,
      endedAtMs,
      changedServices: ['web', 'worker'],
      effects: [],
      deployments: [],
      unlisted: [],
      hosts: [],
      secrets: {},
      definitions: [],
      ...fields,
    })
  }

  request(path: string, status: number, address: string): void {
    const route = this.traffic.routes.of(HOST, routeOf('GET', path), status)
    route.requests++
    if (status < 400) route.successes = (route.successes ?? 0) + 1
    if (status < 500) return

    route.failures++
    this.#failedMs = this.clock.nowMs()
    const client = clientNetwork(address)
    if (client) addFailedClient(route, client, 1)
  }

  /** Like {@link request}, but slower, because it passes through all of the gateway's counters. */
  visit(
    url: string,
    status: number,
    address: string,
    { headers = {}, responseHeaders = [] as string[], location = '' } = {},
  ): void {
    const request = { method: 'GET', url, headers: { host: HOST, ...headers } } as GatewayRequest
    const response = Object.assign(new SimulatedResponse(), {
      statusCode: status,
      headers: responseHeaders,
      location: location || undefined,
    })
    this.traffic.began(SHOP, request, response as unknown as ServerResponse, address)
    this.traffic.forwarded(response as unknown as ServerResponse, 'w1')
    response.end()
    response.emit('close')
    if (status >= 500) this.#failedMs = this.clock.nowMs()
  }

  /** Reports a call or a task of one of the worker's methods. */
  call(method: string, hasFailed: boolean): void {
    this.#calls.add('worker', method, this.clock.wallMs(), { requests: 1, failures: Number(hasFailed) })
  }

  /** Lets the worker print a line. */
  print(level: LogLine['level'], message: string): void {
    const line = {
      logger: 'Service.worker',
      nodeId: 'w1',
      level,
      message,
      timeMs: this.clock.wallMs(),
      fieldsJson: '{}',
    }
    this.#output.push(line)
    if (level !== 'INFO') this.#problems.count(line as LogLine)
  }

  /** Lets a service log an exception. */
  logError(service: string, message: string, error: Error): void {
    const fieldsJson = JSON.stringify({ error: { name: error.name, message: error.message, stack: error.stack } })
    const line = { logger: `Service.${service}`, level: 'ERROR', message, timeMs: this.clock.wallMs(), fieldsJson }
    this.#log.push(line as LogLine)
  }

  crash(service: string, ranMs: number, fields: object = {}): void {
    const exit = { event: 'service-ended', outcome: 'restarting', cause: 'exit', instance: `${service}#1` }
    const run = { reason: 'exited with code 1: TypeError: no address', ran_ms: ranMs, is_crash: true }
    const fieldsJson = JSON.stringify({ ...exit, ...run, ...fields })
    const line = {
      logger: 'Services',
      nodeId: 'w1',
      level: 'WARNING',
      timeMs: this.clock.wallMs(),
      fieldsJson,
    } as LogLine
    this.#log.push(line)
    this.#problems.count(line)
  }

  /** Lets time pass. @param act is called after each step, with the seconds that have passed */
  async run(seconds: number, act?: (passedS: number) => void, stepS = 1): Promise<void> {
    for (let passedS = stepS; passedS <= seconds; passedS += stepS) {
      this.clock.advance(stepS * 1_000)
      await setImmediate()
      act?.(passedS)
      this.reportRoutes()
    }
  }

  reportRoutes(): void {
    const routes = this.traffic.routes.take()
    const misses = this.traffic.takeMisses()
    if (routes.length + misses.length > 0) this.#routes.add(routes, misses)
  }

  /** Passes on everything that the gateway process has counted, as it does every 2 s. */
  report(): void {
    const { traffic, clock } = this
    if (traffic.take().get(HOST)?.failures) this.#failedMs = clock.nowMs()
    this.#routes.addWaits(traffic.waitTimes.take(clock.nowMs()))
    this.reportRoutes()
  }

  #countOutput({ service, level, sinceMs = 0, untilMs = Infinity }: LogFilter): number {
    const lines =
      service === 'worker' ? this.#output.filter(({ timeMs }) => timeMs >= sinceMs && timeMs <= untilMs) : []
    return lines.filter((line) => level === undefined || line.level !== 'INFO').length
  }

  #statusOf(service: string): object {
    const isDatabase = service === 'db'
    const uses = service === 'web' && this.usesApi ? { api: 'api' } : {}
    const deployment = { service, project: 'shop', uses, dependsOn: isDatabase ? [] : [{ service: 'db' }] }
    const healthy = isDatabase && this.isDatabaseDown ? 0 : 1
    return { deployment, healthy, wanted: 1, rollout: { state: 'succeeded', generation: 0 } }
  }
}
