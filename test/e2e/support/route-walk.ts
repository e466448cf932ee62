/* Requests for every route of the access table, for the tests that walk through them as a member. */
import { Agent } from 'node:https'
import { text } from 'node:stream/consumers'
import { ACCESS, type AccessRule } from '../../../src/access/rights/access-table.ts'
import { ask, type NodeApi } from './node-api.ts'

export const ROUTES = Object.entries<AccessRule>(ACCESS).flatMap(([key, rule]) =>
  rule === 'open' || /install|channel|DELETE \/auth\/session$/.test(key) ? [] : { key, rule },
)

/** Saves thousands of handshakes. Node.js reuses no connection if only the request has `checkServerIdentity`. */
export const KEPT_ALIVE = new Agent({ keepAlive: true, timeout: 2_000, checkServerIdentity: () => undefined })

export type Request = [method: string, path: string, body?: object | undefined]

/** Returns the requests that aim a route at a project. */
export function requestsFor(key: string, project: string): Request[] {
  const [method, pattern] = key.split(' ') as [string, string]
  const service = `${project}-web`
  const host = `${project}.localhost`
  const deploy = { services: [{ service, request: { count: 2 } }] }
  const bodies: Record<string, object> = {
    'PUT /api/hosts': { host, service, pause: {} },
    'POST /api/hosts/{host}/plan': { service },
    'PUT /api/projects/{project}': deploy,
    'POST /api/projects/{project}/plan': deploy,
    'POST /api/projects/{project}/variables': { variables: [{ name: 'ABSENT', value: null }] },
    'POST /api/projects/{project}/update/plan': { images: [] },
    'POST /api/projects/{project}/update': { images: [] },
    'PUT /api/secrets': { secrets: [{ name: `${project}/${project}-key`, value: 'changed' }] },
    'PUT /api/secrets/{name}': { value: 'changed' },
    'POST /api/restores': { name: project, into: 'shop' },
    'POST /api/restores/plan': { name: 'shop', into: project },
    'POST /api/backups/{name}/restore': { id: 'a'.repeat(8), into: 'shop_volumes' },
    'POST /api/repos': { url: 'https://127.0.0.1/a.git', project },
    'POST /api/alerts/targets': { url: 'https://127.0.0.1/', project },
    'POST /api/alerts/test': { target: `${project}/webhook` },
    'POST /api/projects': { name: project },
    'POST /api/users': { name: 'al', role: 'viewer', projects: [project] },
    'PUT /api/users/{name}/role': { role: 'viewer', projects: ['shop'] },
    'POST /api/backups': { action: 'run', names: [`${project}_volumes`] },
    'POST /api/tasks/retry': { state: 'all', project },
    'POST /api/tasks/cancel': { state: 'all', project },
    'POST /api/tasks/drop': { state: 'all', project },
    'POST /api/tasks/{task}/signal': { name: 'approval' },
    'POST /api/alerts/acknowledge': { id: `job/${project}-job/failed` },
    'POST /api/alerts/silences': { service, until: '2999-01-01T00:00:00Z' },
    'POST /api/dashboard/control-service': { worker_id: 'worker-1', service_name: service, action: 'stop' },
  }
  const values: Record<string, string[]> = {
    service: [service],
    project: [project],
    host: [host],
    name: pattern.includes('secrets')
      ? [`${project}%2F${project}-key`]
      : pattern.includes('users')
        ? [`${project}-user`]
        : pattern.includes('targets')
          ? [`${project}%2Fwebhook`]
          : [service, project, host, `${project}_volumes`, 'worker-1', 'cart'],
    kind: ['service', 'host', 'node'],
    node: ['worker-1'],
    port: ['http'],
    session: ['1-000000'],
    id: pattern.includes('traces') ? ['a'.repeat(32)] : ['1', '2', '3', '4', '5', '6'],
  }
  let paths = [pattern]
  for (const [field, name = ''] of pattern.matchAll(/\{(\w+)\}/g))
    paths = paths.flatMap((path) => (values[name] ?? ['1']).map((value) => path.replace(field, value)))
  const queries =
    method === 'GET' && !pattern.includes('{')
      ? ['', `?service=${service}`, `?project=${project}`, `?host=${host}`, `?search=${project}`, `?subject=${project}`]
      : ['']
  const body = method === 'GET' || method === 'DELETE' ? undefined : (bodies[key] ?? {})
  return paths.flatMap((path) => queries.map((query): Request => [method, path + query, body]))
}

/** @returns the status and the body. Endless streams are checked separately. */
export async function answer(api: NodeApi, [method, path, body]: Request): Promise<string> {
  const response = await ask(api, { method, path, agent: KEPT_ALIVE, ...(body && { body }) })
  const isEventStream = /event-stream/.test(response.headers['content-type'] ?? '') && !path.includes('rollout')
  // An accepted import would wait a minute for its archive.
  const isEndless = isEventStream || (response.statusCode === 200 && path.endsWith('/data/import'))
  if (isEndless) response.destroy()
  return `${response.statusCode} ${isEndless ? '' : await text(response)}`
}
