import type { ApiJsonSchema, ApiMethodDetails } from '../../api/types.ts'
import { spanText } from '../../base/text/relative-time.ts'
import { type Format, plain } from '../../client/terminal/style.ts'
import { renderTable } from '../../client/terminal/table.ts'

/** Builds a method's help text from its description and schema. */
export function methodHelp(
  service: string,
  method: ApiMethodDetails,
  style: (format: Format, text: string) => string,
): string {
  const name = `${service}/${method.name}`
  const required = new Set(method.params?.required)
  const rows = Object.entries(method.params?.properties ?? {}).map(([param, schema]) => ({ param, schema }))
  const usage = rows.map(({ param }) => (required.has(param) ? `--param ${param}=…` : `[--param ${param}=…]`))
  const params =
    rows.length === 0
      ? method.params === null
        ? 'This method has no parameter schema. Pass parameters with --params JSON.\n'
        : 'This method takes no parameters.\n'
      : renderTable(
          rows,
          [
            { title: 'PARAMETER', value: (row) => row.param, style: () => 'cyan' },
            { title: 'TYPE', value: (row) => typeText(row.schema) },
            { title: 'DEFAULT', value: (row) => (required.has(row.param) ? 'required' : defaultText(row.schema)) },
            { title: 'DESCRIPTION', value: (row) => row.schema.description },
          ],
          { width: undefined, style },
        )
  return `${[`p2p call ${name}`, ...usage].join(' ')}

${plain(method.description) || '(no description)'}

${params}
Required role: ${method.required_role}. Timeout: ${spanText(method.timeout_ms)}.
`
}

function typeText(schema: ApiJsonSchema): string {
  if (schema.enum) return schema.enum.map(String).join(' | ')
  if (schema.anyOf) return schema.anyOf.map(typeText).join(' | ')
  if (schema.type === 'array') return `${typeText(schema.items ?? {})} (repeatable)`
  return schema.type === undefined ? 'any' : [schema.type].flat().join(' | ')
}

function defaultText(schema: ApiJsonSchema): string | undefined {
  return schema.default === undefined ? undefined : JSON.stringify(schema.default)
}
