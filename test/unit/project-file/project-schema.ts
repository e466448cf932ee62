import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import { PROJECT_FILE, SERVICE } from '../../../src/project-file/project/service-keys.ts'

export const SCHEMA_FILE = join(import.meta.dirname, '../../../docs/reference/p2p.schema.json')

/** Returns the JSON Schema that editors use for `p2p.yaml`. */
export function projectJsonSchema(): object {
  const convert = (schema: z.ZodType) => {
    const { $schema: _version, ...converted } = z.toJSONSchema(schema, {
      io: 'input',
      unrepresentable: 'any',
      target: 'draft-7',
    })
    return { ...converted, patternProperties: { '^x-': {} } }
  }
  const file = convert(PROJECT_FILE.extend({ services: z.unknown() }))
  const service = convert(SERVICE)
  const servicesOf = (value: object) => ({ type: 'object', additionalProperties: value })
  const orNull = (value: unknown) => ({ anyOf: [value, { type: 'null' }] })
  const override = {
    ...service,
    properties: Object.fromEntries(
      Object.entries(service.properties ?? {}).map(([key, value]) => [
        key,
        typeof value === 'object' && value.type === 'object'
          ? { type: ['object', 'null'] }
          : orNull({ $ref: `#/definitions/service/properties/${key}` }),
      ]),
    ),
  }
  const environment = {
    ...file,
    required: [],
    properties: { ...file.properties, services: servicesOf(orNull(override)) },
  }
  return {
    $schema: 'http://json-schema.org/draft-07/schema#',
    title: 'p2p.yaml',
    ...file,
    properties: {
      ...file.properties,
      services: servicesOf({ $ref: '#/definitions/service' }),
      environments: servicesOf(orNull(environment)),
    },
    definitions: { service },
  }
}

// Running this file regenerates the schema.
if (import.meta.main) writeFileSync(SCHEMA_FILE, `${JSON.stringify(projectJsonSchema(), null, 2)}\n`)
