import { z } from 'zod'
import { describe } from '../../base/json/schema-docs.ts'
import { PAGE_HINTS_MAX, PAGE_VERDICTS, PAGES_MAX } from '../../base/services/pages.ts'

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
