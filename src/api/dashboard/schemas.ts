import { z } from 'zod'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { DASHBOARD_METRICS, SERVICE_POINT, SERVICE_USAGE_POINT } from '../../telemetry/contract/dashboard-schemas.ts'
import { HISTORY_POINT } from '../../telemetry/contract/machine-metrics.ts'

export const DASHBOARD_DATA = z.object({
  timestamp: z.iso.datetime(),
  metrics: DASHBOARD_METRICS,
  history: z.record(z.string(), z.array(HISTORY_POINT)),
})

export const NODE_HISTORY = z.object({ node_id: z.string(), history: z.array(HISTORY_POINT), count: z.int() })

export const SERVICE_HISTORY = z.object({
  service: z.string(),
  history: z.array(SERVICE_POINT),
  usage: z
    .array(SERVICE_USAGE_POINT)
    .register(SCHEMA_DOCS, { description: "Resource usage of the service's processes. Empty if it has none" }),
  count: z.int(),
})

export const HOST_HISTORY = z.object({ host: z.string(), history: z.array(SERVICE_POINT), count: z.int() })

/** Identifies the cluster and the node that serves the data. */
export const CLUSTER_FACTS = z.object({
  name: z.string(),
  node_id: z.string(),
  version: z.string(),
  coordinators: z.array(z.string()),
})
