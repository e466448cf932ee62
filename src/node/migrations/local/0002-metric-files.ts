import { readdir, readFile, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { messageOf } from '../../../base/errors.ts'
import type { Logger } from '../../../base/logging/log.ts'
import { type Clock, DAY_MS } from '../../../base/time.ts'
import { logStoreThreadUrl } from '../../../platform/release-files.ts'
import { type MetricCalls, type MetricColumns, storeThreads } from '../../../telemetry/index.ts'
import type { Migration } from '../migrations.ts'

/*
 * Release 3.0.0 kept the history of metrics in `minutes-N.rows` and `hours-N.rows`, each a sequence of records:
 *   u32 length of the rows in bytes | u32 CRC-32 of the rows | rows
 * Each row is: u8 name length | name | f64 start of the period in Unix milliseconds | one f32 per value
 * Numbers are big-endian. A record that fails verification is a torn write from a power cut, and ends the file.
 */

const NAME = /^(minutes|hours)-\d{1,12}\.rows$/
const SUBJECTS = [
  { subject: 'nodes', folder: '.', valuesPerRow: 7 },
  { subject: 'services', folder: 'services', valuesPerRow: 4 },
] as const
/** No graph shows older rows. */
const KEPT_MS = 30 * DAY_MS
const ROWS_PER_REQUEST = 2_000

export function metricFiles({ clock, log }: { clock: Clock; log: Logger }, stateDirectory: string): Migration {
  const directory = join(stateDirectory, 'metrics')

  async function importFile(path: string, ring: 'minutes' | 'hours', of: (typeof SUBJECTS)[number]): Promise<void> {
    const thread = storeThreads(logStoreThreadUrl())<MetricCalls>('metrics', directory)
    try {
      await thread.ask('open', { directory, isDamaged: false })
      for (const rows of batchesOf(await readFile(path), of.valuesPerRow))
        await thread.ask('write', { subject: of.subject, ring, rows, keepFromMs: 0 })
    } finally {
      await thread.end()
    }
  }

  return {
    number: 2,
    title: 'Move the history of metrics into its database',
    async apply() {
      for (const subject of SUBJECTS)
        for (const name of await readdir(join(directory, subject.folder)).catch(() => [])) {
          const ring = NAME.exec(name)?.[1] as 'minutes' | 'hours' | undefined
          if (!ring) continue

          const path = join(directory, subject.folder, name)
          try {
            if ((await stat(path)).mtimeMs > clock.wallMs() - KEPT_MS) await importFile(path, ring, subject)
            await rm(path)
          } catch (error) {
            // A gap in the graphs must not keep a coordinator from starting.
            log.warning('Failed to import metric history', { path, reason: messageOf(error) })
          }
        }
    },
  }
}

function* batchesOf(content: Buffer, valuesPerRow: number): Generator<MetricColumns> {
  const names: string[] = []
  const timesMs: number[] = []
  const values: number[] = []
  const take = (): MetricColumns => ({
    names: names.splice(0),
    timesMs: Float64Array.from(timesMs.splice(0)),
    values: Float32Array.from(values.splice(0)),
  })

  for (let at = 0; at + 8 <= content.length; ) {
    const end = at + 8 + content.readUInt32BE(at)
    if (end > content.length || crc32(content.subarray(at + 8, end)) !== content.readUInt32BE(at + 4)) break

    for (at += 8; at < end; ) {
      const timeAt = at + 1 + content.readUInt8(at)
      names.push(content.toString('latin1', at + 1, timeAt))
      timesMs.push(content.readDoubleBE(timeAt))
      at = timeAt + 8
      for (let index = 0; index < valuesPerRow; index++, at += 4) values.push(content.readFloatBE(at))
    }
    if (names.length >= ROWS_PER_REQUEST) yield take()
  }
  yield take()
}
