import type { JsonSchema, MethodDescriptor } from '../service/index.ts'

/** The parts of an OpenAPI 3.1 document that this module uses. */
export interface OpenApiDocument {
  openapi: string
  paths: Record<string, Record<string, Record<string, unknown>>>
  components: { schemas: Record<string, JsonSchema>; [kind: string]: unknown }
  [member: string]: unknown
}

/**
 * Adds service methods to the OpenAPI document. Each method gets named schemas for its parameters and result, and a request variant under
 * `POST /rpc`. That route also gets an `x-methods` list for tools to read.
 */
export function withServiceMethods(document: OpenApiDocument, methods: readonly MethodDescriptor[]): OpenApiDocument {
  const schemas: Record<string, JsonSchema> = { ...document.components.schemas, ...ENVELOPE_SCHEMAS }
  for (const method of methods) Object.assign(schemas, schemasOf(method))
  const rpc = document.paths['/rpc'] as Record<string, Record<string, unknown>>
  const call = {
    ...rpc['post'],
    'x-methods': methods.map(methodEntry),
    requestBody: { required: true, content: { 'application/json': { schema: requestSchema(methods) } } },
    responses: {
      ...(rpc['post']?.['responses'] as object),
      200: {
        description: 'A response or a batch of responses',
        content: {
          'application/json': {
            schema: { anyOf: [ref('JsonRpcResponse'), { type: 'array', items: ref('JsonRpcResponse') }] },
          },
        },
      },
    },
  }
  return {
    ...document,
    paths: { ...document.paths, '/rpc': { ...rpc, post: call } },
    components: { ...document.components, schemas },
  }
}

const ID: JsonSchema = { type: ['string', 'number', 'null'] }

const ENVELOPE_SCHEMAS: Record<string, JsonSchema> = {
  JsonRpcRequest: {
    type: 'object',
    description: 'JSON-RPC 2.0 section 4. A request without an ID is a notification',
    required: ['jsonrpc', 'method'],
    properties: {
      jsonrpc: { const: '2.0' },
      method: { type: 'string', description: '`service/method`' },
      params: { type: ['object', 'array'] },
      id: ID,
    },
  },
  JsonRpcResponse: {
    type: 'object',
    description: 'JSON-RPC 2.0 section 5: result or error',
    required: ['jsonrpc', 'id'],
    properties: {
      jsonrpc: { const: '2.0' },
      result: {},
      error: {
        type: 'object',
        required: ['code', 'message'],
        properties: { code: { type: 'integer' }, message: { type: 'string' }, data: { type: 'object' } },
      },
      id: ID,
    },
  },
}

function requestSchema(methods: readonly MethodDescriptor[]): JsonSchema {
  const single = [ref('JsonRpcRequest'), ...methods.map((method) => ref(`${nameOf(method)}.request`))]
  return { anyOf: [...single, { type: 'array', items: ref('JsonRpcRequest'), maxItems: 50 }] }
}

function schemasOf(method: MethodDescriptor): Record<string, JsonSchema> {
  const name = nameOf(method)
  return {
    [`${name}.params`]: embedSchema(method.params ?? {}, `${name}.params`),
    [`${name}.result`]: embedSchema(method.result ?? {}, `${name}.result`),
    [`${name}.request`]: {
      type: 'object',
      title: `${method.service}/${method.name}`,
      description: method.description,
      required: ['jsonrpc', 'method'],
      properties: {
        jsonrpc: { const: '2.0' },
        method: { const: `${method.service}/${method.name}` },
        params: ref(`${name}.params`),
        id: ID,
      },
    },
  }
}

function methodEntry(method: MethodDescriptor): object {
  const name = nameOf(method)
  return {
    method: `${method.service}/${method.name}`,
    description: method.description,
    required_role: method.requiredRole,
    timeout_ms: method.timeoutMs,
    cache_ttl_ms: method.cacheTtlMs,
    params: ref(`${name}.params`),
    result: ref(`${name}.result`),
  }
}

/** Service and method names contain only letters, digits, `_` and `-`, so this is a valid component name (OpenAPI 3.1 section 4.8.7). */
function nameOf(method: MethodDescriptor): string {
  return `rpc.${method.service}.${method.name}`
}

function ref(name: string): JsonSchema {
  return { $ref: `#/components/schemas/${name}` }
}

/** Embeds a standalone schema in the document, rewriting its self-references for the new location. */
function embedSchema(schema: JsonSchema, name: string): JsonSchema {
  const { $schema: _dialect, ...rest } = schema
  return rebaseReferences(rest, `#/components/schemas/${name}`) as JsonSchema
}

function rebaseReferences(value: unknown, base: string): unknown {
  if (Array.isArray(value)) return value.map((item) => rebaseReferences(item, base))
  if (typeof value !== 'object' || value === null) return value
  const entries = Object.entries(value).map(([key, item]) => {
    const isLocalRef = key === '$ref' && typeof item === 'string' && item.startsWith('#')
    return [key, isLocalRef ? base + item.slice(1) : rebaseReferences(item, base)]
  })
  return Object.fromEntries(entries)
}
