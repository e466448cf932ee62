import { untilAborted } from '../../../base/time.ts'
import { spanText } from '../../problems/wording.ts'
import type { AlertMessage } from '../alert-message.ts'
import { partLines, partsOf } from '../../contract/problem-parts.ts'
import { type AlertSender, PartialRejection, PermanentRejection } from './alert-sender.ts'

export interface EmailOptions {
  host: string
  port: number
  /**
   * `tls` encrypts the connection from the start. `starttls` requires an upgrade to TLS before anything is sent. `none` is for a mail server
   * on this machine.
   */
  security: 'tls' | 'starttls' | 'none'
  from: string
  to: readonly string[]
  user?: string | undefined
  password?: string | undefined
  /** Root certificates (PEM) to use instead of the system's. */
  ca?: string | undefined
}

const TIMEOUT_MS = 20_000

/** Sends the message by SMTP (RFC 5321), as plain text. The server's certificate is verified. */
export function createEmail(options: EmailOptions): AlertSender {
  const { host, port, security, from, to, user, password, ca } = options
  return {
    name: `e-mail ${host}`,
    async send(message, signal) {
      const { createTransport } = await import('nodemailer')
      const transport = createTransport({
        host,
        port,
        secure: security === 'tls',
        requireTLS: security === 'starttls',
        ignoreTLS: security === 'none',
        ...(user !== undefined && { auth: { user, pass: password ?? '' } }),
        ...(ca !== undefined && { tls: { ca } }),
        connectionTimeout: TIMEOUT_MS,
        greetingTimeout: TIMEOUT_MS,
        socketTimeout: TIMEOUT_MS,
        disableFileAccess: true,
        disableUrlAccess: true,
      })
      try {
        const sending = transport.sendMail({
          from,
          to: [...to],
          subject: subjectOf(message),
          text: textOf(message),
          messageId: `<${message.delivery}@p2p-core.invalid>`,
          headers: { 'Auto-Submitted': 'auto-generated' },
        })
        const { rejected, rejectedErrors = [] } = await untilAborted(sending.catch(refusal), signal)
        if (rejected.length > 0) throw new PartialRejection(refusalText(rejected, rejectedErrors))
      } finally {
        transport.close()
      }
    },
  }
}

/** Nodemailer codes for a rejected sender, recipient or content. Other codes indicate connection or authentication failures. */
const REFUSALS: ReadonlySet<string | undefined> = new Set(['EENVELOPE', 'EMESSAGE'])

/** Permanent failures (5yz, RFC 5321 section 4.2.1) are not retried. */
function refusal(error: Error & { code?: string; responseCode?: number }): never {
  if (REFUSALS.has(error.code) && (error.responseCode ?? 0) >= 500) throw new PermanentRejection(error.message)
  throw error
}

/** Lists each rejected recipient with the server's response. */
function refusalText(rejected: readonly string[], errors: readonly { response?: string | undefined }[]): string {
  const refusals = rejected.map(
    (address, index) =>
      `${address} (${errors[index]?.response ?? `${address} (${errors[index]?.response ?? 'no reason given'})`})`,
  )
  return `the server rejected ${refusals.join(', ')}; the other recipients were accepted`
}

/** Returns the subject of the email as a single line, even if the text contains several lines of service output. */
function subjectOf({ text, cluster }: AlertMessage): string {
  return `[p2p ${cluster.slice(0, 12)}] ${text}`.replace(/[\p{Cc}\s]+/gu, ' ').slice(0, 200)
}

function textOf({ type, time, cluster, url, alert }: AlertMessage): string {
  const { title, detail, node_id: node, service, since, id } = alert
  const isOver = type === 'resolved'
  const lasted = spanText(Date.parse(time) - Date.parse(since))
  const facts = [
    ['Cluster', cluster],
    ['Node', node],
    ['Service', service],
    ['Started', timeText(since)],
    isOver ? ['Resolved', `${timeText(time)}, after ${lasted}`] : ['Duration', lasted],
    ['Alert', id],
    ['Details', url],
  ]
  const known = facts.filter(([, value]) => value !== undefined)
  const paragraphs = isOver
    ? [`Resolved: ${title}`, `Original problem: ${detail}`]
    : [title, ...partLines(partsOf(alert))]
  return `${paragraphs.join('\n\n')}\n\n${known.map(([name, value]) => `${name}: ${value}\n`).join('')}`
}

/** Formats a time as `2026-01-02 03:04 UTC`. */
function timeText(time: string): string {
  return `${time.slice(0, 16).replace('T', ' ')} UTC`
}
