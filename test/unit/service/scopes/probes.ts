import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { applyScopes } from '../../../../src/deploy/agent/plan-scopes.ts'
import type { NodePlan } from '../../../../src/deploy/model.ts'
import { systemRandom } from '../../../../src/platform/index.ts'
import { defineService, method } from '../../../../src/service/index.ts'
import type { ServiceEvents } from '../../../../src/service/sdk/index.ts'
import { NodeTasks, taskMethods } from '../../../../src/tasks/index.ts'
import { memoryTaskDisk } from '../../../../src/testing/memory-task-disk.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryNetwork } from '../support/memory-peers.ts'
import { introduce, startNode, type TestNode, turn } from '../support/node.ts'

type Methods = Record<string, (params: object) => Promise<unknown>>

export interface Probe {
  proxy: Record<string, Methods & { later: Methods }>
  events: ServiceEvents
}

/** What the probes share with the test, which runs in the same thread. */
const shared = { probes: new Map<string, Probe>(), received: [] as string[] }
Object.assign(globalThis, { scopeProbes: shared })

const source = (name: string): string => `
import { defineService, method } from 'p2p-core/service'
const { probes, received } = globalThis.scopeProbes
const note = (kind) => ({ label }) => void received.push(\`\${label} \${kind} -> ${name}\`)
export default defineService({
  name: '${name}', version: '1.0.0', description: 'Records what it receives',
  initialize(service) {
    probes.set('${name}', service)
    service.events.subscribe('news', note('balanced'))
    service.events.subscribe('news', note('all'), { delivery: 'all' })
  },
  methods: {
    open: method({ description: 'x', public: true, handler: note('open') }),
    inner: method({ description: 'x', handler: note('inner') }),
    listed: method({ description: 'x', public: true, callers: ['a'], handler: note('listed') }),
    heard: method({ description: 'x', on: 'news', handler: note('on') }),
  },
})
`

/** Runs the services in some nodes' plans as probes, with the real router, event hub and task queue, on an in-memory network. */
export class Probes {
  readonly #running: { node: TestNode; tasks: NodeTasks }[] = []

  async start(directory: string, plans: ReadonlyMap<string, NodePlan | undefined>): Promise<void> {
    shared.probes.clear()
    const clock = new ManualClock()
    const network = new MemoryNetwork()
    for (const [nodeId, plan] of plans) {
      const servicesDirectory = join(directory, nodeId, 'services')
      for (const { service } of plan?.assignments ?? []) {
        mkdirSync(join(servicesDirectory, service), { recursive: true })
        writeFileSync(join(servicesDirectory, service, 'main.js'), source(service))
      }

      const node = await startNode({ nodeId, clock, network, servicesDirectory, random: systemRandom })
      applyScopes(node.manager, node.manager.host, plan)
      await node.manager.settled()
      this.#running.push({ node, tasks: await startTasks(node) })
    }
    introduce(...this.#running.map(({ node }) => node))
  }

  of(service: string): Probe {
    const probe = shared.probes.get(service)
    if (!probe) throw new Error(`${service} has not started`)
    return probe
  }

  /** Waits until no message is on its way. @returns what was received since the last call */
  async received(): Promise<string[]> {
    for (let before = -1; before !== shared.received.length; ) {
      before = shared.received.length
      for (let i = 0; i < 50; i++) await turn()
    }
    return shared.received.splice(0).sort()
  }

  async stop(): Promise<void> {
    for (const { tasks } of this.#running) await tasks.close()
    for (const { node } of this.#running) await node.manager.stop()
  }
}

async function startTasks({ clock, manager, membership, identity }: TestNode): Promise<NodeTasks> {
  const tasks = new NodeTasks(
    {
      clock,
      random: systemRandom,
      log: silentLogger,
      membership,
      calls: manager,
      scopes: manager.scopes,
      targets: manager.taskTargets,
      disk: memoryTaskDisk(identity.nodeId),
      openDatabase: () => Promise.reject(new Error('no project has a database')),
      announce: async () => {},
    },
    identity,
  )
  const readLogs = method({
    description: 'Stands for the built-in methods that a viewer may call',
    public: true,
    requiredRole: 'viewer',
    handler: (params) => void shared.received.push(`${(params as { label: string }).label} open -> system`),
  })
  const methods = { ...taskMethods(tasks, identity.nodeId), open: readLogs }
  await manager.replace([defineService({ name: 'system', version: '1.0.0', description: 'x', methods })])
  await tasks.start()
  return tasks
}
