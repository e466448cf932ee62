import { HEALTH } from './cluster/schemas.ts'
import { RPC_QUERY } from './services/requests.ts'
import { SCHEMA_DOCS } from '../base/json/schema-docs.ts'
import { STATUS_CODES } from 'node:http'
import swagger, { type SwaggerTransform } from '@fastify/swagger'
import fastify from 'fastify'
import {
  createJsonSchemaTransform,
  createJsonSchemaTransformObject,
  type ZodTypeProvider,
} from 'fastify-type-provider-zod'
import { z } from 'zod'
import { VERSION } from '../base/version.ts'
import type { MethodDescriptor } from '../service/index.ts'
import { ACCESS, type AccessRule } from '../access/rights/access-table.ts'
import { registerRoutes } from './all-routes.ts'
import { type App, routeKeyOf, ZOD_COMPILERS } from './server/fastify-app.ts'
import type { RouteNeeds } from './http-needs.ts'
import { type OpenApiDocument, withServiceMethods } from './openapi-methods.ts'
import { CALL_TIMEOUT_MS_MAX, TIMEOUT_HEADER } from './services/rpc-route.ts'
import { noBody } from './server/response-schemas.ts'
import { routesOf } from './server/routes.ts'

/**
 * Generates the OpenAPI document once from the route definitions.
 * @returns a function that adds service methods to it
 */
export async function createOpenApiDocument(
  needs: RouteNeeds,
): Promise<(methods: readonly MethodDescriptor[]) => OpenApiDocument> {
  const options = { exposeHeadRoutes: false, schemaController: ZOD_COMPILERS }
  const app: App = fastify(options).withTypeProvider<ZodTypeProvider>()
  await app.register(swagger, {
    openapi: {
      openapi: '3.1.0',
      info: {
        title: 'P2P Core',
        version: VERSION,
        description:
          'The HTTP API that every node serves on its single port. Callers authenticate with a node certificate or an access token (`POST /auth/token`, `p2p login`). Errors are returned as problem details (RFC 9457).',
      },
      components: {
        // The cast is needed because the plugin's types do not include `mutualTLS`, which OpenAPI 3.1 added.
        securitySchemes: SECURITY_SCHEMES as never,
      },
    },
    transform: describe,
    transformObject: createJsonSchemaTransformObject(SCHEMAS),
  })
  registerRoutes(app, needs, isDescribedOnly)
  registerFastRoutes(app)
  await app.ready()
  const document = postProcess(app.swagger() as unknown as OpenApiDocument)
  await app.close()
  return (methods) => withServiceMethods(document, methods)
}

const SECURITY_SCHEMES = {
  mutualTLS: { type: 'mutualTLS', description: 'Certificate of a node in this cluster' },
  bearer: { type: 'http', scheme: 'bearer', bearerFormat: 'JWT', description: "A user's access token" },
}

/**
 * Tidies the document. The plugins add an unused `…Input` duplicate of each response schema, so those duplicates are removed. Placeholder response
 * descriptions are also replaced.
 */
function postProcess(document: OpenApiDocument): OpenApiDocument {
  const { schemas } = document.components
  for (const name of Object.keys(schemas).filter((key) => key.endsWith('Input'))) delete schemas[name]
  for (const operation of Object.values(document.paths).flatMap((operations) => Object.values(operations))) {
    const responses = operation['responses'] as Record<string, { description: string }>
    for (const [status, response] of Object.entries(responses)) {
      if (response.description === 'Default Response') response.description = STATUS_CODES[status] ?? status
    }
  }
  return document
}

const SCHEMAS = {
  schemaRegistry: SCHEMA_DOCS,
  zodToJsonConfig: {
    // Zod adds safe-integer bounds to every integer and a long pattern to every date-time. Both are just noise.
    override: ({ jsonSchema }: { jsonSchema: Record<string, unknown> }) => {
      if (jsonSchema['minimum'] === Number.MIN_SAFE_INTEGER) delete jsonSchema['minimum']
      if (jsonSchema['maximum'] === Number.MAX_SAFE_INTEGER) delete jsonSchema['maximum']
      if (jsonSchema['format'] === 'date-time') delete jsonSchema['pattern']
    },
  },
}
const toJsonSchema = createJsonSchemaTransform(SCHEMAS)

/** Adds a route's access rule to its schema. */
const describe: SwaggerTransform = (context) => {
  const { schema, url } = toJsonSchema(context)
  const rule: AccessRule = ACCESS[routeKeyOf([context.route.method].flat()[0] as string, context.url)]
  return { url, schema: { ...schema, ...accessOf(rule) } }
}

function accessOf(rule: AccessRule): object {
  if (rule === 'open') return { security: [] }
  const { roles } = rule
  const isForNodes = roles.includes('node') || roles.includes('coordinator')
  const isForUsers = roles.includes('viewer') || roles.includes('operator') || roles.includes('admin')
  const security = [...(isForNodes ? [{ mutualTLS: [] }] : []), ...(isForUsers ? [{ bearer: [] }] : [])]
  return { security, 'x-roles': roles }
}

const isDescribedOnly = async (): Promise<never> => {
  throw new Error('This route exists only for documentation and is handled elsewhere')
}

/** Documents the routes that the transport handles without Fastify. */
function registerFastRoutes(app: App): void {
  const route = routesOf(app, 'cluster')

  route('GET /health', {
    operationId: 'getHealth',
    summary: 'Get the health of the node and its services',
    description:
      'Returns 200 even when the node is degraded, so that one failed service does not make a load balancer stop using the node.',
    response: { 200: HEALTH },
    handler: isDescribedOnly,
  })
  routesOf(app, 'services')('POST /rpc', {
    operationId: 'callMethod',
    summary: 'Call service methods with JSON-RPC 2.0, singly or in a batch',
    description:
      'If a request is rejected before the method is called (status 401, 403, 415 or 429), the response contains problem details. Any other request gets a JSON-RPC response, or status 204 if it contained only notifications.',
    querystring: RPC_QUERY,
    headers: z.object({
      [TIMEOUT_HEADER]: z
        .int()
        .min(1)
        .max(CALL_TIMEOUT_MS_MAX)
        .optional()
        .register(SCHEMA_DOCS, { description: "The caller's timeout" }),
      traceparent: z.string().optional().register(SCHEMA_DOCS, { description: 'W3C Trace Context' }),
    }),
    body: z.unknown(),
    response: {
      200: z.unknown(),
      204: noBody('Only notifications were sent'),
    },
    handler: isDescribedOnly,
  })
}
