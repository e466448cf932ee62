import { ACCESS, type AccessRule, type RouteKey } from '../../src/access/rights/access-table.ts'
import { SUBSCRIBE } from '../../src/api/dashboard/client-message.ts'
import type { RouteNeeds } from '../../src/api/http-needs.ts'
import { createOpenApiDocument } from '../../src/api/openapi.ts'
import { docComments } from './doc-comments.ts'
import { jsonSchemaOf, keysOf, keyTable } from './keys.ts'
import { byTopic, code, described, type Regions, table } from './markdown.ts'

/** OpenAPI's tags are too coarse for a page: one of them has a third of the routes. */
const TOPICS = {
  'Projects and operations': / \/api\/(?:projects|outdated|operations)/,
  'Deployed services and secrets': / \/api\/(?:deployments|secrets)/,
  Services: / \/(?:services|rpc|api\/services|api\/dashboard\/control-service)/,
  'Repositories, previews and templates': / \/api\/(?:repos|previews|proposals|templates)/,
  'Bundles and images': / \/api\/(?:artifacts|images|layers|segments)/,
  Tasks: / \/api\/tasks/,
  Databases: / \/api\/database/,
  Buckets: / \/api\/buckets/,
  'Data and backups': / \/api\/(?:data|volumes|backups|default-backups|restores|repairs|recovery)/,
  'Hosts and gateways': / \/api\/(?:hosts|gateways|zones|certificates|domain-grants|default-domain)/,
  Monitoring: / \/(?:health|metrics|ws|api\/(?:status|logs|traces|flows|events|why|alerts|dashboard))/,
  'Nodes and coordinators': / \/(?:cluster|p2p|api\/(?:node|coordinators))/,
  'Enrolment and the cluster CA': / \/(?:internal|install|api\/(?:tokens|ca)\b)/,
  'Sign-in, users and the audit log': / \/(?:auth|api\/(?:users|audit))/,
  ACME: /\/acme\//,
  'Web pages': / \/(?:$|dashboard|docs|redoc|openapi)/,
}

export async function httpRegions(): Promise<Regions> {
  // No handler runs, so the routes need nothing.
  const { paths } = (await createOpenApiDocument({} as RouteNeeds))([])
  const rowOf = (route: RouteKey): string[] => {
    const [method = '', path = ''] = route.split(' ')
    const summary = paths[path]?.[method.toLowerCase()]?.['summary'] as string | undefined
    return [code(route), callersOf(ACCESS[route]), described(route, summary)]
  }
  const sections = byTopic(Object.keys(ACCESS) as RouteKey[], TOPICS).map(
    ([topic, routes]) => `### ${topic}\n\n${table(['Route', 'Who', 'Purpose'], routes.map(rowOf))}`,
  )
  const fields = keysOf(
    jsonSchemaOf(SUBSCRIBE.omit({ type: true })),
    docComments('SUBSCRIBE', 'api/dashboard/client-message.ts'),
  )
  return { routes: sections.join('\n'), subscribe: keyTable(fields) }
}

function callersOf(rule: AccessRule): string {
  if (rule === 'open') return 'anyone'
  const lowestRole = (['viewer', 'operator', 'admin'] as const).find((role) => rule.roles.includes(role))
  const callers = [
    lowestRole,
    rule.owners && 'owner',
    rule.roles.includes('node') && 'node',
    ...(rule.tokens ?? []).map(code),
  ]
  return callers.filter(Boolean).join(', ')
}
