import { versionText } from '../../../../src/deploy/contract/deployment.ts'
import { Link } from '@tanstack/react-router'
import type { ShownService } from '../../live/shown-service.ts'
import type { Column } from '../data-table.tsx'
import { formatAmount, milliseconds } from '../format.ts'
import { RateLine } from '../graphs/sparkline.tsx'
import { State } from '../state.tsx'
import { escapeInvisible } from '../visible-text.ts'

/* Columns shared by the service tables. */

export const SERVICE_NAME: Column<ShownService> = {
  title: 'Service',
  cell: ({ name }) => (
    <Link to="/services/$service" params={{ service: name }} className="name" title={name}>
      {escapeInvisible(name)}
    </Link>
  ),
  sortBy: ({ name }) => name,
}

export const RUNNING: Column<ShownService> = {
  title: 'Running',
  cell: ({ word, tone }) => <State word={word} tone={tone} />,
  sortBy: ({ wanted, healthy }) => (wanted === 0 ? 1 : healthy / wanted),
}

export const VERSION: Column<ShownService> = {
  title: 'Version',
  kind: 'wide',
  cell: ({ versions, status }) => {
    const { state, from_version: from, to_version: to } = status?.rollout ?? {}
    return escapeInvisible(
      state === 'running' && from !== undefined && to !== undefined && from !== to
        ? `${versionText(from)} → ${versionText(to)}`
        : versions.map(versionText).join(', '),
    )
  },
}

const FAILED_BAD = 0.01

export const FAILED: Column<ShownService> = {
  title: 'Errors',
  kind: 'num wide',
  cell: ({ error_ratio: ratio }) => {
    if (!ratio) return <span className="muted">{ratio === 0 ? '0' : '–'}</span>
    return <span className={ratio > FAILED_BAD ? 'bad name' : ''}>{(ratio * 100).toFixed(1)} %</span>
  },
  sortBy: (service) => service.error_ratio ?? -1,
}

export const LATENCY: Column<ShownService> = {
  title: 'p99',
  kind: 'num wide',
  cell: (service) => milliseconds(service.p99_ms),
  sortBy: (service) => service.p99_ms ?? -1,
}

/** @param rates recent calls per second, by service; omit to hide the sparkline */
export function callsColumn(rates?: Record<string, number[]>): Column<ShownService> {
  return {
    title: 'Calls/s',
    kind: 'num wide',
    cell: (service) => (
      <span className="rate">
        {rates && <RateLine rates={rates[service.name] ?? []} />}
        <span>{formatAmount(service.calls_per_s)}</span>
      </span>
    ),
    sortBy: (service) => service.calls_per_s ?? -1,
  }
}
