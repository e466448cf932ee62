export interface CallOptions {
  /** The header of the request that is being handled. It makes the call a part of that request's trace. */
  traceparent?: string | string[] | null | undefined
  timeoutMs?: number | undefined
  signal?: AbortSignal | undefined
}

export interface TaskOptions extends CallOptions {
  delayMs?: number | undefined
  /** Prevents duplicates: the same ID for the same method gives the same task, for as long as that is kept. */
  id?: string | undefined
  /** The method's tasks with the same key run one at a time, in the order in which they were queued. */
  key?: string | undefined
}

export interface TaskInfo {
  task: string
  /** As `service/method`. */
  method: string
  state: 'waiting' | 'running' | 'sleeping' | 'succeeded' | 'dead' | 'cancelled'
  /** The number of attempts that have failed. */
  attempts: number
  /** Why it has failed last, is waiting or was cancelled. */
  reason: string
  progress?: unknown
  result?: unknown
  /** The names of the signals that it is waiting for. */
  waitsFor?: string[]
}

/** Reads and controls the tasks of the program's project. Each takes the ID that `later` has returned. */
export interface TaskClient {
  get(task: string, options?: CallOptions): Promise<TaskInfo>
  /** Waits until the task has finished. Rejects with P2P_TASK_FAILED if it is dead or cancelled. */
  result<Result = unknown>(task: string, options?: CallOptions): Promise<Result>
  /** Resolves once the signal is stored. It is kept until the task waits for it. */
  signal(task: string, name: string, data?: unknown, options?: CallOptions): Promise<void>
  /** Resolves to false if the task had already finished. */
  cancel(task: string, options?: CallOptions): Promise<boolean>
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
  async function send(method: string, path: string, body: unknown, options: CallOptions = {}): Promise<unknown> {
    if (!url)
      throw new Error(`The client of ${service} has no URL. Pass a variable that p2p.yaml sets to "{url:${service}}"`)

    const { traceparent, timeoutMs, signal = null, ...others } = { ...defaults, ...options }
    const [unknown] = Object.keys(others)
    if (unknown !== undefined) throw new TypeError(`Unknown option ${unknown}. Only "later" has delayMs, id and key`)

    const headers: Record<string, string> = { 'content-type': 'application/json' }
    if (typeof traceparent === 'string') headers['traceparent'] = traceparent
    if (timeoutMs !== undefined) headers['x-p2p-timeout-ms'] = String(Math.ceil(timeoutMs))

    const response = await fetch(`${url}/${path}`, {
      method,
      headers,
      body: body === undefined ? null : JSON.stringify(body),
      signal,
    })
    if (!response.ok) throw new CallError((await response.json()) as Problem)
    return response.headers.get('content-type') === 'application/x-ndjson' ? itemsOf(response) : response.json()
  }

  function queue(
    name: string,
    params: unknown,
    { delayMs = 0, id, key, ...options }: TaskOptions = {},
  ): Promise<unknown> {
    const query = new URLSearchParams({ delay_ms: String(Math.ceil(delayMs)) })
    if (id !== undefined) query.set('id', id)
    if (key !== undefined) query.set('key', key)
    return send('POST', `later/${name}?${query.toString()}`, params ?? {}, options)
  }

  const at = (task: string): string => `tasks/${encodeURIComponent(task)}`
  const tasks: Record<keyof TaskClient, unknown> = {
    get: (task: string, options?: CallOptions) => send('GET', at(task), undefined, options),
    result: (task: string, options?: CallOptions) => send('GET', `${at(task)}/result`, undefined, options),
    signal: async (task: string, name: string, data?: unknown, options?: CallOptions) => {
      await send('POST', `${at(task)}/signals/${encodeURIComponent(name)}`, data, options)
    },
    cancel: (task: string, options?: CallOptions) => send('POST', `${at(task)}/cancel`, undefined, options),
  }

  const calls = methods.map((name) => [
    name,
    (params?: unknown, options?: CallOptions) => send('POST', name, params ?? {}, options),
  ])
  const later = methods.map((name) => [name, (params?: unknown, options?: TaskOptions) => queue(name, params, options)])
  const client = Object.fromEntries(calls)
  // A method may be named "later" or "tasks" too.
  return {
    ...client,
    later: Object.assign(client.later ?? {}, Object.fromEntries(later)),
    tasks: Object.assign(client.tasks ?? {}, tasks),
  }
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
