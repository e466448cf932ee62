import { z } from 'zod'
import { isLoopback } from '../base/net/is-loopback.ts'
import { isWebhookUrl } from '../base/net/webhook-url.ts'
import { PATH } from './path.ts'

const ADDRESS = z
  .string()
  .regex(/^[^\s@<>,]+@[^\s@<>,]+$/)
  .max(254)

const WEBHOOK_URL = z.string().max(2_048).refine(isWebhookUrl)

/** The `alerts` key: where a coordinator sends its alerts. */
export const ALERTS_SCHEMA = z
  .strictObject({
    webhooks: z.array(WEBHOOK_URL).max(8).default([]),
    email: z
      .strictObject({
        host: z.string().min(1).max(253),
        port: z.int().min(1).max(65_535).optional(),
        security: z.enum(['tls', 'starttls', 'none']).default('starttls'),
        from: ADDRESS,
        to: z.array(ADDRESS).min(1).max(32),
        user: z.string().min(1).max(254).optional(),
      })
      // Without TLS, anyone on the network path could read the password.
      .refine(({ security, host, user }) => security !== 'none' || user === undefined || isLoopback(host))
      .optional(),
    script: PATH.optional(),
    /** A URL that the coordinator requests every minute, so that an external monitor can detect when it is down. */
    heartbeat: WEBHOOK_URL.optional(),
  })
  .optional()

/** Default SMTP ports: submission over TLS (RFC 8314), submission, and a local mail server. */
export const SMTP_PORTS = { tls: 465, starttls: 587, none: 25 } as const
