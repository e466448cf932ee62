import { createHmac } from 'node:crypto'
import type { Clock } from '../../../base/time.ts'
import type { ExternalHosts } from '../../../base/net/external-hosts.ts'
import { httpRequest } from '../../../platform/http-request.ts'
import type { TargetFormat } from '../../contract/alert-targets.ts'
import { type AlertSender, PermanentRejection } from './alert-sender.ts'
import { formatOf, WEBHOOK_FORMATS } from './webhook-formats.ts'

export interface WebhookOptions {
  url: string
  /** By default, it is recognised from the URL. */
  format?: TargetFormat
  /** Key for signing requests. Without it, requests are unsigned. */
  secret?: string | undefined
  /** Set if the URL must lead outside the cluster. */
  external?: ExternalHosts | undefined
}

/** Maximum number of response bytes to read. The body is discarded. */
const RESPONSE_BYTES_MAX = 64 * 1_024
const USER_AGENT = 'p2p-core-alerts'

/**
 * POSTs the message. If a secret is set, `P2P-Signature: t=<Unix seconds>,v1=<HMAC-SHA-256 of "<t>.<body>", hex>` proves the origin
 * and time of the request. `P2P-Delivery` lets the receiver detect duplicates. Redirects are not followed.
 */
export function createWebhook(
  { clock }: { clock: Clock },
  { url, secret, external, format = formatOf(url) }: WebhookOptions,
): AlertSender {
  const { host } = new URL(url)
  return {
    name: `webhook ${host}`,
    async send(message, signal) {
      const { body: content, query = {} } = WEBHOOK_FORMATS[format](message)
      const isText = typeof content === 'string'
      const body = isText ? content : JSON.stringify(content)
      const target = new URL(url)
      for (const [name, value] of Object.entries(query))
        if (!target.searchParams.has(name)) target.searchParams.set(name, value)
      const seconds = Math.floor(clock.wallMs() / 1_000)
      const headers = {
        'content-type': isText ? 'text/plain; charset=utf-8' : 'application/json',
        'user-agent': USER_AGENT,
        'p2p-delivery': message.delivery,
        ...(secret !== undefined && { 'p2p-signature': `t=${seconds},v1=${signature(secret, seconds, body)}` }),
      }
      const connect = { lookup: await external?.lookupFor(target.hostname) }
      const request = { method: 'POST', headers, body, bytesMax: RESPONSE_BYTES_MAX, signal, connect } as const
      const { status } = await httpRequest(target, request)
      if (status < 300) return

      const reason = `${host} responded with status ${status}`
      throw isFinal(status) ? new PermanentRejection(reason) : new Error(reason)
    },
  }
}

/** Returns the hex signature of a body sent at the given Unix time, in seconds. */
export function signature(secret: string, seconds: number, body: string): string {
  return createHmac('sha256', secret).update(`${seconds}.${body}`).digest('hex')
}

/** Whether the status means that this particular message will never be accepted. Authentication and rate limit errors do not count. */
function isFinal(status: number): boolean {
  return [400, 406, 413, 415, 422].includes(status)
}
