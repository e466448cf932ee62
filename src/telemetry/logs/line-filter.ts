import { ownValue } from '../../base/json/own-value.ts'
import { type LogFilter, type LogLine, serviceOfLine, traceLineKindOf } from '../contract/log-line.ts'
import { LOG_LEVELS } from '../../base/logging/log.ts'
import { serviceLogOf, wordsMatcher } from '../../base/logging/log-search.ts'
import { fieldOfHost, substringMatcher } from './search-words.ts'

/** Fields of a line that a filter reads. */
type FilteredLine = Pick<LogLine, 'timeMs' | 'level' | 'logger' | 'message' | 'fieldsJson' | 'traceId'>

/** Returns a predicate that tests a line against the filter. The predicate ignores the node ID, so the caller must check that separately. */
export function lineMatcher(filter: LogFilter): (line: FilteredLine) => boolean {
  const { level, logger, service, host, search, traceId, sinceMs = -Infinity, untilMs = Infinity } = filter
  const rank = level === undefined ? 0 : LOG_LEVELS.indexOf(level)
  const isLogger = substringMatcher(logger)
  const hasWords = wordsMatcher(search)
  const services = service?.split(',')
  return (line) =>
    line.timeMs >= sinceMs &&
    line.timeMs <= untilMs &&
    LOG_LEVELS.indexOf(line.level) >= rank &&
    (traceId === undefined || line.traceId === traceId) &&
    traceLineKindOf(line.logger) === filter.kind &&
    isLogger(line.logger) &&
    (services?.includes(serviceLogOf(line.logger, () => JSON.parse(line.fieldsJson)) ?? '.') ?? true) &&
    (filter.within?.includes(serviceOfLine(line) ?? '') ?? true) &&
    (!filter.startsMs || line.timeMs >= (ownValue(filter.startsMs, serviceOfLine(line) ?? '') ?? 0)) &&
    (host === undefined || line.fieldsJson.includes(fieldOfHost(host))) &&
    hasWords(line.message, line.fieldsJson)
}
