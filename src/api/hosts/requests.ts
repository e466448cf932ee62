import { z } from 'zod'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { HOST_SETTINGS } from '../../gateway/contract/host-schemas.ts'

const PORT = z.int().min(1).max(65_535)

export const HOST_TEXT = z.string().min(1).max(1_024)

const PEM_LENGTH_MAX = 65_536

export const SET_HOST_BODY = z
  .strictObject({
    host: HOST_TEXT,
    service: z.string().min(1).max(63).optional(),
    redirect: z.url({ protocol: /^https?$/ }).optional(),
    project: z
      .string()
      .min(1)
      .max(63)
      .optional()
      .register(SCHEMA_DOCS, { description: 'With `redirect`: the project whose owners manage it' }),
    force: z.boolean().optional().register(SCHEMA_DOCS, {
      description:
        "Whether to change the host although a project's pages would break, or an open port bypasses its access rules",
    }),
    move: z
      .boolean()
      .default(false)
      .register(SCHEMA_DOCS, { description: 'Whether to reassign the host if it already routes to another service' }),
    ...HOST_SETTINGS.shape,
  })
  .refine(({ service, redirect }) => service === undefined || redirect === undefined, {
    message: 'specify either a service or a redirect, not both',
  })
  .refine(({ project, redirect }) => project === undefined || redirect !== undefined, {
    message: 'a project requires a redirect',
  })

export const PLAN_HOST_BODY = z.strictObject({ service: z.string().min(1).max(63), login: HOST_SETTINGS.shape.login })

export const ADD_CERTIFICATE_BODY = z.strictObject({
  certificate: z.string().max(PEM_LENGTH_MAX).register(SCHEMA_DOCS, { description: 'PEM, including the chain' }),
  key: z.string().max(PEM_LENGTH_MAX).register(SCHEMA_DOCS, { description: 'PEM' }),
})

/** `isAddressRange` is passed in because it depends on Node.js. This file must not depend on Node.js, since the dashboard imports its types. */
export const setGatewayBody = (isAddressRange: (text: string) => boolean) =>
  z.strictObject({
    http_port: PORT.optional().register(SCHEMA_DOCS, {
      description: 'If omitted, an existing gateway keeps its current port and a new gateway uses port 80',
    }),
    https_port: PORT.optional().register(SCHEMA_DOCS, {
      description: 'If omitted, an existing gateway keeps its current port and a new gateway uses port 443',
    }),
    trusted_proxies: z
      .array(z.string().refine(isAddressRange, 'must be an address or a range such as 10.0.0.0/8'))
      .max(64)
      .optional()
      .register(SCHEMA_DOCS, { description: 'If omitted, the current value is kept' }),
    proxy_protocol: z
      .array(z.string().refine(isAddressRange, 'must be an address or a range such as 10.0.0.0/8'))
      .max(64)
      .optional()
      .register(SCHEMA_DOCS, {
        description: 'TCP load balancers that must send a PROXY protocol header. If omitted, the current value is kept',
      }),
  })

export const SIGN_IN_AT_HOST_BODY = z.strictObject({
  host: z
    .string()
    .min(1)
    .max(260)
    .register(SCHEMA_DOCS, { description: 'The hostname, followed by the port unless the port is 443' }),
  browser: z
    .string()
    .regex(/^[\w-]{43}$/)
    .register(SCHEMA_DOCS, { description: "SHA-256 of the browser's secret, base64url" }),
  path: z.string().max(2_000).startsWith('/'),
})
