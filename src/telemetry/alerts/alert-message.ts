import type { Alert, NoticeType } from './alert.ts'
import { alertFacts } from './alert-wire.ts'

/** A notification. Every target receives the same content. */
export interface AlertMessage {
  /** Unique ID of this message. Retries use the same ID. */
  delivery: string
  type: NoticeType | 'test'
  cluster: string
  /** The time of the notification, in ISO 8601 format. */
  time: string
  /** One-line summary. Chat apps display this field. */
  text: string
  /** Dashboard page with more details. */
  url?: string | undefined
  alert: ReturnType<typeof alertFacts>
}

/** The cluster that sends the alerts. */
export interface AlertOrigin {
  cluster: string
  /** Dashboard URL; absent if the dashboard is not served. */
  dashboardUrl?: (() => string) | undefined
}

const PREFIXES: Readonly<Record<AlertMessage['type'], string>> = {
  fired: 'ALERT',
  escalated: 'ESCALATED',
  reminder: 'REMINDER',
  resolved: 'RESOLVED',
  test: 'TEST',
}

export function alertMessage(
  type: AlertMessage['type'],
  alert: Omit<Alert, 'state' | 'seenMs' | 'firedMs'>,
  { cluster, dashboardUrl, delivery, nowMs }: AlertOrigin & { delivery: string; nowMs: number },
): AlertMessage {
  return {
    delivery,
    type,
    cluster,
    time: new Date(nowMs).toISOString(),
    text: `${PREFIXES[type]}: ${alert.title}`,
    ...(dashboardUrl !== undefined && { url: dashboardUrl() + pageOf(alert) }),
    alert: alertFacts(alert),
  }
}

function pageOf({ nodeId, service, host }: Pick<Alert, 'nodeId' | 'service' | 'host'>): string {
  if (host !== undefined) return `/hosts?host=${encodeURIComponent(host)}`
  if (service !== undefined) return `/services/${encodeURIComponent(service)}`
  return nodeId === undefined ? '/events' : `/nodes/${encodeURIComponent(nodeId)}`
}
