import { AUDIT_RECORDS, AUDIT_VERDICT } from './schemas.ts'
import type { AuditReader } from '../../base/logging/audit.ts'
import { RpcError } from '../../base/errors.ts'
import type { App } from '../server/fastify-app.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { routesOf } from '../server/routes.ts'
import { LIST_AUDIT_RECORDS_QUERY } from './requests.ts'

/** Routes for this node's audit log. */
export function registerAuditRoutes(app: App, { auditReader, membership }: RouteNeeds): void {
  const route = routesOf(app, 'audit')
  const reader = (): AuditReader => {
    if (auditReader) return auditReader
    throw new RpcError('P2P_HTTP_NOT_FOUND', 'This node has no audit log')
  }

  route('GET /api/audit', {
    operationId: 'listAuditRecords',
    summary: "List this node's audit records, newest first",
    querystring: LIST_AUDIT_RECORDS_QUERY,
    response: { 200: AUDIT_RECORDS },
    handler: async ({ query: { since, until, copy: mirror, ...rest } }) => {
      const query = { sinceMs: timeOf(since), untilMs: timeOf(until), ...rest }
      const records = await (mirror === undefined ? reader().query(query) : reader().mirrors.query(mirror, query))
      const nodeId = mirror?.replace(/~.*/, '') ?? membership.self().record.nodeId
      const mirrors = await reader().mirrors.names()
      return {
        records: records.map(({ traceId, ...record }) => ({ ...record, node_id: nodeId, trace_id: traceId })),
        ...(mirrors.length > 0 && { copies: mirrors }),
      }
    },
  })

  route('POST /api/audit/verify', {
    operationId: 'verifyAuditTrail',
    summary: 'Verify that no audit record on this node has been modified, removed or inserted',
    response: {
      200: AUDIT_VERDICT,
    },
    handler: async () => {
      const { records, firstSeq, lastSeq, problems } = await reader().verify()
      return { records, first_seq: firstSeq ?? null, last_seq: lastSeq ?? null, problems }
    },
  })
}

function timeOf(text: string | undefined): number | undefined {
  return text === undefined ? undefined : Date.parse(text)
}
