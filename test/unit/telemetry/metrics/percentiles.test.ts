import assert from 'node:assert/strict'
import { IncomingMessage, ServerResponse } from 'node:http'
import { Socket } from 'node:net'
import { test } from 'node:test'
import { percentileMs } from '../../../../src/base/duration-histogram.ts'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import type { Host } from '../../../../src/gateway/contract/gateway-admin.ts'
import { collectRoutes } from '../../../../src/gateway/coordinator/collect-routes.ts'
import { RequestLog } from '../../../../src/gateway/process/request-log.ts'
import { Traffic } from '../../../../src/gateway/process/traffic.ts'
import { RouteHistory } from '../../../../src/gateway/route-history.ts'
import { TrafficTotals } from '../../../../src/gateway/traffic-totals.ts'
import { MethodStats } from '../../../../src/service/calls/dispatch/method-stats.ts'
import { type HostReport, NODE_REPORT } from '../../../../src/telemetry/contract/dashboard-schemas.ts'
import { addCalls, callStats, compactCalls, emptySums } from '../../../../src/telemetry/metrics/call-stats.ts'
import { HostMeter } from '../../../../src/telemetry/metrics/measuring/host-meter.ts'
import { ServiceMeter, type ServiceMeterNeeds } from '../../../../src/telemetry/metrics/measuring/service-meter.ts'
import { fc } from '../../../support/fast-check.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const HOST = 'shop.example'
/** From 0.1 ms to over a quarter of an hour. */
const DURATION = fc.integer({ min: -1_000, max: 6_000 }).map((exponent) => 10 ** (exponent / 1_000))
const SAMPLES = fc.array(DURATION, { minLength: 1, maxLength: 150, size: 'max' })

function assertPercentile(shownMs: number | null | undefined, samples: number[], share: number): void {
  const exactMs = samples.toSorted((a, b) => a - b)[Math.ceil(share * samples.length) - 1] as number
  assert.ok(Math.abs((shownMs ?? 0) / exactMs - 1) <= 0.03, `${shownMs} ms is shown for ${exactMs} ms`)
}

function statsOf(...reports: HostReport[]): ReturnType<typeof callStats> {
  const sums = emptySums()
  for (const report of reports) {
    const received = NODE_REPORT.shape.gateway.parse({ connections: 0, hosts: { [HOST]: report } })
    addCalls(sums, compactCalls(received?.hosts[HOST] as HostReport), 5)
  }
  return callStats(sums)
}

function startGateway(): { history: RouteHistory; serve: (samples: number[]) => HostReport } {
  const clock = new ManualClock()
  const traffic = new Traffic({ clock, log: new RequestLog({ clock, log: silentLogger }) })
  const totals = new TrafficTotals()
  const meter = new HostMeter(() => totals)
  const history = new RouteHistory({ nowMs: () => 0 })
  history.setHosts(new Set([HOST]))
  const request = Object.assign(new IncomingMessage(new Socket()), { method: 'GET', url: '/' })

  const serve = (samples: number[]): HostReport => {
    for (const durationMs of samples) {
      const response = new ServerResponse(request)
      traffic.began({ name: HOST, path: '/' } as Host, request, response, '203.0.113.9')
      clock.advance(durationMs)
      response.end().emit('close')
    }
    totals.add({ connections: 0, hosts: [...traffic.take()] }, true)
    history.add(traffic.routes.take())
    return meter.take()?.hosts[HOST] as HostReport
  }
  return { history, serve }
}

test('the percentiles of a host and its routes are within 3 % of the exact ones, across gateways', async () => {
  const property = fc.asyncProperty(SAMPLES, SAMPLES, SAMPLES, async (earlier, atFirst, atSecond) => {
    const first = startGateway()
    const second = startGateway()
    first.serve(earlier)

    const stats = statsOf(first.serve(atFirst), second.serve(atSecond))
    assertPercentile(stats.p50_ms, [...atFirst, ...atSecond], 0.5)
    assertPercentile(stats.p99_ms, [...atFirst, ...atSecond], 0.99)

    const { routes } = await collectRoutes(['a', 'b'], async (id) => (id === 'a' ? first : second).history.of(HOST, 1))
    assertPercentile(
      percentileMs(routes[0]?.[1].fineDurations ?? [], 0.95),
      [...earlier, ...atFirst, ...atSecond],
      0.95,
    )
  })
  await fc.assert(property, { numRuns: 30 })
})

test("the percentiles of a service's calls are within 3 % of the exact ones", () => {
  const property = fc.property(SAMPLES, SAMPLES, (earlier, latest) => {
    const methods = [new MethodStats(), new MethodStats()]
    const services = {
      list: () => [{ name: 'shop', version: '1' }],
      methodMetrics: () => methods.map((stats) => stats.metrics('shop', 'find')),
    }
    const meter = new ServiceMeter({ services, host: { states: () => [] } } as unknown as ServiceMeterNeeds)

    for (const samples of [earlier, latest]) {
      for (const [index, durationMs] of samples.entries()) methods[index % 2]?.count(durationMs, false)
      const stats = statsOf(meter.take()['shop'] as HostReport)
      assertPercentile(stats.p50_ms, samples, 0.5)
      assertPercentile(stats.p99_ms, samples, 0.99)
    }
  })
  fc.assert(property)
})

test('a damaged histogram is left out of the percentiles, and its report still counts', () => {
  const fast = startGateway().serve([20])
  const slow = startGateway().serve([12_000])
  assertPercentile(statsOf(fast, slow).p99_ms, [12_000], 0.99)

  for (const fine of [[9, 1, 3, 1], [9], [1e9, 1]]) {
    const stats = statsOf(fast, { ...slow, fine_durations: fine })
    assertPercentile(stats.p99_ms, [20], 0.99)
    assert.equal(stats.calls_per_s, 0.4)
  }
})
