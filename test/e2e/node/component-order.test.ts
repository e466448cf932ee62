import assert from 'node:assert/strict'
import { once } from 'node:events'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import type { Component } from '../../../src/base/component.ts'
import { loadConfig } from '../../../src/config/index.ts'
import { type NodeEvent, runNode } from '../../../src/node/index.ts'
import { ComponentStack } from '../../../src/node/lifecycle.ts'
import { freePort } from '../support/node-process.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

/** Names of the components of one stack, in the order in which they started and stopped. */
interface Recorded {
  started: string[]
  stopped: string[]
}

const NODE = `
  write-watch, control, coordination, kept revocations, identity,
  transport, peers, cache, disk reserve, uses, port guard,
  artifact store, bundle folders, bundle folders, task queues, coordinator,
  tunnels, service, gossip, kept neighbours, log-shipper, path optimiser, path monitor,
  revocations, known coordinators, CA of the cluster, record, certificate record, tasks,
  control plane, deploy-agent, builds, program-agent, bundle mirror, gateway, machine-sampler, metrics-reporter`
const API = 'revoked access tokens, sign-ins, http'

const CONTROL_PLANE = `
  recovery, certificate authority, bans, enrolment, acme server, token-issuer, people,
  machine installer, uploads, built-in services, authority record,
  kept members, CA rotation, orchestrator, upgrades, cluster-tasks, gateway admin, site watch, timeline-sources, kept-traces, alerts, backups,
  unrecorded certificates, state files, repositories, templates, update checks`
const COORDINATOR_STORES = 'timeline, history copier, log-store, metric-store, built-in services, artifact repository'

function namesIn(text: string): string[] {
  return text.trim().split(/,\s+/)
}

/** Runs a node in this process until it has joined its cluster (`until`), then stops it. */
async function run(
  t: TestContext,
  flags: Record<string, unknown>,
  until: NodeEvent['type'],
  during: () => Promise<void> = async () => {},
): Promise<Recorded[]> {
  const stacks = new Map<ComponentStack, Recorded>()
  // oxlint-disable-next-line typescript/unbound-method -- called with its `this` below
  const start = ComponentStack.prototype.start
  const spy = t.mock.method(ComponentStack.prototype, 'start', function (this: ComponentStack, component: Component) {
    const stop = component.stop.bind(component)
    const recorded = stacks.get(this) ?? { started: [], stopped: [] }
    stacks.set(this, recorded)
    recorded.started.push(component.name)
    component.stop = () => {
      recorded.stopped.push(component.name)
      return stop()
    }
    return start.call(this, component)
  })
  const events = new EventTarget()
  const end = new AbortController()
  const reached = once(events, until)
  const running = runNode({
    config: loadConfig({ flags: { bind_address: '127.0.0.1', challenge_port: 0, ...flags } }),
    unlock: { kind: 'password', password: 'a password for this test' },
    joinToken: undefined,
    cannotRestart: 'it is a test',
    signal: end.signal,
    onEvent: ({ type }) => void events.dispatchEvent(new Event(type)),
    onLine: () => {},
  })
  await Promise.race([reached, running.then((code) => assert.fail(`the node exited with code ${code}`))])
  // Components that start after this point belong to another node.
  spy.mock.restore()
  await during()
  end.abort(new Error('the test is over'))
  assert.equal(await running, 0)
  return [...stacks.values()]
}

test('components start in this order on a coordinator and on a worker, and stop in reverse', async (t) => {
  const directory = temporaryDirectory(t, 'p2p-order-')
  const port = await freePort()
  const dnsPort = await freePort()
  let worker: Recorded[] = []
  const coordinator = await run(
    t,
    { node_id: 'c1', coordinator_mode: true, port, state_directory: join(directory, 'c1'), dns_port: dnsPort },
    'ready',
    async () => {
      const address = `127.0.0.1:${port}`
      const flags = { node_id: 'w1', coordinator_addresses: [address], state_directory: join(directory, 'w1') }
      worker = await run(t, { ...flags, port: await freePort() }, 'joined')
    },
  )
  assert.deepEqual(
    coordinator.map(({ started }) => started),
    [
      `vault, recovery, audit, ${NODE.replace('task queues,', 'recovery, task queues,')}, dns, ${API}`,
      CONTROL_PLANE,
      COORDINATOR_STORES,
    ].map(namesIn),
  )
  assert.deepEqual(
    worker.map(({ started }) => started),
    [namesIn(`vault, audit, ${NODE}, ${API}`)],
  )
  for (const { started, stopped } of [...coordinator, ...worker]) {
    // Running tasks finish before anything stops, because their outcomes must be stored.
    const early = started.filter((name) => name === 'tasks')
    assert.deepEqual(stopped, [...early, ...started.toReversed()])
  }
})
