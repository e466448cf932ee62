import { z } from 'zod'

/** Schema descriptions for the OpenAPI document. `id` names a component; only response schemas have one. */
export const SCHEMA_DOCS = z.registry<{ id?: string; description?: string }>()

/** Attaches a description to a schema, for the OpenAPI document and for service method descriptions. */
export function describe<S extends z.ZodType>(schema: S, description: string): S {
  const described = schema.describe(description)
  SCHEMA_DOCS.add(described, { description })
  return described
}
