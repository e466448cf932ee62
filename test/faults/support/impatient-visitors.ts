import { get, type RequestOptions } from 'node:http'
import { text } from 'node:stream/consumers'
import type { Cleanup } from '../../e2e/support/node-process.ts'

export interface Visit {
  /** It is 0 if the visitor gave up or lost its connection, and the body is then the error. */
  status: number
  body: string
}

export interface VisitOptions extends Pick<RequestOptions, 'host' | 'method' | 'path' | 'localAddress'> {
  /** The port of a gateway on `host`, which is this machine by default. */
  port: number
  hostname: string
  timeoutMs: number
  headers?: Record<string, string>
}

export function visit({ hostname, timeoutMs, ...options }: VisitOptions): Promise<Visit> {
  const signal = AbortSignal.timeout(timeoutMs)
  const headers = { ...options.headers, host: hostname }
  return new Promise((resolve) => {
    const fail = (error: unknown): void => resolve({ status: 0, body: String(error) })
    get({ host: '127.0.0.1', ...options, headers, agent: false, signal }, (response) => {
      text(response).then((body) => resolve({ status: response.statusCode ?? 0, body }), fail)
    }).on('error', fail)
  })
}

/** Sends a visitor every second, from one of eight addresses, whether or not the earlier ones have been served. */
export function keepVisiting(cleanup: Cleanup, options: VisitOptions) {
  const visits: Promise<Visit>[] = []
  const timer = setInterval(() => {
    visits.push(visit({ localAddress: `127.0.1.${1 + (visits.length % 8)}`, ...options }))
  }, 1_000)
  const stop = (): void => clearInterval(timer)
  cleanup.after(stop)

  /** Waits for the latest visitors. @returns whether all of them got their page */
  const areServed = async (count = 8): Promise<boolean> => {
    const latest = await Promise.all(visits.slice(-count))
    return latest.length === count && latest.every(({ status }) => status === 200)
  }
  return { areServed, stop }
}
