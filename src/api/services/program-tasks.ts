/* The part of a service's address that queues, reads and controls tasks. */
import type { IncomingMessage } from 'node:http'
import { RpcError } from '../../base/errors.ts'

/** `/tasks/ID`, optionally followed by an action. `/tasks` alone is a method. */
const TASK_PATH = /^\/+tasks\/([^/]+)(?:\/(result|cancel)|\/signals\/([^/]+))?\/?$/
const ID_HEADER = 'idempotency-key'
const OPTIONS = ['id', 'key', 'delay_ms']

/** The parameters of `system/use_task`, except for a signal's data. */
export interface TaskRoute {
  action: 'get' | 'result' | 'cancel' | 'signal'
  task: string
  name?: string
}

/** @returns undefined for any other path @throws {RpcError} P2P_RPC_INVALID_REQUEST */
export function taskRouteOf(path: string): TaskRoute | undefined {
  const [, task, action = 'get', name] = TASK_PATH.exec(path) ?? []
  if (task === undefined) return undefined
  if (name !== undefined) return { action: 'signal', task: decoded(task), name: decoded(name) }
  return { action: action as TaskRoute['action'], task: decoded(task) }
}

/** Returns the options of `URL/later/METHOD` as parameters of `system/keep_call`. @throws {RpcError} P2P_RPC_INVALID_REQUEST */
export function laterOptionsOf(request: IncomingMessage, query: string): object {
  const given = new Map<string, string>()
  for (const pair of query.split('&').filter(Boolean)) {
    const [, name = '', value = ''] = /^([^=]*)=?(.*)$/s.exec(pair) ?? []
    if (!OPTIONS.includes(name))
      throw invalid('The query may only have id, key and delay_ms. Send the parameters in the body, as a JSON object')
    if (given.has(name)) throw invalid(`The query has ${name} twice. Give it once`)
    given.set(name, decoded(value.replaceAll('+', ' ')))
  }

  const delay = given.get('delay_ms') ?? '0'
  if (!/^\d+$/.test(delay)) throw invalid('delay_ms must be a whole number of milliseconds')

  const header = idOfHeader(request)
  const id = given.get('id') ?? header
  if (header !== undefined && header !== id) throw invalid('?id= and the header Idempotency-Key differ. Send only one')
  return { id, key: given.get('key'), delay_ms: Number(delay) }
}

function idOfHeader({ headersDistinct }: IncomingMessage): string | undefined {
  const [value, ...others] = headersDistinct[ID_HEADER] ?? []
  if (value === undefined) return undefined
  if (others.length > 0 || !/^[ -~]+$/.test(value))
    throw invalid('Idempotency-Key must be one ASCII string. Send any other ID as ?id=')

  // Some clients send it as a quoted string (RFC 8941).
  return /^"(.*)"$/.exec(value)?.[1]?.replaceAll(/\\(["\\])/g, '$1') ?? value
}

/** `URLSearchParams` would turn different invalid IDs into the same one. */
function decoded(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    throw invalid('The address has an invalid percent-encoding. Encode each value as UTF-8, and write % as %25')
  }
}

function invalid(message: string): RpcError {
  return new RpcError('P2P_RPC_INVALID_REQUEST', message)
}
