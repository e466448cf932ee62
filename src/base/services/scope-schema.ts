import { z } from 'zod'
import { GRANTS_MAX, type ServiceScope } from './scope.ts'

const NAME = z.string().max(128)

/** Validates a scope that another node has sent. The rule itself does not load zod, because every service's process needs it. */
export const SCOPE = z.object({
  project: NAME,
  production: NAME.optional(),
  environment: NAME.optional(),
  isPreview: z.literal(true).optional(),
  isConfined: z.literal(true).optional(),
  isSeparate: z.literal(true).optional(),
  grants: z.array(NAME).max(GRANTS_MAX).optional(),
}) satisfies z.ZodType<ServiceScope>
