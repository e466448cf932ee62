import { z } from 'zod'
import { RANGES_MAX } from '../../gateway/contract/host-schemas.ts'

const ADDRESS = z.union([z.ipv4(), z.ipv6()])
const RANGE = z
  .string()
  .refine(isRange, 'must be an address or a range, such as 203.0.113.7, 10.0.0.0/8 or 2001:db8::/32')

export const DENY_KEY = z.union([RANGE, z.array(RANGE).max(RANGES_MAX)])

/** The part of a requested host that the keys `rate-limit` and `deny` stand for. */
export interface ClientRulesBody {
  rate_limit?: string
  deny?: string[]
}

export function clientRulesBody(rateLimit: string | undefined, denied: string | string[] = []): ClientRulesBody {
  const deny = [denied].flat()
  return { ...(rateLimit !== undefined && { rate_limit: rateLimit }), ...(deny.length > 0 && { deny }) }
}

/** The coordinator checks the length of the prefix. */
function isRange(text: string): boolean {
  return ADDRESS.safeParse(text.replace(/\/\d{1,3}$/, '')).success
}
