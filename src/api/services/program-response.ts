import { type ServerResponse, STATUS_CODES } from 'node:http'
import { pipeline } from 'node:stream/promises'
import { ERROR_CODES, RpcError } from '../../base/errors.ts'
import { isStream, textOf } from '../../rpc/index.ts'
import { USE_CONNECTIONS_MAX } from '../../runtime/index.ts'
import { itemText, type TaskInfo } from '../../service/index.ts'
import { problemHeaders, problemOf, type ProblemPlace, type ProblemResponse } from '../server/problem.ts'
import type { ProgramCall } from './program-request.ts'

const OK = 200
const ACCEPTED = 202
/** A method has refused on purpose, with a `ServiceError`. */
const UNPROCESSABLE = 422

/** Sends a method's result as JSON, or its stream as one line for each item. @throws {RpcError} P2P_RPC_INVALID_RESULT */
export async function writeResult(
  response: ServerResponse,
  { method, result, kind }: Pick<ProgramCall, 'method' | 'kind'> & { result: unknown },
  place: ProblemPlace,
): Promise<void> {
  if (!isStream(result)) {
    const value = kind === 'task-result' ? (result as TaskInfo).result : result
    send(
      response,
      kind === 'later' ? ACCEPTED : OK,
      { 'content-type': 'application/json' },
      textOf(method, value ?? null),
    )
    return
  }

  response.writeHead(OK, { 'content-type': 'application/x-ndjson' }).flushHeaders()
  // It fails only if the caller has disconnected, which cancels the call.
  await pipeline(linesOf(result, method, place), response).catch(() => {})
}

export function writeFailure(response: ServerResponse, error: unknown, place: ProblemPlace): void {
  const problem = programProblemOf(error, place)
  send(response, problem.status, problemHeaders(problem), JSON.stringify(problem))
}

/** Returns the text of a whole response. It is sent without reading the request, so it belongs to no trace. */
export function tooManyConnections(): string {
  const message = `The call was not made: ${USE_CONNECTIONS_MAX} connections to this address are already open. Try again later, and limit the size of your HTTP client's connection pool`
  const error = new RpcError('P2P_RPC_OVERLOADED', message, { retry_after_s: 1 })
  const problem = problemOf(error, { path: '/', traceId: '0'.repeat(32) })

  const body = JSON.stringify(problem)
  const headers = { ...problemHeaders(problem), 'content-length': Buffer.byteLength(body), connection: 'close' }
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`)
  return `HTTP/1.1 ${problem.status} ${problem.title}\r\n${lines.join('')}\r\n${body}`
}

async function* linesOf(items: AsyncIterable<unknown>, method: string, place: ProblemPlace): AsyncGenerator<string> {
  try {
    for await (const item of items) yield `{"item":${itemText(item, method)}}\n`
  } catch (error) {
    yield `${JSON.stringify({ error: programProblemOf(error, place) })}\n`
  }
}

function programProblemOf(error: unknown, place: ProblemPlace): ProblemResponse {
  const problem = problemOf(error, place)
  const { reason } = problem.details ?? {}

  // A method that has not handled the failure of its own call has that call's code as its reason.
  const isRefusal =
    problem.code === 'P2P_RPC_SERVICE_FAILED' && typeof reason === 'string' && !Object.hasOwn(ERROR_CODES, reason)
  return isRefusal ? { ...problem, status: UNPROCESSABLE, title: STATUS_CODES[UNPROCESSABLE] ?? 'Error' } : problem
}

function send(response: ServerResponse, status: number, headers: Record<string, string>, body: string): void {
  response.writeHead(status, { ...headers, 'content-length': Buffer.byteLength(body) })
  response.end(body)
}
