import type {
  ContextConfigDefault,
  RawReplyDefaultExpression,
  RawRequestDefaultExpression,
  RawServerDefault,
  RouteGenericInterface,
  RouteHandlerMethod,
} from 'fastify'
import type { ZodTypeProvider } from 'fastify-type-provider-zod'
import type { RouteKey } from '../../access/rights/access-table.ts'
import type { App } from './fastify-app.ts'
import { responses } from './response-schemas.ts'

/** A route's documentation, schemas and handler. */
interface Route<Params, Query, Body, Responses> {
  operationId: string
  summary: string
  description?: string
  consumes?: string[]
  params?: Params
  querystring?: Query
  headers?: unknown
  body?: Body
  /** The schema for each expected status. Any other status has problem details. */
  response: Responses
  bodyLimit?: number
  exposeHeadRoute?: false
  handler: NoInfer<
    RouteHandlerMethod<
      RawServerDefault,
      RawRequestDefaultExpression,
      RawReplyDefaultExpression,
      RouteGenericInterface,
      ContextConfigDefault,
      { params: Params; querystring: Query; body: Body; response: Responses },
      ZodTypeProvider
    >
  >
}

/**
 * Returns a function that registers a route under the name that it has in the access table and in the clients, such as `GET /services/{name}`.
 * @param tag the routes' section in the OpenAPI document
 */
export function routesOf(app: App, tag: string) {
  return <Params, Query, Body, Responses extends Record<number, unknown>>(
    key: RouteKey,
    { handler, bodyLimit, exposeHeadRoute, response, ...schema }: Route<Params, Query, Body, Responses>,
  ): void => {
    const [method, path] = key.split(' ') as [string, string]

    app.route({
      method,
      url: path.replace(/\{(\w+)\}/g, ':$1'),
      schema: { ...schema, tags: [tag], response: responses(response) },
      ...(bodyLimit !== undefined && { bodyLimit }),
      ...(exposeHeadRoute !== undefined && { exposeHeadRoute }),
      // `Route` has checked the handler against the schemas.
      handler: handler as never,
    })
  }
}
