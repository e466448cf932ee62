import { z } from 'zod'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

export const SCRIPT_BYTES_MAX = 256 * 1_024
export const SCRIPT_FILE = /\.(m?[jt]s|[jt]sx|py)$/

const PATH = z
  .string()
  .max(1_024)
  .regex(/^\P{Cc}*$/u, 'must not contain control characters')

/** A file from the user's computer that runs as a service. Its paths start at the project's folder, and have "/" as the separator. */
export const SCRIPT = z.strictObject({
  path: PATH.regex(SCRIPT_FILE, 'must be the name of a TypeScript, JavaScript or Python file').register(SCHEMA_DOCS, {
    description: "The script's path within the project",
  }),
  folder: PATH.register(SCHEMA_DOCS, {
    description: "The service's folder within the project. Imports of files in it get their deployed versions",
  }),
  source: z.string().max(SCRIPT_BYTES_MAX),
})

export type Script = z.infer<typeof SCRIPT>
