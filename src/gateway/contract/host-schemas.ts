import { z } from 'zod'
import { USER_ROLES } from '../../base/cluster/identity.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { RATE_LIMIT_PATTERN, RATE_LIMIT_RULE } from '../../base/net/client-rules.ts'

function setting<Schema extends z.ZodType>(schema: Schema, description: string) {
  const optional = schema.nullish()
  SCHEMA_DOCS.add<z.ZodType>(optional, { description })
  return optional
}

/** These limits are needed because each gateway receives the settings of all hosts, including maintenance pages and lists, in one message. */
const PAGE_LENGTH_MAX = 16_384

export const RANGES_MAX = 256

const HEADERS_MAX = 32

export const ADDRESS_RANGES = z.array(z.string().max(64)).max(RANGES_MAX)

export const RATE_LIMIT = z.string(RATE_LIMIT_RULE).regex(RATE_LIMIT_PATTERN, RATE_LIMIT_RULE)

/** Settings in `PUT /api/hosts`. An omitted setting keeps its value, and null resets it. */
export const HOST_SETTINGS = z.strictObject({
  login: setting(z.enum(USER_ROLES), 'Minimum role required to access the host; null if no sign-in is required'),
  timeout_ms: setting(
    z.int().min(1_000).max(3_600_000),
    'Timeout for the first byte of a response; null for the default of one minute',
  ),
  body_bytes_max: setting(z.int().min(0), 'Maximum request body size; null for no limit'),
  password: setting(z.string().min(1).max(256), 'Password for HTTP basic authentication; null for none'),
  pause: setting(
    z.strictObject({ page: z.string().max(PAGE_LENGTH_MAX).optional() }),
    'Maintenance page (HTML) to serve instead of the service; null to resume serving the service',
  ),
  allow: setting(ADDRESS_RANGES.min(1), 'Client addresses or CIDR ranges that may use the host; null for all'),
  deny: setting(ADDRESS_RANGES, 'Client addresses or CIDR ranges to refuse. It replaces the list; null for none'),
  add_deny: setting(ADDRESS_RANGES, 'Entries to add to `deny`'),
  remove_deny: setting(ADDRESS_RANGES, 'Entries to remove from `deny`'),
  rate_limit: setting(
    RATE_LIMIT,
    "Requests that each client may send, such as `300/m`; null for the limit in the project's file, or none",
  ),
  headers: setting(
    z.array(z.strictObject({ name: z.string().max(256), value: z.string() })).max(HEADERS_MAX),
    'Response headers to set, replacing any that the service sends with the same name. An empty value removes the header',
  ),
  port: setting(z.string().min(1).max(63), "Name of a port in the service's manifest; null for its web port"),
  strip_prefix: setting(z.boolean(), "Removes the host's path from requests"),
  sticky: setting(z.boolean(), 'Keeps each client on one instance'),
  compress: setting(z.boolean(), 'Compresses responses'),
  grpc: setting(z.boolean(), 'Uses HTTP/2 to connect to the service, as gRPC requires'),
})

export type RequestedHostSettings = z.infer<typeof HOST_SETTINGS>
