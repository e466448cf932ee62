/** What a host does about single clients. */
export interface ClientRules {
  /** The addresses and CIDR ranges that are refused. */
  deny?: readonly string[] | undefined
  /** The requests that each client may send, such as `300/m`. */
  rateLimit?: string | undefined
}

export const RATE_LIMIT_PATTERN = /^[1-9]\d{0,6}\/[smh]$/
export const RATE_LIMIT_RULE = 'must be a number of requests per second, minute or hour, such as 20/s, 300/m or 5000/h'

/** Returns the rules without their empty parts, or undefined if there are none. */
export function clientRulesOf({ deny = [], rateLimit }: ClientRules): ClientRules | undefined {
  if (deny.length === 0 && rateLimit === undefined) return undefined
  return { ...(deny.length > 0 && { deny }), ...(rateLimit !== undefined && { rateLimit }) }
}

/** Returns undefined if there are no rules. Equal rules have equal texts. */
export function clientRulesText({ deny = [], rateLimit }: ClientRules = {}): string | undefined {
  const parts: string[] = []
  if (rateLimit !== undefined) parts.push(`rate limit: ${rateLimit}`)
  if (deny.length > 0) parts.push(`deny: ${deny.toSorted().join(' ')}`)
  return parts.join(', ') || undefined
}
