import { z } from 'zod'
import { pathPattern } from '../../gateway/contract/path-pattern.ts'
import { safeErrorText, TIME_MS } from './span.ts'

export const REQUESTS_LOGGER = 'Requests'

/** The span and its start are absent if they were not recorded, as for a request without a trace. */
const FIELDS = z.object({
  status: z.int(),
  ms: TIME_MS,
  host: z.string(),
  service: z.string(),
  node: z.string().optional(),
  reason: z.string().optional(),
  span_id: z.string().optional(),
  start_ms: TIME_MS.optional(),
  trace_of_client: z.boolean().optional(),
})

export interface LoggedRequest extends z.infer<typeof FIELDS> {
  /** The method and the path, without what identifies a record. */
  route: string
  error: string | undefined
}

/** Reads a line of a gateway's request log, which is also the request's span. @returns undefined if it describes no request to a service */
export function requestOfLine(level: string, message: string, fields: unknown): LoggedRequest | undefined {
  const { data } = FIELDS.safeParse(fields)
  if (!data) return undefined

  const [method = '', path = '/'] = message.split(' ', 2)
  const error = level === 'INFO' ? undefined : safeErrorText(data.reason ?? `Responded with status ${data.status}`)
  return { ...data, route: `${method.slice(0, 16)} ${pathPattern(path)}`, error }
}
