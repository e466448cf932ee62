import { z } from 'zod'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

const PERCENT = z.number().min(0).max(100)
const BYTES = z.number().min(0)
const PER_SECOND = z.number().min(0)

/** A snapshot of a machine's metrics. The field names are the same as in P2P Core 2. */
export const MACHINE_METRICS = z
  .object({
    cpu_percent: describe(PERCENT, 'Average across all CPUs'),
    cpu_count: z.number(),
    memory: z.object({ percent: PERCENT, available: BYTES, used: BYTES, total: BYTES }),
    memory_usage_mb: describe(BYTES, 'Memory used by the P2P Core process, in MiB'),
    disk: z.object({ percent: PERCENT, free: BYTES, used: BYTES, total: BYTES }),
    disk_io: describe(
      z
        .object({ read_bytes: BYTES, write_bytes: BYTES, read_bytes_s: PER_SECOND, write_bytes_s: PER_SECOND })
        .nullable(),
      'Totals since boot, and current rates, summed over all disks. Null if the system does not provide these values',
    ),
    network_io: describe(
      z.object({ bytes_recv: BYTES, bytes_sent: BYTES, rx_bytes_s: PER_SECOND, tx_bytes_s: PER_SECOND }).nullable(),
      'Totals since boot, and current rates, summed over all network interfaces except loopback and bridges',
    ),
    load_average: describe(
      z.array(z.number()).length(3),
      'Load average over 1, 5 and 15 minutes. All three values are zero on Windows',
    ),
    process_count: z.number().nullable(),
    loop_lag_ms: describe(z.number().min(0), "Longest delay of the node's event loop in the last second"),
    timestamp: z.iso.datetime(),
  })
  .register(SCHEMA_DOCS, { id: 'MachineMetrics' })
export type MachineMetrics = z.infer<typeof MACHINE_METRICS>

/** A point in a graph. Values are averages over the interval, except `loop_lag_ms`, which is the maximum. */
export const HISTORY_POINT = z
  .object({
    timestamp: z.iso.datetime(),
    cpu_percent: z.number(),
    memory_percent: z.number(),
    disk_percent: z.number(),
    network_rx_bytes_s: z.number(),
    network_tx_bytes_s: z.number(),
    load_1: z.number(),
    loop_lag_ms: z.number(),
  })
  .register(SCHEMA_DOCS, { id: 'HistoryPoint' })
export type HistoryPoint = z.infer<typeof HISTORY_POINT>

/** How far back a graph goes. */
export const HISTORY_RANGES = ['15m', '1h', '6h', '1d', '7d', '30d'] as const
export type HistoryRange = (typeof HISTORY_RANGES)[number]

/** Maximum and default number of points per graph. */
export const HISTORY_POINTS_MAX = 1_000
export const HISTORY_POINTS_DEFAULT = 100
