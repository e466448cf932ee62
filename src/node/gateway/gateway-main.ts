import type { LogEntry } from '../../base/logging/log.ts'
import {
  type GatewayCommand,
  type GatewayProcessMessage,
  SECOND_ADDRESS_FLAG,
} from '../../gateway/contract/gateway-settings.ts'
import { runGateway } from '../../gateway/process/index.ts'
import { createLogger, systemClock as clock, systemRandom as random } from '../../platform/index.ts'

/** Entry point of the gateway process. The node controls this process over IPC, directly or through its shim. The process exits with its parent. */
export function runGatewayProcess(): void {
  const send = (report: GatewayProcessMessage): void => void process.send?.(report)
  const log = createLogger({
    level: 'INFO',
    format: 'text',
    sinks: [({ logger, level, message, fields }: LogEntry) => send({ type: 'log', logger, level, message, fields })],
    destination: { write: () => {} },
  })
  process.once('disconnect', () => process.exit(0))
  // The node handles Ctrl-C in a terminal.
  process.on('SIGINT', () => {})
  const onCommand = (listener: (command: GatewayCommand) => void): void => void process.on('message', listener)
  const onUncaught = (listener: (error: unknown) => void): void => void process.on('uncaughtException', listener)
  const hasSecondAddress = process.argv.includes(SECOND_ADDRESS_FLAG)
  runGateway({ clock, random, log: log.child('Gateway') }, { send, onCommand, onUncaught, hasSecondAddress }, () =>
    process.exit(0),
  )
}
