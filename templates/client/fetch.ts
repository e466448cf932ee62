export interface CallOptions {
  /** The header of the request that is being handled. It makes the call a part of that request's trace. */
  traceparent?: string | string[] | null | undefined
  timeoutMs?: number | undefined
  signal?: AbortSignal | undefined
}

export interface TaskOptions extends CallOptions {
  delayMs?: number | undefined
}

interface Problem {
  status: number
  code: string
  detail: string
  trace_id: string
  retryable: boolean
  details?: Record<string, unknown>
}

/** A failed call. If the method threw a ServiceError, `status` is 422 and `reason` is that error's. */
export class CallError extends Error {
  override readonly name = 'CallError'
  readonly status: number
  readonly code: string
  readonly reason: string | undefined
  readonly details: Record<string, unknown>
  readonly traceId: string
  readonly isRetryable: boolean

  constructor({ status, code, detail, trace_id, retryable, details = {} }: Problem) {
    super(detail)
    this.status = status
    this.code = code
    this.reason = typeof details['reason'] === 'string' ? details['reason'] : undefined
    this.details = details
    this.traceId = trace_id
    this.isRetryable = retryable
  }
}

export function createClient(
  service: string,
  url: string | undefined,
  methods: string[],
  defaults: CallOptions,
): unknown {
  async function post(path: string, params: unknown, options: CallOptions | undefined): Promise<unknown> {
    if (!url)
      throw new Error(`The client of ${service} has no URL. Pass a variable that p2p.yaml sets to "{url:${service}}"`)

    const { traceparent, timeoutMs, signal = null } = { ...defaults, ...options }
    const headers: Record<string, string> = { 'content-type': 'application/json' }
    if (typeof traceparent === 'string') headers['traceparent'] = traceparent
    if (timeoutMs !== undefined) headers['x-p2p-timeout-ms'] = String(Math.ceil(timeoutMs))

    const response = await fetch(`${url}/${path}`, {
      method: 'POST',
      headers,
      body: JSON.stringify(params ?? {}),
      signal,
    })
    if (!response.ok) throw new CallError((await response.json()) as Problem)
    return response.headers.get('content-type') === 'application/x-ndjson' ? itemsOf(response) : response.json()
  }

  const calls = methods.map((name) => [name, (params?: unknown, options?: CallOptions) => post(name, params, options)])
  const tasks = methods.map((name) => [
    name,
    (params?: unknown, options?: TaskOptions) =>
      post(`later/${name}?delay_ms=${Math.ceil(options?.delayMs ?? 0)}`, params, options),
  ])
  const client = Object.fromEntries(calls)
  // A method may be named "later" too.
  return { ...client, later: Object.assign(client.later ?? {}, Object.fromEntries(tasks)) }
}

async function* itemsOf(response: Response): AsyncGenerator {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader()
  let rest = ''
  try {
    for (let read = await reader?.read(); read && !read.done; read = await reader?.read()) {
      const lines = (rest + read.value).split('\n')
      rest = lines.pop() ?? ''
      for (const line of lines) {
        const { item, error } = JSON.parse(line) as { item?: unknown; error?: Problem }
        if (error) throw new CallError(error)
        yield item
      }
    }
  } finally {
    await reader?.cancel().catch(() => {})
  }
}
