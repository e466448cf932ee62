/*
 * The promise that programs keep working (docs/internals/compatibility.md). The same code derives the public interface from the installed
 * previous release and from the installed current one. Only what `REMOVED` lists may be gone or newly required.
 */
import assert from 'node:assert/strict'
import { dirname } from 'node:path'
import { test } from 'node:test'
import { PREVIOUS_RELEASE, previousRelease } from '../../../scripts/previous-release.ts'
import { startCluster } from '../support/cluster.ts'
import { signIn } from '../support/node-api.ts'
import { type Cleanup, makeHome, P2P, p2pRunner } from '../support/node-process.ts'
import { addMethodFacts, addRouteFacts } from '../support/public-interface/api-facts.ts'
import { addCommandFacts } from '../support/public-interface/command-facts.ts'
import { addExportFacts } from '../support/public-interface/export-facts.ts'
import { Facts, type Kind } from '../support/public-interface/facts.ts'
import { addOutputFacts } from '../support/public-interface/output-facts.ts'
import { addReferenceFacts } from '../support/public-interface/reference-facts.ts'

/** Somewhat fewer than 3.19.2 has. A reader that stopped finding its facts would do so in both releases, and the comparison would still pass. */
const COUNTS_MIN: Record<Kind, number> = {
  export: 80,
  member: 1_900,
  argument: 480,
  command: 190,
  flag: 1_600,
  'output field': 450,
  route: 260,
  'route field': 30_000,
  method: 120,
  'method field': 3_200,
  'configuration key': 55,
  'environment variable': 20,
  'p2p.yaml key': 1_000,
  'manifest key': 180,
  'error code': 130,
}

const ONLY_OLD_NODES = 'Only nodes call it, and 3.20 does so only for nodes below the floor'
const ALWAYS_SENT = 'Only nodes call it, and 3.20 always sends that field'
const PASSED_TO_HANDLERS =
  'P2P Core passes it to a handler. The docs show no code that builds that argument, and it has an upgrade step'

/** What may be gone or newly required, each with the reason. Empty this list when the floor rises. */
const REMOVED: Record<string, string> = {
  'route field is gone: POST /p2p/v1/channel 200': ONLY_OLD_NODES,
  'method is gone: deploy_agent/read_data': ONLY_OLD_NODES,
  'route field is gone: POST /rpc application/json body.method = "deploy_agent/read_data"': ONLY_OLD_NODES,
  'method field is gone: deploy_agent/run_backup_task params.task.action = "restore"': ONLY_OLD_NODES,
  'route field is gone: POST /rpc application/json body.params.task.action = "restore"': ONLY_OLD_NODES,
  'method field is newly required: metrics_dashboard/report_metrics params.gateway.slow_routes.*[].since_slow_ms':
    ALWAYS_SENT,
  'route field is newly required: POST /rpc application/json body.params.gateway.slow_routes.*[].since_slow_ms':
    ALWAYS_SENT,
  'member is gone: p2p-core/testing StubMethod() argument 2.request.isSpread':
    'It was not documented, and a stub never got it',
  'member is newly required: p2p-core/service ServiceDefinition.initialize() argument 1.tasks': PASSED_TO_HANDLERS,
  'member is newly required: p2p-core/service ServiceDefinition.cleanup() argument 1.tasks': PASSED_TO_HANDLERS,
  'member is newly required: p2p-core/service ServiceDefinition.reconfigure() argument 1.tasks': PASSED_TO_HANDLERS,
  'member is newly required: p2p-core/service ServiceDefinition.serve() argument 2.tasks': PASSED_TO_HANDLERS,
  'member is newly required: p2p-core/service ServiceOptions.initialize() argument 1.tasks': PASSED_TO_HANDLERS,
  'member is newly required: p2p-core/service ServiceOptions.cleanup() argument 1.tasks': PASSED_TO_HANDLERS,
  'member is newly required: p2p-core/service ServiceOptions.reconfigure() argument 1.tasks': PASSED_TO_HANDLERS,
  'member is newly required: p2p-core/service ServiceOptions.serve() argument 2.tasks': PASSED_TO_HANDLERS,
  'member is newly required: p2p-core/service MethodDecorator() argument 1() argument 2.task': PASSED_TO_HANDLERS,
  'member is newly required: p2p-core/service MethodDefinition.handler() argument 2.task': PASSED_TO_HANDLERS,
  'member is newly required: p2p-core/service StreamDefinition.handler() argument 2.task': PASSED_TO_HANDLERS,
  'member is newly required: p2p-core/service WebHandlers.serve() argument 2.tasks': PASSED_TO_HANDLERS,
  'member is newly required: p2p-core/testing TestableService.initialize() argument 1.tasks': PASSED_TO_HANDLERS,
  'member is newly required: p2p-core/testing TestableService.cleanup() argument 1.tasks': PASSED_TO_HANDLERS,
  'member is newly required: p2p-core/testing TestableService.reconfigure() argument 1.tasks': PASSED_TO_HANDLERS,
  'member is newly required: p2p-core/testing TestableService.serve() argument 2.tasks': PASSED_TO_HANDLERS,
}

async function factsOf(t: Cleanup, command: string): Promise<Facts> {
  const facts = new Facts()
  const program = dirname(dirname(command))
  const home = makeHome(t)
  const cwd = home.directory
  const run = p2pRunner({ cwd, command })

  await addExportFacts(facts, program)
  await addCommandFacts(facts, command, cwd)
  addReferenceFacts(facts, program)

  const keys = JSON.parse(await run('config', 'keys', '--output', 'json')) as { key: string }[]
  for (const { key } of keys) facts.offer('configuration key', key)

  const { coordinator, url, operatorFile } = await startCluster(t, home, {
    coordinatorId: 'c1',
    workers: {},
    config: { rate_limit_enabled: false },
    start: { command },
  })
  const api = { url, ...(await signIn(url, operatorFile)) }
  await addRouteFacts(facts, api)
  await addMethodFacts(facts, api)

  await run('login', '--credential-file', operatorFile)
  await addOutputFacts(facts, { cwd, command })

  assert.equal(await coordinator.stop(), 0)
  return facts
}

test(`programs that were written for release ${PREVIOUS_RELEASE.version} keep working`, async (t) => {
  const previous = await factsOf(t, previousRelease())
  const current = await factsOf(t, P2P)

  for (const [kind, countMin] of Object.entries(COUNTS_MIN) as [Kind, number][]) {
    const count = previous.namesOf(kind).length
    t.diagnostic(`${kind}: ${count} facts, and now ${current.namesOf(kind).length}`)
    assert.ok(count >= countMin, `Found only ${count} facts of the kind "${kind}", instead of at least ${countMin}`)
  }

  const found = current.breaksSince(previous)
  const stale = Object.keys(REMOVED).filter((removal) => !found.includes(removal))
  const breaks = [...found.filter((each) => !(each in REMOVED)), ...stale.map((each) => `No longer true: ${each}`)]
  assert.ok(breaks.length === 0, `Since release ${PREVIOUS_RELEASE.version}:\n${breaks.join('\n')}`)
})
