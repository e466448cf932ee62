import type { ApiQuery, LogLevel, ApiLogLine } from '../../../src/api/types.ts'

/** Log levels, least severe first. */
export const LOG_LEVELS: readonly LogLevel[] = ['DEBUG', 'INFO', 'WARNING', 'ERROR', 'CRITICAL']

/** Selects log lines. Empty fields match everything. */
export interface LogFilter {
  nodeId: string
  level: LogLevel | ''
  /** Substring of the logger name. */
  logger: string
  /** Exact service name, or several separated by commas. */
  service: string
  /** Matches the requests to this host and other lines about it. */
  host: string
  search: string
  /** Matches the lines of one call across all nodes. */
  traceId: string
}

export const NO_FILTER: LogFilter = {
  nodeId: '',
  level: '',
  logger: '',
  service: '',
  host: '',
  search: '',
  traceId: '',
}

/** Returns a predicate that filters as the node does: by minimum level, logger substring and word prefixes. */
export function matcherOf({
  nodeId,
  level,
  logger,
  service,
  host,
  search,
  traceId,
}: LogFilter): (line: ApiLogLine) => boolean {
  const minLevel = level === '' ? 0 : LOG_LEVELS.indexOf(level)
  const loggerPart = logger.toLowerCase()
  const loggers = service.split(',').map((name) => `Service.${name}.`)
  const prefixes = wordsOf(search).map((word) => new RegExp(`(?<![\\p{L}\\p{N}])${word}`, 'u'))
  return (line) => {
    if (nodeId !== '' && line.node_id !== nodeId) return false
    if (traceId !== '' && line.trace_id !== traceId) return false
    if (LOG_LEVELS.indexOf(line.level) < minLevel) return false
    if (loggerPart !== '' && !line.logger_name.toLowerCase().includes(loggerPart)) return false
    if (service !== '' && !loggers.some((each) => `${line.logger_name}.`.startsWith(each))) return false
    if (host !== '' && line.fields?.['host'] !== host) return false
    if (prefixes.length === 0) return true
    const text = plain(`${line.message} ${line.fields ? JSON.stringify(line.fields) : ''}`)
    return prefixes.every((prefix) => prefix.test(text))
  }
}

/** Splits a search into words of letters and digits only, which need no escaping in a regular expression. */
function wordsOf(search: string): string[] {
  return plain(search).match(/[\p{L}\p{N}]+/gu) ?? []
}

/** Removes case and accents, as the node's full-text index does. */
function plain(text: string): string {
  return text
    .normalize('NFD')
    .replaceAll(/\p{M}+/gu, '')
    .toLowerCase()
}

/** Converts a filter to the parameters of `GET /api/logs` and of the WebSocket. */
export function logQueryOf({
  nodeId,
  level,
  logger,
  service,
  host,
  search,
  traceId,
}: LogFilter): ApiQuery<'GET /api/logs'> {
  return {
    ...(nodeId !== '' && { node_id: nodeId }),
    ...(level !== '' && { level }),
    ...(logger !== '' && { logger_name: logger }),
    ...(service !== '' && { service }),
    ...(host !== '' && { host }),
    ...(search.trim() !== '' && { search: search.trim() }),
    ...(traceId !== '' && { trace_id: traceId }),
  }
}

/** Log filter in the URL. `at` is an ISO 8601 time to centre on. */
export interface LogSearch {
  node?: string
  level?: LogLevel | undefined
  logger?: string
  service?: string
  host?: string
  search?: string
  trace?: string
  at?: string | undefined
}
