import { join } from 'node:path'
import { type DeploymentStatus, ended, send, statusOf, upload } from '../../e2e/support/deployments.ts'
import { getJson, type NodeApi, signIn } from '../../e2e/support/node-api.ts'
import { MARK_VARIABLE } from '../../../src/runtime/processes/orphan-reaper.ts'
import { processesWith } from '../../../src/runtime/processes/linux-processes.ts'
import {
  type Cleanup,
  eventually,
  freePort,
  type Home,
  makeHome,
  type NodeProcess,
  startNode,
} from '../../e2e/support/node-process.ts'

/** Node ID of the coordinator. */
export const COORDINATOR = 'c1'

/** The files in a service's directory, by name. */
export type ServiceFiles = Record<string, string | object>

export interface LiveClusterOptions {
  workers: readonly string[]
  /** Path to the `p2p` command of another installation. */
  command?: string | undefined
}

/** A cluster of real nodes. Killed nodes are restarted, as an init system would do. */
export class LiveCluster {
  readonly home: Home
  readonly #cleanup: Cleanup
  readonly #options: LiveClusterOptions
  readonly #files = new Map<string, string>()
  readonly #nodes = new Map<string, NodeProcess>()
  /** Every process that has been started, in order. */
  readonly #history: { name: string; node: NodeProcess }[] = []
  /** Nodes that were stopped deliberately and must not be restarted. */
  readonly #away = new Set<string>()
  readonly #crashes: string[] = []
  #api: NodeApi | undefined
  #isEnding = false

  /** @param cleanup stops the nodes and removes their files */
  constructor(cleanup: Cleanup, options: LiveClusterOptions) {
    this.home = makeHome(cleanup)
    this.#cleanup = cleanup
    this.#options = options
    cleanup.after(() => {
      this.#isEnding = true
    })
  }

  /** The coordinator's API, authenticated as the operator. */
  get api(): NodeApi {
    if (!this.#api) throw new Error('the cluster was not started')
    return this.#api
  }

  async start(): Promise<void> {
    const port = await freePort()
    const common = { bind_address: '127.0.0.1', rate_limit_enabled: false }
    this.#files.set(COORDINATOR, this.home.config(COORDINATOR, { ...common, port, coordinator_mode: true }))
    for (const name of this.#options.workers) {
      const own = { port: await freePort(), coordinator_addresses: [`127.0.0.1:${port}`] }
      this.#files.set(name, this.home.config(name, { ...common, ...own }))
    }
    const { url, operatorFile } = await this.#run(COORDINATOR).ready()
    this.#api = { ...(await signIn(url, operatorFile as string)), url }
    const { workers } = this.#options
    await Promise.all(workers.map((name) => this.#run(name).ready()))
    await eventually(
      () => getJson<{ nodes: { status: string }[] }>(this.api, '/cluster/nodes'),
      ({ nodes }) => nodes.filter(({ status }) => status === 'alive').length > workers.length,
    )
  }

  /** Returns the PID of the node's current process. */
  pid(name: string): number {
    return (this.#nodes.get(name) as NodeProcess).pid
  }

  /** Lists the nodes that have exited without being killed or taken away. */
  crashes(): readonly string[] {
    return this.#crashes
  }

  /** Returns what every process of every node has printed. */
  output(): string {
    return this.#history.map(({ name, node }) => `--- ${name}, process ${node.pid}\n${node.output()}`).join('')
  }

  /** Stops a node until `bringBack` is called. */
  async takeAway(name: string): Promise<void> {
    this.#away.add(name)
    await (this.#nodes.get(name) as NodeProcess).stop()
  }

  async bringBack(name: string): Promise<void> {
    this.#away.delete(name)
    await this.#run(name).ready()
  }

  /** Returns the PIDs of the service processes on one node, or on all nodes. */
  serviceProcesses(node?: string): Promise<number[]> {
    const directory = node === undefined ? join(this.home.directory, 'data') : this.stateOf(node)
    return processesWith(MARK_VARIABLE, (mark) => mark.startsWith(`${directory}/`))
  }

  /** Returns the node's state directory. */
  stateOf(name: string): string {
    return join(this.home.directory, 'data', name)
  }

  /** Uploads the files as a bundle and deploys it. Settings omitted from `body` are unchanged. */
  async deploy(service: string, files: ServiceFiles, body: object = {}): Promise<void> {
    const artifact = await upload(this.api, join(this.home.directory, service), files)
    await send(this.api, 'PUT', `/api/deployments/${service}`, { ...body, artifact })
  }

  status(service: string): Promise<DeploymentStatus> {
    return statusOf(this.api, service)
  }

  /** Waits for the service's rollout to finish. @throws if it did not succeed */
  async rolledOut(service: string): Promise<void> {
    const { state, reason } = await ended(this.api, service)
    if (state !== 'succeeded') throw new Error(`the rollout of ${service} finished in state ${state}: ${reason}`)
  }

  #run(name: string): NodeProcess {
    const { command } = this.#options
    const node = startNode(this.#cleanup, this.#files.get(name) as string, command === undefined ? {} : { command })
    this.#nodes.set(name, node)
    this.#history.push({ name, node })
    void node.exited.then((cause) => {
      if (this.#isEnding || this.#away.has(name)) return
      if (cause !== 'SIGKILL') this.#crashes.push(name)
      this.#run(name)
    })
    return node
  }
}
