import type { IncomingMessage } from 'node:http'
import { messageOf, RpcError } from '../../base/errors.ts'
import { type CallTarget, isMethodName, RawJson, readParams, RPC_LIMITS } from '../../rpc/index.ts'
import { KEEP_CALL } from '../../service/index.ts'

/** `/METHOD` or `/later/METHOD`, with a query. A base URL that ends in a slash adds another one. */
const PATH = /^\/+(later\/)?([^/?]+)\/?(?:\?(.*))?$/s

const UTF8 = new TextDecoder('utf-8', { fatal: true })

/** The call that a program's HTTP request asks for. */
export interface ProgramCall {
  method: string
  params: unknown
  target: CallTarget
  isTask: boolean
}

/**
 * Reads a request to a service's address. Any content type is accepted, because the secret in the address keeps web pages out.
 * @param path what follows that secret
 * @throws {RpcError} with the status for the response
 */
export async function readProgramCall(request: IncomingMessage, service: string, path: string): Promise<ProgramCall> {
  const [, later, name = '', query = ''] = PATH.exec(path) ?? []
  const method = `${service}/${name}`
  if (!isMethodName(name)) {
    const fix = 'Send POST to URL/METHOD to call it, or to URL/later/METHOD to queue a task'
    throw new RpcError('P2P_HTTP_NOT_FOUND', `The path names no method of ${service}. ${fix}`)
  }
  if (request.method !== 'POST') {
    const message = `${request.method} is not allowed. Send POST, with the parameters as a JSON object`
    throw new RpcError('P2P_HTTP_METHOD_NOT_ALLOWED', message, { allow: ['POST'] })
  }

  const isTask = later !== undefined
  const delayMs = delayMsOf(query, isTask)
  const text = textOf(await readBody(request))

  // The text is passed on as it is, so that it keeps its large numbers. The node checks it, so that a service does not get the blame.
  const params = new RawJson(text)
  const parsed = readParams(method, params)
  if (!isTask) return { method, params, target: undefined, isTask }

  return { method: KEEP_CALL, params: { method, params: parsed, delay_ms: delayMs }, target: 'local', isTask }
}

function delayMsOf(query: string, isTask: boolean): number {
  if (query === '') return 0

  const delay = isTask ? /^delay_ms=(\d+)$/.exec(query)?.[1] : undefined
  if (delay !== undefined) return Number(delay)

  const allowed = isTask ? 'Only ?delay_ms=MILLISECONDS is allowed' : 'A call has no query'
  throw new RpcError('P2P_RPC_INVALID_REQUEST', `${allowed}. Send the parameters in the body, as a JSON object`)
}

function textOf(body: Buffer): string {
  try {
    return UTF8.decode(body).trim() || '{}'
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
