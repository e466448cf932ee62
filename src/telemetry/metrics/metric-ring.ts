const ROWS_FIRST = 32

/** Describes the values in a row: how many there are and how they are aggregated. */
export interface MetricFields {
  count: number
  /** Index of the value that is aggregated by maximum instead of mean, because a mean would hide a single long delay. */
  peak: number
}

/** Values in field order; NaN where there was nothing to measure. */
export type MetricValues = readonly number[]

/** The measurements of one period. */
export interface MetricRow {
  /** Start of the period, in Unix milliseconds. */
  timeMs: number
  values: MetricValues
}

/** Returns the size of a row in bytes. A row holds a timestamp plus 32 bits for each value. */
export function rowBytes({ count }: MetricFields): number {
  return 4 + 4 * count
}

/**
 * Ring buffer of the last `rowsMax` periods of one machine or service. Periods without measurements have no row. Memory grows on demand, up to
 * `rowsMax` times {@link rowBytes}.
 */
export class MetricRing {
  readonly #fields: MetricFields
  readonly #periodMs: number
  readonly #rowsMax: number
  /** Each row's period number, counted from the Unix epoch. */
  #periods = new Uint32Array(ROWS_FIRST)
  #values: Float32Array
  #first = 0
  #count = 0
  /** Number of measurements in the newest row, per field. */
  readonly #inNewest: number[]

  constructor(fields: MetricFields, options: { periodMs: number; rowsMax: number }) {
    this.#fields = fields
    this.#periodMs = options.periodMs
    this.#rowsMax = options.rowsMax
    this.#values = new Float32Array(ROWS_FIRST * fields.count)
    this.#inNewest = Array.from({ length: fields.count }, () => 0)
  }

  get count(): number {
    return this.#count
  }

  /** Bytes of memory in use. */
  get bytes(): number {
    return this.#periods.byteLength + this.#values.byteLength
  }

  /** Adds a measurement to the row for its period. If the clock was set back, rows that are now in the future are dropped. */
  add(timeMs: number, values: MetricValues): void {
    const period = Math.floor(timeMs / this.#periodMs)
    while (this.#count > 0 && this.#periodAt(this.#count - 1) > period) this.#dropNewest()
    if (this.#count > 0 && this.#periodAt(this.#count - 1) === period) this.#addToNewest(values)
    else this.#push(period, values)
  }

  /** Returns the rows that start at or after `sinceMs`, oldest first. */
  since(sinceMs: number): MetricRow[] {
    let at = this.#count
    while (at > 0 && this.#periodAt(at - 1) * this.#periodMs >= sinceMs) at--
    return Array.from({ length: this.#count - at }, (_, index) => this.#rowAt(at + index))
  }

  /** The newest rows, oldest first. */
  newest(rows: number): MetricRow[] {
    const taken = Math.min(rows, this.#count)
    return Array.from({ length: taken }, (_, index) => this.#rowAt(this.#count - taken + index))
  }

  #rowAt(index: number): MetricRow {
    const { count } = this.#fields
    const begin = this.#slotOf(index) * count
    return {
      timeMs: this.#periodAt(index) * this.#periodMs,
      values: [...this.#values.subarray(begin, begin + count)],
    }
  }

  #addToNewest(values: MetricValues): void {
    const { count, peak } = this.#fields
    const begin = this.#slotOf(this.#count - 1) * count
    values.forEach((value, field) => {
      if (Number.isNaN(value)) return
      const known = this.#values[begin + field] as number
      const measured = Number.isNaN(known) ? 1 : (this.#inNewest[field] as number) + 1
      this.#inNewest[field] = measured
      if (measured === 1) this.#values[begin + field] = value
      else this.#values[begin + field] = field === peak ? Math.max(known, value) : known + (value - known) / measured
    })
  }

  #push(period: number, values: MetricValues): void {
    if (this.#count === this.#periods.length && this.#count < this.#rowsMax) this.#grow()
    if (this.#count === this.#periods.length) {
      this.#first = (this.#first + 1) % this.#periods.length
      this.#count--
    }
    const slot = this.#slotOf(this.#count)
    this.#periods[slot] = period
    this.#values.set(values, slot * this.#fields.count)
    this.#count++
    this.#inNewest.fill(1)
  }

  #dropNewest(): void {
    this.#count--
    this.#inNewest.fill(1)
  }

  /** Enlarges the buffer. The buffer grows only before it first wraps around, so the rows are still in order. */
  #grow(): void {
    const rows = Math.min(this.#rowsMax, this.#periods.length * 2)
    const periods = new Uint32Array(rows)
    const values = new Float32Array(rows * this.#fields.count)
    periods.set(this.#periods)
    values.set(this.#values)
    this.#periods = periods
    this.#values = values
  }

  #slotOf(index: number): number {
    return (this.#first + index) % this.#periods.length
  }

  #periodAt(index: number): number {
    return this.#periods[this.#slotOf(index)] as number
  }
}
