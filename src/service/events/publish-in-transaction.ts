import { messageOf, RpcError } from '../../base/errors.ts'
import { writeInTransaction } from '../calls/transaction.ts'
import type { PublishOptions, ServiceEvents } from '../sdk/service-events.ts'
import type { ServiceRuntime } from '../sdk/service-runtime.ts'
import { eventText } from './event-text.ts'
import { checkTopic } from './event-topic.ts'

/** Gives a service's `publish` its options. */
export function withTransactions(events: ServiceEvents, runtime: () => ServiceRuntime): ServiceEvents {
  return {
    publish: (topic, data, options) =>
      (options && publishInTransaction(runtime(), topic, data, options)) ?? events.publish(topic, data),
    subscribe: (pattern, handler, options) => events.subscribe(pattern, handler, options),
  }
}

/**
 * As for any event, bad input throws immediately, and a later failure is also logged.
 * @returns undefined if the event joins no transaction
 * @throws {RpcError}
 */
function publishInTransaction(
  { proxy, logger }: Pick<ServiceRuntime, 'proxy' | 'logger'>,
  topic: string,
  data: unknown,
  { transaction, ...others }: PublishOptions,
): Promise<void> | undefined {
  const failure = `Cannot publish ${topic}`
  const [unknown] = Object.keys(others)
  if (unknown !== undefined)
    throw new RpcError('P2P_RPC_INVALID_REQUEST', `${failure}: there is no option ${unknown}. Pass { transaction }`)
  if (transaction === undefined) return undefined

  checkTopic(topic)
  const event = { topic, data: eventText(topic, data) }
  const join = (connection: object): Promise<unknown> => proxy['system'].local.join_transaction({ connection, event })
  const written = writeInTransaction(transaction, failure, join).then(() => {})
  written.catch((error: unknown) =>
    logger.warning('Failed to add an event to a transaction', { topic, reason: messageOf(error) }),
  )
  return written
}
