import { cutText } from '../../base/text/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import { redactFields } from '../../base/logging/log-redaction.ts'
import type { LogFields, Logger, LogLevel } from '../../base/logging/log.ts'
import { currentCause } from '../calls/call-context.ts'
import type { ChildReport } from './child-message.ts'
import { toJsonValue } from '../../rpc/index.ts'

/** Maximum length of a log message sent to the node. The node then truncates each message to half of this length. */
const MESSAGE_CHARACTERS_MAX = 16_384

/** Creates the logger of a service process. Its lines go to the node's log, under the name of the service. */
export function createChildLogger(report: (report: ChildReport) => void): Logger {
  const write = (level: LogLevel, message: string, fields: LogFields | undefined): void => {
    const { traceId, spanId } = currentCause() ?? {}
    report({
      type: 'log',
      level,
      message: cutText(textOf(message), MESSAGE_CHARACTERS_MAX),
      ...(fields && { fields: redactFields(fields) }),
      ...(traceId !== undefined && { traceId }),
      ...(spanId !== undefined && { spanId }),
    })
  }
  const logger: Logger = {
    debug: (message, fields) => write('DEBUG', message, fields),
    info: (message, fields) => write('INFO', message, fields),
    warning: (message, fields) => write('WARNING', message, fields),
    error: (message, fields) => write('ERROR', message, fields),
    critical: (message, fields) => write('CRITICAL', message, fields),
    child: () => logger,
  }
  return logger
}

/** Converts any value to a string, because services may log values of any type. */
function textOf(message: unknown): string {
  if (typeof message === 'string') return message
  if (message instanceof Error) return messageOf(message)
  return JSON.stringify(toJsonValue(message, MESSAGE_CHARACTERS_MAX)) ?? typeof message
}
