import type { LogEntry, Logger } from '../../../../src/base/logging/log.ts'
import { createLogger } from '../../../../src/platform/index.ts'

/** Creates a logger that collects its lines for a test to inspect. */
export function collectedLines(): { log: Logger; lines: LogEntry[] } {
  const lines: LogEntry[] = []
  const sinks = [(entry: LogEntry) => void lines.push(entry)]
  return { log: createLogger({ level: 'INFO', format: 'text', sinks, destination: { write: () => {} } }), lines }
}
