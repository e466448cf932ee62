import type { FastifyReply, FastifyRequest } from 'fastify'
import { z } from 'zod'
import { DASHBOARD_FILE_NAME, readDashboardFile } from './dashboard-files.ts'
import { otherLeaderAddress } from '../../base/cluster/coordinator-addresses.ts'
import type { App } from '../server/fastify-app.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { pagePolicy } from '../server/security-headers.ts'
import { bodyOf, noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'

/** The dashboard's Content-Security-Policy, which allows no inline scripts or styles. */
export const DASHBOARD_POLICY = pagePolicy()

/** Assets can be cached for a year because their names change with their content. */
const IMMUTABLE = 'public, max-age=31536000, immutable'

const SEGMENT = z.string().max(200)

/** Routes for the dashboard page and its assets. These files contain no cluster data; the page loads that data with authenticated requests. */
export function registerDashboardPageRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'dashboard')

  async function sendPage(request: FastifyRequest, reply: FastifyReply): Promise<void> {
    const { membership } = needs
    const leader = membership.self().record.role === 'coordinator' && otherLeaderAddress(membership, request.host)
    if (leader) {
      await reply.redirect(`https://${leader}${request.url}`, 302)
      return
    }
    void reply.header('content-security-policy', DASHBOARD_POLICY)
    await send(request, reply, 'index.html')
  }

  async function send(request: FastifyRequest, reply: FastifyReply, path: string): Promise<void> {
    const accepted = request.headers['accept-encoding']
    const file = await readDashboardFile(needs, path, typeof accepted === 'string' ? accepted : '')
    if (file.encoding !== undefined) void reply.header('content-encoding', file.encoding)
    await reply.header('vary', 'accept-encoding').type(file.contentType).send(file.body)
  }

  route('GET /', {
    operationId: 'getStart',
    summary: 'Redirect to the dashboard',
    response: { 302: noBody('Redirect to /dashboard') },
    handler: async (_request, reply) => reply.redirect('/dashboard', 302),
  })

  // These URLs all serve the same page, which does its own client-side routing.
  const pages = [
    { url: '/dashboard', operationId: 'getDashboard', params: z.object({}) },
    { url: '/dashboard/{page}', operationId: 'getDashboardPage', params: z.object({ page: SEGMENT }) },
    {
      url: '/dashboard/{page}/{item}',
      operationId: 'getDashboardItem',
      params: z.object({ page: SEGMENT, item: SEGMENT }),
    },
    {
      url: '/dashboard/{page}/{item}/{tab}',
      operationId: 'getDashboardTab',
      params: z.object({ page: SEGMENT, item: SEGMENT, tab: SEGMENT }),
    },
  ] as const
  for (const { url, operationId, params } of pages) {
    route(`GET ${url}`, {
      operationId,
      summary: 'Get the dashboard page',
      ...(url !== '/dashboard' && { params }),
      response: {
        200: bodyOf('text/html', 'The page'),
        302: noBody('On a standby: redirect to the leader'),
      },
      handler: sendPage,
    })
  }

  route('GET /dashboard/assets/{file}', {
    operationId: 'getDashboardAsset',
    summary: 'Get a dashboard script or stylesheet',
    params: z.object({ file: z.string().regex(DASHBOARD_FILE_NAME, 'is not a dashboard file') }),
    response: { 200: bodyOf('text/javascript', 'The file') },
    handler: async (request, reply) => {
      void reply.header('cache-control', IMMUTABLE)
      try {
        await send(request, reply, `assets/${request.params.file}`)
      } catch (error) {
        void reply.header('cache-control', 'no-store')
        throw error
      }
    },
  })
}
