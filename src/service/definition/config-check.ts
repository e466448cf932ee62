import { didYouMean } from '../../base/text/did-you-mean.ts'
import { RpcError } from '../../base/errors.ts'
import type { ConfigSchema } from '../sdk/define-config.ts'
import type { SchemaIssue } from '../sdk/schema.ts'
import { describeSchema } from './describe-schema.ts'
import type { ServiceConfigIssue } from './descriptor.ts'
import { parameterNames, readableIssue } from './schema-check.ts'

const ROOT = 'config'

/** Validates a service's configuration against its schema and returns the issues. */
export function configIssues(
  schema: ConfigSchema | undefined,
  config: Readonly<Record<string, unknown>>,
): ServiceConfigIssue[] {
  const checked = schema?.['~standard'].validate(config)
  if (checked instanceof Promise) return [{ key: ROOT, message: 'the schema must not be asynchronous' }]
  return (checked?.issues ?? []).flatMap((issue) => unknownKeys(schema, issue) ?? [valueIssue(issue)])
}

/** @throws {RpcError} P2P_SERVICE_LOAD_FAILED listing each invalid value */
export function checkConfig(schema: ConfigSchema | undefined, config: Readonly<Record<string, unknown>>): void {
  const issues = configIssues(schema, config)
  if (issues.length === 0) return
  const found = issues.map(({ key, message }) => `${key}: ${message}`).join('; ')
  throw new RpcError(
    'P2P_SERVICE_LOAD_FAILED',
    `invalid configuration: ${found}. Fix "config" in manifest.json or the values passed to p2p deploy --config`,
    { issues },
  )
}

function valueIssue(issue: SchemaIssue): ServiceConfigIssue {
  const { path, message } = readableIssue(issue)
  return { key: path === '' || path.startsWith('[') ? `${ROOT}${path}` : `${ROOT}.${path}`, message }
}

/** Zod reports all unknown keys of an object in a single issue. This function splits that issue into one issue per key. */
function unknownKeys(schema: ConfigSchema | undefined, issue: SchemaIssue): ServiceConfigIssue[] | undefined {
  const { keys } = issue as { keys?: unknown }
  if (!Array.isArray(keys)) return undefined
  const { key } = valueIssue(issue)
  const known = key === ROOT ? (parameterNames(describeSchema(schema, 'input', ROOT, [])) ?? []) : []
  return keys.map(String).map((name) => {
    const near = didYouMean(name, known)
    const knownKeys = known.length === 0 ? '' : `; known keys: ${known.join(', ')}`
    return {
      key: `${key}.${name}`,
      message: `unknown key${near === undefined ? knownKeys : `; did you mean ${near}?`}`,
    }
  })
}
