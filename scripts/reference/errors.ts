import { ERROR_CODES, type ErrorCode, type ErrorFacts } from '../../src/base/errors.ts'
import { docComments } from './doc-comments.ts'
import { byTopic, described, type Regions, table } from './markdown.ts'

const TOPICS = {
  'Configuration and CLI': /^P2P_(?:CONFIG|CLI)_/,
  Storage: /^P2P_STORAGE_/,
  Coordinators: /^P2P_CLUSTER_/,
  'Enrolment and certificates': /^P2P_PKI_/,
  'Transport, network and cache': /^P2P_(?:TRANSPORT|NETWORK|CACHE)_/,
  'Calls and services': /^P2P_(?:RPC|SERVICE)_/,
  Tasks: /^P2P_TASK_/,
  Authentication: /^P2P_AUTH_/,
  HTTP: /^P2P_HTTP_/,
  'Deployments, artifacts and bundles': /^P2P_(?:DEPLOY|ARTIFACT|BUNDLE)_/,
  Gateways: /^P2P_GATEWAY_/,
}

export function errorRegions(): Regions {
  const comments = docComments('ERROR_CODES', 'base/errors.ts')
  const rowOf = (name: ErrorCode): string[] => {
    const { rpc, http, retryable }: ErrorFacts = ERROR_CODES[name]
    const [cause, fix] = comments.get(name)?.split(/\s*@fix /) ?? []
    return [
      name,
      `${rpc}, ${http}`,
      retryable ? 'yes' : 'no',
      described(name, cause),
      described(`The @fix of ${name}`, fix),
    ]
  }
  const sections = byTopic(Object.keys(ERROR_CODES) as ErrorCode[], TOPICS).map(
    ([topic, names]) => `## ${topic}\n\n${table(['Code', 'Wire', 'Retry', 'Cause', 'Fix'], names.map(rowOf))}`,
  )
  return { codes: sections.join('\n') }
}
