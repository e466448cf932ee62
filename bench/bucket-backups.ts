/*
 * The backups of a large bucket with one copy: the first, those of 100 new objects, and the check that finds an idle bucket unchanged.
 * Each backup is read back, as on a node. The first one's cost grows with --kilobytes, and the later ones' hardly does.
 *   node --conditions=source bench/bucket-backups.ts --objects 10000   # the short mode
 * --garage PATH measures another build of Garage.
 */
import './support/prepare.ts'
import { randomBytes, randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { loadavg } from 'node:os'
import { parseArgs } from 'node:util'
import { ObjectClient } from '../src/buckets/agent/objects/object-client.ts'
import { startLoneBackups } from '../test/e2e/support/lone-backups.ts'
import { specOf } from '../test/e2e/support/lone-garage.ts'
import { eventually } from '../test/e2e/support/node-process.ts'
import { withCleanup } from '../test/support/cleanup.ts'

const { values } = parseArgs({
  options: {
    objects: { type: 'string', default: '100000' },
    kilobytes: { type: 'string', default: '32' },
    rounds: { type: 'string', default: '5' },
    garage: { type: 'string' },
  },
})
const NEW_OBJECTS = 100
const OBJECT_BYTES = 1_024 * Number(values.kilobytes)
const UPLOADERS = 8
const CHECKS = 20
const CHECK_EVERY_SECONDS = 300
const DAY_SECONDS = 86_400

await withCleanup(async (cleanup) => {
  const bucket = await startLoneBackups(cleanup, { program: values.garage })
  using client = new ObjectClient(bucket.needs, specOf('live'), new AbortController().signal)

  /** Random keys spread the new objects over the whole listing. */
  async function upload(count: number): Promise<void> {
    const uploader = async (): Promise<void> => {
      while (count-- > 0) {
        const content = [randomBytes(OBJECT_BYTES)]
        await client.put({ key: `uploads/${randomUUID()}.jpg`, headers: {}, sizeBytes: OBJECT_BYTES, content })
      }
    }
    await Promise.all(Array.from({ length: UPLOADERS }, uploader))
  }

  /** Garage's own work after uploads must not count. */
  async function untilIdle(): Promise<void> {
    const isBusy = async () => /^\w*merkle_updater_todo\S* [1-9]/m.test(await bucket.host.adminOf('live').metrics())
    while (await isBusy()) await eventually(isBusy, (busy) => !busy).catch(() => {})
  }

  /** The processor time is that of this process, restic and Garage. */
  async function measure(work: () => Promise<unknown>): Promise<{ seconds: number; cpuSeconds: number }> {
    const cpu = (): number => cpuSecondsOf(process.pid) + cpuSecondsOf(bucket.host.pidOf('live'))
    await untilIdle()
    const began = { ms: performance.now(), cpu: cpu() }
    await work()
    return { seconds: (performance.now() - began.ms) / 1_000, cpuSeconds: cpu() - began.cpu }
  }

  async function backUp(kind: 'full' | 'interim'): Promise<void> {
    if (kind === 'interim') await bucket.writeMark()
    await bucket.writeMark()
    const { backup } = await bucket.backUp(kind)
    for await (const _ of bucket.repository.read(backup)) continue
  }

  await upload(Number(values.objects))
  const first = await measure(() => backUp('full'))
  report(
    `First backup of ${values.objects} objects of ${values.kilobytes} KiB: ${first.seconds.toFixed(1)} s (CPU ${first.cpuSeconds.toFixed(1)} s)`,
  )

  for (let round = 0; round < Number(values.rounds); round++) {
    await upload(NEW_OBJECTS)
    const { seconds, cpuSeconds } = await measure(() => backUp('interim'))
    const share = `1/${(first.seconds / seconds).toFixed(1)} of the first`
    const added = `${bucket.backups[0]?.added_bytes} bytes added`
    report(`${NEW_OBJECTS} new objects: ${seconds.toFixed(1)} s (CPU ${cpuSeconds.toFixed(1)} s), ${share}, ${added}`)
  }

  const idle = await measure(async () => {
    for (let check = 0; check < CHECKS; check++) await bucket.writeMark()
  })
  const nightly = await measure(() => backUp('full'))
  const checks = percent(idle.cpuSeconds / CHECKS / CHECK_EVERY_SECONDS)
  report(
    `Idle: ${checks} of a core for the checks, and ${percent(nightly.cpuSeconds / DAY_SECONDS)} for the nightly backup`,
  )
})

/** Includes the children that have exited. Linux counts in hundredths of a second. */
function cpuSecondsOf(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8')
    .replace(/^.*\) /, '')
    .split(' ')
  return fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks), 0) / 100
}

function percent(share: number): string {
  return `${(100 * share).toFixed(3)} %`
}

function report(text: string): void {
  console.log(`${text}, at load ${loadavg()[0]?.toFixed(1)}`)
}
