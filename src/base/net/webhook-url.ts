import { isLoopback } from './is-loopback.ts'

export const WEBHOOK_URL_RULE = 'must start with https:// (or http:// for loopback), and have no user name or password'

/** Whether alerts may be sent to this URL. See {@link WEBHOOK_URL_RULE}. */
export function isWebhookUrl(text: string): boolean {
  if (!URL.canParse(text)) return false
  const { protocol, hostname, username, password } = new URL(text)
  return username === '' && password === '' && (protocol === 'https:' || (protocol === 'http:' && isLoopback(hostname)))
}
