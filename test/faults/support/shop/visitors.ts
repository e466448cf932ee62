import { once } from 'node:events'
import { type ClientRequest, type IncomingMessage, request } from 'node:http'
import type { Duplex } from 'node:stream'
import { text } from 'node:stream/consumers'
import { eventually } from '../../../e2e/support/node-process.ts'

const ORDER_MS = 200

/** Visitors of shop.example. From the first operation on, they place five numbered orders a second. Each operation finds a download and a WebSocket open. */
export class Visitors {
  readonly failures: { number: number; reason: string; sentMs: number; failedMs: number }[] = []
  placed = 0
  readonly #port: number
  readonly #orders: Promise<void>[] = []
  #timer: NodeJS.Timeout | undefined
  #servedMs = 0
  #gapMs = 0

  constructor(port: number) {
    this.#port = port
  }

  async leave(): Promise<void> {
    clearInterval(this.#timer)
    await Promise.all(this.#orders)
  }

  /** Runs an operation. @returns the number of failed orders, and the longest time without a successful one */
  async during(operation: () => Promise<unknown>): Promise<{ failed: number; gapMs: number }> {
    this.#timer ??= setInterval(() => this.#orders.push(this.#order(++this.placed)), ORDER_MS)
    const download = this.#request('/download')
    const chat = this.#request('/chat', { headers: { connection: 'Upgrade', upgrade: 'websocket' } })
    const [[response], [, socket]] = (await Promise.all([once(download, 'response'), once(chat, 'upgrade')])) as [
      [IncomingMessage],
      [IncomingMessage, Duplex],
    ]
    for (const stream of [response, socket]) stream.on('error', () => {}).resume()
    const before = this.failures.length
    this.#servedMs = performance.now()
    this.#gapMs = 0
    try {
      await operation()
      const endedMs = performance.now()
      await Promise.all(this.#orders)
      await eventually(
        async () => this.#servedMs,
        (servedMs) => servedMs > endedMs,
      )
    } finally {
      for (const stream of [response, socket]) stream.destroy()
    }
    return { failed: this.failures.length - before, gapMs: this.#gapMs }
  }

  /** Never rejects; a broken connection has the status 0. */
  async ask(path: string, method = 'GET'): Promise<{ status: number; body: string }> {
    try {
      const [response] = (await once(this.#request(path, { method }), 'response')) as [IncomingMessage]
      return { status: response.statusCode as number, body: await text(response) }
    } catch (error) {
      return { status: 0, body: String(error) }
    }
  }

  async #order(number: number): Promise<void> {
    const sentMs = performance.now()
    const { status, body } = await this.ask(`/${number}`, 'POST')
    this.#gapMs = Math.max(this.#gapMs, performance.now() - this.#servedMs)
    if (body === 'stored') this.#servedMs = performance.now()
    else this.failures.push({ number, reason: `${status} ${body.slice(0, 60)}`, sentMs, failedMs: performance.now() })
  }

  #request(path: string, { method = 'GET', headers = {} } = {}): ClientRequest {
    const options = { host: '127.0.0.1', port: this.#port, path, method, agent: false }
    return request({ ...options, headers: { ...headers, host: 'shop.example' } })
      .on('error', () => {})
      .end()
  }
}
