import type { Readable } from 'node:stream'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { z } from 'zod'

/** A SHA-256 fingerprint or MAC, in hex. */
export const HEX_256 = z.string().regex(/^[0-9a-f]{64}$/, 'must be 64 lower-case hex digits')

export const PROBLEM = z
  .object({
    type: z.string(),
    title: z.string(),
    status: z.int(),
    detail: z.string(),
    /** The requested path, without the query. */
    instance: z.string(),
    code: z.string().register(SCHEMA_DOCS, { description: 'Stable error code for use in scripts and clients.' }),
    trace_id: z
      .string()
      .register(SCHEMA_DOCS, { description: 'Identifies the request in the logs of every node that handled it.' }),
    /** Whether the same request may succeed later. */
    retryable: z.boolean(),
    /** Invalid fields of the request, by path, such as `body/ttl_s`. */
    issues: z.array(z.object({ path: z.string(), message: z.string() })).optional(),
    details: z.record(z.string(), z.unknown()).optional(),
  })
  .register(SCHEMA_DOCS, { id: 'Problem', description: 'Problem details (RFC 9457)' })

/** Adds the default problem response to a route's response schemas. */
export function responses<T extends Record<number, unknown>>(
  expected: T,
): T & { default: { description: string; content: { 'application/problem+json': { schema: typeof PROBLEM } } } } {
  const problem = {
    description: 'The request was rejected or failed',
    content: { 'application/problem+json': { schema: PROBLEM } },
  }
  return { ...expected, default: problem }
}

/** Describes a response body that is not JSON. */
export function bodyOf<T extends string>(contentType: T, description: string) {
  // Fastify sends bytes and streams as they are, without consulting the schema.
  const schema: z.ZodType<string | Uint8Array | Readable> = z.string()
  return { description, content: { [contentType]: { schema } } as Record<T, { schema: typeof schema }> }
}

/** Describes a response without a body. */
export function noBody(description: string): z.ZodUndefined {
  return z.undefined().register(SCHEMA_DOCS, { description })
}
