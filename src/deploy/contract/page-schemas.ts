import { z } from 'zod'
import { describe } from '../../base/json/schema-docs.ts'
import { PAGE_HINTS_MAX, PAGE_VERDICTS, PAGES_MAX, ROUTES_MAX } from '../../base/services/pages.ts'
import { ASSETS_MAX, PAGE_FAULTS } from '../../base/services/page-state.ts'

export const CHECK_PATH = z
  .string()
  .max(200)
  .regex(/^\/(?!\/)[^\s#\p{Cc}]*$/u, 'must be a path such as /pricing, without a hostname or spaces')
export const CHECK_PATHS = z.array(CHECK_PATH).min(1, 'must list a path, or be false').max(16)

const TEXT = z.string().max(4_096)

export const PAGE_REPORT = z.object({
  results: z
    .array(
      z.object({
        url: describe(TEXT, 'Without the scheme'),
        host: TEXT,
        verdict: z.enum(PAGE_VERDICTS),
        status: describe(z.int().optional(), 'Absent if there was no response'),
        text: describe(TEXT, "What happened, with the app's own error"),
      }),
    )
    .max(PAGES_MAX),
  hints: z
    .array(z.object({ line: describe(TEXT, 'An error that the service has logged'), advice: TEXT }))
    .max(PAGE_HINTS_MAX),
})

const PAGE_STATE = z.object({
  status: z.int().optional(),
  fault: z.enum(PAGE_FAULTS).optional(),
  excusedAssets: z.array(z.string().max(16)).max(ASSETS_MAX).readonly().optional(),
  isInherited: z.literal(true).optional(),
})
export const PAGE_STATES = z.record(TEXT, PAGE_STATE).refine((states) => Object.keys(states).length <= PAGES_MAX)

const SITE_HOST = z.object({ host: TEXT, port: TEXT.optional(), hasLogin: z.literal(true).optional() })

export const VISIT_MS_MAX = 180_000
export const VISIT_REQUEST = z.object({
  service: TEXT,
  pages: z.array(SITE_HOST.extend({ url: TEXT, hostname: TEXT, path: TEXT, isListed: z.boolean() })).max(PAGES_MAX),
  routes: z.array(SITE_HOST.extend({ stripPrefix: z.boolean().optional(), service: TEXT.optional() })).max(ROUTES_MAX),
  before: PAGE_STATES.optional(),
  limitMs: z.int().min(1).max(VISIT_MS_MAX),
})
export const VISIT_RESULT = z.object({
  pages: z
    .array(z.object({ result: PAGE_REPORT.shape.results.element, state: PAGE_STATE, isWorse: z.boolean() }))
    .max(PAGES_MAX),
})
export const RECHECK_RESULT = z.object({ rechecks: z.int() })
