import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { z } from 'zod'

/** Maximum duration of a long poll. Proxies and clients tend to time out if a request takes much longer than this. */
export const WATCH_MS_MAX = 600_000

/** Response header with the resource's latest change index, which the client sends back as `?index=`. */
export const INDEX_HEADER = 'x-p2p-index'

const WAIT = z
  .string()
  .regex(/^\d{1,3}[sm]$/, 'must be a duration such as 30s or 5m')
  .transform((text) => Number.parseInt(text, 10) * (text.endsWith('m') ? 60_000 : 1_000))
  .refine((waitMs) => waitMs >= 1_000 && waitMs <= WATCH_MS_MAX, 'must be from 1s to 10m')

const WAIT_DEFAULT = '5m'

/** Query parameters for long polling. */
export const WATCH_QUERY = z.strictObject({
  index: z
    .string()
    .regex(/^\d{1,15}$/, 'must be a whole number')
    .transform(Number)
    .optional()
    .register(SCHEMA_DOCS, { description: '`X-P2P-Index` from the previous response' }),
  wait: WAIT.prefault(WAIT_DEFAULT).register(SCHEMA_DOCS, {
    description:
      'How long to wait for a change, from `1s` to `10m`. The actual wait is shortened at random by up to one sixteenth',
  }),
})
