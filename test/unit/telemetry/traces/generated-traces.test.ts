/* Runs generated trees of calls and events on three nodes, and compares the waterfall and the map with the tree. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineService, method, type ServiceDefinition } from '../../../../src/service/index.ts'
import { ServiceError, z } from '../../../../src/service/sdk/index.ts'
import type { ServiceRuntime } from '../../../../src/service/sdk/service-runtime.ts'
import type { TraceStep } from '../../../../src/telemetry/contract/trace-schemas.ts'
import { fc } from '../../../support/fast-check.ts'
import { call, TRACE } from '../../service/support/node.ts'
import { startTracedCluster } from './traced-cluster.ts'

const PLACES = { 'shop-a': 0, 'shop-b': 1, 'shop-c': 1, 'blog-d': 2 }
type Service = keyof typeof PLACES
const SERVICES = Object.keys(PLACES) as Service[]

interface Work {
  service: Service
  kind: 'call' | 'event'
  fails: boolean
  children: Work[]
}

function workOf(depth: number): fc.Arbitrary<Work> {
  return fc.record({
    service: fc.constantFrom(...SERVICES),
    kind: fc.constantFrom('call', 'call', 'event'),
    fails: fc.integer({ min: 0, max: 7 }).map((number) => number === 3),
    children: depth === 0 ? fc.constant([]) : fc.array(workOf(depth - 1), { maxLength: 3 }),
  })
}

/** A caller survives the failure of what it calls, so only one node may know of it. */
async function perform({ fails, children }: Work, { proxy, events }: ServiceRuntime): Promise<void> {
  const proxies = proxy as Record<Service, { run(work: Work): Promise<void> }>
  const start = (child: Work): Promise<void> =>
    child.kind === 'call' ? proxies[child.service].run(child) : events.publish(`to.${child.service}`, child)

  await Promise.allSettled(children.map(start))
  if (fails) throw new ServiceError('PLANNED', 'It was to fail')
}

function serviceNamed(name: Service): ServiceDefinition {
  return defineService({
    name,
    version: '1.0.0',
    description: 'Performs generated work',
    initialize: (service) => void service.events.subscribe(`to.${name}`, (work) => perform(work as Work, service)),
    methods: {
      run: method({
        description: 'Performs the work',
        public: true,
        params: z.any(),
        handler: (work: Work, { service }) => perform(work, service),
      }),
    },
  })
}

const textOf = (label: string, children: string[]): string => `${label}(${children.sort().join()})`

function expectedText({ service, kind, fails, children }: Work): string {
  return textOf(`${kind} ${service} n${PLACES[service]} ${fails}`, children.map(expectedText))
}

function shownText(steps: readonly TraceStep[], at = 0): string {
  const { kind, service, node_id: nodeId, error, depth } = steps[at] as TraceStep
  const children: string[] = []
  for (let next = at + 1; (steps[next]?.depth ?? 0) > depth; next++)
    if (steps[next]?.depth === depth + 1) children.push(shownText(steps, next))
  return textOf(`${kind} ${service} ${nodeId} ${error !== undefined}`, children)
}

function allOf(work: Work, from?: Service): (Work & { from: Service | undefined })[] {
  return [{ ...work, from }, ...work.children.flatMap((child) => allOf(child, work.service))]
}

test('a trace is stored whole if any step fails, and otherwise not at all', async () => {
  const seen = { succeeded: 0, failedOnOneOfThreeNodes: 0 }

  const property = fc.asyncProperty(workOf(3), async (generated) => {
    const work = { ...generated, kind: 'call' as const }
    const all = allOf(work)
    const ofNodes = [0, 1, 2].map((node) => SERVICES.filter((name) => PLACES[name] === node).map(serviceNamed))
    const { leader, logs, settle, readerOf } = await startTracedCluster(ofNodes)
    await call(leader, `${work.service}/run`, work).catch(() => {})
    await settle()

    const recent = await readerOf().get(TRACE)
    assert.equal(shownText(recent.steps), expectedText(work))
    assert.deepEqual([recent.steps.length, recent.notes], [all.length, []])

    const ofBlog = all.filter(
      ({ service, from, kind }) => service === 'blog-d' || (from === 'blog-d' && kind === 'call'),
    )
    const forBlog = await readerOf({ visible: ['blog-d'] })
      .get(TRACE)
      .catch(() => undefined)
    assert.equal(forBlog?.steps.length ?? 0, ofBlog.length, 'its own steps, and the calls that it sent')
    assert.ok(forBlog?.steps.every(({ service, error }) => service === 'blog-d' || !error?.stack) ?? true)

    const edges = all.filter(({ from, service, kind }) => from !== service || kind === 'event')
    const expectedFlows = [...Map.groupBy(edges, ({ from, service, kind }) => `${from} ${service} ${kind}`)].map(
      ([edge, each]) => `${edge} ${(each.filter(({ fails }) => fails).length / each.length).toFixed(2)}`,
    )
    const { flows } = await readerOf().flows(undefined)
    const shownFlows = flows.map(
      ({ from, to, kind, error_ratio: ratio }) => `${from} ${to} ${kind} ${ratio.toFixed(2)}`,
    )
    assert.deepEqual(shownFlows.sort(), expectedFlows.sort())

    const failed = all.filter(({ fails }) => fails)
    if (failed.length === 0) {
      seen.succeeded++
      return assert.deepEqual(logs.lines, [])
    }

    const stored = await readerOf({ hasMemory: false }).get(TRACE)
    assert.equal(shownText(stored.steps), expectedText(work))
    assert.equal(stored.steps.length, all.length)
    if (failed.length === 1 && new Set(all.map(({ service }) => PLACES[service])).size === 3)
      seen.failedOnOneOfThreeNodes++
  })
  await fc.assert(property, { numRuns: 100 })

  assert.ok(seen.succeeded > 0 && seen.failedOnOneOfThreeNodes > 0, JSON.stringify(seen))
})
