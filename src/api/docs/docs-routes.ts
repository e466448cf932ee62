import { z } from 'zod'
import type { CallRequest } from '../../rpc/index.ts'
import type { App } from '../server/fastify-app.ts'
import { readAsset } from './docs-assets.ts'
import { DOCS_FILES, DOCS_PAGE, REDOC_PAGE } from './docs-pages.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { bodyOf } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'

/** Returns the OpenAPI document. It includes those methods of running services that the caller is allowed to see. */
export type OpenApiSource = (caller: Pick<CallRequest, 'caller' | 'traceId'>) => Promise<object>

/** Routes for the OpenAPI document and two viewers, which load nothing from other origins. */
export function registerDocsRoutes(app: App, needs: RouteNeeds, openApi: OpenApiSource): void {
  const route = routesOf(app, 'documentation')

  route('GET /openapi.json', {
    operationId: 'getOpenApi',
    summary: 'Get this OpenAPI 3.1 document, including the methods of running services',
    response: { 200: z.record(z.string(), z.unknown()) },
    handler: async (request) =>
      (await openApi({ caller: request.caller, traceId: request.id })) as Record<string, unknown>,
  })

  const pages = [
    { ...DOCS_PAGE, operationId: 'getDocsPage', summary: 'Browse and try the API (Swagger UI)' },
    { ...REDOC_PAGE, operationId: 'getRedocPage', summary: 'Browse the API (ReDoc)' },
  ]
  for (const { path, html, policy, operationId, summary } of pages) {
    route(`GET ${path}`, {
      operationId,
      summary,
      response: { 200: bodyOf('text/html', 'The page') },
      handler: async (_request, reply) =>
        reply.type('text/html; charset=utf-8').header('content-security-policy', policy).send(html),
    })
  }

  route('GET /docs/assets/{file}', {
    operationId: 'getDocsAsset',
    summary: 'Get a script or stylesheet for the documentation pages',
    params: z.object({ file: z.enum(DOCS_FILES) }),
    response: { 200: bodyOf('text/javascript', 'The file') },
    handler: async (request, reply) => {
      const accepted = request.headers['accept-encoding']
      const { contentType, encoding, body } = await readAsset(
        request.params.file,
        needs,
        typeof accepted === 'string' ? accepted : '',
      )
      if (encoding !== undefined) void reply.header('content-encoding', encoding)
      // The files change only between releases.
      return reply
        .type(contentType)
        .header('cache-control', 'public, max-age=3600')
        .header('vary', 'accept-encoding')
        .send(body)
    },
  })
}
