import { useSyncExternalStore } from 'react'
import { duration, toUnixMs, shortTime, zonedTime } from './format.ts'

/** Tick interval of the clock that all relative times share. */
const EVERY_MS = 5_000
let now = Date.now()
const listeners = new Set<() => void>()
setInterval(() => {
  now = Date.now()
  for (const listener of listeners) listener()
}, EVERY_MS)

function subscribe(listener: () => void): () => void {
  listeners.add(listener)
  return () => listeners.delete(listener)
}

/** Returns the current time, updated every few seconds. */
export function useNow(): number {
  return useSyncExternalStore(subscribe, () => now)
}

/** A relative time, past or future, with the exact time as a tooltip. */
export function Ago({ at }: { at: string | number }) {
  const ms = toUnixMs(at)
  const passed = useNow() - ms
  // For records that never expire, the expiry time is a value beyond the range of a Date.
  if (Number.isNaN(new Date(ms).getTime())) return '–'
  const text =
    Math.abs(passed) < EVERY_MS ? 'just now' : passed > 0 ? `${duration(passed)} ago` : `in ${duration(-passed)}`
  return (
    <time dateTime={new Date(ms).toISOString()} title={zonedTime(ms)}>
      {text}
    </time>
  )
}

/** A short time such as `03:02` or `3 Nov, 16:24`, with the exact time as a tooltip. */
export function ShortTime({ at }: { at: string | number }) {
  const now = useNow()
  return (
    <time dateTime={new Date(toUnixMs(at)).toISOString()} title={zonedTime(at)}>
      {shortTime(at, now)}
    </time>
  )
}

/** The time elapsed since `since`: `for 6 min`. */
export function For({ since }: { since: string | number }) {
  const passed = useNow() - toUnixMs(since)
  return (
    <time dateTime={new Date(toUnixMs(since)).toISOString()} title={zonedTime(since)}>
      for {duration(passed)}
    </time>
  )
}
