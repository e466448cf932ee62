import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { HostFinding } from '../../../../src/gateway/contract/gateway-admin.ts'
import type { HostStats } from '../../../../src/telemetry/contract/dashboard-schemas.ts'
import type { WhyAnswer } from '../../../../src/telemetry/contract/why-schemas.ts'
import { type HostWhyFacts, whyHost } from '../../../../src/telemetry/timeline/why/why-host.ts'

const FIGURES: HostStats = {
  host: 'shop.example',
  service: 'shop',
  state: 'well',
  requests_per_s: 0,
  error_ratio: 0,
  p50_ms: null,
  p99_ms: null,
}
const SERVICE: WhyAnswer = {
  kind: 'service',
  name: 'shop',
  state: 'well',
  summary: 'shop: 1 of 1 run.',
  problems: [],
  before: [],
  logs: [],
}
const fine = (subject: HostFinding['subject']): HostFinding => ({ subject, isFine: true, text: `${subject} is fine` })
const missing = (subject: HostFinding['subject']): HostFinding => {
  return { subject, isFine: false, text: `${subject} is missing`, remedy: `mend ${subject}` }
}

function why(more: Partial<HostWhyFacts> = {}) {
  const facts = { nowMs: 0, name: 'shop.example', figures: FIGURES, findings: [fine('dns')], service: SERVICE }
  const { state, summary, cause, remedy } = whyHost({ ...facts, events: [], problems: [], lines: [], ...more })
  return { state, summary, what: cause?.what, text: cause?.text, remedy }
}

test("reports the first obstacle on a client's path, with its remedy as a sentence", () => {
  for (const [subject, what] of [
    ['gateways', 'gateway'],
    ['dns', 'dns'],
    ['port', 'gateway'],
  ] as const) {
    assert.deepEqual(why({ findings: [fine('service'), missing(subject), missing('certificate')] }), {
      state: 'down',
      summary: 'shop.example is not responding.',
      what,
      text: `${subject} is missing.`,
      remedy: `Mend ${subject}`,
    })
  }
  assert.equal(why({ findings: [missing('certificate')] }).state, 'degraded')
  assert.deepEqual(why(), {
    state: 'well',
    summary: 'shop.example is responding. dns is fine.',
    what: undefined,
    text: undefined,
    remedy: undefined,
  })
})

test('uses the diagnosis of a service that is down', () => {
  const cause = { code: 'out-of-memory', what: 'out-of-memory', text: 'On w1: it ran out of memory.' } as const
  const service: WhyAnswer = {
    ...SERVICE,
    state: 'down',
    summary: 'shop: 0 of 1 run.',
    cause,
    remedy: 'Raise it.',
  }
  assert.deepEqual(why({ service, findings: [missing('service')] }), {
    state: 'down',
    summary: 'shop.example is not responding.',
    what: 'out-of-memory',
    text: 'shop: 0 of 1 run. On w1: it ran out of memory.',
    remedy: 'Raise it.',
  })
})

test('ignores failed internal probes when clients get responses', () => {
  const figures = { ...FIGURES, requests_per_s: 2 }
  assert.equal(why({ figures, findings: [missing('port')] }).state, 'well')
  assert.equal(why({ figures, findings: [missing('gateways')] }).state, 'degraded')
})

test("uses the coordinator's data when no probe was run", () => {
  const trouble = {
    what: 'gateway',
    cause: 'no-gateway',
    text: 'No node takes requests from outside.',
    remedy: 'Let one.',
  } as const
  const answer = why({ figures: { ...FIGURES, state: 'down', trouble }, findings: [] })
  assert.deepEqual([answer.state, answer.what, answer.remedy], ['down', 'gateway', 'Let one.'])
})

test('reports failing requests before certificate problems, and a paused host as stopped', () => {
  const trouble = { what: 'requests', text: '12 of 13 requests failed.', remedy: 'See them.' } as const
  const failing = why({ figures: { ...FIGURES, state: 'down', trouble }, findings: [missing('certificate')] })
  assert.deepEqual([failing.state, failing.text, failing.remedy], ['down', trouble.text, trouble.remedy])
  const paused = why({ figures: { ...FIGURES, state: 'paused' }, findings: [missing('dns')] })
  assert.deepEqual([paused.state, paused.remedy], ['stopped', 'To resume the site: p2p hosts resume shop.example'])
})

test("gives the host's own remedy if its service was removed", () => {
  const cause = { code: 'service-missing', what: 'placement', text: 'other.example is down.' } as const
  const trouble = {
    what: 'instance',
    cause: cause.code,
    text: 'No node is running shop.',
    remedy: 'Deploy it.',
  } as const
  const { text, remedy } = why({
    service: { ...SERVICE, state: 'down', cause, remedy: 'Route other.example elsewhere.' },
    figures: { ...FIGURES, state: 'down', trouble },
  })
  assert.deepEqual([text, remedy], [trouble.text, trouble.remedy])
})
