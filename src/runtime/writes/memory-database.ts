import type { ServiceSpec } from '../service-spec.ts'

const IN_MEMORY =
  /jdbc:(?:h2|hsqldb):mem:|jdbc:derby:memory:|r2dbc:h2:mem:|(?<![\w:]):memory:|(?:sqlite3?|file)::memory:|[?&]mode=memory\b/
/** A cache may well be in memory, and the settings for tests are not in use. */
const HARMLESS = /(?<![a-z])(test|testing|cache)(?![a-z])/i
/** A visitor chooses what an access log says. */
const REQUEST_LINE = /\b(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS)\b/

/** Says which of a service's variables names an in-memory database, if any. */
export function memoryDatabaseInVariables({ manifest, projectEnv, env, secrets }: ServiceSpec): string | undefined {
  const variables = { ...manifest.exec?.env, ...manifest.container?.env, ...manifest.env, ...projectEnv, ...env }
  const entries = [...Object.entries(variables), ...Object.entries(secrets)]
  const [name] = entries.find(([each, value]) => IN_MEMORY.test(value) && !HARMLESS.test(each)) ?? []
  return name && `The variable ${name} names an in-memory database`
}

/** Says so if a line of an app's output names an in-memory database. */
export function memoryDatabaseInOutput(line: string): string | undefined {
  const [address] = IN_MEMORY.exec(line) ?? []
  if (address === undefined || REQUEST_LINE.test(line) || /cache/i.test(line)) return undefined
  return `The app has logged a database address with "${address}"`
}
