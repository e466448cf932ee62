import { getHeapStatistics } from 'node:v8'
import type { Clock } from '../base/time.ts'
import { setV8Flag } from './v8-flag.ts'

const CHECK_EVERY_MS = 10_000
/** A smaller heap is left alone, because buffers of passing traffic would then cause frequent collections. */
const LARGE_HEAP_BYTES = 160 * 2 ** 20

/** V8 lets a busy heap reach four times its live size. Once the heap is large, as a busy leader's is, this lowers that factor to 1.6. */
export function limitHeapGrowth(clock: Clock): void {
  const timer = clock.every(CHECK_EVERY_MS, () => {
    if (getHeapStatistics().used_heap_size < LARGE_HEAP_BYTES) return

    setV8Flag('--heap-growing-percent=60')
    timer.cancel()
  })
}
