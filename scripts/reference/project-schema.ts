import type { Schema } from './keys.ts'
import { type DescribedSchema, projectKeys, serviceKeys } from './service-files.ts'

/** Returns the JSON Schema that editors use for `p2p.yaml`. */
export function projectJsonSchema(): object {
  const file = forEditors(projectKeys())
  const service = forEditors(serviceKeys())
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
  const shared = {
    description: 'The variables, files and keys of production that this environment gets on purpose.',
    anyOf: [{ type: 'string' }, { type: 'array', items: { type: 'string' } }],
  }
  const environment = {
    ...file,
    required: [],
    properties: { ...file.properties, services: servicesOf(orNull(override)), shared },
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

/** Adds the descriptions, without their links, and allows keys that start with `x-`. */
function forEditors({ schema, keys }: DescribedSchema): Schema {
  for (const { description, forms } of keys) {
    for (const form of forms) form.schema.description = description.replaceAll(/\[([^[\]]+)\]\([^)]+\)/g, '$1')
  }
  const { $schema: _version, ...rest } = schema
  return { ...rest, patternProperties: { '^x-': {} } }
}
