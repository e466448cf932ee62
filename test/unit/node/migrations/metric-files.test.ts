import assert from 'node:assert/strict'
import { cpSync, readdirSync, readFileSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { DAY_MS, MINUTE_MS } from '../../../../src/base/time.ts'
import { metricFiles } from '../../../../src/node/migrations/local/0002-metric-files.ts'
import { systemClock } from '../../../../src/platform/index.ts'
import { MetricTable } from '../../../../src/telemetry/metrics/thread/metric-table.ts'
import { RecordingLogger } from '../../../support/recording-logger.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

const FIRST_MS = Date.parse('2026-02-02T02:40:00Z')

/** A state directory with the files that release 3.0.0 has written. */
function coordinator(t: TestContext) {
  const stateDirectory = temporaryDirectory(t, 'p2p-metric-files-')
  const directory = join(stateDirectory, 'metrics')
  cpSync(join(import.meta.dirname, 'metrics-of-3.0.0'), directory, { recursive: true })
  const log = new RecordingLogger()

  const read = (subject: 'nodes' | 'services', ring: 'minutes' | 'hours') => {
    const table = new MetricTable({ directory, isDamaged: false })
    const rows = table.read({ subject, ring, fromMs: 0, nowMs: FIRST_MS + DAY_MS })
    table.close()
    return rows
  }
  return {
    directory,
    minutes: join(directory, 'minutes-81944.rows'),
    log,
    read,
    migrate: () => metricFiles({ clock: systemClock, log }, stateDirectory).apply(new AbortController().signal),
    files: () => readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith('.rows')),
  }
}

test('moves the rows of release 3.0.0 into the database, and can be repeated', async (t) => {
  const { migrate, read, files, log } = coordinator(t)
  await migrate()
  await migrate()

  const { names, timesMs, values } = read('nodes', 'minutes')
  assert.deepEqual(
    names.map((name, row) => [name, timesMs[row], values[7 * row]]),
    Array.from({ length: 150 }, (_, minute) => ['c1', FIRST_MS + minute * MINUTE_MS, minute % 97]),
  )
  assert.equal(read('nodes', 'hours').names.length, 3)
  const calls = read('services', 'minutes')
  assert.deepEqual([calls.names.length, calls.values[0], calls.values[7]], [150, 2, Number.NaN])
  assert.deepEqual([files(), log.messages], [[], []])
})

test('skips the torn end of a file, and files that are too old for any graph', async (t) => {
  const { migrate, read, files, minutes, directory } = coordinator(t)
  const whole = readFileSync(minutes)
  writeFileSync(minutes, whole.subarray(0, 100 * (whole.readUInt32BE(0) + 8) + 20))
  utimesSync(join(directory, 'hours-4097.rows'), 0, 0)
  await migrate()

  assert.deepEqual([read('nodes', 'minutes').names.length, read('nodes', 'hours').names.length], [100, 0])
  assert.deepEqual(files(), [])
})

test('keeps the files and lets the node start if the database is damaged', async (t) => {
  const { migrate, files, directory, log } = coordinator(t)
  writeFileSync(join(directory, 'metrics.db'), 'not a database'.repeat(100))
  await migrate()

  assert.deepEqual([files().length, log.messages.length], [4, 4])
})
