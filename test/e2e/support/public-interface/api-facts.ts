/* The facts that a running coordinator describes itself with: its routes, and the methods of its built-in services. */
import { callMethod, getJson, type NodeApi } from '../node-api.ts'
import type { Facts } from './facts.ts'
import { addSchemaFacts, type Schema } from './schema-facts.ts'

type Content = Record<string, { schema?: Schema }>

interface Operation {
  parameters?: { name: string; in: string; required?: boolean; schema: Schema }[]
  requestBody?: { required?: boolean; content: Content }
  responses: Record<string, { content?: Content }>
}

interface OpenApiDocument {
  paths: Record<string, Record<string, Operation>>
}

interface MethodDetails {
  name: string
  params: Schema | null
  result: Schema | null
  item?: Schema | null
}

const TIMEOUT_MS = 60_000

export async function addRouteFacts(facts: Facts, api: NodeApi): Promise<void> {
  const document = await getJson<OpenApiDocument>(api, '/openapi.json')
  for (const [path, operations] of Object.entries(document.paths))
    for (const [method, operation] of Object.entries(operations))
      addRoute(facts, `${method.toUpperCase()} ${path}`, operation, document)
}

function addRoute(facts: Facts, route: string, operation: Operation, document: OpenApiDocument): void {
  const { parameters = [], requestBody, responses } = operation
  const input = { kind: 'route field', direction: 'input', document } as const
  facts.offer('route', route)

  for (const parameter of parameters) {
    const name = `${route} ${parameter.in} ${parameter.name}`
    addSchemaFacts(facts, name, parameter.schema, input)
    if (parameter.required) facts.require('route field', name, route)
  }

  if (requestBody?.required) facts.require('route field', `${route} body`, route)
  for (const [type, { schema = {} }] of Object.entries(requestBody?.content ?? {}))
    addSchemaFacts(facts, `${route} ${type} body`, schema, input)

  // A route may stop failing in some way, but all failures share one schema.
  for (const [status, { content = {} }] of Object.entries(responses)) {
    const name = `${route} ${status.startsWith('2') ? status : 'failure'}`
    facts.offer('route field', name)
    for (const [type, { schema = {} }] of Object.entries(content))
      addSchemaFacts(facts, `${name} ${type} response`, schema, { ...input, direction: 'output' })
  }
}

/** A service describes the methods that users or other nodes may call. */
export async function addMethodFacts(facts: Facts, api: NodeApi): Promise<void> {
  const call = (method: string, params = {}) => callMethod(api, { method, params, timeoutMs: TIMEOUT_MS })
  const { services } = (await call('system/list_services')) as { services: { name: string; builtin: boolean }[] }

  for (const { name } of services.filter(({ builtin }) => builtin)) {
    const description = (await call('system/describe_service', { name })) as { method_details: MethodDetails[] }
    for (const method of description.method_details) addMethod(facts, `${name}/${method.name}`, method)
  }
}

function addMethod(facts: Facts, name: string, method: MethodDetails): void {
  facts.offer('method', name)

  for (const part of ['params', 'result', 'item'] as const) {
    const schema = method[part]
    const direction = part === 'params' ? 'input' : 'output'
    if (schema) addSchemaFacts(facts, `${name} ${part}`, schema, { kind: 'method field', direction, document: schema })
  }
}
