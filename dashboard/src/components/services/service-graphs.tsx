import type { ServicePoint, ServiceUsagePoint } from '../../../../src/api/types.ts'
import { versionText } from '../../../../src/deploy/contract/deployment.ts'
import type { ShownService } from '../../live/shown-service.ts'
import { versionsOf } from '../../live/version-history.ts'
import { useHistory } from '../deploy/roll-back.tsx'
import { bytes, formatAmount, milliseconds, percent, toUnixMs } from '../format.ts'
import { type GraphGroup, GraphLanes, useMetricsHistory } from '../graphs/graph-lanes.tsx'

/** A service's restarts, memory, CPU and calls over time, with its deploys marked. */
export function ServiceGraphs({ name, shown }: { name: string; shown: ShownService | undefined }) {
  const versions = versionsOf(useHistory(name, shown?.status !== undefined).data ?? [])
  const marks = versions.map(({ entry, fromMs }) => ({ atMs: fromMs, text: versionText(entry.deployment.version) }))
  const { data, error } = useMetricsHistory('service', name)
  const { history = [], usage = [] } = data ?? {}
  const isCalled = history.some(({ calls_per_s: rate }) => rate > 0)
  const since = shown?.trouble?.since
  const ofProcess: GraphGroup<ServiceUsagePoint> = {
    points: usage,
    graphs: [
      {
        title: 'Restarts',
        lines: [{ name: 'Restarts', field: 'restarts' }],
        format: formatAmount,
        isCounter: true,
        tone: usage.some(({ restarts }) => restarts !== usage[0]?.restarts) ? 'bad' : undefined,
      },
      { title: 'Memory', lines: [{ name: 'Memory', field: 'memory_bytes' }], format: bytes, base: 1_024 },
      { title: 'CPU', lines: [{ name: 'of one core', field: 'cpu_percent' }], format: percent },
    ],
  }
  const ofCalls: GraphGroup<ServicePoint> = {
    points: isCalled || usage.length === 0 ? history : [],
    graphs: [
      {
        title: 'Calls/s',
        lines: [
          { name: 'all', field: 'calls_per_s' },
          { name: 'failed', field: 'errors_per_s', isFailure: true },
        ],
        format: formatAmount,
      },
      {
        title: 'Latency',
        lines: [
          { name: 'p99', field: 'p99_ms' },
          { name: 'p50', field: 'p50_ms' },
        ],
        format: milliseconds,
      },
    ],
  }
  return (
    <GraphLanes
      groups={[ofProcess, ofCalls]}
      log={{ service: name }}
      marks={marks}
      troubleMs={since === undefined ? undefined : toUnixMs(since)}
      error={error}
      empty="The coordinator collects metrics from all nodes every few seconds."
    />
  )
}
