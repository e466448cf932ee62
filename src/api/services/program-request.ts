import type { IncomingMessage } from 'node:http'
import { messageOf, RpcError } from '../../base/errors.ts'
import { type CallTarget, isMethodName, RawJson, readParams, RPC_LIMITS } from '../../rpc/index.ts'
import { KEEP_CALL, USE_TASK } from '../../service/index.ts'
import { laterOptionsOf, type TaskRoute, taskRouteOf } from './program-tasks.ts'

/** `/METHOD` or `/later/METHOD`. A base URL that ends in a slash adds another one. */
const PATH = /^\/+(later\/)?([^/]+)\/?$/

const UTF8 = new TextDecoder('utf-8', { fatal: true })

/** The call that a program's HTTP request asks for. */
export interface ProgramCall {
  method: string
  params: unknown
  target: CallTarget
  /** Decides the form of the response. */
  kind: 'call' | 'later' | 'task-result'
}

/**
 * Reads a request to a service's address. Any content type is accepted, because the secret in the address keeps web pages out.
 * @param url what follows that secret
 * @throws {RpcError} with the status for the response
 */
export async function readProgramCall(request: IncomingMessage, service: string, url: string): Promise<ProgramCall> {
  const [, path = '', query = ''] = /^([^?]*)\??(.*)$/s.exec(url) ?? []
  const route = taskRouteOf(path)
  if (route) return readTaskUse(request, route, query)

  const [, later, name = ''] = PATH.exec(path) ?? []
  const method = `${service}/${name}`
  if (!isMethodName(name)) {
    const fix = 'Send POST to URL/METHOD to call it, or to URL/later/METHOD to queue a task'
    const tasks = 'A task is at URL/tasks/ID, which also has /result, /signals/NAME and /cancel'
    throw new RpcError('P2P_HTTP_NOT_FOUND', `The path names no method of ${service}. ${fix}. ${tasks}`)
  }
  checkHttpMethod(request, 'POST', ', with the parameters as a JSON object')

  const options = later === undefined ? undefined : laterOptionsOf(request, query)
  if (!options && query !== '')
    throw new RpcError(
      'P2P_RPC_INVALID_REQUEST',
      'A call has no query. Send the parameters in the body, as a JSON object',
    )

  // The text is passed on as it is, so that it keeps its large numbers. The node checks it, so that a service does not get the blame.
  const params = new RawJson(textOf(await readBody(request)) || '{}')
  const parsed = readParams(method, params)
  if (!options) return { method, params, target: undefined, kind: 'call' }

  return { method: KEEP_CALL, params: { method, params: parsed, ...options }, target: 'local', kind: 'later' }
}

async function readTaskUse(request: IncomingMessage, route: TaskRoute, query: string): Promise<ProgramCall> {
  const { action } = route
  checkHttpMethod(request, action === 'get' || action === 'result' ? 'GET' : 'POST')
  if (query !== '') {
    const fix = "Set a timeout with the header x-p2p-timeout-ms, and send a signal's data in the body"
    throw new RpcError('P2P_RPC_INVALID_REQUEST', `The address of a task has no query. ${fix}`)
  }

  const text = textOf(await readBody(request))
  if (action !== 'signal' && text !== '' && text !== '{}')
    throw new RpcError('P2P_RPC_INVALID_REQUEST', 'Only a signal has a body. Send this request without one')

  const params = action === 'signal' && text !== '' ? { ...route, data: signalDataOf(text) } : route
  return { method: USE_TASK, params, target: 'local', kind: action === 'result' ? 'task-result' : 'call' }
}

function checkHttpMethod({ method }: IncomingMessage, allowed: string, advice = ''): void {
  if (method === allowed) return
  throw new RpcError('P2P_HTTP_METHOD_NOT_ALLOWED', `${method} is not allowed. Send ${allowed}${advice}`, {
    allow: [allowed],
  })
}

function signalDataOf(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    throw new RpcError('P2P_RPC_PARSE_ERROR', "The body is not valid JSON. Send the signal's data as JSON, or no body")
  }
}

function textOf(body: Buffer): string {
  try {
    return UTF8.decode(body).trim()
  } catch (error) {
    throw new RpcError('P2P_RPC_PARSE_ERROR', `The body is not UTF-8: ${messageOf(error)}`)
  }
}

/** A body that is too large is read to its end and dropped, because many clients read no response before they have sent everything. */
function readBody(request: IncomingMessage): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = []
    let bytes = 0

    request.on('data', (chunk: Buffer) => {
      bytes += chunk.length
      if (bytes <= RPC_LIMITS.bodyBytesMax) chunks.push(chunk)
    })
    request.once('end', () => {
      if (bytes <= RPC_LIMITS.bodyBytesMax) resolve(Buffer.concat(chunks))
      else reject(tooLarge(bytes))
    })
    request.once('error', () => reject(new RpcError('P2P_RPC_CANCELLED', 'The caller has disconnected')))
  })
}

function tooLarge(bytes: number): RpcError {
  const message = `The body has ${bytes} bytes, and the limit is ${RPC_LIMITS.bodyBytesMax}. Put large data in a bucket, and pass its name`
  return new RpcError('P2P_TRANSPORT_TOO_LARGE', message)
}
