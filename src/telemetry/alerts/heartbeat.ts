import type { Component } from '../../base/component.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock, Timer } from '../../base/time.ts'

const EVERY_MS = 60_000
const TIMEOUT_MS = 30_000

/**
 * Sends a request to an external monitor every minute. A coordinator cannot report its own failure, so the monitor raises an alarm when the
 * requests stop (a dead man's switch).
 */
export function createHeartbeat({ clock, log }: { clock: Clock; log: Logger }, { url }: { url: string }): Component {
  const stopped = new AbortController()
  let timer: Timer | undefined
  let hasFailed = false
  const beat = async (): Promise<void> => {
    try {
      // The HTTP client is loaded lazily, because it needs 10 MB of memory and few clusters use a heartbeat.
      const { request } = await import('undici')
      const signal = AbortSignal.any([stopped.signal, AbortSignal.timeout(TIMEOUT_MS)])
      const { statusCode, body } = await request(url, { signal, headers: { 'user-agent': 'p2p-core-alerts' } })
      await body.dump()
      if (statusCode >= 300) throw new Error(`the monitor responded with status ${statusCode}`)
      hasFailed = false
    } catch (error) {
      if (stopped.signal.aborted) return
      // The URL often contains a secret, so log only its hostname.
      if (!hasFailed)
        log.warning('Failed to send heartbeat to external monitor', {
          host: new URL(url).host,
          reason: messageOf(error),
        })
      hasFailed = true
    }
  }
  return {
    name: 'heartbeat',
    async start() {
      timer = clock.every(EVERY_MS, () => void beat())
      void beat()
    },
    async stop() {
      timer?.cancel()
      stopped.abort()
    },
  }
}
