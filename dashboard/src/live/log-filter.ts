import type { ApiQuery, LogLevel, ApiLogLine } from '../../../src/api/types.ts'
import { serviceLogOf, wordsMatcher } from '../../../src/base/logging/log-search.ts'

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

/** Returns a predicate that filters as the node does. */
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
  const services = service.split(',')
  const hasWords = wordsMatcher(search)
  return (line) => {
    if (nodeId !== '' && line.node_id !== nodeId) return false
    if (traceId !== '' && line.trace_id !== traceId) return false
    if (LOG_LEVELS.indexOf(line.level) < minLevel) return false
    if (loggerPart !== '' && !line.logger_name.toLowerCase().includes(loggerPart)) return false
    if (service !== '' && !services.includes(serviceLogOf(line.logger_name, () => line.fields) ?? '.')) return false
    if (host !== '' && line.fields?.['host'] !== host) return false
    return search === '' || hasWords(line.message, JSON.stringify(line.fields ?? {}))
  }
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
