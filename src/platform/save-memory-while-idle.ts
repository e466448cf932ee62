import type { Clock } from '../base/time.ts'
import { setV8Flag } from './v8-flag.ts'

/** V8 looks half a minute after its start for the first time whether there is something to give back, and then every eight seconds. */
const PERIOD_MS = 30_000
const SAVING_MS = 12_000
/** A process that uses less of a processor is idle. */
const IDLE_CPU_SHARE = 0.05
/** With them V8 also drops the bytecode of functions that ran seldom, and not since its last collection: most ran once, at the start. */
const SAVING = ['--optimize-for-size', '--bytecode-old-age=1'] as const
const USUAL = ['--no-optimize-for-size', '--bytecode-old-age=6'] as const

/**
 * Lets V8 give unused memory back to the machine when this process has come to rest: what its start has left behind, and what each rush
 * has. V8 collects in steps of a few milliseconds then; by itself it takes a process that merely waits for a busy one, and does nothing.
 * It is told for a moment only: calls that come meanwhile cost twice as much.
 * @param cpuMs processor time of this process since its start
 */
export function saveMemoryWhileIdle(
  clock: Clock,
  cpuMs: () => number = usedCpuMs,
  setFlag: typeof setV8Flag = setV8Flag,
): void {
  let hasSaved = false
  let beforeMs = cpuMs()
  clock.every(PERIOD_MS, () => {
    const nowMs = cpuMs()
    const isIdle = nowMs - beforeMs < PERIOD_MS * IDLE_CPU_SHARE
    beforeMs = nowMs
    if (isIdle && !hasSaved) {
      for (const flag of SAVING) setFlag(flag)
      clock.after(SAVING_MS, () => {
        for (const flag of USUAL) setFlag(flag)
      })
    }
    hasSaved = isIdle
  })
}

function usedCpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1_000
}
