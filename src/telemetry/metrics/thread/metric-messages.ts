import type { PersistedRing } from '../metric-history.ts'

/** What a history measures: machines, service calls, service resource usage or host requests. */
export type MetricSubject = 'nodes' | 'services' | 'usage' | 'hosts'

/** Rows in columnar form, which is much cheaper to copy between threads than one object per row. */
export interface MetricColumns {
  names: string[]
  /** Start of each row's period, in Unix milliseconds. */
  timesMs: Float64Array
  /** The values of all rows, one row after another. Every row has the same number of values. */
  values: Float32Array
}

/** Requests and responses of the metrics thread. */
export type MetricCalls = {
  /** If `isDamaged` is set, the existing file is moved aside first. */
  open: { request: { directory: string; isDamaged: boolean }; answer: null }
  /**
   * Returns complete periods from `fromMs` onwards, oldest first; an empty result marks the end. Also deletes rows dated in the future, which
   * were written while the clock was ahead.
   */
  read: {
    request: { subject: MetricSubject; ring: PersistedRing; fromMs: number; nowMs: number }
    answer: MetricColumns
  }
  /** Upserts rows by name and time, and deletes rows that start before `keepFromMs`. */
  write: {
    request: { subject: MetricSubject; ring: PersistedRing; rows: MetricColumns; keepFromMs: number }
    answer: null
  }
  /** Deletes the rows with the given names. If `names` is undefined, deletes all rows for the given `subject`. */
  clear: { request: { subject: MetricSubject; names: string[] | undefined }; answer: null }
  close: { request: null; answer: null }
}
