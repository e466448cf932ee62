import { type BackoffLimits, backoffMs } from '../../base/async/backoff.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Clock, delay } from '../../base/time.ts'
import type { LogFilter, LogLine, LogReader } from '../contract/log-line.ts'

export interface FollowLogNeeds {
  clock: Clock
  log: Logger
  logs: Pick<LogReader, 'subscribe'>
}

const RETRY: BackoffLimits = { minMs: 1_000, maxMs: 60_000 }

/**
 * Calls `onLine` for every new matching line until the signal aborts. If the log store fails, resumes after the last line received. Never
 * rejects.
 * @param onLine must not throw
 */
export async function followLog(
  { clock, log, logs }: FollowLogNeeds,
  filter: LogFilter,
  { signal, onLine }: { signal: AbortSignal; onLine: (line: LogLine) => void },
): Promise<void> {
  let after: number | undefined
  let failures = 0
  while (!signal.aborted) {
    try {
      for await (const lines of logs.subscribe(filter, { ...(after !== undefined && { after }), signal })) {
        if (failures > 0) log.info('Resumed following the log')
        failures = 0
        for (const line of lines) {
          after = line.cursor
          onLine(line)
        }
      }
      return
    } catch (error) {
      if (signal.aborted) return
      failures++
      if (failures === 1) log.error('Failed to follow the log; retrying', { reason: messageOf(error) })
      await delay(clock, backoffMs(RETRY, failures), signal).catch(() => {})
    }
  }
}
